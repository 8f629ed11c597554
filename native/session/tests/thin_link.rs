//! Post-copy over a link that is slower than the push would like.

mod support;

use std::time::{Duration, Instant};

use novacron_session::FinishMode;
use support::thin_link::ThinLink;
use support::{Lab, Try, Wanted, assert_equal, until};

const RATE: u64 = 20_000_000;
/// 400 ms of the link.
const QUEUE_BYTES: usize = 8_000_000;

/// A guest of which every page with data is missing at the target, over a thin link.
fn post_copy(bytes: u64, pages: u64) -> (Lab, ThinLink, Try) {
    post_copy_with(bytes, pages, &[])
}

/// The same with single pages beyond the first ones.
fn post_copy_with(bytes: u64, pages: u64, scattered: &[u64]) -> (Lab, ThinLink, Try) {
    let lab = Lab::new(bytes);
    let link = ThinLink::start(lab.address(), RATE, QUEUE_BYTES);
    let wanted = Wanted { bytes, post_copy: true, way: Some(link.address), ..Wanted::default() };
    let attempt = lab.start(&wanted);
    attempt.source.connect().wait().expect("connected");
    // Decided for post-copy nothing more is sent before the last pass.
    attempt.source.post_copy_now().expect("consent");
    attempt.source.start_pre_copy().expect("started");
    attempt.source.converged().wait().expect("an empty guest converges");
    lab.guest.write_pages(0, pages, 7);
    for page in scattered {
        lab.guest.write_pages(*page, 1, 8);
    }
    let finished = attempt.source.finish_memory(FinishMode::PostCopy).expect("asked").wait();
    let missing = finished.expect("the list").missing_pages;
    assert!(missing >= pages, "{missing} of {pages} missing");
    attempt.target.memory_in().wait().expect("memory is in");
    (lab, link, attempt)
}

/// Reads pages from the far end of what is pushed until the target is whole; answers how long each
/// took that really had to come over, ascending.
fn fault_latencies(lab: &Lab, attempt: &Try, pages: u64) -> Vec<Duration> {
    let mut latencies = Vec::new();
    for page in (0..pages).rev().step_by(61) {
        if attempt.target.whole().peek().is_some() {
            break;
        }
        let before = attempt.target.snapshot().faults;
        let began = Instant::now();
        assert_eq!(attempt.incoming.read_page(page), lab.guest.read_page(page), "page {page}");
        if attempt.target.snapshot().faults > before {
            latencies.push(began.elapsed());
        }
    }
    latencies.sort();
    latencies
}

#[test]
fn a_fault_does_not_queue_behind_the_push() {
    let pages = 6_000;
    let (lab, link, attempt) = post_copy(64 << 20, pages);
    link.longest_queue();
    let whole = attempt.source.serve_post_copy();
    let latencies = fault_latencies(&lab, &attempt, pages);
    let digest = attempt.target.whole().wait().expect("whole");
    assert_eq!(whole.wait(), Ok(digest));
    assert_equal(&lab.guest, &attempt.incoming);
    let queue = link.longest_queue();
    println!("{} faults, longest queue {queue} bytes", latencies.len());
    assert!(queue < QUEUE_BYTES / 2, "{queue} bytes queued before a fault");
}

#[test]
fn a_guest_that_walks_through_missing_pages_waits_for_few_of_them() {
    // Nothing is pushed before `serve_post_copy`: whatever comes, comes by a fault.
    let (lab, _link, attempt) = post_copy(64 << 20, 1_000);
    for page in 0..600 {
        assert_eq!(attempt.incoming.read_page(page), lab.guest.read_page(page), "page {page}");
    }
    let whole = attempt.source.serve_post_copy();
    assert_eq!(whole.wait().expect("served"), attempt.target.whole().wait().expect("whole"));
    assert_equal(&lab.guest, &attempt.incoming);
    let stalls = attempt.target.snapshot().stalls.expect("the first page was waited for");
    println!("600 pages: {stalls:?}");
    assert!(stalls.count < 100, "{stalls:?}");
}

#[test]
fn scattered_pages_and_those_around_a_fault_are_pushed_before_the_bulk() {
    let scattered: Vec<u64> = (8_000..16_000).step_by(100).collect();
    let (lab, _link, attempt) = post_copy_with(64 << 20, 6_000, &scattered);
    // The last whole chunk of the bulk.
    let around = 22 * 256..23 * 256;
    attempt.incoming.read_page(around.start);
    let whole = attempt.source.serve_post_copy();
    // More than one lane has of the bulk: both have begun with theirs.
    until("most of the bulk", || attempt.target.snapshot().received_pages > 4_000);
    for page in scattered.into_iter().chain(around) {
        assert_eq!(attempt.incoming.read_page(page), lab.guest.read_page(page), "page {page}");
    }
    assert_eq!(attempt.target.snapshot().faults, 1);
    assert_eq!(whole.wait().expect("served"), attempt.target.whole().wait().expect("whole"));
}

#[test]
#[ignore = "figures: run with --release --ignored --nocapture"]
fn figures_of_faults_over_a_thin_link() {
    let pages = 40_000;
    let (lab, link, attempt) = post_copy(256 << 20, pages);
    link.longest_queue();
    let began = Instant::now();
    attempt.source.serve_post_copy();
    let latencies = fault_latencies(&lab, &attempt, pages);
    attempt.target.whole().wait().expect("whole");
    let seconds = began.elapsed().as_secs_f64();
    let last = (latencies.len() - 1) as f64;
    let at = |part: f64| latencies[(last * part) as usize].as_secs_f64() * 1e3;
    println!(
        "{} faults: p50 {:.1} ms, p90 {:.1} ms, p99 {:.1} ms, longest queue {} bytes; {:.1} MB/s",
        latencies.len(), at(0.5), at(0.9), at(0.99), link.longest_queue(),
        attempt.source.snapshot().wire_bytes as f64 / seconds / 1e6,
    );
}
