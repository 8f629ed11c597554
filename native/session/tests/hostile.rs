//! Peers with a good certificate and bad intentions, against real sessions over TLS. Each is
//! refused, and the guest arrives byte for byte afterwards.

mod support;

use std::fs::File;
use std::os::fd::AsFd;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use novacron_core::digest::{DigestKey, PageHasher};
use novacron_core::frame::{Frame, Refusal};
use novacron_core::hello::{Hello, LaneRole};
use novacron_core::pages::PageSet;
use novacron_core::{CHUNK_BYTES, PAGE_BYTES};
use novacron_delta::{Codec, Encoder};
use novacron_fabric::{Provider, Window, Writer};
use novacron_session::{Answer, Failure, FailureCode, FinishMode, PageGroup};
use novacron_transport::tls::{Acceptor, AcceptorOptions, Connector, SocketOptions};
use novacron_transport::{Lane, Link, Listener};
use support::{Lab, Try, Wanted, assert_equal, credentials_of, host, next_frame, until};

const BYTES: u64 = 32 << 20;
const TIMEOUT: Duration = Duration::from_secs(20);
const MEMORY: LaneRole = LaneRole::Memory { index: 0, count: 1 };
const NONE: PageSet = PageSet::EMPTY;

fn wanted() -> Wanted {
    Wanted { bytes: BYTES, lanes: 1, ..Wanted::default() }
}

fn lab() -> Lab {
    let lab = Lab::new(BYTES);
    lab.guest.write_pages(0, 300, 1);
    lab
}

/// Fails where a session hangs.
fn soon<T: Clone + Send + 'static>(answer: &Answer<T>) -> Result<T, Failure> {
    let (sender, receiver) = mpsc::channel();
    answer.on_ready(move |value| drop(sender.send(value)));
    receiver.recv_timeout(TIMEOUT).expect("an answer")
}

/// Waits until bytes have flowed and flow no more.
fn until_held_up(wire_bytes: impl Fn() -> u64) {
    until("it is held up", || {
        let before = wire_bytes();
        std::thread::sleep(Duration::from_millis(200));
        before > 50_000 && wire_bytes() == before
    });
}

fn move_honestly(lab: &Lab, attempt: &Try) {
    attempt.source.connect().wait().expect("connected");
    attempt.source.start_pre_copy().expect("started");
    attempt.source.converged().wait().expect("converged");
    attempt.source.finish_memory(FinishMode::PreCopy).expect("asked").wait().expect("finished");
    soon(attempt.target.memory_in()).expect("memory is in");
    assert_equal(&lab.guest, &attempt.incoming);
}

fn hello(attempt: &Try, role: LaneRole) -> Hello {
    let migration = attempt.target_options.migration.clone();
    Hello { migration, epoch: 1, memory_bytes: BYTES, role }
}

/// A lane as the source would open it, and what its digests are made with.
fn open(lab: &Lab, attempt: &Try, role: LaneRole) -> (Lane, PageHasher) {
    let mut lane = lab.connector().open(&hello(attempt, role).encode(), TIMEOUT).expect("a lane");
    lane.reader.set_deadline(Some(Instant::now() + TIMEOUT));
    let hasher = next_frame(&mut lane.reader, |frame| match frame {
        Frame::Resume { key } => PageHasher::new(key),
        other => panic!("{other:?}"),
    });
    (lane, hasher)
}

fn bytes_of(sequence: u64, frame: Frame<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    frame.encode(sequence, &mut bytes);
    bytes
}

fn send(lane: &mut Lane, bytes: &[u8]) {
    lane.writer.write_all(bytes).and_then(|()| lane.writer.flush()).expect("sent");
}

fn first_pages(count: usize) -> PageSet {
    let mut pages = NONE;
    (0..count).for_each(|page| pages.insert(page));
    pages
}

/// The first page of a chunk, filled with one byte.
fn page(sequence: u64, chunk: u64, fill: u8) -> Vec<u8> {
    let (data, bytes) = (first_pages(1), &[fill; PAGE_BYTES]);
    bytes_of(sequence, Frame::Pages { chunk, data, zero: NONE, bytes })
}

/// A second frame that names two pages and holds `length` bytes.
fn encoded(codec: Codec, length: usize) -> Vec<u8> {
    let mut encoder = Encoder::default();
    let bytes = encoder.encode(codec, &vec![9; length]).expect("shorter");
    let (coding, data) = (codec.coding().expect("a coding"), first_pages(2));
    bytes_of(2, Frame::Encoded { chunk: 0, coding, data, zero: NONE, held: NONE, bytes })
}

fn assert_only_first_page(attempt: &Try, fill: u8, what: &str) {
    let memory = attempt.incoming.contents();
    let (first, rest) = memory.split_at(PAGE_BYTES);
    assert!(first == [fill; PAGE_BYTES] && rest.iter().all(|byte| *byte == 0), "{what} got in");
}

#[test]
fn wrong_epochs_sizes_and_hosts_get_no_lane_and_disturb_no_move() {
    let lab = lab();
    let attempt = lab.start(&wanted());
    attempt.source.connect().wait().expect("connected");
    let (right, other) = (hello(&attempt, MEMORY), credentials_of(&lab.pems[1]));
    let other = Connector::new(lab.address(), &other, &host("target"), SocketOptions::default());
    for (connector, hello) in [
        (lab.connector(), Hello { epoch: 0, ..right.clone() }),
        (lab.connector(), Hello { epoch: 2, ..right.clone() }),
        (lab.connector(), Hello { memory_bytes: 2 * BYTES, ..right.clone() }),
        (lab.connector(), hello(&attempt, LaneRole::Memory { index: 0, count: 2 })),
        (other.expect("a connector"), right),
    ] {
        let mut lane = connector.open(&hello.encode(), TIMEOUT).expect("its certificate is good");
        let refused = Frame::Refused { reason: Refusal::Unknown };
        next_frame(&mut lane.reader, |frame| assert_eq!(frame, refused, "{hello:?}"));
    }
    move_honestly(&lab, &attempt);
    assert_eq!(attempt.source.snapshot().lane_reconnects, 0);
}

#[test]
fn a_source_that_replays_forges_or_lies_never_gets_a_target_ready() {
    use FailureCode::{LinkRefused, MigrationDigest};
    let with_length = |length: u32| {
        let mut frame = page(2, 0, 9);
        frame[4..8].copy_from_slice(&length.to_le_bytes());
        frame
    };
    let lab = lab();
    for (what, bytes, code) in [
        ("a replayed chunk", page(1, 0, 9), LinkRefused),
        ("a chunk ahead of its turn", page(3, 0, 9), LinkRefused),
        ("a chunk beyond memory", page(2, 32, 9), LinkRefused),
        ("a length of 4 GiB", with_length(u32::MAX), LinkRefused),
        ("a length short of its page", with_length(100), LinkRefused),
        ("a zstd bomb", encoded(Codec::Zstd1, CHUNK_BYTES), MigrationDigest),
        ("an lz4 bomb", encoded(Codec::Lz4, CHUNK_BYTES), MigrationDigest),
        ("one page for two", encoded(Codec::Zstd1, PAGE_BYTES), MigrationDigest),
        ("a forged digest", bytes_of(2, Frame::Final { digest: 7 }), MigrationDigest),
    ] {
        let attempt = lab.start(&wanted());
        let (mut lane, _) = open(&lab, &attempt, MEMORY);
        send(&mut lane, &[page(1, 0, 1), bytes].concat());
        assert_eq!(soon(attempt.target.memory_in()).expect_err(what).code, code, "{what}");
        assert_only_first_page(&attempt, 1, what);
        attempt.end_source();
    }
    move_honestly(&lab, &lab.start(&wanted()));
}

#[test]
fn lanes_that_were_kept_open_change_nothing_once_the_guest_may_run() {
    let lab = lab();
    let offer = Frame::Offered { chunk: 0, pages: first_pages(1), digests: &[7; 8] };
    for (role, late) in [
        (MEMORY, page(3, 0, 9)),
        (LaneRole::Fault, page(0, 0, 9)),
        (LaneRole::KnownPages, bytes_of(1, offer)),
    ] {
        let page_group = Some(PageGroup { name: "group".into(), files: Vec::new() });
        let attempt = lab.start(&Wanted { page_group, ..wanted() });
        let (mut memory, hasher) = open(&lab, &attempt, MEMORY);
        let beside = (role != MEMORY).then(|| open(&lab, &attempt, role).0);
        let mut digest = 0;
        hasher.contributions(&[1; PAGE_BYTES], &[0], |_, value| digest = value);
        send(&mut memory, &[page(1, 0, 1), bytes_of(2, Frame::Final { digest })].concat());
        next_frame(&mut memory.reader, |frame| assert_eq!(frame, Frame::Applied));
        let mut lane = beside.unwrap_or(memory);
        send(&mut lane, &late);
        let answer = lane.reader.read(&mut [0]);
        assert_only_first_page(&attempt, 1, &format!("{role:?}"));
        assert!(!matches!(answer, Ok(1)), "{role:?} was answered");
        attempt.end_source();
    }
}

#[test]
fn a_window_that_was_kept_open_takes_nothing_once_the_guest_may_run() {
    let lab = lab();
    let attempt = lab.start(&Wanted { rdma_allowed: Some(&[Provider::Tcp]), ..wanted() });
    let (mut memory, hasher) = open(&lab, &attempt, MEMORY);
    let role = LaneRole::Fabric { provider: Provider::Tcp.number() };
    let mut lane = lab.connector().open(&hello(&attempt, role).encode(), TIMEOUT).expect("a lane");
    let local = lane.control.local_address();
    let mut writer = next_frame(&mut lane.reader, |frame| match frame {
        Frame::Endpoint { address } => Writer::open(Provider::Tcp, local, address, || true),
        other => panic!("{other:?}"),
    }).expect("a writer");
    send(&mut lane, &bytes_of(0, Frame::Missing { chunk: 0, pages: first_pages(1) }));
    let [address, key] = next_frame(&mut lane.reader, |frame| match frame {
        Frame::Windows { windows, .. } => [0, 1].map(|at| windows.as_chunks().0[at]),
        other => panic!("{other:?}"),
    }).map(u64::from_le_bytes);
    let window = Window { address, key, length: support::PAGE };
    let own = File::open(lab.guest.path()).expect("its memory");
    let mut write = || writer.write(own.as_fd(), 0, &window).and_then(|ticket| writer.wait(ticket));
    write().expect("the window is open");
    let mut digest = 0;
    hasher.contributions(&[1; PAGE_BYTES], &[0], |_, value| digest = value);
    send(&mut memory, &[page(1, 0, 1), bytes_of(2, Frame::Final { digest })].concat());
    soon(attempt.target.memory_in()).expect("memory is in");
    let late = write();
    assert_only_first_page(&attempt, 1, "a late write");
    assert!(late.is_err());
    attempt.end_source();
}

#[test]
fn a_peer_that_reads_no_answers_gives_way_to_the_next_lane() {
    let lab = lab();
    let attempt = lab.start(&wanted());
    let (mut deaf, _) = open(&lab, &attempt, MEMORY);
    // Each is answered with 4 KiB: far more than the sockets hold.
    let asked = (2..5_000).flat_map(|sequence| bytes_of(sequence, Frame::Resync));
    send(&mut deaf, &page(1, 0, 1).into_iter().chain(asked).collect::<Vec<_>>());
    until_held_up(|| attempt.target.snapshot().wire_bytes);
    move_honestly(&lab, &attempt);
}

/// A target played by the test. It has greeted its source's lanes, and reads nothing.
struct FalseTarget {
    attempt: Try,
    lanes: Vec<(LaneRole, Lane)>,
    _acceptor: Acceptor,
}

impl FalseTarget {
    /// `applied`: what it claims to have of each lane.
    fn new(lab: &Lab, wanted: Wanted, applied: u64) -> Self {
        let (address, own) = ("127.0.0.1:0".parse().expect("an address"), &lab.pems[1]);
        let acceptor = Acceptor::bind(address, &credentials_of(own), AcceptorOptions::default());
        let acceptor = acceptor.expect("a listener");
        let attempt = lab.start(&Wanted { way: Some(acceptor.address()), ..wanted });
        let (connected, began) = (attempt.source.connect(), Instant::now());
        let mut lanes = Vec::new();
        while connected.peek().is_none() {
            assert!(began.elapsed() < TIMEOUT, "the source neither connects nor fails");
            let Ok(mut incoming) = acceptor.accept(Duration::from_millis(10)) else { continue };
            let role = Hello::decode(&incoming.hello).expect("a hello").role;
            if matches!(role, LaneRole::Memory { .. } | LaneRole::Fault) {
                let resume = Frame::Resume { key: DigestKey([1; 16]) };
                send(&mut incoming.lane, &bytes_of(applied, resume));
            }
            lanes.push((role, incoming.lane));
        }
        Self { attempt, lanes, _acceptor: acceptor }
    }

    fn say(&mut self, role: LaneRole, sequence: u64, frame: Frame<'_>) {
        let (_, lane) = self.lanes.iter_mut().find(|(of, _)| *of == role).expect("that lane");
        send(lane, &bytes_of(sequence, frame));
    }
}

#[test]
fn a_target_that_reads_nothing_never_gets_the_guest_stopped_and_is_let_go() {
    let lab = lab();
    lab.guest.write_pages(0, BYTES / support::PAGE, 2);
    let target = FalseTarget::new(&lab, wanted(), 0);
    let source = &target.attempt.source;
    source.start_pre_copy().expect("started");
    until_held_up(|| source.snapshot().wire_bytes);
    assert!(source.converged().peek().is_none());
    assert_eq!(source.snapshot().sent_pages, 0);
    target.attempt.end_source();
    move_honestly(&lab, &lab.start(&wanted()));
}

#[test]
fn a_target_that_claims_what_can_not_be_is_refused() {
    let lab = lab();
    let assert_refused = |target: FalseTarget, what: &str| {
        let failure = soon(target.attempt.source.converged()).expect_err(what);
        assert_eq!(failure.code, FailureCode::LinkRefused, "{what}: {failure}");
        target.attempt.end_source();
    };
    let (listed, open) = (first_pages(1), first_pages(1));
    for (role, frame) in [
        (LaneRole::Fault, Frame::Fault { page: 0 }),
        (LaneRole::Fault, Frame::Listed { chunk: 0, listed, open }),
        (LaneRole::Fault, Frame::Whole { digest: 7 }),
        (MEMORY, Frame::Final { digest: 7 }),
    ] {
        let mut target = FalseTarget::new(&lab, Wanted { post_copy: true, ..wanted() }, 0);
        target.say(role, 0, frame);
        assert_refused(target, &format!("{frame:?}"));
    }
    assert_refused(FalseTarget::new(&lab, wanted(), u64::MAX), "the last sequence");
    move_honestly(&lab, &lab.start(&wanted()));
}
