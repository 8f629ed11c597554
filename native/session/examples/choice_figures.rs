//! How long the engine's rounds take for a file as guest memory, over loopback as it is shaped.
//!
//! `choice_figures FILE CODEC…`, where `auto` is the engine's own choice: one JSON line for each.
//! `ms` is null for a codec that was given up, because it took longer than the first by a quarter.

#[path = "../tests/support/mod.rs"]
#[allow(unreachable_pub, reason = "written for test binaries")]
mod support;

use std::fs::File;
use std::time::{Duration, Instant};

use novacron_session::{Codec, Encoding, FinishMode, TargetKnows};
use support::{Lab, Wanted};

fn measure(lab: &Lab, encoding: Encoding, limit: Duration) -> Option<Duration> {
    // In a VM, memory that was not used lately is far slower: the first codec would pay for that.
    drop(std::hint::black_box(lab.guest.contents()));
    let attempt = lab.start(&Wanted { bytes: lab.guest.bytes(), encoding, ..Wanted::default() });
    let source = &attempt.source;
    source.agree(TargetKnows { prefixes: true, ..TargetKnows::default() });
    source.connect().wait().expect("connected");
    let began = Instant::now();
    source.start_pre_copy().expect("started");
    while source.converged().peek().is_none() && began.elapsed() < limit {
        std::thread::sleep(Duration::from_millis(1));
    }
    let took = source.converged().peek().map(|_| {
        let took = began.elapsed();
        source.finish_memory(FinishMode::PreCopy).expect("asked");
        attempt.target.memory_in().wait().expect("equal sums");
        took
    });
    attempt.end_source();
    took
}

fn main() {
    let mut words = std::env::args().skip(1);
    let path = words.next().expect("usage: choice_figures FILE CODEC…");
    let mut data = File::open(path).expect("a file");
    let lab = Lab::new(data.metadata().expect("its size").len().next_multiple_of(1 << 20));
    let mut memory = File::options().write(true).open(lab.guest.path()).expect("the memory file");
    std::io::copy(&mut data, &mut memory).expect("room");
    let mut limit = None;
    for name in words {
        let encoding = Codec::from_name(&name).map_or(Encoding::Auto, Encoding::Always);
        let took = measure(&lab, encoding, limit.unwrap_or(Duration::MAX));
        limit = limit.or(took.map(|took| took.mul_f64(1.25)));
        let ms = took.map_or("null".into(), |took| took.as_millis().to_string());
        println!("{{\"codec\":\"{name}\",\"ms\":{ms}}}");
    }
}
