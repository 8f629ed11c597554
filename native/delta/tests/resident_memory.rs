//! A program of its own, because other tests would change the resident memory of this process.

use novacron_core::PAGE_BYTES;
use novacron_delta::SentPages;

fn resident_mib() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").expect("Linux has this file");
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).expect("RssAnon");
    line.trim_end_matches("kB").trim().parse::<usize>().expect("a number of KiB") >> 10
}

#[test]
fn a_dropped_cache_returns_its_memory_despite_allocations_that_outlive_it() {
    const CACHE_BYTES: usize = 64 << 20;
    let before = resident_mib();
    let mut sent = SentPages::new(CACHE_BYTES);
    let mut survivors = Vec::new();
    for number in 0..CACHE_BYTES / PAGE_BYTES {
        sent.put(number as u64, &[1; PAGE_BYTES]);
        if number % 256 == 255 {
            survivors.push(vec![1_u8; PAGE_BYTES]);
        }
    }
    assert!(resident_mib() >= before + 60);
    drop(std::hint::black_box(sent));
    let kept = resident_mib().saturating_sub(before);
    assert!(kept < 16, "{kept} MiB stayed resident");
    std::hint::black_box(survivors);
}
