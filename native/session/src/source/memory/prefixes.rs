//! Selects guest pages for a batch's prefix: those that the target will hold exactly as they are
//! here when it decodes the batch.
//!
//! A lane's own pages arrive in order, so its table suffices for them. Another lane's page must
//! already be applied, and must not be resent before the batch is. Only the first round sends no
//! page twice, so lanes borrow from each other only then, and the round ends when all borrowing
//! frames are applied.

use std::sync::{Arc, Mutex, Weak};

use novacron_core::pages::lane_of_chunk;
use novacron_core::{CHUNK_PAGES, PAGE_BYTES};
use novacron_delta::{Anchors, Page, SimilarPages};

use crate::completion::lock;
use crate::memory::page_bits::PageBits;
use crate::source::Shared;

/// Held for a frame that may name pages of other lanes, until it is applied or lost for good.
pub(crate) type Loan = Arc<()>;

/// Index of the sent pages, shared by all lanes.
pub(crate) struct Prefixes {
    similar: Mutex<SimilarPages>,
    pub(crate) landed: PageBits,
    lender: Mutex<Option<Loan>>,
}

impl Prefixes {
    pub(crate) fn new(memory_bytes: u64) -> Self {
        Self {
            similar: Mutex::new(SimilarPages::new(memory_bytes as usize / PAGE_BYTES)),
            landed: PageBits::new(memory_bytes),
            lender: Mutex::new(Some(Loan::default())),
        }
    }

    /// Pages like those of a batch, which is remembered for later ones.
    pub(crate) fn similar_to(&self, numbers: &[u64], pages: &[u8]) -> Vec<u64> {
        let anchors = Anchors::of_pages(pages);
        let found = lock(&self.similar).find(&anchors);
        self.remember(numbers, &anchors);
        found
    }

    /// Makes these pages available as prefixes of later batches.
    pub(crate) fn remember(&self, numbers: &[u64], anchors: &[Anchors]) {
        let mut similar = lock(&self.similar);
        numbers.iter().zip(anchors).for_each(|(number, page)| similar.put(*number, page));
    }

    /// `None` after the first round.
    pub(crate) fn borrow(&self) -> Option<Loan> {
        lock(&self.lender).clone()
    }

    /// Ends the lending; the result counts the outstanding loans.
    pub(crate) fn call_in(&self) -> Weak<()> {
        lock(&self.lender).take().as_ref().map_or_else(Weak::new, Arc::downgrade)
    }
}

impl Shared {
    /// Reads a page; false unless it is still as its lane has sent it.
    pub(crate) fn read_as_sent(&self, number: u64, page: &mut Page) -> bool {
        let (chunk, within) = (number as usize / CHUNK_PAGES, number as usize % CHUNK_PAGES);
        let table = &self.tables[lane_of_chunk(chunk, self.lane_count)];
        let sent = table.get(chunk / self.lane_count * CHUNK_PAGES + within);
        let mut is_same = false;
        if self.memory.read(page, number * PAGE_BYTES as u64).is_ok() {
            self.hasher().contributions(page, &[number], |_, now| is_same = now == sent);
        }
        is_same
    }
}
