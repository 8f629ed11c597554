//! Pages that are encoded after others which the target has: fewer bytes, and never wrong ones.

mod support;

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use novacron_guest_process::REPETITIVE;
use novacron_session::{Codec, Encoding, FinishMode, PathMode, SourceSnapshot, TargetKnows};
use support::{Lab, PAGE, Try, Wanted, assert_equal, until};

/// An odd number of chunks: with two lanes a copy that lies so far away is the other lane's.
const HALF: u64 = 13 * 256;

/// Random pages, and behind them the same bytes again, shifted: no two pages are equal.
fn twice() -> Lab {
    let lab = Lab::new(Wanted::default().bytes);
    lab.guest.write_pages(0, HALF, 6);
    let file = File::options().write(true).open(lab.guest.path()).expect("the memory file");
    let first = &lab.guest.contents()[..(HALF * PAGE) as usize];
    file.write_all_at(first, HALF * PAGE + 77).expect("room");
    lab
}

fn begin(lab: &Lab, wanted: &Wanted, prefixes: bool) -> Try {
    let attempt = lab.start(wanted);
    attempt.source.agree(TargetKnows { prefixes, ..TargetKnows::default() });
    attempt.source.connect().wait().expect("connected");
    attempt.source.start_pre_copy().expect("started");
    attempt
}

fn finish(lab: &Lab, attempt: &Try) -> SourceSnapshot {
    attempt.source.converged().wait().expect("converged");
    lab.guest.stop();
    attempt.source.finish_memory(FinishMode::PreCopy).expect("asked").wait().expect("sent");
    attempt.target.memory_in().wait().expect("memory is in");
    assert_equal(&lab.guest, &attempt.incoming);
    attempt.source.snapshot()
}

fn long(lanes: u16) -> Wanted {
    let encoding = Encoding::Always(Codec::Zstd3Long);
    Wanted { lanes, encoding, bandwidth: 15_000_000, ..Wanted::default() }
}

#[test]
fn what_any_lane_has_sent_far_away_is_not_sent_again() {
    for lanes in [1, 2] {
        let lab = twice();
        // Or the second lane would begin at the copy, while the original is still on its way.
        (26..48).for_each(|chunk| lab.guest.write_pages(chunk * 256, 1, 5));
        let look = finish(&lab, &begin(&lab, &long(lanes), true));
        assert!(look.wire_bytes < HALF * PAGE * 3 / 2, "{lanes} lanes: {look:?}");
    }
}

#[test]
fn pages_that_were_written_since_or_lost_on_the_way_are_no_prefix() {
    for lanes in [1, 2, 3] {
        let lab = twice();
        let attempt = begin(&lab, &long(lanes), true);
        for cut in 1..=10 {
            until("progress", || attempt.source.snapshot().sent_pages > cut * 450);
            lab.guest.touch_pages((cut - 1) * 300, 100, cut);
            if cut % 2 == 0 { attempt.source.cut_lanes() } else { attempt.target.cut_lanes() }
        }
        // Both halves come again, in lanes that overtake each other.
        lab.guest.touch_pages(0, 2 * HALF, 11);
        finish(&lab, &attempt);
    }
}

/// The codecs of a first round, which is cut short at the first of the slow ones.
fn codecs(mode: PathMode, bandwidth: u64, prefixes: bool) -> BTreeSet<Codec> {
    let lab = Lab::new(Wanted::default().bytes);
    lab.guest.write_pages(0, HALF, REPETITIVE | 5);
    let (encoding, path_mode) = (Encoding::Auto, Some(mode));
    let wanted = Wanted { encoding, path_mode, bandwidth, lanes: 1, ..Wanted::default() };
    let attempt = begin(&lab, &wanted, prefixes);
    let mut seen = BTreeSet::new();
    loop {
        let is_over = attempt.source.converged().peek().is_some();
        let encoding = attempt.source.snapshot().encoding;
        seen.extend(encoding.and_then(|(name, _)| Codec::from_name(name)));
        if is_over || seen.last() > Some(&Codec::QUICK_MAX) {
            assert!(!seen.is_empty());
            return seen;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn mode_and_target_bound_the_choice() {
    assert!(codecs(PathMode::Internet, 0, true).first() >= Some(&Codec::Zstd3));
    // The rate below which a slow codec saves time depends on this machine's CPU and load.
    let slow = [500_000, 125_000, 30_000].into_iter()
        .find(|&rate| codecs(PathMode::Internet, rate, true).last() > Some(&Codec::Zstd3Long))
        .expect("a rate at which a slow codec is chosen");
    assert!(codecs(PathMode::Datacenter, slow, true).last() <= Some(&Codec::Zstd3Long));
    assert_eq!(codecs(PathMode::Internet, slow, false).last(), Some(&Codec::Zstd3));
}
