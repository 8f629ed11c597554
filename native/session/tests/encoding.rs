//! Moves whose pages are encoded on the way.

mod support;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use novacron_guest_process::REPETITIVE;
use novacron_session::{Codec, Encoding, FailureCode, FinishMode, InjectedFaults, TargetKnows};
use support::{Lab, Try, Wanted, assert_equal, until};

const BYTES: u64 = 32 << 20;
/// Half of them can be encoded.
const PAGES: u64 = 4000;

fn lab() -> Lab {
    let lab = Lab::new(BYTES);
    lab.guest.write_pages(0, PAGES / 2, REPETITIVE | 5);
    lab.guest.write_pages(PAGES / 2, PAGES / 2, 6);
    lab
}

fn begin(lab: &Lab, wanted: Wanted) -> Try {
    let attempt = lab.start(&Wanted { bytes: BYTES, ..wanted });
    attempt.source.connect().wait().expect("connected");
    attempt.source.start_pre_copy().expect("started");
    attempt
}

fn finish(lab: &Lab, attempt: &Try) {
    attempt.source.converged().wait().expect("converged");
    lab.guest.stop();
    let finished = attempt.source.finish_memory(FinishMode::PreCopy).expect("asked").wait();
    let record = attempt.target.memory_in().wait().expect("memory is in");
    assert_eq!(record.digest, finished.expect("the last pass").digest);
    assert_equal(&lab.guest, &attempt.incoming);
}

#[test]
fn whatever_the_codec_memory_arrives_byte_for_byte() {
    for codec in Codec::ALL {
        let lab = lab();
        lab.guest.run(PAGES / 2 - 100, 200, 7, 2000);
        let attempt = begin(&lab, Wanted { encoding: Encoding::Always(codec), ..Wanted::default() });
        finish(&lab, &attempt);
        let look = attempt.source.snapshot();
        assert_eq!(look.encoding, Some((codec.name(), "fixed")), "{look:?}");
        let is_encoded = codec != Codec::None;
        // The guest's rewrites do not compress, so the ratio falls with the number of rounds.
        assert_eq!(look.encoding_ratio > 1.01, is_encoded, "{look:?}");
        let saved_bytes = look.done_bytes.saturating_sub(look.wire_bytes);
        assert_eq!(saved_bytes > PAGES * support::PAGE / 4, is_encoded, "{look:?}");
    }
}

#[test]
fn the_way_of_the_device_state_is_opened_up_beside_the_last_rounds() {
    let lab = lab();
    let encoding = Encoding::Always(Codec::Zstd1);
    let attempt = lab.start(&Wanted { bytes: BYTES, encoding, ..Wanted::default() });
    attempt.source.agree(TargetKnows { padding: true, ..TargetKnows::default() });
    attempt.source.connect().wait().expect("connected");
    attempt.source.start_pre_copy().expect("started");
    attempt.source.converged().wait().expect("converged");
    std::thread::sleep(Duration::from_secs(1));
    assert!(attempt.source.warm_up().peek().is_some(), "it began only when it was asked for");
    finish(&lab, &attempt);
}

#[test]
fn a_page_that_was_sent_before_costs_what_has_changed_in_it() {
    let lab = Lab::new(BYTES);
    // Nothing in them gets shorter by itself.
    lab.guest.write_pages(0, PAGES, 6);
    let encoding = Encoding::Always(Codec::Zstd1);
    let attempt = begin(&lab, Wanted { encoding, ..Wanted::default() });
    attempt.source.converged().wait().expect("converged");
    let before = attempt.source.snapshot().wire_bytes;
    assert!(before > PAGES * support::PAGE, "{before}");
    lab.guest.touch_pages(0, PAGES, 9);
    // What the target holds as zeros is no older version.
    lab.guest.zero_pages(7, 300);
    lab.guest.write_pages(9, 5, 11);
    finish(&lab, &attempt);
    let again = attempt.source.snapshot().wire_bytes - before;
    assert!(again < PAGES * support::PAGE / 6, "{again}");
}

#[test]
fn a_slow_link_is_spared() {
    let lab = Lab::new(BYTES);
    lab.guest.write_pages(0, PAGES, REPETITIVE | 5);
    let bandwidth = 2_000_000;
    let attempt = begin(&lab, Wanted { bandwidth, encoding: Encoding::Auto, ..Wanted::default() });
    finish(&lab, &attempt);
    let look = attempt.source.snapshot();
    assert!(look.wire_bytes < PAGES * support::PAGE / 2, "{look:?}");
}

/// Both ends wait for the cores here, which looks like a slow link if only waits are counted. The
/// tests of `LinkEncoder` check the rule itself.
#[test]
#[ignore = "its result depends on CPU scheduling: run with --ignored"]
fn a_link_that_would_carry_more_is_left_alone() {
    let lab = Lab::new(4 * BYTES);
    lab.guest.write_pages(0, 4 * PAGES, REPETITIVE | 5);
    let done = Arc::new(AtomicBool::new(false));
    let busy = std::thread::available_parallelism().map_or(4, |cores| 2 * cores.get());
    for _ in 0..busy {
        let done = done.clone();
        std::thread::spawn(move || while !done.load(Ordering::Relaxed) {});
    }
    let wanted = Wanted { bytes: 4 * BYTES, encoding: Encoding::Auto, ..Wanted::default() };
    let attempt = lab.start(&wanted);
    attempt.source.connect().wait().expect("connected");
    attempt.source.start_pre_copy().expect("started");
    finish(&lab, &attempt);
    done.store(true, Ordering::Relaxed);
    let look = attempt.source.snapshot();
    assert_eq!(look.encoding, Some(("none", "fast-link")), "{look:?}");
    assert!(look.wire_bytes > PAGES * 3 * support::PAGE, "{look:?}");
}

#[test]
fn cut_lanes_and_a_limit_lose_nothing() {
    let lab = lab();
    lab.guest.run(0, 500, 7, 500);
    let encoding = Encoding::Always(Codec::Zstd1);
    let attempt = begin(&lab, Wanted { bandwidth: 20_000_000, encoding, ..Wanted::default() });
    for cut in 1..=4_u64 {
        until("progress", || attempt.source.snapshot().sent_pages > cut * 600);
        if cut % 2 == 0 { attempt.source.cut_lanes() } else { attempt.target.cut_lanes() }
    }
    finish(&lab, &attempt);
}

#[test]
fn post_copy_pushes_and_serves_encoded_pages() {
    let lab = lab();
    let encoding = Encoding::Always(Codec::Zstd3);
    let wanted = Wanted { bytes: BYTES, post_copy: true, encoding, ..Wanted::default() };
    let attempt = lab.start(&wanted);
    attempt.source.connect().wait().expect("connected");
    // Decided for post-copy nothing more is sent before the last pass.
    attempt.source.post_copy_now().expect("consent");
    attempt.source.start_pre_copy().expect("started");
    attempt.source.converged().wait().expect("converged");
    lab.guest.write_pages(0, PAGES, REPETITIVE | 9);
    let finished = attempt.source.finish_memory(FinishMode::PostCopy).expect("asked").wait();
    assert!(finished.expect("the list").missing_pages >= PAGES);
    attempt.target.memory_in().wait().expect("memory is in");
    for page in [0, 41, PAGES - 1] {
        assert_eq!(attempt.incoming.read_page(page), lab.guest.read_page(page), "page {page}");
    }
    let before = attempt.source.snapshot().wire_bytes;
    let whole = attempt.source.serve_post_copy();
    let digest = attempt.target.whole().wait().expect("whole");
    assert_eq!(whole.wait(), Ok(digest));
    assert_equal(&lab.guest, &attempt.incoming);
    let pushed = attempt.source.snapshot().wire_bytes - before;
    assert!(pushed < PAGES * support::PAGE / 3, "{pushed}");
}

#[test]
fn a_bit_that_was_wrong_before_or_after_decoding_is_found() {
    let faults = [
        InjectedFaults { received: true, ..Default::default() },
        InjectedFaults { decoded: Some(1000), ..Default::default() },
    ];
    for injected in faults {
        let lab = lab();
        let encoding = Encoding::Always(Codec::Zstd1);
        let attempt = begin(&lab, Wanted { injected, encoding, ..Wanted::default() });
        let asked = attempt.source.converged().wait().and_then(|_| {
            attempt.source.finish_memory(FinishMode::PreCopy)?.wait()
        });
        // The last pass may have left before the target has told.
        drop(asked);
        let failure = attempt.target.memory_in().wait().expect_err("it is found");
        assert_eq!(failure.code, FailureCode::MigrationDigest, "{injected:?}: {failure}");
    }
}
