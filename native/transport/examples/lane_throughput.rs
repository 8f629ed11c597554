//! Throughput of one lane on loopback, beside plain TCP and rustls's own record layer, and the
//! time of a handshake.
//!
//! `cargo run --release --example lane_throughput [-- MIB [PIECE_KIB]]`; prints one JSON object.

#[path = "../tests/support/mod.rs"]
mod support;

use novacron_transport::Link;
use novacron_transport::tls::{AcceptorOptions, SocketOptions};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection, StreamOwned};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};
use support::{TIMEOUT, cpu_seconds, open, tls_pair};

struct Figures {
    gigabytes_per_second: f64,
    /// User and system time of sender and receiver together.
    cpu_seconds_per_gigabyte: f64,
}

/// Sends `total` bytes from one thread to another and looks at the clocks.
fn measure(
    total: usize,
    send: impl FnOnce() + Send + 'static,
    receive: impl FnOnce() -> usize,
) -> Figures {
    let (start, cpu) = (Instant::now(), cpu_seconds());
    let sender = thread::spawn(send);
    assert_eq!(receive(), total);
    sender.join().expect("the sender");
    let gigabytes = total as f64 / 1e9;
    Figures {
        gigabytes_per_second: gigabytes / start.elapsed().as_secs_f64(),
        cpu_seconds_per_gigabyte: (cpu_seconds() - cpu) / gigabytes,
    }
}

fn count_until_end(mut read: impl FnMut(&mut [u8]) -> usize, piece: usize) -> usize {
    let mut buffer = vec![0; piece];
    let mut total = 0;
    loop {
        match read(&mut buffer) {
            0 => return total,
            count => total += count,
        }
    }
}

fn tls(total: usize, piece: usize) -> Figures {
    let (link, listener) = tls_pair(AcceptorOptions::default(), SocketOptions::default());
    let (lane, incoming) = open(&link, &listener, b"");
    let (mut writer, mut reader) = (lane.writer, incoming.lane.reader);
    let _kept = (lane.reader, incoming.lane.writer);
    let send = move || {
        let bytes = vec![0x5a; piece];
        for _ in 0..total / piece {
            writer.write_all(&bytes).expect("written");
        }
        writer.finish().expect("finished");
    };
    measure(total, send, || count_until_end(|buffer| reader.read(buffer).expect("read"), piece))
}

fn tcp_pair() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a listener");
    let near = TcpStream::connect(listener.local_addr().expect("an address")).expect("up");
    (near, listener.accept().expect("a connection").0)
}

/// One direction only, so it needs no lock between a reader and a writer, as a lane would.
fn library(total: usize, piece: usize, provider: CryptoProvider) -> Figures {
    let provider = Arc::new(provider);
    let own = rcgen::generate_simple_self_signed(["peer".to_owned()]).expect("a certificate");
    let mut roots = rustls::RootCertStore::empty();
    roots.add(own.cert.der().clone()).expect("a root");
    let client = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions().expect("versions")
        .with_root_certificates(roots).with_no_client_auth();
    let key = own.signing_key.serialize_der().try_into().expect("a key");
    let mut server = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions().expect("versions").with_no_client_auth()
        .with_single_cert(vec![own.cert.der().clone()], key).expect("a server");
    server.send_tls13_tickets = 0;
    let (near, far) = tcp_pair();
    let name = "peer".try_into().expect("a name");
    let mut client = ClientConnection::new(Arc::new(client), name).expect("a client");
    client.set_buffer_limit(Some(piece));
    let mut near = StreamOwned::new(client, near);
    let mut far = StreamOwned::new(ServerConnection::new(Arc::new(server)).expect("a server"), far);
    let send = move || {
        let bytes = vec![0x5a; piece];
        for _ in 0..total / piece {
            near.write_all(&bytes).expect("written");
        }
        near.conn.send_close_notify();
        near.flush().expect("finished");
    };
    measure(total, send, || count_until_end(|buffer| far.read(buffer).expect("read"), piece))
}

fn plain(total: usize, piece: usize) -> Figures {
    let (mut near, mut far) = tcp_pair();
    let send = move || {
        let bytes = vec![0x5a; piece];
        for _ in 0..total / piece {
            near.write_all(&bytes).expect("written");
        }
    };
    measure(total, send, || count_until_end(|buffer| far.read(buffer).expect("read"), piece))
}

/// Time from connect to a lane that is open, and CPU of both sides, medians of `count`.
fn handshakes(count: usize) -> (Duration, f64, String) {
    let (link, listener) = tls_pair(AcceptorOptions::default(), SocketOptions::default());
    let cpu = cpu_seconds();
    let mut times = Vec::new();
    for _ in 0..count {
        let start = Instant::now();
        let (lane, incoming) = open(&link, &listener, b"hello");
        times.push(start.elapsed());
        drop((lane, incoming));
    }
    times.sort();
    let (_lane, key_agreement) = link.open_named(b"", TIMEOUT).expect("opened");
    drop(link.open(b"", TIMEOUT));
    (times[count / 2], (cpu_seconds() - cpu) / count as f64, key_agreement)
}

fn main() {
    let mut arguments = std::env::args().skip(1).map(|text| text.parse::<usize>().expect("MiB"));
    let total = arguments.next().unwrap_or(2048) << 20;
    let piece = arguments.next().unwrap_or(256) << 10;
    let (median, cpu, key_agreement) = handshakes(50);
    println!(
        "{{\"handshakeMsMedian\":{:.3},\"handshakeCpuMs\":{:.3},\
         \"keyAgreement\":\"{key_agreement}\"",
        median.as_secs_f64() * 1e3,
        cpu * 1e3,
    );
    for (name, figures) in [
        ("plain", plain(total, piece)),
        ("tls", tls(total, piece)),
        ("rustls", library(total, piece, aws_lc_rs::default_provider())),
    ] {
        println!(
            ",\"{name}\":{{\"gigabytesPerSecond\":{:.2},\"cpuSecondsPerGigabyte\":{:.2}}}",
            figures.gigabytes_per_second, figures.cpu_seconds_per_gigabyte,
        );
    }
    println!("}}");
}
