//! Two guests, TLS between them, and a session on each side.

#![allow(dead_code, reason = "each test binary uses its own part")]

pub(crate) mod thin_link;

use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use novacron_core::frame::{Frame, HEADER_BYTES, Header};
use novacron_guest_process::GuestProcess;
use novacron_session::{
    DiskEndpoint, Encoding, InjectedFaults, LaneListener, PageGroup, PathMode, Provider,
    SourceOptions, SourceSession, TargetOptions, TargetSession, VerificationMode, journal_path,
};
use novacron_transport::{LaneReader, PeerIdentity};
use novacron_transport::tls::{Acceptor, AcceptorOptions, Connector, Credentials, SocketOptions};
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, KeyUsagePurpose, SanType};

pub(crate) const PAGE: u64 = 4096;
static NEXT: AtomicU64 = AtomicU64::new(0);

/// CA, certificate and key, PEM.
pub(crate) type Pems = [String; 3];

/// Credentials of two hosts of one CA.
pub(crate) fn pems() -> [Pems; 2] {
    let ca_key = KeyPair::generate().expect("a key");
    let mut params = CertificateParams::new(Vec::new()).expect("parameters");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let ca = params.self_signed(&ca_key).expect("a CA").pem();
    let issuer = Issuer::new(params, ca_key);
    ["source", "target"].map(|name| {
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::new(Vec::new()).expect("parameters");
        let uri = format!("novacron://host/{name}");
        params.subject_alt_names = vec![SanType::URI(uri.as_str().try_into().expect("ASCII"))];
        let certificate = params.signed_by(&key, &issuer).expect("a certificate").pem();
        [ca.clone(), certificate, key.serialize_pem()]
    })
}

/// The same, read.
pub(crate) fn credentials() -> [Credentials; 2] {
    pems().each_ref().map(credentials_of)
}

pub(crate) fn credentials_of([ca, certificate, key]: &Pems) -> Credentials {
    Credentials::from_pem(ca.as_bytes(), certificate.as_bytes(), key.as_bytes()).expect("fits")
}

pub(crate) fn host(name: &str) -> PeerIdentity {
    PeerIdentity::host(name).expect("a valid name")
}

pub(crate) struct Wanted {
    pub(crate) bytes: u64,
    pub(crate) lanes: u16,
    pub(crate) post_copy: bool,
    pub(crate) bandwidth: u64,
    pub(crate) budget_ms: f64,
    pub(crate) deadline_ms: f64,
    /// Another way to the target than the straight one.
    pub(crate) way: Option<std::net::SocketAddr>,
    pub(crate) verification: VerificationMode,
    pub(crate) path_mode: Option<PathMode>,
    pub(crate) injected: InjectedFaults,
    pub(crate) encoding: Encoding,
    pub(crate) page_group: Option<PageGroup>,
    /// What the source asks for, and what the target allows.
    pub(crate) rdma: Option<&'static [Provider]>,
    pub(crate) rdma_allowed: Option<&'static [Provider]>,
    pub(crate) socket: SocketOptions,
    pub(crate) disks: Vec<DiskEndpoint>,
    /// Of the target.
    pub(crate) base_images: Vec<Option<PathBuf>>,
}

impl Default for Wanted {
    fn default() -> Self {
        Self {
            bytes: 64 << 20,
            lanes: 2,
            post_copy: false,
            bandwidth: 0,
            budget_ms: 100.0,
            deadline_ms: 60_000.0,
            way: None,
            verification: VerificationMode::default(),
            path_mode: None,
            injected: InjectedFaults::default(),
            encoding: Encoding::default(),
            page_group: None,
            rdma: None,
            rdma_allowed: None,
            socket: SocketOptions::default(),
            disks: Vec::new(),
            base_images: Vec::new(),
        }
    }
}

/// A source guest and what is needed to move it more than once.
pub(crate) struct Lab {
    pub(crate) guest: GuestProcess,
    pub(crate) listener: LaneListener,
    pub(crate) pems: [Pems; 2],
    credentials: [Credentials; 2],
    port: std::net::SocketAddr,
    name: String,
}

/// One try.
pub(crate) struct Try {
    pub(crate) source: SourceSession,
    pub(crate) target: TargetSession,
    pub(crate) incoming: GuestProcess,
    pub(crate) device_source: PathBuf,
    pub(crate) device_target: UnixListener,
    pub(crate) source_options: SourceOptions,
    pub(crate) target_options: TargetOptions,
    paths: Vec<PathBuf>,
}

impl Lab {
    pub(crate) fn new(bytes: u64) -> Self {
        Self::with_disk(bytes, None)
    }

    /// A guest that can read a disk.
    pub(crate) fn with_disk(bytes: u64, disk: Option<&std::fs::File>) -> Self {
        Self::listening(bytes, disk, "127.0.0.1")
    }

    /// With a target that listens at another address.
    pub(crate) fn at(bytes: u64, address: &str) -> Self {
        Self::listening(bytes, None, address)
    }

    fn listening(bytes: u64, disk: Option<&std::fs::File>, address: &str) -> Self {
        let name = format!(
            "/dev/shm/novacron-test-{}-{}",
            std::process::id(),
            NEXT.fetch_add(1, Ordering::Relaxed)
        );
        let guest = GuestProcess::start_with_disk(
            &PathBuf::from(format!("{name}-source")), bytes, disk,
        );
        let pems = pems();
        let credentials = pems.each_ref().map(credentials_of);
        let address = format!("{address}:0").parse().expect("an address");
        let acceptor = Acceptor::bind(address, &credentials[1], AcceptorOptions::default());
        let acceptor = acceptor.expect("a listener");
        let port = acceptor.address();
        let listener = LaneListener::open(Arc::new(acceptor)).expect("it accepts");
        Self { guest, listener, pems, credentials, port, name }
    }

    pub(crate) fn address(&self) -> std::net::SocketAddr {
        self.port
    }

    pub(crate) fn connector(&self) -> Connector {
        self.connector_to(self.port)
    }

    /// The target behind an address that leads to it.
    pub(crate) fn connector_to(&self, address: std::net::SocketAddr) -> Connector {
        self.connector_with(address, SocketOptions::default())
    }

    fn connector_with(&self, address: std::net::SocketAddr, options: SocketOptions) -> Connector {
        let target = host("target");
        Connector::new(address, &self.credentials[0], &target, options).expect("a connector")
    }

    pub(crate) fn source_options(&self, wanted: &Wanted, number: u64) -> SourceOptions {
        SourceOptions {
            migration: format!("migrate/test/{number}"),
            epoch: 1,
            link: Arc::new(self.connector_with(wanted.way.unwrap_or(self.port), wanted.socket.clone())),
            lane_count: wanted.lanes,
            memory_path: self.guest.path().to_owned(),
            memory_bytes: wanted.bytes,
            vmm_pid: self.guest.pid(),
            device_state_socket: PathBuf::from(format!("{}-{number}-ds", self.name)),
            base_images: Vec::new(),
            disk_sockets: Vec::new(),
            socket_uid: None,
            bandwidth_bytes_per_second: wanted.bandwidth,
            downtime_budget_ms: wanted.budget_ms,
            post_copy: wanted.post_copy,
            balloon: true,
            deadline_ms: wanted.deadline_ms,
            offers_pages: wanted.page_group.is_some(),
            rdma: wanted.rdma,
            verification: wanted.verification,
            path_mode: wanted.path_mode,
            injected: wanted.injected,
        }
    }

    pub(crate) fn start(&self, wanted: &Wanted) -> Try {
        self.start_filled(wanted, None)
    }

    /// With a target whose memory file holds something already.
    pub(crate) fn start_filled(&self, wanted: &Wanted, fill: Option<&dyn Fn(&GuestProcess)>) -> Try {
        self.start_of(&self.guest, wanted, fill)
    }

    /// Another guest than the lab's own.
    pub(crate) fn start_of(
        &self,
        guest: &GuestProcess,
        wanted: &Wanted,
        fill: Option<&dyn Fn(&GuestProcess)>,
    ) -> Try {
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let incoming_path = PathBuf::from(format!("{}-{number}-target", self.name));
        let incoming = GuestProcess::start(&incoming_path, wanted.bytes);
        if let Some(fill) = fill {
            fill(&incoming);
        }
        let device_path = PathBuf::from(format!("{}-{number}-dt", self.name));
        let device_target = UnixListener::bind(&device_path).expect("a socket");
        let target_options = TargetOptions {
            migration: format!("migrate/test/{number}"),
            epoch: 1,
            source: host("source"),
            memory_path: incoming_path.clone(),
            memory_bytes: wanted.bytes,
            vmm_pid: incoming.pid(),
            device_state_socket: device_path.clone(),
            disks: wanted.disks.clone(),
            base_images: wanted.base_images.clone(),
            post_copy_allowed: wanted.post_copy,
            balloon: true,
            adopted: fill.is_some(),
            page_group: wanted.page_group.clone(),
            rdma: wanted.rdma_allowed,
            verification: wanted.verification,
            injected: wanted.injected,
        };
        let target = self.listener.expect(target_options.clone()).expect("a target");
        let source_options = SourceOptions {
            memory_path: guest.path().to_owned(),
            vmm_pid: guest.pid(),
            ..self.source_options(wanted, number)
        };
        let device_source = source_options.device_state_socket.clone();
        let source = SourceSession::open(source_options.clone()).expect("a source");
        source.set_encoding(wanted.encoding);
        let paths = vec![device_path, journal_path(&incoming_path)];
        Try {
            source, target, incoming, device_source, device_target, source_options, target_options,
            paths,
        }
    }
}

impl Try {
    pub(crate) fn device_client(&self) -> UnixStream {
        UnixStream::connect(&self.device_source).expect("the device socket")
    }

    pub(crate) fn end_source(&self) -> Duration {
        let began = Instant::now();
        let (sender, receiver) = std::sync::mpsc::channel();
        self.source.end(move || sender.send(()).expect("the test waits"));
        receiver.recv_timeout(Duration::from_secs(5)).expect("the session ends");
        began.elapsed()
    }
}

impl Drop for Try {
    fn drop(&mut self) {
        self.paths.iter().for_each(|path| drop(std::fs::remove_file(path)));
    }
}

/// Reads a frame and lets `look` at it.
pub(crate) fn next_frame<T>(reader: &mut LaneReader, look: impl FnOnce(Frame<'_>) -> T) -> T {
    let mut head = [0; HEADER_BYTES];
    reader.read_exact(&mut head).expect("a header");
    let header = Header::decode(&head).expect("a header");
    let mut body = vec![0; header.body_bytes];
    reader.read_exact(&mut body).expect("a body");
    look(header.decode_body(&body).expect("a frame"))
}

/// Names the first page that differs.
pub(crate) fn assert_equal(source: &GuestProcess, target: &GuestProcess) {
    let (a, b) = (source.contents(), target.contents());
    let differing: Vec<usize> = a
        .chunks(PAGE as usize)
        .zip(b.chunks(PAGE as usize))
        .enumerate()
        .filter(|(_, (one, other))| one != other)
        .map(|(page, _)| page)
        .collect();
    let first = &differing[..differing.len().min(8)];
    assert!(differing.is_empty(), "{} pages differ, first {first:?}", differing.len());
}

pub(crate) fn until(what: &str, condition: impl Fn() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < Duration::from_secs(20), "never: {what}");
        std::thread::sleep(Duration::from_millis(1));
    }
}
