//! Pages that the source writes into the target's memory by itself, past the lanes.

mod support;

use std::os::unix::fs::MetadataExt;
use std::time::{Duration, Instant};

use novacron_guest_process::GuestProcess;
use novacron_session::{FabricView, FinishMode, InjectedFaults, Provider};
use support::{Lab, PAGE, Try, Wanted, assert_equal, until};

const BYTES: u64 = 128 << 20;
const PAGES: u64 = BYTES / PAGE * 3 / 4;

const BANDWIDTH: u64 = 50_000_000;
/// At this rate, the lane alone takes longer than `until` waits.
const OPENING_BANDWIDTH: u64 = 4_000_000;

fn wanted() -> Wanted {
    let rdma = Some(&[Provider::Tcp][..]);
    let (bytes, bandwidth) = (BYTES, OPENING_BANDWIDTH);
    Wanted { bytes, bandwidth, lanes: 1, rdma, rdma_allowed: rdma, ..Wanted::default() }
}

fn has_written(view: &FabricView) -> bool {
    view.bytes > 0
}

fn has_failed(view: &FabricView) -> bool {
    view.problem.is_some()
}

/// Holds the lane back at first, or it may send everything while libfabric is still loading.
fn begin(attempt: &Try, has_begun: fn(&FabricView) -> bool) {
    attempt.source.connect().wait().expect("connected");
    attempt.source.start_pre_copy().expect("started");
    until("the fabric begins", || attempt.source.snapshot().fabric.as_ref().is_some_and(has_begun));
    attempt.source.set_bandwidth(BANDWIDTH);
}

/// Sees a move to its end and compares both images; answers the bytes that were written past the
/// lanes, and what went wrong there.
fn finish(lab: &Lab, attempt: &Try) -> (u64, Option<String>) {
    attempt.source.converged().wait().expect("converged");
    lab.guest.stop();
    let finished = attempt.source.finish_memory(FinishMode::PreCopy).expect("asked").wait();
    let record = attempt.target.memory_in().wait().expect("memory is in");
    assert_eq!(record.digest, finished.expect("the last pass").digest);
    assert_equal(&lab.guest, &attempt.incoming);
    let view = attempt.source.snapshot().fabric.expect("it was asked for");
    (view.bytes, view.problem)
}

#[test]
fn a_busy_guest_arrives_byte_for_byte_and_holes_stay_holes() {
    let lab = Lab::new(BYTES);
    lab.guest.write_pages(0, PAGES, 7);
    lab.guest.zero_pages(5000, 3000);
    lab.guest.run(1000, 3000, 9, 2000);
    let blocks = |guest: &GuestProcess| std::fs::metadata(guest.path()).expect("it").blocks();
    let before = blocks(&lab.guest);
    let attempt = lab.start(&wanted());
    begin(&attempt, has_written);
    let (written, problem) = finish(&lab, &attempt);
    assert_eq!(problem, None);
    assert!(written > 0);
    assert_eq!(blocks(&lab.guest), before);
    assert!(blocks(&attempt.incoming) <= before);
}

#[test]
fn a_fabric_that_breaks_is_tried_again_and_the_lanes_carry_the_rest() {
    for chunks in [0, 20] {
        let lab = Lab::new(BYTES);
        lab.guest.write_pages(0, PAGES, 7);
        lab.guest.run(1000, 300, 9, 2000);
        let injected = InjectedFaults { fabric_chunks: Some(chunks), ..InjectedFaults::default() };
        let attempt = lab.start(&Wanted { injected, ..wanted() });
        begin(&attempt, if chunks == 0 { has_failed } else { has_written });
        let began = Instant::now();
        let (written, problem) = finish(&lab, &attempt);
        // The lanes alone take two seconds, and two more waits for a lost write would take ten.
        assert!(began.elapsed() < Duration::from_secs(10), "{:?}: {problem:?}", began.elapsed());
        assert!(problem.is_some());
        assert_eq!(written > 0, chunks > 0, "{written}");
    }
}

#[test]
fn cut_lanes_lose_nothing() {
    let lab = Lab::new(BYTES);
    lab.guest.write_pages(0, PAGES, 7);
    let attempt = lab.start(&wanted());
    begin(&attempt, has_written);
    for cut in 1..=4_u64 {
        until("progress", || attempt.source.snapshot().done_bytes > cut * (BYTES / 8));
        if cut % 2 == 0 { attempt.source.cut_lanes() } else { attempt.target.cut_lanes() }
    }
    finish(&lab, &attempt);
}

#[test]
fn a_target_that_does_not_allow_it_gets_everything_by_lanes() {
    let lab = Lab::new(BYTES);
    lab.guest.write_pages(0, PAGES, 7);
    // It allows another kind of network.
    let attempt = lab.start(&Wanted { rdma_allowed: Some(&[Provider::Verbs]), ..wanted() });
    begin(&attempt, has_failed);
    let (written, problem) = finish(&lab, &attempt);
    assert_eq!((written, problem.as_deref()), (0, Some("the target does not allow it")));
}

#[test]
fn the_first_network_that_both_have_and_allow_is_found() {
    // No card reaches the loopback address; the source has shared memory, the target forbids it.
    let rdma = Some(&[Provider::Verbs, Provider::SharedMemory, Provider::Tcp, Provider::Efa][..]);
    let lab = Lab::new(BYTES);
    lab.guest.write_pages(0, PAGES, 7);
    let attempt = lab.start(&Wanted { rdma, rdma_allowed: Some(Provider::FOR_MIGRATIONS), ..wanted() });
    begin(&attempt, has_written);
    let (written, problem) = finish(&lab, &attempt);
    assert_eq!((written > 0, problem), (true, None));
    assert_eq!(attempt.source.snapshot().fabric.map(|view| view.provider), Some(Provider::Tcp));
}
