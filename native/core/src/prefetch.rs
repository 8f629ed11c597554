//! Post-copy prefetch: chooses the pages to send after one that a vCPU faulted on.
//!
//! Every fault costs a round trip, and every speculative page delays the next fault's page. A fault
//! therefore brings a few neighbours, and sequential access doubles the window, as in file system
//! readahead.

use std::collections::VecDeque;
use std::ops::Range;

/// Around a fault that continues nothing: 16 KiB, 1.3 ms of 100 Mbit/s.
const AROUND_PAGES: u64 = 4;
/// Longest window: 256 KiB, which another fault may have to wait behind.
const WINDOW_PAGES_MAX: u64 = 64;
/// Walks that are followed side by side: of several vCPUs, or from and to of a copy.
const WALKS_MAX: usize = 16;

/// The last windows of one fault lane.
#[derive(Debug, Default)]
pub struct Prefetch {
    windows: VecDeque<Range<u64>>,
}

impl Prefetch {
    /// Pages worth sending after a fault at `page`; they may lie beyond memory.
    pub fn window(&mut self, page: u64) -> Range<u64> {
        // A fault inside a window came before the window did.
        let walk = self.windows.iter().position(|last| (last.start..=last.end).contains(&page));
        let window = if let Some(last) = walk.and_then(|at| self.windows.remove(at)) {
            last.end..last.end + (2 * (last.end - last.start)).min(WINDOW_PAGES_MAX)
        } else {
            let first = page - page % AROUND_PAGES;
            first..first + AROUND_PAGES
        };
        self.windows.push_front(window.clone());
        self.windows.truncate(WALKS_MAX);
        window
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_walk_gets_growing_windows_whatever_faults_come_between() {
        let mut prefetch = Prefetch::default();
        let windows = [2, 4, 5, 28, 60, 124].map(|page| {
            let far = 1000 * page;
            assert_eq!(prefetch.window(far + 1), far..far + 4);
            prefetch.window(page)
        });
        assert_eq!(windows, [0..4, 4..12, 12..28, 28..60, 60..124, 124..188]);
    }
}
