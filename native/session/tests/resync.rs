//! Sources that die before the last pass: the next one resumes from the target's state.

mod support;

use std::fs::File;
use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use novacron_core::digest::PageHasher;
use novacron_core::frame::Frame;
use novacron_core::hello::{Hello, LaneRole};
use novacron_guest_process::GuestProcess;
use novacron_session::{
    FinishMode, SourceOptions, SourceSession, TargetKnows, TargetOptions, VerificationMode,
};
use novacron_transport::{Lane, Link};
use support::{Lab, PAGE, Try, Wanted, assert_equal, next_frame, until};

const BYTES: u64 = 64 << 20;
const PAGES: u64 = 9000;
/// Frames that the target had read when their source died, and what the last round finds again.
const SLACK: u64 = 300;

fn begin(attempt: &Try) {
    attempt.source.connect().wait().expect("connected");
    attempt.source.start_pre_copy().expect("started");
}

fn expect_equal_after_the_last_pass(lab: &Lab, attempt: &Try) {
    let finished = attempt.source.finish_memory(FinishMode::PreCopy).expect("asked").wait();
    let record = attempt.target.memory_in().wait().expect("memory is in");
    assert_eq!(record.digest, finished.expect("the last pass").digest);
    assert_equal(&lab.guest, &attempt.incoming);
}

#[test]
fn what_the_target_holds_is_not_sent_again() {
    for (lanes, post_copy, deaths) in [(1, false, 1), (3, true, 3)] {
        println!("{lanes} lanes, {deaths} deaths");
        let lab = Lab::new(BYTES);
        lab.guest.write_pages(0, PAGES, 7);
        let wanted = Wanted { lanes, post_copy, bandwidth: 20_000_000, ..Wanted::default() };
        let mut attempt = lab.start(&wanted);
        begin(&attempt);
        let mut changed = 0;
        for death in 1..=deaths {
            let goal = PAGES * 3 / 4 * death / deaths;
            until("a part of it", || attempt.target.snapshot().received_pages >= goal);
            attempt.end_source();
            // Meanwhile nobody tracks what the guest does.
            lab.guest.write_pages(100 * death, 50, 8 + death);
            lab.guest.zero_pages(3000 + 100 * death, 40);
            lab.guest.write_pages(PAGES + 50 * death, 20, 9);
            changed += 50 + 20;
            let options = SourceOptions {
                bandwidth_bytes_per_second: if death < deaths { wanted.bandwidth } else { 0 },
                ..attempt.source_options.clone()
            };
            attempt.source = SourceSession::open(options).expect("a second source");
            begin(&attempt);
        }
        attempt.source.converged().wait().expect("converged");
        expect_equal_after_the_last_pass(&lab, &attempt);
        let received = attempt.target.snapshot().received_pages;
        assert!(received <= PAGES + changed + deaths * SLACK, "{received} pages came");

        let mut state = attempt.device_client();
        state.write_all(b"device state").expect("sent");
        state.shutdown(Shutdown::Write).expect("ended");
        // The VMM is connected only now: losing a connection would have ended it.
        let (mut vmm, _) = attempt.device_target.accept().expect("the target connects");
        let mut seen = Vec::new();
        vmm.read_to_end(&mut seen).expect("it arrives");
        assert_eq!(seen, b"device state");
    }
}

#[test]
fn what_a_target_before_it_has_received_is_not_sent_again() {
    for (lanes, verification) in [(1, VerificationMode::Off), (3, VerificationMode::AfterResume)] {
        let lab = Lab::new(BYTES);
        lab.guest.write_pages(0, PAGES, 7);
        let bandwidth = 20_000_000;
        let wanted =
            Wanted { lanes, post_copy: true, bandwidth, verification, ..Wanted::default() };
        let mut attempt = lab.start(&wanted);
        begin(&attempt);
        until("most of it", || attempt.target.snapshot().received_pages > PAGES / 2);
        let received = attempt.target.snapshot().received_pages;
        attempt.target.end();
        attempt.source.converged().wait().expect_err("its target is gone");
        attempt.end_source();
        lab.guest.write_pages(100, 50, 8);
        lab.guest.zero_pages(3000, 40);
        let options = TargetOptions { adopted: true, ..attempt.target_options.clone() };
        attempt.target = lab.listener.expect(options).expect("a second target");
        let mut options = attempt.source_options.clone();
        options.bandwidth_bytes_per_second = 0;
        attempt.source = SourceSession::open(options).expect("a second source");
        begin(&attempt);
        attempt.source.converged().wait().expect("converged");
        expect_equal_after_the_last_pass(&lab, &attempt);
        let again = attempt.target.snapshot().received_pages;
        assert!(again <= PAGES - received + 50 + SLACK, "{received} pages, then {again}");
    }
}

#[test]
fn an_old_image_is_compared_and_only_what_differs_is_sent() {
    for (lanes, post_copy, short_lists) in [(1, false, true), (3, true, true), (2, false, false)] {
        println!("{lanes} lanes, short lists: {short_lists}");
        let lab = Lab::new(BYTES);
        lab.guest.write_pages(0, PAGES, 7);
        lab.guest.write_pages(PAGES + 100, 20, 9);
        let wanted = Wanted { lanes, post_copy, ..Wanted::default() };
        let attempt = lab.start_filled(&wanted, Some(&|old: &GuestProcess| {
            old.write_pages(0, PAGES, 7);
            // The guest has written there since, and has given back what it had there.
            old.write_pages(100, 50, 8);
            old.write_pages(PAGES + 10, 30, 9);
            // One bit of what was kept has turned.
            let file = File::options().read(true).write(true).open(old.path()).expect("the file");
            let mut byte = [0];
            file.read_exact_at(&mut byte, 3000 * PAGE + 77).expect("a page");
            file.write_all_at(&[byte[0] ^ 4], 3000 * PAGE + 77).expect("a page");
        }));
        attempt.source.agree(TargetKnows { short_lists, ..TargetKnows::default() });
        attempt.source.connect().wait().expect("connected");
        let list_bytes = attempt.source.snapshot().wire_bytes;
        assert_eq!(list_bytes < 9 * PAGES, short_lists, "{list_bytes} bytes");
        begin(&attempt);
        attempt.source.converged().wait().expect("converged");
        expect_equal_after_the_last_pass(&lab, &attempt);
        assert_eq!(attempt.target.snapshot().received_pages, 50 + 20 + 1);
        assert_eq!(attempt.source.snapshot().held_bytes, (PAGES - 50 - 1) * PAGE);
    }
}

/// A target that has an old image of one page, and its only lane.
fn lane_to_an_old_image(lab: &Lab) -> (Try, Lane) {
    let wanted = Wanted { lanes: 1, ..Wanted::default() };
    let attempt = lab.start_filled(&wanted, Some(&|old: &GuestProcess| old.write_pages(0, 1, 7)));
    let hello = Hello {
        migration: attempt.target_options.migration.clone(),
        epoch: 1,
        memory_bytes: BYTES,
        role: LaneRole::Memory { index: 0, count: 1 },
    };
    let lane = lab.connector().open(&hello.encode(), Duration::from_secs(5)).expect("a lane");
    (attempt, lane)
}

#[test]
fn filler_does_not_hold_up_the_list_and_frames_follow_it() {
    let lab = Lab::new(BYTES);
    let (_attempt, Lane { mut reader, mut writer, .. }) = lane_to_an_old_image(&lab);
    next_frame(&mut reader, |frame| assert!(matches!(frame, Frame::Resume { .. })));
    let mut bytes = Vec::new();
    Frame::ResyncPadded { padding_bytes: 100_000 }.encode(2, &mut bytes);
    writer.write_all(&bytes).and_then(|()| writer.flush()).expect("sent");
    next_frame(&mut reader, |frame| assert!(matches!(frame, Frame::HeldShort { chunk: 0, .. })));
    next_frame(&mut reader, |frame| assert_eq!(frame, Frame::ListEnd));
    let mut bytes = vec![7; 100_000];
    Frame::RoundEnd { round: 0 }.encode(3, &mut bytes);
    writer.write_all(&bytes).and_then(|()| writer.flush()).expect("sent");
    for _ in 0..2 {
        next_frame(&mut reader, |frame| assert_eq!(frame, Frame::Applied));
    }
}

#[test]
fn a_source_is_answered_before_an_old_image_is_hashed() {
    let lab = Lab::new(BYTES);
    let (attempt, Lane { mut reader, mut writer, .. }) = lane_to_an_old_image(&lab);
    let key = next_frame(&mut reader, |frame| match frame {
        Frame::Resume { key } => key,
        other => panic!("{other:?}"),
    });
    // What comes now was not there when the answer was given, so it was not hashed before.
    attempt.incoming.write_pages(0, 1, 8);
    let mut resync = Vec::new();
    Frame::Resync.encode(2, &mut resync);
    writer.write_all(&resync).and_then(|()| writer.flush()).expect("sent");
    let mut page = vec![0; PAGE as usize];
    File::open(attempt.incoming.path()).expect("the file").read_exact(&mut page).expect("a page");
    let mut expected = 0;
    PageHasher::new(key).contributions(&page, &[0], |_, value| expected = value);
    next_frame(&mut reader, |frame| match frame {
        Frame::Held { chunk: 0, values } => assert_eq!(values[..16], expected.to_le_bytes()),
        other => panic!("{other:?}"),
    });
    next_frame(&mut reader, |frame| assert_eq!(frame, Frame::ListEnd));
}

#[test]
fn a_lane_that_breaks_sends_again_what_an_old_image_does_not_hold() {
    let lab = Lab::new(BYTES);
    lab.guest.write_pages(0, PAGES, 7);
    let wanted = Wanted { bandwidth: 20_000_000, ..Wanted::default() };
    let attempt = lab.start_filled(&wanted, Some(&|old: &GuestProcess| {
        old.write_pages(0, PAGES / 2, 7);
    }));
    begin(&attempt);
    for cut in 1..=3 {
        until("progress", || attempt.source.snapshot().sent_pages > cut * PAGES / 10);
        attempt.target.cut_lanes();
    }
    attempt.source.converged().wait().expect("converged");
    expect_equal_after_the_last_pass(&lab, &attempt);
}

#[test]
fn a_source_that_comes_after_the_last_pass_is_not_listened_to() {
    let lab = Lab::new(BYTES);
    lab.guest.write_pages(0, 100, 7);
    let mut attempt = lab.start(&Wanted::default());
    begin(&attempt);
    attempt.source.converged().wait().expect("converged");
    expect_equal_after_the_last_pass(&lab, &attempt);
    attempt.end_source();
    attempt.source = SourceSession::open(attempt.source_options.clone()).expect("a second source");
    attempt.source.connect().wait().expect_err("it is too late");
}
