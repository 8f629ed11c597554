//! Goodput of one job's lanes between two network namespaces: `npm run bench -- link` runs it.
//!
//! Both ends are threads of this process, each in the namespace of its host, so that one CPU meter
//! sees both. The lanes are steered as those of a move are. Plain lanes exist here and nowhere in
//! the library. Prints one JSON object.
//!
//! Arguments are `key=value`: `near`, `far` (names of namespaces), `address` (of `far`), `lanes`,
//! `seconds`, `warmup`, `kind` (tls, quic or plain); and, empty where the lanes choose: `control`
//! (congestion control of plain ones), `connections` (of each lane), `share` (0 to 1), `mode`.

#[path = "../tests/support/mod.rs"]
mod support;

use novacron_core::pacing::TokenBucket;
use novacron_core::path_mode::PathMode;
use novacron_transport::tls::{Acceptor, AcceptorOptions, Connector, SocketOptions};
use novacron_transport::{Lane, LaneControl, Link, Listener, PathWatch, PeerIdentity, quic};
use std::collections::HashMap;
use std::fs::File;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsRawFd;
use std::str::FromStr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{LazyLock, Mutex};
use std::thread;
use std::time::{Duration, Instant};
use support::{Authority, TIMEOUT, Wanted, cpu_seconds};

/// What a move writes at once, and iperf3.
const PIECE: usize = 128 * 1024;
const ECHO_EVERY: Duration = Duration::from_millis(50);

/// Payload bytes that have arrived, of all lanes.
static ARRIVED: AtomicU64 = AtomicU64::new(0);
/// Round trips of the foreground traffic, ms.
static ECHOES: Mutex<Vec<u64>> = Mutex::new(Vec::new());
static BUCKET: LazyLock<Mutex<TokenBucket>> = LazyLock::new(|| TokenBucket::new(0, 0).into());
static BEGAN: LazyLock<Instant> = LazyLock::new(Instant::now);

fn nanos() -> u64 {
    BEGAN.elapsed().as_nanos() as u64
}

/// The calling thread, and those that it starts, open their sockets in this namespace from now on.
fn enter(namespace: &str) {
    let file = File::open(format!("/run/netns/{namespace}")).expect("a network namespace");
    // SAFETY: setns takes no pointers; the descriptor is open.
    let done = unsafe { libc::setns(file.as_raw_fd(), libc::CLONE_NEWNET) };
    assert_eq!(done, 0, "entering {namespace}: {}", std::io::Error::last_os_error());
}

struct Arguments(HashMap<String, String>);

impl Arguments {
    fn optional<T: FromStr>(&self, key: &str) -> Option<T> {
        self.0.get(key).filter(|value| !value.is_empty()).map(|_| self.get(key))
    }

    fn get<T: FromStr>(&self, key: &str) -> T {
        let value = self.0.get(key).and_then(|value| value.parse().ok());
        value.unwrap_or_else(|| panic!("{key}= is missing or malformed"))
    }

    /// Binds at the far end, and comes back to the near one.
    fn listen<T>(&self, bind: impl FnOnce(SocketAddr) -> T) -> T {
        enter(&self.0["far"]);
        let bound = bind(SocketAddr::new(self.get("address"), 0));
        enter(&self.0["near"]);
        bound
    }
}

/// Sends from one end to the other for ever. A lane that breaks ends the program.
fn pour(mut from: impl Write + Send + 'static, mut to: impl Read + Send + 'static) {
    thread::spawn(move || {
        let bytes = vec![0x5a; PIECE];
        loop {
            let granted = BUCKET.lock().expect("no panic").take(PIECE as u64, nanos());
            if let Err(wait) = granted {
                thread::sleep(Duration::from_nanos(wait));
            } else if let Err(error) = from.write_all(&bytes) {
                eprintln!("a lane broke: {error}");
                std::process::exit(1);
            }
        }
    });
    thread::spawn(move || {
        let mut buffer = vec![0; 2 * PIECE];
        while let Ok(taken @ 1..) = to.read(&mut buffer) {
            ARRIVED.fetch_add(taken as u64, Ordering::Relaxed);
        }
    });
}

fn begin_plain(arguments: &Arguments) {
    let listener = arguments.listen(TcpListener::bind).expect("a listener");
    for _ in 0..arguments.get("lanes") {
        let stream = TcpStream::connect(listener.local_addr().expect("bound")).expect("connected");
        if let Some(control) = arguments.optional::<String>("control") {
            let set = socket2::SockRef::from(&stream).set_tcp_congestion(control.as_bytes());
            set.expect("a control that this kernel has");
        }
        pour(stream, listener.accept().expect("accepted").0);
    }
}

fn begin_tls(arguments: &Arguments) -> Vec<(u64, LaneControl)> {
    let authority = Authority::new();
    let target = authority.credentials(&Wanted::host("host-b").p256());
    let is_quic = arguments.0["kind"] == "quic";
    let taken = AcceptorOptions { quic: is_quic, ..AcceptorOptions::default() };
    let acceptor = arguments.listen(|at| Acceptor::bind(at, &target, taken));
    let acceptor = acceptor.expect("a listener");
    let expected = PeerIdentity::host("host-b").expect("a name");
    let source = authority.credentials(&Wanted::host("host-a"));
    let connections = arguments.optional("connections");
    let options = SocketOptions { connections, ..SocketOptions::default() };
    let address = acceptor.address();
    let connector: Box<dyn Link> = if is_quic {
        Box::new(quic::Connector::new(address, &source, &expected).expect("a connector"))
    } else {
        Box::new(Connector::new(address, &source, &expected, options).expect("a connector"))
    };
    let open = |_| {
        let near = connector.open(b"", 6 * TIMEOUT).expect("a lane");
        (near, acceptor.accept(TIMEOUT).expect("a lane").lane)
    };
    let lanes: Vec<(Lane, Lane)> = (0..arguments.get::<u64>("lanes")).map(open).collect();
    // It listens until the process ends, and the way back stays open as long.
    std::mem::forget(acceptor);
    let controls = lanes.into_iter().map(|(near, far)| {
        pour(near.writer, far.reader);
        std::mem::forget((near.reader, far.writer));
        near.control
    });
    (0..).zip(controls).collect()
}

/// Foreground traffic: small datagrams over the same link, which the far end sends back.
fn begin_echoes(arguments: &Arguments) {
    let far = arguments.listen(UdpSocket::bind).expect("a port");
    let near = UdpSocket::bind("0.0.0.0:0").expect("a port");
    near.connect(far.local_addr().expect("bound")).expect("a route");
    let (hearing, mut stamp) = (near.try_clone().expect("a copy"), [0; 8]);
    thread::spawn(move || {
        while let Ok((_, from)) = far.recv_from(&mut stamp) {
            let _ = far.send_to(&stamp, from);
        }
    });
    thread::spawn(move || {
        while hearing.recv(&mut stamp).is_ok() {
            let took_ms = (nanos() - u64::from_le_bytes(stamp)) / 1_000_000;
            ECHOES.lock().expect("no panic").push(took_ms);
        }
    });
    thread::spawn(move || {
        while near.send(&nanos().to_le_bytes()).is_ok() {
            thread::sleep(ECHO_EVERY);
        }
    });
}

/// Steers the lanes for so long; answers what was seen at each look, as JSON.
fn steer(watch: &PathWatch, lanes: &[(u64, LaneControl)], seconds: f64) -> Vec<String> {
    let (began, mut looks) = (Instant::now(), Vec::new());
    while began.elapsed().as_secs_f64() < seconds {
        thread::sleep(PathWatch::POLL_EVERY);
        watch.observe(lanes);
        let limit = watch.share_bytes_per_second().unwrap_or(0);
        BUCKET.lock().expect("no panic").set_rate(limit, nanos());
        looks.extend(watch.view().map(|path| {
            format!(
                r#"{{"connections":{},"reason":"{}","jitterMs":{:.2},"lostPart":{},"at":{:.2}}}"#,
                lanes.iter().map(|(_, lane)| lane.connections()).sum::<usize>(),
                lanes[0].1.path_kind().name(),
                path.jitter_ms,
                path.lost_part,
                BEGAN.elapsed().as_secs_f64(),
            )
        }));
    }
    looks
}

fn main() {
    let pair = |word: String| word.split_once('=').map(|(key, value)| (key.into(), value.into()));
    let words: Option<_> = std::env::args().skip(1).map(pair).collect();
    let arguments = Arguments(words.expect("key=value"));
    let mode = arguments.optional::<String>("mode");
    let watch = PathWatch::new(mode.map(|name| PathMode::from_name(&name).expect("a mode")));
    if let Some(part) = arguments.optional("share") {
        watch.set_share(part);
    }
    let lanes = if arguments.0["kind"] == "plain" {
        begin_plain(&arguments);
        Vec::new()
    } else {
        begin_tls(&arguments)
    };
    begin_echoes(&arguments);
    let warmup = steer(&watch, &lanes, arguments.get("warmup")).join(",");
    ECHOES.lock().expect("no panic").clear();
    let (began, cpu, arrived) = (Instant::now(), cpu_seconds(), ARRIVED.load(Ordering::Relaxed));
    let looks = steer(&watch, &lanes, arguments.get("seconds")).join(",");
    let bytes = ARRIVED.load(Ordering::Relaxed) - arrived;
    let (seconds, cpu) = (began.elapsed().as_secs_f64(), cpu_seconds() - cpu);
    let echoes = ECHOES.lock().expect("no panic");
    print!(r#"{{"bytes":{bytes},"seconds":{seconds:.3},"cpuSeconds":{cpu:.3},"#);
    println!(r#""echoesMs":{echoes:?},"warmupLooks":[{warmup}],"looks":[{looks}]}}"#);
    std::process::exit(0);
}
