//! Pages that the target has of other VMs: they are taken there, not sent.

mod support;

use std::path::PathBuf;

use novacron_guest_process::GuestProcess;
use novacron_session::{Encoding, FinishMode, PageGroup};
use support::{Lab, PAGE, Try, Wanted, assert_equal, until};

const BYTES: u64 = 64 << 20;
const PAGES: u64 = 9000;
/// A link on which nobody waits long, and fewer bytes pay.
const BANDWIDTH: u64 = 20_000_000;

#[expect(clippy::unnecessary_wraps, reason = "it is the value of an optional field")]
fn group(name: &str, files: Vec<PathBuf>) -> Option<PageGroup> {
    Some(PageGroup { name: name.into(), files })
}

fn wanted(page_group: Option<PageGroup>) -> Wanted {
    // Nothing in these pages gets shorter by itself.
    let encoding = Encoding::Auto;
    Wanted { bytes: BYTES, bandwidth: BANDWIDTH, encoding, page_group, ..Wanted::default() }
}

/// The look-up races the lanes, so they are slow where the share of found pages is judged.
fn slowly(page_group: Option<PageGroup>) -> Wanted {
    Wanted { bandwidth: BANDWIDTH / 5, ..wanted(page_group) }
}

fn begin(attempt: &Try) {
    attempt.source.connect().wait().expect("connected");
    attempt.source.start_pre_copy().expect("started");
}

/// Sees a move to its end and compares both images; answers the bytes of pages that were not sent.
fn finish(guest: &GuestProcess, attempt: &Try) -> u64 {
    attempt.source.converged().wait().expect("converged");
    guest.stop();
    let finished = attempt.source.finish_memory(FinishMode::PreCopy).expect("asked").wait();
    let record = attempt.target.memory_in().wait().expect("memory is in");
    assert_eq!(record.digest, finished.expect("the last pass").digest);
    assert_equal(guest, &attempt.incoming);
    attempt.source.snapshot().held_bytes
}

/// A guest that holds the same pages as the lab's, elsewhere and in another order.
fn alike(name: &str) -> GuestProcess {
    let path = PathBuf::from(format!("/dev/shm/novacron-test-{}-{name}", std::process::id()));
    let guest = GuestProcess::start(&path, BYTES);
    // The pattern of a page depends on its number: copied from one that holds it.
    let other = Lab::new(BYTES);
    other.guest.write_pages(0, PAGES, 7);
    let file = std::fs::File::options().write(true).open(&path).expect("the file");
    for (page, bytes) in other.guest.contents().chunks(PAGE as usize).enumerate() {
        let elsewhere = (PAGES - 1).wrapping_sub(page as u64);
        if elsewhere < PAGES {
            use std::os::unix::fs::FileExt;
            file.write_all_at(bytes, (elsewhere + 100) * PAGE).expect("written");
        }
    }
    guest
}

#[test]
fn what_an_alike_vm_of_the_group_has_brought_is_not_sent_again() {
    let lab = Lab::new(BYTES);
    lab.guest.write_pages(0, PAGES, 7);
    let first = lab.start(&wanted(group("shop", vec![])));
    begin(&first);
    finish(&lab.guest, &first);

    let second = alike("second");
    second.write_pages(3000, 50, 8);
    let attempt = lab.start_of(&second, &slowly(group("shop", vec![])), None);
    begin(&attempt);
    // The other one runs by now, and writes where pages are taken from.
    first.incoming.run(0, PAGES / 10, 9, 200);
    let held = finish(&second, &attempt);
    first.incoming.stop();
    assert!(held > PAGES * PAGE * 7 / 10, "{held}");

    for other in [group("bank", vec![]), None] {
        let attempt = lab.start_of(&second, &wanted(other), None);
        begin(&attempt);
        assert_eq!(finish(&second, &attempt), 0);
    }
}

#[test]
fn pages_of_a_vm_that_runs_at_the_target_are_found() {
    let lab = Lab::new(BYTES);
    lab.guest.write_pages(0, PAGES, 7);
    let neighbour = alike("neighbour");
    let gone = PathBuf::from("/dev/shm/novacron-test-gone");
    let group = group("shop", vec![gone, neighbour.path().to_owned()]);
    let attempt = lab.start(&slowly(group));
    begin(&attempt);
    let held = finish(&lab.guest, &attempt);
    assert!(held > PAGES * PAGE * 7 / 10, "{held}");
}

#[test]
fn alike_vms_that_move_together_send_their_pages_once() {
    let lab = Lab::new(BYTES);
    lab.guest.write_pages(0, PAGES, 7);
    let other = alike("other");
    let attempts = [&lab.guest, &other].map(|guest| {
        (guest, lab.start_of(guest, &wanted(group("shop", vec![])), None))
    });
    for (_, attempt) in &attempts {
        begin(attempt);
    }
    let held: u64 = attempts.iter().map(|(guest, attempt)| finish(guest, attempt)).sum();
    let received: u64 =
        attempts.iter().map(|(_, attempt)| attempt.target.snapshot().received_pages).sum();
    assert!(received < PAGES * 14 / 10, "{received} pages came, {held} bytes were spared");
}

#[test]
fn cut_lanes_and_a_busy_guest_lose_nothing() {
    let lab = Lab::new(BYTES);
    lab.guest.write_pages(0, PAGES, 7);
    let neighbour = alike("busy");
    let attempt = lab.start(&wanted(group("shop", vec![neighbour.path().to_owned()])));
    lab.guest.run(100, 300, 11, 2000);
    begin(&attempt);
    for cut in 1..=6_u64 {
        until("progress", || attempt.source.snapshot().done_bytes > cut * 300 * PAGE);
        if cut % 2 == 0 { attempt.source.cut_lanes() } else { attempt.target.cut_lanes() }
    }
    finish(&lab.guest, &attempt);
}

#[test]
fn one_base_image_serves_vms_of_several_groups() {
    let (lab, image) = (Lab::new(BYTES), alike("image"));
    lab.guest.write_pages(0, PAGES, 7);
    for name in ["vm/one", "vm/other"] {
        let attempt = lab.start(&wanted(group(name, vec![image.path().to_owned()])));
        begin(&attempt);
        let held = finish(&lab.guest, &attempt);
        assert!(held > PAGES * PAGE / 2, "{name}: {held}");
        attempt.end_source();
    }
}
