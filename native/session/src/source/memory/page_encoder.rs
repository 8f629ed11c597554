//! Compresses a lane's pages where that pays, using the pages sent before as delta bases and
//! prefixes.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use novacron_core::coding::Coding;
use novacron_core::pages::{PageSet, lane_of_chunk};
use novacron_core::{CHUNK_PAGES, PAGE_BYTES};
use novacron_delta::{Anchors, Choice, Codec, Page, Reason, SentPages, differ};

use crate::completion::lock;
use crate::source::Shared;
use crate::source::link::encoder::{Encoding, LinkEncoder};
use crate::source::memory::prefixes::Loan;
use crate::source::memory::sampling;
use crate::source::orders::Phase;

/// Memory of all lanes together for pages as they were sent last. What a guest works in most goes
/// last in a round, so this much of it is known when it comes again.
const SENT_BYTES_MAX: usize = 128 << 20;
/// A page in which no more has changed goes as its difference; beyond that its last version does
/// better as a prefix, in which shifted bytes are found too.
const DIFFERENCE_BYTES_MAX: usize = 64;
/// Looking into so many takes as long as one batch after a prefix does.
const UNLISTED_PAGES_MAX: usize = 4096;
/// Where the target holds all but this part, the rest is encoded on any link: that is little work
/// beside the comparison, and it is in the buffers before a slow link has shown its rate.
const FEW_CHANGED_PART: f64 = 0.05;

/// Compression statistics of the data pages so far, readable by any thread.
#[derive(Default)]
pub(crate) struct EncodingStats {
    wanted: Mutex<Encoding>,
    present: Mutex<Option<(Codec, Reason)>>,
    page_bytes: AtomicU64,
    wire_bytes: AtomicU64,
}

impl EncodingStats {
    pub(crate) fn set_wanted(&self, encoding: Encoding) {
        *lock(&self.wanted) = encoding;
    }

    pub(crate) fn wanted(&self) -> Encoding {
        *lock(&self.wanted)
    }

    /// Codec of the last batch and why; `None` before the first.
    pub(crate) fn present(&self) -> Option<(Codec, Reason)> {
        *lock(&self.present)
    }

    /// Codec of the last batch.
    pub(crate) fn codec(&self) -> Codec {
        self.present().map_or(Codec::None, |(codec, _)| codec)
    }

    /// Page bytes per link byte.
    pub(crate) fn ratio(&self) -> f64 {
        let wire = self.wire_bytes.load(Ordering::Relaxed);
        let pages = self.page_bytes.load(Ordering::Relaxed);
        if wire > 0 { pages as f64 / wire as f64 } else { 1.0 }
    }

    pub(crate) fn add(&self, page_bytes: usize, wire_bytes: usize) {
        self.page_bytes.fetch_add(page_bytes as u64, Ordering::Relaxed);
        self.wire_bytes.fetch_add(wire_bytes as u64, Ordering::Relaxed);
    }
}

/// The encoder of one lane.
pub(crate) struct PageEncoder {
    pub(crate) link: LinkEncoder,
    /// What the target holds.
    known: SentPages,
    differences: Vec<u8>,
    /// The last pages that went without a prefix: nobody would find them as similar ones yet.
    unlisted: VecDeque<u64>,
    /// For the frame of the last batch.
    pub(crate) loan: Option<Loan>,
}

impl PageEncoder {
    pub(crate) fn new(choice: Arc<Mutex<Choice>>, lane_count: usize) -> Self {
        Self {
            link: LinkEncoder::new(choice),
            known: SentPages::new(SENT_BYTES_MAX / lane_count),
            differences: Vec::new(),
            unlisted: VecDeque::new(),
            loan: None,
        }
    }

    /// Clears the sent-page cache because the target may hold other versions.
    pub(crate) fn forget_sent(&mut self) {
        self.known.clear();
    }

    /// These pages of a chunk are sent as zeros, which the target holds from now on.
    pub(crate) fn forget_zeros(&mut self, chunk: usize, zero: &PageSet) {
        zero.iter().for_each(|page| self.known.forget((chunk * CHUNK_PAGES + page) as u64));
    }

    /// Encodes the `data` pages of a chunk in place. Returns format and length, or `None` if they
    /// stay uncompressed.
    pub(crate) fn encode(
        &mut self,
        shared: &Shared,
        (chunk, data): (usize, &PageSet),
        pages: &mut [u8],
    ) -> Option<(Coding, usize)> {
        if pages.is_empty() {
            return None;
        }
        let stats = &shared.encoding;
        // In the blackout there is no time for trials.
        let tries = shared.orders.phase() == Phase::Rounds;
        let mut range = shared.codecs();
        if sampling::changed_part(shared) < FEW_CHANGED_PART {
            range.0 = range.0.max(Codec::Zstd3);
        }
        let (codec, reason) = self.link.choose(stats.wanted(), range, pages, tries);
        let began = Instant::now();
        let encoded = if codec == Codec::None {
            self.known.clear();
            None
        } else {
            self.encode_with(shared, codec, (chunk, data), pages)
        };
        let wire_bytes = encoded.map_or(pages.len(), |(_, bytes)| bytes);
        self.link.encoded(began.elapsed(), pages.len(), wire_bytes);
        stats.add(pages.len(), wire_bytes);
        *lock(&stats.present) = Some((codec, reason));
        encoded
    }

    /// Adds pages like those of a batch to its prefix; which may be used says `prefixes`.
    fn add_similar(&mut self, shared: &Shared, numbers: &[u64], pages: &[u8]) {
        let lane_of = |number| lane_of_chunk(number as usize / CHUNK_PAGES, shared.lane_count);
        self.loan = shared.prefixes.borrow();
        for number in self.unlisted.drain(..) {
            if let Some(page) = self.known.peek(number) {
                shared.prefixes.remember(&[number], &Anchors::of_pages(page));
            }
        }
        for number in shared.prefixes.similar_to(numbers, pages) {
            let is_there = if lane_of(number) == lane_of(numbers[0]) {
                // Of the batch itself the table is ahead of the target.
                numbers.binary_search(&number).is_err()
            } else {
                self.loan.is_some() && shared.prefixes.landed.contains(number)
            };
            self.link.prefix.add(number, |page| is_there && shared.read_as_sent(number, page));
        }
    }

    /// Pages of which the target holds an older version go as their difference from it, or after
    /// it, where the two are alike.
    fn encode_with(
        &mut self,
        shared: &Shared,
        codec: Codec,
        (chunk, data): (usize, &PageSet),
        pages: &mut [u8],
    ) -> Option<(Coding, usize)> {
        let numbers: Vec<_> = data.iter().map(|page| (chunk * CHUNK_PAGES + page) as u64).collect();
        // In the push the guest writes the target's memory.
        let takes_prefix = codec.takes_prefix() && shared.orders.phase() != Phase::Push;
        if takes_prefix {
            self.add_similar(shared, &numbers, pages);
        } else {
            self.unlisted.extend(&numbers);
            self.unlisted.drain(..self.unlisted.len().saturating_sub(UNLISTED_PAGES_MAX));
        }
        self.differences.clear();
        self.differences.extend_from_slice(pages);
        let mut held = PageSet::EMPTY;
        let both = pages.as_chunks().0.iter().zip(self.differences.chunks_mut(PAGE_BYTES));
        for (&number, (content, difference)) in numbers.iter().zip(both) {
            if let Some(before) = self.known.get(number) {
                let changed = differing_bytes(content, before);
                let copy = |page: &mut Page| {
                    *page = *before;
                    true
                };
                let is_after = takes_prefix
                    && changed > DIFFERENCE_BYTES_MAX
                    && self.link.prefix.add(number, copy);
                if !is_after && changed < differing_bytes(content, &[0; PAGE_BYTES]) * 3 / 4 {
                    differ(difference, before);
                    held.insert(number as usize % CHUNK_PAGES);
                }
            }
            self.known.put(number, content);
        }
        let (coding, encoded) = self.link.encode(codec, &self.differences)?;
        let (head, rest) = pages.split_first_chunk_mut()?;
        *head = held.to_bytes();
        rest[..encoded.len()].copy_from_slice(encoded);
        Some((coding, head.len() + encoded.len()))
    }
}

fn differing_bytes(one: &Page, other: &Page) -> usize {
    // Without a check for overflow, so that it is done many bytes at a time.
    let pairs = one.iter().zip(other);
    pairs.fold(0_u16, |sum, (one, other)| sum.wrapping_add(u16::from(one != other))).into()
}
