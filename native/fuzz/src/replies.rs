//! A real source session, and a target that says anything on one of its lanes.

use std::collections::VecDeque;
use std::fs::File;
use std::io::Read;
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use novacron_core::digest::{DigestKey, MissingHasher, SHORT_BYTES};
use novacron_core::frame::{Frame, Refusal};
use novacron_core::hello::{Hello, LaneRole};
use novacron_session::{
    FinishedMemory, InjectedFaults, SourceOptions, SourceSession, VerificationMode, probe_link,
};
use novacron_transport::{Lane, LaneError, Link, LinkError, ReadHalf, WireControl, WriteHalf};

use crate::frames::{MEMORY, MEMORY_BYTES, bytes_of, two_pages};
use crate::scratch::Scratch;

const ROLES: [LaneRole; 5] =
    [MEMORY, LaneRole::Fault, LaneRole::Check, LaneRole::HeldDisk { index: 0 }, LaneRole::Probe];

/// How the source has stopped reading.
#[derive(PartialEq)]
enum End {
    /// It wanted more than the input has.
    Exhausted,
    /// It has left the lane, with so many bytes unread.
    Left(usize),
    Failed,
}

struct Replies(VecDeque<u8>, Sender<End>);

impl ReadHalf for Replies {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, LaneError> {
        if self.0.is_empty() {
            let _ = self.1.send(End::Exhausted);
        }
        self.0.read(buffer).map_err(LaneError::Io)
    }

    fn set_deadline(&mut self, _: Option<Instant>) {}
}

impl Drop for Replies {
    fn drop(&mut self) {
        let _ = self.1.send(End::Left(self.0.len()));
    }
}

/// Discards what the source sends.
#[derive(Clone)]
struct Sink(LaneRole, Sender<End>);

impl WriteHalf for Sink {
    fn write_all(&mut self, _: &[u8]) -> Result<(), LaneError> {
        // A probe would go on filling the lane.
        if self.0 == LaneRole::Probe { Err(LaneError::Closed) } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<(), LaneError> {
        Ok(())
    }

    fn finish(&mut self) -> Result<(), LaneError> {
        Ok(())
    }

    fn set_deadline(&mut self, _: Option<Instant>) {}

    fn waited(&self) -> Duration {
        Duration::ZERO
    }
}

impl WireControl for Sink {
    fn shutdown(&self) {
        // After a bad list, the source pauses before it drops a memory lane.
        if self.0 == MEMORY {
            let _ = self.1.send(End::Failed);
        }
    }

    fn wire_bytes_sent(&self) -> u64 {
        0
    }

    fn wire_bytes_received(&self) -> u64 {
        0
    }
}

/// Opens one lane once. Other attempts wait until the input is over.
struct OneLane {
    role: LaneRole,
    lane: Mutex<Option<Lane>>,
    over: OnceLock<()>,
}

impl Link for OneLane {
    fn open(&self, hello: &[u8], _: Duration) -> Result<Lane, LinkError> {
        let role = Hello::decode(hello).expect("a hello").role;
        let lane = self.lane.lock().expect("no panic").take_if(|_| role == self.role);
        lane.ok_or_else(|| {
            self.over.wait();
            LinkError::Closed
        })
    }
}

fn options(link: Arc<OneLane>, scratch: &Scratch) -> SourceOptions {
    let memory_path = scratch.path("memory");
    File::create(&memory_path).and_then(|file| file.set_len(MEMORY_BYTES)).expect("a memory file");
    SourceOptions {
        migration: "fuzz".into(),
        epoch: 1,
        link,
        lane_count: 1,
        memory_path,
        memory_bytes: MEMORY_BYTES,
        vmm_pid: 0,
        device_state_socket: scratch.path("device"),
        base_images: Vec::new(),
        disk_sockets: vec![scratch.path("disk")],
        socket_uid: None,
        bandwidth_bytes_per_second: 0,
        downtime_budget_ms: 100.0,
        post_copy: false,
        balloon: false,
        deadline_ms: 60_000.0,
        offers_pages: false,
        rdma: None,
        verification: VerificationMode::AfterResume,
        path_mode: None,
        injected: InjectedFaults::default(),
    }
}

/// A source that is about to open the lane.
fn start(role: LaneRole, options: SourceOptions) -> SourceSession {
    let session = if role == LaneRole::Fault {
        let mut missing = MissingHasher::default();
        missing.chunk(1, two_pages());
        let (missing_digest, missing_pages) = missing.finish();
        let record = FinishedMemory { missing_digest, missing_pages, ..FinishedMemory::default() };
        SourceSession::resume(options, record)
    } else {
        SourceSession::open(options)
    };
    let session = session.expect("a session");
    if role == LaneRole::Check {
        session.check_image();
    } else {
        session.connect();
    }
    session
}

/// The lane's role, then all that the target sends on it. Valid where the source reads all of it.
pub(crate) fn source(input: &[u8]) -> Option<()> {
    let (role, bytes) = input.split_first()?;
    let role = ROLES[usize::from(*role) % ROLES.len()];
    // In post-copy the source only sleeps after a refusal, which would take most of a turn.
    let refusal = bytes_of(0, &[Frame::Refused { reason: Refusal::Unknown }]);
    if role == LaneRole::Fault && bytes.starts_with(&refusal[..2]) {
        return None;
    }
    let (scratch, (ends, ended)) = (Scratch::new(), mpsc::channel());
    let (sink, replies) = (Sink(role, ends.clone()), Replies(bytes.to_vec().into(), ends));
    let lane = Lane::new(Box::new(replies), Box::new(sink.clone()), Arc::new(sink));
    let link = Arc::new(OneLane { role, lane: Mutex::new(Some(lane)), over: OnceLock::new() });
    if role == LaneRole::Probe {
        probe_link(link, 1, None).expect("a thread");
        return (ended.recv() == Ok(End::Exhausted)).then_some(());
    }
    let session = start(role, options(link.clone(), &scratch));
    let is_read = matches!(ended.recv(), Ok(End::Exhausted | End::Left(0)));
    let is_valid = is_read && session.snapshot().failure.is_none();
    drop(session);
    link.over.get_or_init(|| ());
    is_valid.then_some(())
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let (chunk, pages, end) = (1, two_pages(), Frame::ListEnd);
    let (resume, fault) = (Frame::Resume { key: DigestKey([1; 16]) }, Frame::Fault { page: 256 });
    let held = Frame::Held { chunk, values: &[1; 4096] };
    let short = Frame::HeldShort { chunk, pages, values: &[1; 2 * SHORT_BYTES] };
    let listed = Frame::Listed { chunk, listed: pages, open: pages };
    let seed = |role: u8, frames: &[Frame<'_>]| [vec![role], bytes_of(1, frames)].concat();
    vec![
        seed(0, &[resume, held, end, Frame::Applied]),
        seed(0, &[resume, short, end, Frame::Applied]),
        seed(1, &[resume, listed, end, fault, Frame::Whole { digest: 0 }]),
        seed(2, &[resume, fault, Frame::Applied]),
        seed(3, &[held, end]),
        seed(4, &[Frame::Applied, Frame::Applied]),
    ]
}
