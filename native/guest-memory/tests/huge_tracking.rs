//! Dirty tracking and holes on a real tmpfs with huge pages.

use std::collections::BTreeSet;
use std::path::Path;

use novacron_guest_memory::{DirtyTracker, DiscardWatch, HugePageAllocator, MemoryFile};
use novacron_guest_process::{GuestProcess, HUGE_PAGE, PrivateTmpfs};

const BYTES: u64 = 128 << 20;
const PAGES: u64 = BYTES / 4096;
const PATH: &str = "/dev/shm/ram";

/// A guest with data in its first `huge_pages` times 2 MiB.
fn guest(huge_pages: u64) -> GuestProcess {
    let guest = GuestProcess::start(Path::new(PATH), BYTES);
    guest.touch_pages(0, huge_pages * 512, 1);
    guest
}

fn track(guest: &GuestProcess) -> DirtyTracker {
    DirtyTracker::start(guest.pid(), guest.path(), guest.bytes()).expect("tracking starts")
}

fn collect(tracker: &mut DirtyTracker) -> BTreeSet<u64> {
    let mut pages = BTreeSet::new();
    tracker.collect(|first, count| pages.extend(first..first + count)).expect("a scan");
    pages
}

/// 40 % of the guest is data, and the writes fall into data and holes alike.
#[test]
fn the_same_load_is_reported_alike_with_and_without_huge_pages() {
    for huge in ["never", "within_size", "always", "advise"] {
        let Some(_tmpfs) = PrivateTmpfs::mount(huge) else { return };
        let guest = guest(26);
        guest.expect_huge_mappings(if huge == "never" { 0 } else { 26 });
        let mut tracker = track(&guest);
        for round in 0..3 {
            let written: BTreeSet<u64> = (0..256).map(|at| (at * 7919 + round) % PAGES).collect();
            for page in &written {
                guest.write_pages(*page, 1, 2);
            }
            guest.read_page(100 + round);
            assert_eq!(tracker.peek().expect("a look").pages, 256, "{huge}, round {round}");
            assert_eq!(collect(&mut tracker), written, "{huge}, round {round}");
        }
    }
}

#[test]
fn the_last_scan_finds_single_pages_in_a_slice_that_was_empty() {
    let Some(_tmpfs) = PrivateTmpfs::mount("within_size") else { return };
    let guest = guest(0);
    let (mut tracker, mut runs) = (track(&guest), Vec::new());
    guest.read_page(9000);
    guest.write_pages(9001, 1, 1);
    guest.write_pages(20_000, 2, 1);
    assert_eq!(guest.allocated_bytes(), 2 * HUGE_PAGE);
    tracker.collect_last(|first, count| runs.push((first, count))).expect("a scan");
    assert!(runs == [(9001, 1), (20_000, 2)], "{} runs", runs.len());
}

#[test]
fn a_collapse_during_tracking_neither_loses_nor_adds_a_write() {
    let Some(tmpfs) = PrivateTmpfs::mount("never") else { return };
    let guest = guest(0);
    guest.write_pages(0, 300, 1);
    tmpfs.remount("within_size");
    let mut tracker = track(&guest);
    guest.write_pages(7, 1, 2);
    let collapsed = (0..100).any(|_| {
        guest.collapse(0);
        guest.allocated_bytes() == HUGE_PAGE
    });
    assert!(collapsed);
    guest.collapse(0);
    guest.read_page(8);
    guest.write_pages(9, 1, 2);
    guest.write_pages(400, 1, 2);
    assert_eq!(collect(&mut tracker), BTreeSet::from([7, 9, 400]));
    guest.write_pages(7, 1, 3);
    assert_eq!(collect(&mut tracker), BTreeSet::from([7]));
}

/// Each tracker starts while the one before it still restores huge mappings.
#[test]
fn no_write_is_lost_while_mappings_are_split_and_restored() {
    let Some(_tmpfs) = PrivateTmpfs::mount("within_size") else { return };
    let guest = GuestProcess::start(Path::new(PATH), 8 * HUGE_PAGE);
    let file = MemoryFile::open_source(guest.path(), guest.bytes()).expect("the file");
    for seed in 1..=8 {
        guest.run(0, seed * 512, seed, 200);
        drop(track(&guest));
        let (mut tracker, mut copy) = (track(&guest), guest.contents());
        let mut take = |first: u64, count: u64| {
            let bytes = &mut copy[first as usize * 4096..][..count as usize * 4096];
            file.read(bytes, first * 4096).expect("read");
        };
        for huge_page in 0..8 {
            guest.collapse(huge_page);
            tracker.collect(&mut take).expect("a scan");
        }
        guest.stop();
        tracker.collect_last(&mut take).expect("a scan");
        assert!(copy == guest.contents(), "seed {seed}");
    }
}

#[test]
fn huge_mappings_return_and_holes_stay() {
    let Some(tmpfs) = PrivateTmpfs::mount("within_size") else { return };
    let guest = guest(20);
    // A runner that dies leaves its registration to the next tracker.
    track(&guest).leave();
    let tracker = track(&guest);
    assert_eq!(guest.huge_mappings(), 0);
    // Small pages, as when memory is fragmented: with a hole in their 2 MiB, and without.
    tmpfs.remount("never");
    guest.write_pages(20 * 512, 511, 1);
    guest.write_pages(40 * 512 - 1, 513, 1);
    let allocated = guest.allocated_bytes();
    drop(tracker);
    guest.expect_huge_mappings(21);
    assert_eq!(guest.allocated_bytes(), allocated);
}

#[test]
fn an_unaligned_mapping_of_an_odd_size_is_tracked_exactly() {
    let Some(_tmpfs) = PrivateTmpfs::mount("always") else { return };
    let guest = GuestProcess::start_unaligned(Path::new(PATH), 5 << 20);
    let file = MemoryFile::open_target(guest.path(), guest.bytes()).expect("the file");
    file.write(&vec![1; 5 << 20], 0).expect("written");
    guest.read_page(600);
    assert_eq!(guest.huge_mappings(), 0);
    let mut tracker = track(&guest);
    guest.write_pages(511, 2, 2);
    guest.write_pages(1279, 1, 2);
    assert_eq!(collect(&mut tracker), BTreeSet::from([511, 512, 1279]));
    let mut extents = Vec::new();
    file.data_extents(|offset, length| extents.push((offset, length))).expect("extents");
    assert_eq!(extents, [(0, 5 << 20)]);
}

#[test]
fn zeroing_splits_no_huge_page_and_fills_no_hole() {
    let Some(_tmpfs) = PrivateTmpfs::mount("within_size") else { return };
    let guest = GuestProcess::start(Path::new(PATH), 3 * HUGE_PAGE);
    guest.write_pages(0, 512, 1);
    guest.write_pages(1024, 512, 1);
    let mut expected = guest.contents();
    expected[500 * 4096..1100 * 4096].fill(0);
    let file = MemoryFile::open_target(guest.path(), guest.bytes()).expect("the file");
    file.zero(500 * 4096, 600 * 4096).expect("zeroed");
    assert!(guest.contents() == expected);
    assert_eq!((guest.huge_mappings(), guest.allocated_bytes()), (2, 2 * HUGE_PAGE));
}

#[test]
fn a_punch_that_leaves_no_hole_is_found() {
    let Some(_tmpfs) = PrivateTmpfs::mount("within_size") else { return };
    let guest = guest(1);
    let file = MemoryFile::open_target(guest.path(), BYTES).expect("the file");
    let (_pinned, watch) = (guest.pin(0), DiscardWatch::start(guest.path()));
    let _tracker = track(&guest);
    guest.write_pages(500, 20, 2);
    assert!(!watch.may_have_discarded(), "the guest's writes are no reason to read its memory");
    file.discard(7 * 4096, 4096).expect("punched");
    assert_eq!(guest.allocated_bytes(), 2 * HUGE_PAGE);
    assert!(watch.may_have_discarded());
    let mut found = Vec::new();
    file.discarded_in(0, HUGE_PAGE, |offset, length| found.push((offset, length))).expect("read");
    assert_eq!(found, [(7 * 4096, 4096)]);
}

#[test]
fn counting_writes_leaves_untouched_memory_its_huge_mappings() {
    let Some(_tmpfs) = PrivateTmpfs::mount("within_size") else { return };
    let guest = guest(2);
    let mut tracker = DirtyTracker::start_counting(guest.pid(), guest.path(), BYTES).expect("starts");
    guest.write_pages(7, 2, 2);
    guest.write_pages(9000, 3, 2);
    assert_eq!(tracker.peek().expect("a look").pages, 5);
    drop(tracker);
    guest.expect_huge_mappings(3);
    guest.write_pages(20_000, 1, 2);
    assert_eq!(guest.huge_mappings(), 4);
}

#[test]
fn an_allocation_ahead_gives_one_huge_page_and_changes_no_data() {
    let Some(_tmpfs) = PrivateTmpfs::mount("within_size") else { return };
    let guest = guest(0);
    let mut tracker = track(&guest);
    let file = MemoryFile::open_target(guest.path(), BYTES).expect("the file");
    let allocator = HugePageAllocator::of(&file).expect("a mapping");
    allocator.allocate(700);
    assert_eq!(guest.allocated_bytes(), HUGE_PAGE);
    file.write(&[7; 4096], 700 * 4096).expect("written");
    allocator.allocate(700);
    allocator.allocate(PAGES);
    let mut page = [0; 4096];
    file.read(&mut page, 700 * 4096).expect("read");
    assert_eq!((page, guest.allocated_bytes()), ([7; 4096], HUGE_PAGE));
    assert_eq!(collect(&mut tracker), BTreeSet::new());
}
