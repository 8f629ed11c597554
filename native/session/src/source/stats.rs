//! Counters of a source's lanes.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::source::Shared;
use crate::source::memory::flight::{Cargo, Sent};

#[derive(Default)]
pub(crate) struct Stats {
    pub(super) applied_bytes: AtomicU64,
    /// The applied bytes without compression.
    pub(super) applied_plain_bytes: AtomicU64,
    pub(super) done_pages: AtomicU64,
    pub(super) sent_pages: AtomicU64,
    pub(super) zero_pages: AtomicU64,
    pub(super) same_pages: AtomicU64,
    pub(crate) resent_bytes: AtomicU64,
    pub(super) reconnects: AtomicU64,
    pub(super) lanes_open: AtomicU64,
    pub(super) faults: AtomicU64,
    /// Pages verified so far.
    pub(crate) compared_pages: AtomicU64,
}

impl Shared {
    pub(crate) fn lane_opened(&self) {
        self.stats.lanes_open.fetch_add(1, Ordering::Relaxed);
        self.one_ready();
    }

    pub(crate) fn lane_closed(&self) {
        self.stats.lanes_open.fetch_sub(1, Ordering::Relaxed);
    }

    pub(crate) fn note_break(&self, _why: &str) {
        if !self.ended() {
            self.stats.reconnects.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn note_applied(&self, sent: &Sent) {
        self.stats.applied_bytes.fetch_add(sent.bytes, Ordering::Relaxed);
        self.stats.applied_plain_bytes.fetch_add(sent.plain_bytes, Ordering::Relaxed);
        if let Some(pushed_at) = sent.pushed_at {
            self.push_window.applied(sent.bytes, pushed_at);
        }
        if let Cargo::Pages { chunk, pages } = sent.cargo {
            self.prefixes.landed.insert_set(chunk, &pages);
            let count = pages.count() as u64;
            self.stats.done_pages.fetch_add(count, Ordering::Relaxed);
            self.stats.sent_pages.fetch_add(count, Ordering::Relaxed);
        }
    }

    pub(crate) fn note_zeros(&self, skipped: u64, said: u64) {
        self.stats.done_pages.fetch_add(skipped, Ordering::Relaxed);
        self.stats.zero_pages.fetch_add(skipped + said, Ordering::Relaxed);
    }
}
