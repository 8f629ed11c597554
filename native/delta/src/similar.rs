//! Finds pages that have runs of bytes in common, wherever in them those lie.
//!
//! A Gear hash rolls over 32 bytes; the smallest values that it takes in a page are the page's
//! anchors (a bottom-k sketch). Pages that share much share anchors, also when their bytes are
//! shifted. Every answer is a hint: a wrong one costs some bytes.

use novacron_core::PAGE_BYTES;

use crate::prefix::PREFIX_PAGES_MAX;

/// Of one page.
const ANCHORS: usize = 8;
/// Room for all anchors of 2 GiB, and for one a page of 16 GiB, in a table that is half full.
const TABLE_BYTES_MAX: usize = 64 << 20;
/// Only a 128th of all values can be an anchor, so that the loop hardly ever branches.
const ANCHOR_MAX: u64 = u64::MAX >> 7;
/// Of a slot; the rest tells anchors apart.
const PAGE_BITS: u32 = 40;

/// The finalizer of `SplitMix64`.
const fn mix(value: u64) -> u64 {
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

static GEAR: [u64; 256] = {
    let (mut table, mut byte) = ([0; 256], 0);
    while byte < table.len() {
        table[byte] = mix(byte as u64 + 1);
        byte += 1;
    }
    table
};

/// Search keys of a page; a page with little variety has fewer, or none.
#[derive(Clone, Copy, Debug)]
pub struct Anchors([u64; ANCHORS]);

impl Anchors {
    /// Returns the anchors of each of the contiguous pages.
    pub fn of_pages(pages: &[u8]) -> Vec<Self> {
        pages.chunks(PAGE_BYTES).map(Self::of).collect()
    }

    fn of(page: &[u8]) -> Self {
        let (mut least, mut bound, mut hash) = ([ANCHOR_MAX; ANCHORS], ANCHOR_MAX, 0_u64);
        for byte in page {
            hash = (hash << 2).wrapping_add(GEAR[usize::from(*byte)]);
            if hash < bound && let Err(at) = least.binary_search(&hash) {
                least.copy_within(at..ANCHORS - 1, at + 1);
                least[at] = hash;
                bound = least[ANCHORS - 1];
            }
        }
        Self(least)
    }

    fn keys(&self) -> impl Iterator<Item = u64> {
        self.0.iter().filter(|anchor| **anchor < ANCHOR_MAX).map(|anchor| mix(*anchor))
    }
}

/// Bounded index from an anchor to the latest page that had it.
pub struct SimilarPages {
    /// The first bits of a key, and a page's number; 0 is empty.
    slots: Box<[u64]>,
    anchors_kept: usize,
}

impl SimilarPages {
    /// Reserves 128 bytes a page, 64 MiB at most; only used parts take memory.
    pub fn new(page_count: usize) -> Self {
        let page_count = page_count.max(1);
        let count = (page_count * ANCHORS * 2).min(TABLE_BYTES_MAX / 8);
        let anchors_kept = (count / page_count / 2).max(1);
        Self { slots: vec![0; count].into_boxed_slice(), anchors_kept }
    }

    /// Records the anchors of a page.
    pub fn put(&mut self, number: u64, anchors: &Anchors) {
        for key in anchors.keys().take(self.anchors_kept) {
            self.slots[key as usize % self.slots.len()] = key >> PAGE_BITS << PAGE_BITS | number;
        }
    }

    /// Returns pages that share anchors with the batch, ascending. If they exceed a prefix, it
    /// keeps those that share most.
    pub fn find(&self, batch: &[Anchors]) -> Vec<u64> {
        let page_of = |key: u64| {
            let slot = self.slots[key as usize % self.slots.len()];
            let is_its = slot != 0 && slot >> PAGE_BITS == key >> PAGE_BITS;
            is_its.then_some(slot & ((1 << PAGE_BITS) - 1))
        };
        let mut hits: Vec<u64> = batch.iter().flat_map(Anchors::keys).filter_map(page_of).collect();
        hits.sort_unstable();
        let mut by_page: Vec<&[u64]> = hits.chunk_by(u64::eq).collect();
        by_page.sort_by_key(|hits| std::cmp::Reverse(hits.len()));
        let mut best: Vec<_> = by_page.iter().take(PREFIX_PAGES_MAX).map(|hits| hits[0]).collect();
        best.sort_unstable();
        best
    }
}
