//! Pages of the first round that get to the target beside the lanes that send them.
//!
//! Whoever brings them takes them out of the dirty set, beginning at the other end of memory than
//! the lanes do, so no lane sends them meanwhile. In the end each counts as sent or is dirty again,
//! and the round goes on as long as any of them is neither.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use novacron_core::CHUNK_PAGES;
use novacron_core::pages::lane_of_chunk;

use crate::completion::lock;
use crate::source::Shared;

/// How often it is looked whether the first round has begun, and whether the bypass would pay.
const POLL_EVERY: Duration = Duration::from_millis(10);

/// Where a bypass stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// Nothing is dirty yet.
    #[default]
    Early,
    /// The first round goes on; whoever comes first decides whether the bypass is used in it.
    Possible,
    Open,
    Over,
}

/// What the driver and a bypass know of each other.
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

    /// Whether the round has to go on for pages that are under way here; none is taken afterwards.
    pub(crate) fn hold_up(&self) -> bool {
        let mut stage = lock(&self.stage);
        if *stage != Stage::Open {
            *stage = Stage::Over;
        }
        *stage == Stage::Open
    }

    /// Waits until the first round has begun and `pays` says yes; `false` when the round has ended
    /// before.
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

    /// Keeps the lanes from the chunks below `end`, which it has still to look at.
    pub(crate) fn reserve(&self, end: usize) {
        self.reserved_end.store(end, Ordering::Relaxed);
    }

    pub(crate) fn has_reserved(&self, chunk: usize) -> bool {
        chunk < self.reserved_end.load(Ordering::Relaxed)
    }

    /// Lets lanes and driver go on without it.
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
