//! Applies a session's injected faults to the data that passes through it.

use std::sync::atomic::{AtomicBool, Ordering};

use novacron_core::pages::PageSet;
use novacron_core::{CHUNK_BYTES, CHUNK_PAGES, PAGE_BYTES};
use novacron_guest_memory::MemoryFile;

use crate::injected_faults::{InjectedFaults, MARK_BYTES, Skipped};

/// The faults of one session, and whether the one-time fault has fired.
pub(crate) struct Injector {
    faults: InjectedFaults,
    hit: AtomicBool,
}

impl Injector {
    pub(crate) fn new(faults: InjectedFaults) -> Self {
        Self { faults, hit: AtomicBool::new(false) }
    }

    pub(crate) fn faults(&self) -> &InjectedFaults {
        &self.faults
    }

    /// Flips a bit of `page` in bytes that hold `pages` of `chunk` back to back, once.
    fn flip(&self, page: Option<u64>, chunk: usize, pages: &PageSet, bytes: &mut [u8]) {
        let Some(inside) = page.and_then(|page| (page as usize).checked_sub(chunk * CHUNK_PAGES))
        else { return };
        let Some(position) = pages.iter().position(|page| page == inside) else { return };
        if !self.hit.swap(true, Ordering::Relaxed) {
            bytes[position * PAGE_BYTES + 1000] ^= 4;
        }
    }

    /// Corrupts pages that the source has just read.
    pub(crate) fn flip_read(&self, chunk: usize, pages: &PageSet, bytes: &mut [u8]) {
        self.flip(self.faults.read, chunk, pages, bytes);
    }

    /// Returns a chunk's decoded pages, or a corrupted copy if that fault is injected.
    pub(crate) fn decoded<'a>(
        &self,
        chunk: usize,
        pages: &PageSet,
        bytes: &'a [u8],
        copy: &'a mut Vec<u8>,
    ) -> &'a [u8] {
        if self.faults.decoded.is_none() {
            return bytes;
        }
        copy.extend_from_slice(bytes);
        self.flip(self.faults.decoded, chunk, pages, copy);
        copy
    }

    /// Flips a bit of the stored page once, after one of `pages` was written.
    pub(crate) fn flip_stored(&self, memory: &MemoryFile, chunk: usize, pages: &PageSet) {
        let Some(page) = self.faults.stored else { return };
        let inside = (page as usize).checked_sub(chunk * CHUNK_PAGES);
        let comes = inside.is_some_and(|page| page < CHUNK_PAGES && pages.contains(page));
        if comes && !self.hit.swap(true, Ordering::Relaxed) {
            let offset = (chunk * CHUNK_BYTES + inside.unwrap_or(0) * PAGE_BYTES + 1000) as u64;
            let mut byte = [0];
            let flipped = memory.read(&mut byte, offset)
                .and_then(|()| memory.write(&[byte[0] ^ 4], offset));
            assert!(flipped.is_ok(), "the stored page could not be corrupted");
        }
    }

    /// Whether a scan misses this page.
    pub(crate) fn skips(&self, memory: &MemoryFile, page: u64) -> bool {
        match self.faults.skipped {
            None => false,
            Some(Skipped::Page(skipped)) => skipped == page,
            Some(Skipped::Marked(mark)) => {
                let mut bytes = [0; PAGE_BYTES];
                let read = memory.read(&mut bytes, page * PAGE_BYTES as u64);
                read.is_ok() && bytes.windows(MARK_BYTES).any(|window| window == mark)
            }
        }
    }
}
