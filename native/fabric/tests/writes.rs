//! Writes between two memory files of this host, over the providers that need no card.
//! `verbs` and `efa` need one: nothing here runs them.

use std::fs::File;
use std::net::{IpAddr, Ipv4Addr, TcpListener};
use std::os::fd::{AsFd, FromRawFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::time::{Duration, Instant};

use novacron_fabric::{FabricError, Provider, Receiver, Window, Writer};

const PROVIDERS: [Provider; 2] = [Provider::Tcp, Provider::SharedMemory];
const LOCAL: Option<IpAddr> = Some(IpAddr::V4(Ipv4Addr::LOCALHOST));
const MIB: u64 = 1 << 20;

/// A file in memory, all of it a hole.
fn memory(bytes: u64) -> File {
    // SAFETY: the name ends with a zero; the descriptor that comes back is nobody else's.
    let file = unsafe { File::from_raw_fd(libc::memfd_create(c"guest".as_ptr(), 0)) };
    file.set_len(bytes).expect("its size");
    file
}

fn fill(file: &File, offset: u64, length: u64, seed: u64) {
    let bytes: Vec<u8> = (0..length).map(|at| ((at ^ seed) % 251) as u8).collect();
    file.write_all_at(&bytes, offset).expect("written");
}

fn content(file: &File) -> Vec<u8> {
    let mut bytes = vec![0; file.metadata().expect("its size").len() as usize];
    file.read_exact_at(&mut bytes, 0).expect("read");
    bytes
}

fn blocks(file: &File) -> u64 {
    file.metadata().expect("its size").blocks()
}

fn pair(provider: Provider) -> (Receiver, Writer) {
    let receiver = Receiver::open(provider, LOCAL).expect("a receiver");
    let address = receiver.address().expect("its address");
    (receiver, Writer::open(provider, LOCAL, &address, || true).expect("a writer"))
}

#[test]
fn extents_arrive_and_holes_stay_holes() {
    for provider in PROVIDERS {
        let (source, target) = (memory(20 * MIB), memory(20 * MIB));
        // More than may be on its way at once, of many lengths, with holes between them.
        let extents: Vec<(u64, u64)> =
            (0..40).map(|at| (at * MIB / 2 + at % 7 * 4096, (at % 5 * 20 + 1) * 4096)).collect();
        for (offset, length) in &extents {
            fill(&source, *offset, *length, *offset);
        }
        let before = blocks(&source);
        let (mut receiver, mut writer) = pair(provider);
        let mut windows = Vec::new();
        for (offset, length) in &extents {
            let window = receiver.grant(target.as_fd(), *offset, *length).expect("a window");
            let ticket = writer.write(source.as_fd(), *offset, &window).expect("a write");
            windows.push((ticket, window));
        }
        for (ticket, window) in &windows {
            writer.wait(*ticket).expect("delivered");
            receiver.take_back(window);
        }
        assert!(content(&source) == content(&target), "{provider:?}: memory differs");
        assert_eq!((blocks(&source), blocks(&target)), (before, before), "{provider:?}");
    }
}

#[test]
fn a_window_that_was_taken_back_takes_nothing() {
    let (source, target) = (memory(MIB), memory(MIB));
    fill(&source, 0, MIB, 5);
    let (mut receiver, mut writer) = pair(Provider::Tcp);
    let window = receiver.grant(target.as_fd(), 0, MIB).expect("a window");
    receiver.take_back(&window);
    let written = writer.write(source.as_fd(), 0, &window).and_then(|ticket| writer.wait(ticket));
    assert!(matches!(written, Err(FabricError::Call { .. })), "{written:?}");
    assert!(content(&target).iter().all(|byte| *byte == 0));
}

#[test]
fn a_write_that_outlasts_its_window_reaches_no_other_memory() {
    // More than the sockets hold: the rest goes when the writer waits.
    const LENGTH: u64 = 96 * MIB;
    let (source, target, other) = (memory(LENGTH), memory(LENGTH), memory(LENGTH));
    fill(&source, 0, LENGTH, 5);
    let ((mut receiver, mut writer), (mut neighbour, _)) =
        (pair(Provider::Tcp), pair(Provider::Tcp));
    let window = receiver.grant(target.as_fd(), 0, LENGTH).expect("a window");
    let ticket = writer.write(source.as_fd(), 0, &window).expect("a write");
    let (began, mut first) = (Instant::now(), [0]);
    while first == [0] {
        assert!(began.elapsed() < Duration::from_secs(20), "the write has not begun");
        target.read_exact_at(&mut first, 0).expect("read");
    }
    // Until the sockets are empty.
    std::thread::sleep(Duration::from_millis(300));
    receiver.take_back(&window);
    // The kernel would give it the addresses that were freed last.
    neighbour.grant(other.as_fd(), 0, LENGTH).expect("a window");
    let _ = writer.wait(ticket);
    assert!(content(&other).iter().all(|byte| *byte == 0), "another guest was written");
}

#[test]
fn a_target_that_goes_ends_the_writes() {
    let (source, target) = (memory(32 * MIB), memory(32 * MIB));
    fill(&source, 0, 32 * MIB, 9);
    let (mut receiver, mut writer) = pair(Provider::Tcp);
    let mut grant = |at| receiver.grant(target.as_fd(), at * MIB, MIB).expect("a window");
    let windows: Vec<Window> = (0..32).map(&mut grant).collect();
    let ticket = writer.write(source.as_fd(), 0, &windows[0]).expect("a write");
    writer.wait(ticket).expect("delivered");
    drop(receiver);
    let written = (1..32).try_for_each(|at| {
        let ticket = writer.write(source.as_fd(), at * MIB, &windows[at as usize])?;
        writer.wait(ticket)
    });
    assert!(written.is_err());
}

#[test]
fn a_silent_target_is_waited_for_as_long_as_somebody_wants_it() {
    let (receiver, _) = pair(Provider::Tcp);
    // The kernel takes connections there, and nobody answers them.
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = silent.local_addr().expect("its address").port();
    let mut address = receiver.address().expect("its address");
    address[2..4].copy_from_slice(&port.to_be_bytes());
    let source = memory(MIB);
    fill(&source, 0, MIB, 5);
    let window = Window { key: 1, address: 0, length: MIB };
    for (wanted, end) in [(Duration::from_millis(300), "cancelled"), (Duration::MAX, "in time")] {
        let began = Instant::now();
        let is_wanted = move || began.elapsed() < wanted;
        let mut writer = Writer::open(Provider::Tcp, LOCAL, &address, is_wanted).expect("a writer");
        let begun = writer.write(source.as_fd(), 0, &window);
        let error = begun.and_then(|ticket| writer.wait(ticket)).expect_err("nobody answers");
        assert!(error.to_string().contains(end), "{error}");
        drop(writer);
        // A cancelled write must end before the 5 s after which any write does.
        assert!(began.elapsed() < wanted.min(Duration::from_secs(9)) + Duration::from_secs(4));
    }
}

#[test]
fn addresses_of_others_are_refused() {
    for address in [&[][..], &[7; 3], &[7; 300]] {
        assert!(Writer::open(Provider::Tcp, LOCAL, address, || true).is_err(), "{address:?}");
    }
}
