//! Coordinates first-round pages that reach the target outside the memory lanes (deduplication,
//! RDMA).
//!
//! A bypass takes what is still dirty out of the dirty set, starting at the end of memory, so no
//! lane sends it meanwhile. Each page ends up sent or dirty again, and the round continues while
//! any is neither.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use novacron_core::CHUNK_PAGES;
use novacron_core::pages::lane_of_chunk;

use crate::completion::lock;
use crate::source::Shared;

/// How often it is looked whether the first round has begun, and whether the bypass would pay.
const POLL_EVERY: Duration = Duration::from_millis(10);

/// State of a bypass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// Nothing is dirty yet.
    #[default]
    Early,
    /// The first round is running; the bypass is used if it enters before the round ends.
    Possible,
    Open,
    Over,
}

/// State shared by the driver and a bypass.
#[derive(Default)]
pub(crate) struct Bypass {
    stage: Mutex<Stage>,
    /// Rounds leave the chunks below this one alone.
    reserved_end: AtomicUsize,
    /// Neither sent nor dirty.
    pub(crate) open_pages: AtomicU64,
    /// The target has them.
    pub(crate) arrived_pages: AtomicU64,
}

impl Bypass {
    /// The first round begins, and the target holds nothing yet.
    pub(crate) fn allow(&self) {
        *lock(&self.stage) = Stage::Possible;
    }

    /// True if the round must continue for pages in flight here; the bypass takes no more
    /// afterwards.
    pub(crate) fn hold_up(&self) -> bool {
        let mut stage = lock(&self.stage);
        if *stage != Stage::Open {
            *stage = Stage::Over;
        }
        *stage == Stage::Open
    }

    /// Waits until the first round has begun and `pays` returns true; returns `false` if the round
    /// ends first.
    pub(crate) fn enter(&self, shared: &Shared, pays: impl Fn() -> bool) -> bool {
        loop {
            {
                let mut stage = lock(&self.stage);
                match *stage {
                    Stage::Over => return false,
                    Stage::Open => return true,
                    Stage::Possible if pays() => {
                        *stage = Stage::Open;
                        return true;
                    }
                    Stage::Early | Stage::Possible => {}
                }
            }
            if !matches!(shared.orders.wait_finish(POLL_EVERY), Ok(None)) {
                return false;
            }
        }
    }

    /// Keeps the lanes away from the chunks below `end`, which the bypass has yet to process.
    pub(crate) fn reserve(&self, end: usize) {
        self.reserved_end.store(end, Ordering::Relaxed);
    }

    pub(crate) fn has_reserved(&self, chunk: usize) -> bool {
        chunk < self.reserved_end.load(Ordering::Relaxed)
    }

    /// Lets lanes and driver continue without the bypass.
    pub(crate) fn leave(&self) {
        self.reserve(0);
        *lock(&self.stage) = Stage::Over;
    }
}

impl Shared {
    /// Notes what the target holds of a page, as its lane would.
    pub(crate) fn set_contribution(&self, chunk: usize, page: usize, value: u128) {
        let index = chunk / self.lane_count * CHUNK_PAGES + page;
        self.tables[lane_of_chunk(chunk, self.lane_count)].replace(index, value);
    }
}
