//! Index from a page's content digest to its location on this host. Every result is a hint: the
//! page may have changed, or two digests may collide. The table takes 8 bytes a page and is
//! bounded: new entries evict old ones.

use novacron_core::{MEMORY_BYTES_MAX, PAGE_BYTES};

/// Places whose digests end alike; together one cache line.
const BUCKET_SLOTS: usize = 8;
const PAGE_BITS: u32 = (MEMORY_BYTES_MAX / PAGE_BYTES as u64).trailing_zeros();
const FILE_BITS: u32 = 12;
const TAG_SHIFT: u32 = PAGE_BITS + FILE_BITS;
/// Files are numbered from 0 to below this.
pub const FILES_MAX: usize = (1 << FILE_BITS) - 1;

/// A page of one of the host's memory files, which the owner of the table numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    pub file: u16,
    pub page: u64,
}

/// Bounded table of the latest location of each digest.
pub struct Places {
    /// Each: the first bits of the digest, the file's number from 1 on, the page's; 0 is empty.
    slots: Box<[u64]>,
}

impl Places {
    /// Reserves at most `bytes_max`; only used parts take memory.
    pub fn new(bytes_max: usize) -> Self {
        let buckets = (bytes_max / (BUCKET_SLOTS * 8)).max(1);
        // Rounded down to a power of two, so that the last bits of a digest name a bucket.
        let buckets = 1_usize << buckets.ilog2();
        Self { slots: vec![0; buckets * BUCKET_SLOTS].into_boxed_slice() }
    }

    /// Returns the latest location of a page with this digest.
    pub fn get(&self, digest: u64) -> Option<Place> {
        let bucket = &self.slots[self.bucket(digest)];
        let slot = bucket.iter().find(|slot| is_of(**slot, digest))?;
        let file = (slot >> PAGE_BITS) as u16 & FILES_MAX as u16;
        Some(Place { file: file - 1, page: slot & ((1 << PAGE_BITS) - 1) })
    }

    /// Records the location of a page with this digest.
    ///
    /// # Panics
    /// If the file's number is too large.
    pub fn put(&mut self, digest: u64, place: Place) {
        assert!(usize::from(place.file) < FILES_MAX, "files are numbered below {FILES_MAX}");
        let range = self.bucket(digest);
        let bucket = &mut self.slots[range];
        let same = bucket.iter().position(|slot| is_of(*slot, digest));
        let free = || bucket.iter().position(|slot| *slot == 0);
        // Bits that choose neither the bucket nor the tag take turns in a full one.
        let at = same.or_else(free).unwrap_or((digest >> (TAG_SHIFT - 3)) as usize % BUCKET_SLOTS);
        let file = u64::from(place.file) + 1;
        bucket[at] = digest >> TAG_SHIFT << TAG_SHIFT | file << PAGE_BITS | place.page;
    }

    fn bucket(&self, digest: u64) -> std::ops::Range<usize> {
        let first = digest as usize % (self.slots.len() / BUCKET_SLOTS) * BUCKET_SLOTS;
        first..first + BUCKET_SLOTS
    }
}

fn is_of(slot: u64, digest: u64) -> bool {
    slot != 0 && slot >> TAG_SHIFT == digest >> TAG_SHIFT
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const LAST_PAGE: u64 = (1 << PAGE_BITS) - 1;

    /// Spreads a number over all bits, as digests are.
    fn digest(number: u64) -> u64 {
        let mixed = (number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        (mixed ^ (mixed >> 29)).wrapping_mul(0xbf58_476d_1ce4_e5b9) ^ (mixed >> 32)
    }

    #[test]
    fn places_at_the_limits_come_back_whole() {
        let mut places = Places::new(4096);
        for (number, file) in [(0, 0), (1, FILES_MAX as u16 - 1)] {
            for page in [0, LAST_PAGE] {
                let place = Place { file, page };
                places.put(digest(number), place);
                assert_eq!(places.get(digest(number)), Some(place));
            }
        }
        assert_eq!(places.get(digest(2)), None);
    }

    #[test]
    fn a_table_that_is_three_quarters_full_has_lost_little_and_an_overfull_one_stays_in_use() {
        let (bytes, room) = (1 << 20, (1 << 20) / 8);
        let mut places = Places::new(bytes);
        let found = |places: &Places, numbers: std::ops::Range<u64>| {
            let count = (numbers.end - numbers.start) as f64;
            let is_there = |number: &u64| places.get(digest(*number)).map(|p| p.page) == Some(*number);
            numbers.filter(is_there).count() as f64 / count
        };
        let put = |places: &mut Places, numbers: std::ops::Range<u64>| {
            numbers.for_each(|number| places.put(digest(number), Place { file: 1, page: number }));
        };
        put(&mut places, 0..room * 3 / 4);
        assert!(found(&places, 0..room * 3 / 4) > 0.93);
        put(&mut places, room..room * 4);
        assert!(found(&places, room * 7 / 2..room * 4) > 0.6);
        assert_eq!(places.slots.len() * 8, bytes);
    }

    proptest! {
        #[test]
        fn what_is_found_was_put_there_last(
            steps in proptest::collection::vec((0_u64..60, 0_u16..9, 0..=LAST_PAGE), 0..300),
        ) {
            let mut places = Places::new(512);
            let mut last = std::collections::HashMap::new();
            for (number, file, page) in steps {
                let place = Place { file, page };
                places.put(digest(number), place);
                last.insert(number, place);
                prop_assert_eq!(places.get(digest(number)), Some(place));
                for number in 0..60 {
                    if let Some(found) = places.get(digest(number)) {
                        prop_assert_eq!(Some(&found), last.get(&number));
                    }
                }
            }
        }
    }
}
