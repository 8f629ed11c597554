//! Which pages of the guest a batch may be encoded after: those that the target will hold, when it
//! decodes the batch, exactly as they are here now.
//!
//! A lane's own pages arrive in order, so its table says that. Another lane's page has to have
//! landed, and must not be sent again before the batch has. The first round sends no page twice:
//! so lanes borrow from each other only in it, and it ends when all that borrowed has landed.

use std::sync::{Arc, Mutex, Weak};

use novacron_core::pages::lane_of_chunk;
use novacron_core::{CHUNK_PAGES, PAGE_BYTES};
use novacron_delta::{Anchors, Page, SimilarPages};

use crate::completion::lock;
use crate::memory::page_bits::PageBits;
use crate::source::Shared;

/// Held for a frame that may name pages of other lanes, until it is applied or lost for good.
pub(crate) type Loan = Arc<()>;

/// What all lanes know together of the pages that were sent.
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

    /// Later batches may go after these pages.
    pub(crate) fn remember(&self, numbers: &[u64], anchors: &[Anchors]) {
        let mut similar = lock(&self.similar);
        numbers.iter().zip(anchors).for_each(|(number, page)| similar.put(*number, page));
    }

    /// `None` after the first round.
    pub(crate) fn borrow(&self) -> Option<Loan> {
        lock(&self.lender).clone()
    }

    /// Ends the lending; the answer counts the loans that are still out.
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
