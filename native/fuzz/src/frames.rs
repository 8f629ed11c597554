//! Hellos and frames, alone and as a target session takes them.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use novacron_core::digest::{DigestKey, SHORT_BYTES};
use novacron_core::frame::{Checked, Frame, Header, Refusal};
use novacron_core::hello::{Hello, LaneRole};
use novacron_core::pages::PageSet;
use novacron_core::{CHUNK_BYTES, PAGE_BYTES};
use novacron_session::{
    InjectedFaults, LaneListener, PageGroup, TargetOptions, TargetSession, VerificationMode,
};
use novacron_transport::memory::{MemoryLink, link_pair};
use novacron_transport::{Link, PeerIdentity};

use crate::codecs::encodings;
use crate::{input_of, messages};

/// Ends inside its second chunk.
pub(crate) const MEMORY_BYTES: u64 = (CHUNK_BYTES + 3 * PAGE_BYTES) as u64;
pub(crate) const MEMORY: LaneRole = LaneRole::Memory { index: 0, count: 1 };
/// Those that a target serves without a VMM.
const ROLES: [LaneRole; 3] = [MEMORY, LaneRole::KnownPages, LaneRole::Fault];
pub(crate) const NONE: PageSet = PageSet::EMPTY;

pub(crate) fn two_pages() -> PageSet {
    let mut pages = NONE;
    pages.insert(0);
    pages.insert(2);
    pages
}

/// Numbered from `first` on.
pub(crate) fn bytes_of(first: u64, frames: &[Frame<'_>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    frames.iter().zip(first..).for_each(|(frame, sequence)| frame.encode(sequence, &mut bytes));
    bytes
}

/// What is taken is written again as it came.
pub(crate) fn frame(input: &[u8]) -> Option<()> {
    let (head, rest) = input.split_first_chunk()?;
    let header = Header::decode(head).ok()?;
    let frame = header.decode_body(rest.get(..header.body_bytes)?).ok()?;
    let mut again = Vec::new();
    frame.encode(header.sequence, &mut again);
    assert!(input.starts_with(&again), "{frame:?}");
    Some(())
}

pub(crate) fn frame_seeds() -> Vec<Vec<u8>> {
    let (chunk, pages) = (1, two_pages());
    let (coding, bytes) = encodings().next().expect("a codec");
    let frames = [
        Frame::Pages { chunk, data: pages, zero: NONE, bytes: &[1; 2 * PAGE_BYTES] },
        Frame::Encoded { chunk, coding, data: pages, zero: NONE, held: pages, bytes: &bytes },
        Frame::RoundEnd { round: 1 },
        Frame::Missing { chunk, pages },
        Frame::Final { digest: 1 },
        Frame::Resume { key: DigestKey([1; 16]) },
        Frame::Applied,
        Frame::Fault { page: 1 },
        Frame::Listed { chunk, listed: pages, open: pages },
        Frame::Held { chunk, values: &[1; 4096] },
        Frame::HeldShort { chunk, pages, values: &[1; 2 * SHORT_BYTES] },
        Frame::Offered { chunk, pages, digests: &[1; 16] },
        Frame::Taken { chunk, taken: pages, awaited: NONE },
        Frame::Endpoint { address: b"address" },
        Frame::Windows { chunk, windows: &[1; 32] },
        Frame::Checked(Checked::default()),
        Frame::Refused { reason: Refusal::Digest },
    ];
    frames.map(|frame| bytes_of(1, &[frame])).into()
}

fn hello_of(role: LaneRole) -> Vec<u8> {
    Hello { migration: "fuzz".into(), epoch: 1, memory_bytes: MEMORY_BYTES, role }.encode()
}

pub(crate) fn hello(input: &[u8]) -> Option<()> {
    assert_eq!(Hello::decode(input)?.encode(), input);
    Some(())
}

pub(crate) fn hello_seeds() -> Vec<Vec<u8>> {
    ROLES.map(hello_of).into()
}

fn source() -> PeerIdentity {
    PeerIdentity::host("source").expect("a valid name")
}

/// A host, and a memory file that goes with the process.
static HOST: LazyLock<(MemoryLink, LaneListener, File)> = LazyLock::new(|| {
    let (link, listener) = link_pair(source());
    let path = format!("/dev/shm/novacron-fuzz-{}", std::process::id());
    let memory = File::create(&path).expect("a memory file");
    std::fs::remove_file(path).expect("its name goes");
    (link, LaneListener::open(Arc::new(listener)).expect("a thread"), memory)
});

/// Of a target without a VMM.
pub(crate) fn target_options() -> TargetOptions {
    let memory = &HOST.2;
    memory.set_len(MEMORY_BYTES).expect("its size");
    TargetOptions {
        migration: "fuzz".into(),
        epoch: 1,
        source: source(),
        memory_path: format!("/proc/self/fd/{}", memory.as_raw_fd()).into(),
        memory_bytes: MEMORY_BYTES,
        vmm_pid: 0,
        device_state_socket: PathBuf::new(),
        disks: Vec::new(),
        base_images: Vec::new(),
        post_copy_allowed: false,
        balloon: false,
        adopted: false,
        page_group: Some(PageGroup { name: "fuzz".into(), files: Vec::new() }),
        rdma: None,
        verification: VerificationMode::Off,
        injected: InjectedFaults::default(),
    }
}

pub(crate) fn start_target(options: TargetOptions) -> TargetSession {
    HOST.1.expect(options).expect("a session")
}

/// Sends the bytes on a new lane, and waits until the target has closed that.
pub(crate) fn send(role: LaneRole, bytes: &[u8]) {
    let mut lane = HOST.0.open(&hello_of(role), Duration::from_secs(10)).expect("a lane");
    // The target may hang up at any byte.
    let _ = lane.writer.write_all(bytes).and_then(|()| lane.writer.finish());
    while matches!(lane.reader.read(&mut [0; 4096]), Ok(1..)) {}
}

/// Messages: a lane's role, and all that is sent on it.
pub(crate) fn session(input: &[u8]) -> Option<()> {
    let (target, memory) = (start_target(target_options()), &HOST.2);
    for (role, bytes) in messages(input) {
        send(ROLES[usize::from(role) % ROLES.len()], bytes);
    }
    assert_eq!(memory.metadata().expect("its size").len(), MEMORY_BYTES, "written beyond memory");
    target.memory_in().peek()?.ok().map(drop)
}

/// Moves that end with nothing but zeros: any other digest depends on the session's random key.
pub(crate) fn session_seeds() -> Vec<Vec<u8>> {
    let (chunk, pages) = (1, two_pages());
    let seed = |(coding, bytes): (_, Vec<u8>)| {
        let encoded =
            |held| Frame::Encoded { chunk, coding, data: pages, zero: NONE, held, bytes: &bytes };
        let zeros = Frame::Pages { chunk, data: NONE, zero: pages, bytes: &[] };
        let offer = Frame::Offered { chunk: 0, pages, digests: &[1; 16] };
        input_of([
            (0, bytes_of(1, &[encoded(NONE), Frame::Resync, Frame::ResyncShort, encoded(pages)])),
            (1, bytes_of(1, &[offer, Frame::Resync])),
            (0, [bytes_of(5, &[Frame::ResyncPadded { padding_bytes: 3 }]), vec![9; 3]].concat()),
            (0, bytes_of(6, &[zeros, Frame::RoundEnd { round: 1 }, Frame::Final { digest: 0 }])),
            (2, bytes_of(0, &[zeros])),
        ])
    };
    encodings().map(seed).collect()
}
