//! What is measured before a move: a guest that runs on, a link that is filled for a moment.

mod support;

use std::sync::Arc;
use std::time::{Duration, Instant};

use novacron_guest_process::REPETITIVE;
use novacron_session::{
    FailureCode, GuestProbe, MigrationPolicy, ProbeOptions, estimate, probe_link,
};
use support::{Lab, PAGE, Wanted};

const BYTES: u64 = 64 << 20;

fn options(lab: &Lab, duration: Duration) -> ProbeOptions {
    ProbeOptions {
        vmm_pid: lab.guest.pid(),
        memory_path: lab.guest.path().to_owned(),
        memory_bytes: BYTES,
        duration,
    }
}

#[test]
fn a_running_guest_is_watched_and_let_go_of() {
    let lab = Lab::new(BYTES);
    lab.guest.write_pages(0, 8000, REPETITIVE | 3);
    // 500 pages, rewritten some 20 times a second.
    lab.guest.run(1000, 500, 7, 10_000);
    let began = Instant::now();
    let probe = GuestProbe::begin(options(&lab, Duration::from_secs(1))).expect("it begins");
    let reading = probe.reading().wait().expect("a reading");
    let data = reading.data_bytes / (8000 * PAGE) as f64;
    assert!((0.9..1.1).contains(&data), "{reading:?}");
    let (seconds, set) = *reading.written.last().expect("looks");
    assert!((0.9..began.elapsed().as_secs_f64().min(3.0)).contains(&seconds), "{reading:?}");
    assert!((400 * PAGE..=520 * PAGE).contains(&(set as u64)), "{reading:?}");
    assert!(reading.written.is_sorted_by(|a, b| a.0 < b.0 && a.1 <= b.1), "{reading:?}");
    assert!(reading.trials.iter().all(|trial| trial.part < 0.7), "{reading:?}");
    let policy = MigrationPolicy {
        link_bytes_per_second: 32e6,
        link_holds_up: false,
        path_ms: 0.0,
        lane_count: 2,
        downtime_budget_ms: 300.0,
        post_copy: false,
        deadline_ms: 60_000.0,
    };
    let fast = estimate(&reading, &policy);
    let eta_ms = fast.outlook.eta_ms().expect("it ends");
    assert!((900.0..2_000.0).contains(&eta_ms), "{fast:?}");
    let thin = estimate(&reading, &MigrationPolicy { link_holds_up: true, ..policy });
    assert!(thin.send_bytes_per_second > 1.4 * fast.send_bytes_per_second, "{thin:?}");
}

#[test]
fn one_that_is_ended_leaves_the_guest_to_its_move() {
    let lab = Lab::new(BYTES);
    lab.guest.write_pages(0, 4000, 5);
    let probe = GuestProbe::begin(options(&lab, Duration::from_mins(1))).expect("it begins");
    std::thread::sleep(Duration::from_millis(50));
    let began = Instant::now();
    probe.end();
    let ended = probe.reading().wait().map_err(|failure| failure.code);
    assert_eq!(ended, Err(FailureCode::MigrationCancelled));
    assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
    let attempt = lab.start(&Wanted { bytes: BYTES, ..Wanted::default() });
    attempt.source.connect().wait().expect("connected");
    attempt.source.start_pre_copy().expect("started");
    attempt.source.converged().wait().expect("converged");
}

#[test]
fn a_link_is_filled_only_while_no_move_arrives() {
    let lab = Lab::new(BYTES);
    let measure = || probe_link(Arc::new(lab.connector()), 2, None).expect("a thread").wait();
    let began = Instant::now();
    let reading = measure().expect("a reading");
    assert!(reading.bytes_per_second > 1e6 && reading.open_ms > 0.0, "{reading:?}");
    assert!(began.elapsed() < Duration::from_secs(5), "{:?}", began.elapsed());
    let attempt = lab.start(&Wanted { bytes: BYTES, ..Wanted::default() });
    let refused = measure().map_err(|failure| failure.code);
    assert_eq!(refused, Err(FailureCode::LinkRefused));
    drop(attempt);
}
