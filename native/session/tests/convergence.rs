//! The end of pre-copy when the target acknowledges pages long after they were sent.

mod support;

use novacron_core::CHUNK_PAGES;
use novacron_core::convergence::FLAT_ROUNDS_MAX;
use support::thin_link::ThinLink;
use support::{Lab, Wanted};

const LINK_BYTES_PER_SECOND: u64 = 500_000;
const QUEUE_BYTES: usize = 8_000_000;

/// The guest writes nothing, so all that remains after the first round is in the link's queue.
fn assert_idle_guest_converges(wanted: Wanted) {
    let lab = Lab::new(wanted.bytes);
    for chunk in 0..44 {
        lab.guest.write_pages(chunk * CHUNK_PAGES as u64, 8, 7);
    }
    let link = ThinLink::start(lab.address(), LINK_BYTES_PER_SECOND, QUEUE_BYTES);
    let attempt = lab.start(&Wanted { lanes: 1, way: Some(link.address), ..wanted });
    attempt.source.connect().wait().expect("connected");
    attempt.source.start_pre_copy().expect("started");
    let answer = attempt.source.converged().wait().expect("a decision");
    assert_eq!(answer.decision.name(), "switch-over", "{}", answer.reason);
    // The snapshot's count would include the rounds that follow the decision.
    let rounds = answer.reason.split(' ').skip_while(|word| *word != "after").nth(1);
    let rounds: u32 = rounds.expect("a count of rounds").parse().expect("a number");
    assert!(rounds < FLAT_ROUNDS_MAX, "{}", answer.reason);
}

#[test]
fn pages_in_flight_do_not_use_up_the_rounds() {
    assert_idle_guest_converges(Wanted::default());
}

#[test]
fn pages_in_flight_do_not_cause_post_copy() {
    assert_idle_guest_converges(Wanted { post_copy: true, ..Wanted::default() });
}
