//! Flow control: limits the bytes in flight over all channels, and their rate.
//!
//! The guest is paused while its last pages wait behind everything sent before them, and QEMU
//! cannot see that queue. The window therefore holds only enough to keep the link busy. A channel
//! with almost nothing in flight may always send, because QEMU's channels wait for each other and
//! urgent pages must not wait. Until the target QEMU has accepted data, nothing beyond that is
//! sent: a guest that compresses well fits into the window, and the source QEMU would report
//! completion although no target had listened.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use novacron_core::pacing::TokenBucket;
use novacron_core::push_limit::PushLimit;

use crate::CHANNELS_MAX;

/// What a channel may always have on its way: some urgent pages.
const OWN_BYTES: u64 = 32 * 1024;
/// How often somebody who waits looks again, at the latest.
const POLL_EVERY: Duration = Duration::from_millis(50);

/// Counts encoded bytes from when they are sent until the other QEMU has taken them.
pub struct Window {
    began: Instant,
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    limit: PushLimit,
    bucket: TokenBucket,
    /// Frames of each channel that are on their way: bytes, and when they went.
    sent: [VecDeque<(u64, u64)>; CHANNELS_MAX],
    bytes: u64,
    /// When something was last taken at the other end, or sent while nothing was on its way.
    moved_nanos: u64,
    is_heard: bool,
    is_ended: bool,
}

impl State {
    fn admits(&self, channel: usize, bytes: u64) -> bool {
        let own: u64 = self.sent[channel].iter().map(|(bytes, _)| bytes).sum();
        let has_room = own + bytes <= OWN_BYTES || self.limit.admits(self.bytes, bytes);
        own == 0 || (self.is_heard && has_room)
    }
}

impl Window {
    /// 0 bytes per second means no limit.
    pub fn new(bytes_per_second: u64) -> Self {
        let state = State {
            limit: PushLimit::default(),
            bucket: TokenBucket::new(bytes_per_second, 0),
            sent: Default::default(),
            bytes: 0,
            moved_nanos: 0,
            is_heard: false,
            is_ended: false,
        };
        Self { began: Instant::now(), state: Mutex::new(state), changed: Condvar::new() }
    }

    /// Waits until a frame of `bytes` may be sent; returns `false` once the window has ended.
    pub fn enter(&self, channel: usize, bytes: u64) -> bool {
        let mut state = self.lock();
        while !state.is_ended {
            let now = self.nanos();
            let mut nap = POLL_EVERY;
            if state.admits(channel, bytes) {
                let Err(nanos) = state.bucket.take(bytes, now) else {
                    if state.bytes == 0 {
                        state.moved_nanos = now;
                    }
                    state.bytes += bytes;
                    state.sent[channel].push_back((bytes, now));
                    return true;
                };
                nap = nap.min(Duration::from_nanos(nanos));
            }
            let waited = self.changed.wait_timeout(state, nap);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        false
    }

    /// The other end's QEMU has taken the channel's oldest frame; `false` when there was none.
    pub fn taken(&self, channel: usize) -> bool {
        let mut state = self.lock();
        let now = self.nanos();
        let Some((bytes, sent_at)) = state.sent[channel].pop_front() else { return false };
        state.bytes -= bytes;
        state.is_heard = true;
        state.moved_nanos = now;
        state.limit.applied(bytes, now - sent_at, now);
        drop(state);
        self.changed.notify_all();
        true
    }

    /// Bytes in flight.
    pub(crate) fn bytes(&self) -> u64 {
        self.lock().bytes
    }

    /// True if data has been in flight this long without any being accepted.
    pub(crate) fn is_stalled(&self, time: Duration) -> bool {
        let state = self.lock();
        state.bytes > 0 && self.nanos() - state.moved_nanos > time.as_nanos() as u64
    }

    /// Wakes all waiters, whose `enter` returns `false`.
    pub fn end(&self) {
        self.lock().is_ended = true;
        self.changed.notify_all();
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn nanos(&self) -> u64 {
        self.began.elapsed().as_nanos() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_frame_a_channel_goes_until_somebody_listens() {
        let window = Window::new(0);
        let admits = |channel| window.lock().admits(channel, 100);
        assert!(window.enter(0, 100) && !admits(0));
        assert!(window.enter(1, 100) && window.taken(1) && admits(0));
    }

    #[test]
    fn a_full_window_stops_who_filled_it_and_nobody_else() {
        let window = Window::new(0);
        window.lock().is_heard = true;
        let admits = |channel, bytes| window.lock().admits(channel, bytes);
        assert!(window.enter(0, 1 << 20) && !admits(0, 1));
        assert!(window.enter(1, 100_000), "a channel with nothing on its way");
        assert!(!admits(1, 1) && window.enter(2, 4096) && admits(2, 4096));
        assert_eq!(window.bytes(), (1 << 20) + 100_000 + 4096);
        assert!(window.taken(0) && !window.taken(0), "one frame was on its way");
        assert!(admits(0, 1) && admits(1, 1));
        assert!(!window.is_stalled(Duration::from_secs(1)));
        assert!(window.is_stalled(Duration::ZERO));
        window.end();
        assert!(!window.enter(3, 1));
    }
}
