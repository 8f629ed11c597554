//! Pacing of a session: the bandwidth limit, the share limit and the pause, shared by its memory
//! lanes and disks.

use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use novacron_core::pacing::TokenBucket;

use crate::completion::lock;

/// One grant and one write: a pause or a new limit acts within it.
pub(crate) const SLICE_BYTES: usize = 128 * 1024;
/// Longest nap before looking again: pause, cancel and a new limit act within it.
const NAP_MAX: Duration = Duration::from_millis(50);

/// Kind of traffic. Each may claim half of the limit; otherwise the many memory lanes would leave a
/// disk mirror behind the guest's writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    Memory,
    Disks,
}

impl Flow {
    fn rival(self) -> Self {
        match self {
            Self::Memory => Self::Disks,
            Self::Disks => Self::Memory,
        }
    }
}

pub(crate) struct Pacer {
    began: Instant,
    state: Mutex<State>,
    changed: Condvar,
}

/// What the session's share of its path comes to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Share {
    Free,
    BytesPerSecond(u64),
    /// The guest waits for what is still to be sent.
    Ended,
}

struct State {
    /// At the lower of `limit` and `share`.
    bucket: TokenBucket,
    /// Bytes a second that were asked for; 0 = no limit.
    limit: u64,
    share: Share,
    /// How many ask, by flow.
    asking: [usize; 2],
    /// Bytes that disks have had beyond those of memory while both asked; at most one grant.
    disks_ahead: i64,
    paused: bool,
    disks_free: bool,
    ended: bool,
}

impl State {
    fn new(bytes_per_second: u64) -> Self {
        Self {
            bucket: TokenBucket::new(bytes_per_second, 0),
            limit: bytes_per_second,
            share: Share::Free,
            asking: [0; 2],
            disks_ahead: 0,
            paused: false,
            disks_free: false,
            ended: false,
        }
    }

    fn set_limits(&mut self, limit: u64, share: Share, now_nanos: u64) {
        self.limit = limit;
        if self.share != Share::Ended {
            self.share = share;
        }
        let rate = match self.share {
            Share::BytesPerSecond(share) if limit == 0 || share < limit => share,
            _ => limit,
        };
        self.bucket.set_rate(rate, now_nanos);
    }

    /// Takes the bytes, or says how long to nap before the next try. A pause is for memory alone:
    /// writes that a VMM waits for would hang, and with them the guest at the next drain.
    fn take(&mut self, flow: Flow, bytes: u64, now_nanos: u64) -> Result<(), Duration> {
        if flow == Flow::Disks && self.disks_free {
            return Ok(());
        }
        if flow == Flow::Memory && self.paused {
            return Err(NAP_MAX);
        }
        let is_rivalled = self.asking[flow.rival() as usize] > 0 && !self.paused;
        let ahead = if flow == Flow::Disks { self.disks_ahead } else { -self.disks_ahead };
        if is_rivalled && ahead > 0 {
            return Err(NAP_MAX);
        }
        let granted = self.bucket.take(bytes, now_nanos);
        granted.map_err(|wait| NAP_MAX.min(Duration::from_nanos(wait)))?;
        if is_rivalled {
            let bytes = bytes as i64;
            self.disks_ahead += if flow == Flow::Disks { bytes } else { -bytes };
        }
        Ok(())
    }
}

impl Pacer {
    pub(crate) fn new(bytes_per_second: u64) -> Self {
        let state = Mutex::new(State::new(bytes_per_second));
        Self { began: Instant::now(), state, changed: Condvar::new() }
    }

    /// Waits until `bytes` may go; `false` when the session ended meanwhile.
    pub(crate) fn acquire(&self, flow: Flow, bytes: u64) -> bool {
        let mut state = lock(&self.state);
        state.asking[flow as usize] += 1;
        while !state.ended {
            let Err(nap) = state.take(flow, bytes, self.nanos()) else { break };
            let waited = self.changed.wait_timeout(state, nap);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        state.asking[flow as usize] -= 1;
        let (continues, has_rival) = (!state.ended, state.asking[flow.rival() as usize] > 0);
        drop(state);
        if has_rival {
            // It may have waited for its turn.
            self.changed.notify_all();
        }
        continues
    }

    /// Counts bytes that cannot wait; later callers of `acquire` wait longer for them.
    pub(crate) fn spend(&self, bytes: u64) {
        let now = self.nanos();
        lock(&self.state).bucket.spend(bytes, now);
    }

    pub(crate) fn set_rate(&self, bytes_per_second: u64) {
        let now = self.nanos();
        self.change(|state| state.set_limits(bytes_per_second, state.share, now));
    }

    /// A second limit, beside that of `set_rate`: the lower one holds.
    pub(crate) fn set_share(&self, bytes_per_second: Option<u64>) {
        let share = bytes_per_second.map_or(Share::Free, Share::BytesPerSecond);
        self.change(|state| state.set_limits(state.limit, share, self.nanos()));
    }

    /// Lifts that second limit for good.
    pub(crate) fn end_share(&self) {
        self.change(|state| state.set_limits(state.limit, Share::Ended, self.nanos()));
    }

    pub(crate) fn set_paused(&self, paused: bool) {
        self.change(|state| state.paused = paused);
    }

    pub(crate) fn paused(&self) -> bool {
        lock(&self.state).paused
    }

    /// Sets whether disk traffic bypasses the limit without being counted against memory.
    pub(crate) fn set_disks_free(&self, free: bool) {
        self.change(|state| state.disks_free = free);
    }

    #[cfg(test)]
    pub(crate) fn is_asked(&self, flow: Flow) -> bool {
        lock(&self.state).asking[flow as usize] > 0
    }

    /// Wakes all waiters, whose `acquire` returns `false`.
    pub(crate) fn end(&self) {
        self.change(|state| state.ended = true);
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut lock(&self.state));
        self.changed.notify_all();
    }

    fn nanos(&self) -> u64 {
        self.began.elapsed().as_nanos() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RATE: u64 = 16_000_000;
    const SLICE: u64 = SLICE_BYTES as u64;

    /// Bytes of memory and disks within a second of simulated time, in which eight lanes ask before
    /// one disk does.
    fn in_a_second(state: &mut State) -> (u64, u64) {
        state.asking = [8, 1];
        let (mut now, mut memory, mut disks) = (0, 0, 0);
        while now < 1_000_000_000 {
            for _ in 0..8 {
                memory += if state.take(Flow::Memory, SLICE, now).is_ok() { SLICE } else { 0 };
            }
            disks += if state.take(Flow::Disks, SLICE, now).is_ok() { SLICE } else { 0 };
            now += 100_000;
        }
        (memory, disks)
    }

    #[test]
    fn one_disk_has_half_of_the_limit_beside_many_lanes() {
        let (memory, disks) = in_a_second(&mut State::new(RATE));
        assert!(memory.abs_diff(disks) <= SLICE, "{memory} and {disks}");
        assert!((memory + disks).abs_diff(RATE) <= 3 * SLICE, "{memory} and {disks}");
    }

    #[test]
    fn the_lower_of_limit_and_share_holds_until_the_share_is_ended() {
        let pacer = Pacer::new(0);
        let rate = || lock(&pacer.state).bucket.rate();
        pacer.set_share(Some(500));
        for (limit, expected) in [(0, 500), (300, 300), (900, 500)] {
            pacer.set_rate(limit);
            assert_eq!(rate(), expected);
        }
        pacer.end_share();
        pacer.set_share(Some(500));
        assert_eq!(rate(), 900);
    }

    #[test]
    fn a_pause_leaves_the_limit_to_the_disks() {
        let mut state = State { paused: true, ..State::new(RATE) };
        let (memory, disks) = in_a_second(&mut state);
        assert_eq!(memory, 0);
        assert!(disks.abs_diff(RATE) <= 3 * SLICE, "{disks}");
    }

    #[test]
    fn disks_that_are_free_take_nothing_from_memory() {
        let mut state = State { disks_free: true, ..State::new(RATE) };
        state.asking = [1, 0];
        assert_eq!(state.take(Flow::Disks, 1 << 40, 0), Ok(()));
        assert_eq!(state.take(Flow::Memory, SLICE, 0), Ok(()));
        assert!(state.take(Flow::Memory, SLICE, 0).is_err(), "the limit holds for memory");
    }
}
