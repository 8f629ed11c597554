//! Rate-based congestion control: BBR's path model (Cardwell et al., ACM Queue 14(5), 2016) with
//! the window as its only control, because quinn paces by the window.
//!
//! The window is slightly above the bandwidth-delay product: the highest delivery rate of the last
//! rounds times the shortest round trip of the last seconds. Of quinn's own controllers, CUBIC
//! treats every loss as congestion, and the experimental BBR never lowers its rate estimate: on a
//! link of 100 Mbit/s and 50 ms, more than half of what it sent overflowed the queue.

use quinn::congestion::{Controller, ControllerFactory};
use quinn_proto::RttEstimator;
use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// 16 packets: with fewer a loss is often found by a time-out only.
const WINDOW_BYTES_MIN: u64 = 16 * 1200;
/// quinn ends a connection whose stream has more than 1024 gaps, which a larger one may leave.
const WINDOW_BYTES_MAX: u64 = 4 << 20;
/// The window by what the path holds: while the rate is not found; afterwards; in one round of a
/// cycle, to find more; and while the queue is emptied, to see the round trip without it.
const STARTUP_GAIN: f64 = 2.5;
const CRUISE_GAIN: f64 = 1.25;
const PROBE_GAIN: f64 = 1.6;
const DRAIN_GAIN: f64 = 0.5;
/// A rate is remembered for as many rounds.
const CYCLE_ROUNDS: usize = 8;
/// The rate is found when it has not grown by this factor for so many rounds.
const GROWTH_MIN: f64 = 1.2;
const FLAT_ROUNDS: u8 = 3;
const DRAIN_ROUNDS: u8 = 2;
const DRAIN_EVERY: Duration = Duration::from_secs(5);
/// Shorter paths count as so long: threads that wait for a core delay packets as much.
const ROUND_TRIP_MIN: Duration = Duration::from_millis(5);

pub(super) struct Factory;

impl ControllerFactory for Factory {
    fn build(self: Arc<Self>, now: Instant, _mtu: u16) -> Box<dyn Controller> {
        Box::new(RateWindow::new(now))
    }
}

#[derive(Clone, Copy)]
enum Phase {
    Startup { rate: f64, flat_rounds: u8 },
    Cruise { since: Instant },
    Drain { rounds: u8, round_trip: Duration },
}

#[derive(Clone)]
pub(super) struct RateWindow {
    pub(super) delivered_bytes: u64,
    /// More waited to be sent at the last acknowledgement.
    pub(super) is_behind: bool,
    window: u64,
    phase: Phase,
    /// Bytes a second of the last rounds that count, and how many have counted.
    rates: [f64; CYCLE_ROUNDS],
    rounds: usize,
    round_trip: Duration,
    round_began: Instant,
    round_bytes: u64,
    round_lost_bytes: u64,
    /// The sender never lacked bytes in this round.
    is_round_full: bool,
}

impl RateWindow {
    fn new(now: Instant) -> Self {
        Self {
            delivered_bytes: 0,
            is_behind: false,
            window: WINDOW_BYTES_MIN,
            phase: Phase::Startup { rate: 0.0, flat_rounds: 0 },
            rates: [0.0; CYCLE_ROUNDS],
            rounds: 0,
            round_trip: Duration::MAX,
            round_began: now,
            round_bytes: 0,
            round_lost_bytes: 0,
            is_round_full: false,
        }
    }

    fn rate(&self) -> f64 {
        self.rates.into_iter().fold(0.0, f64::max)
    }

    fn delivered(&mut self, now: Instant, sent: Instant, bytes: u64, is_behind: bool) {
        let took = now.duration_since(sent).max(ROUND_TRIP_MIN);
        self.round_trip = self.round_trip.min(took);
        if let Phase::Drain { round_trip, .. } = &mut self.phase {
            *round_trip = took.min(*round_trip);
        }
        if sent >= self.round_began && now >= self.round_began + ROUND_TRIP_MIN {
            self.end_round(now);
        }
        self.delivered_bytes += bytes;
        self.round_bytes += bytes;
        self.is_behind = is_behind;
        self.is_round_full &= is_behind;
        let held = self.rate() * self.round_trip.as_secs_f64();
        let target = match self.phase {
            // The rate of the round before is behind while each round doubles it.
            Phase::Startup { flat_rounds: 0, .. } => {
                STARTUP_GAIN * held.max(self.round_bytes as f64)
            }
            Phase::Startup { .. } => STARTUP_GAIN * held,
            Phase::Cruise { .. } if self.rounds.is_multiple_of(CYCLE_ROUNDS) => PROBE_GAIN * held,
            Phase::Cruise { .. } => CRUISE_GAIN * held,
            Phase::Drain { .. } => DRAIN_GAIN * held,
        };
        let target = (target as u64).saturating_add(WINDOW_BYTES_MIN).min(WINDOW_BYTES_MAX);
        self.window = target.min(self.window + bytes);
    }

    fn end_round(&mut self, now: Instant) {
        let rate = self.round_bytes as f64 / now.duration_since(self.round_began).as_secs_f64();
        // A sender that had too little says only that the path carries at least so much, unless it
        // lost a third: then its buffer was full of what waits behind lost packets.
        let lost_bytes = std::mem::take(&mut self.round_lost_bytes);
        let is_full = self.is_round_full || lost_bytes > self.round_bytes.max(WINDOW_BYTES_MIN) / 2;
        if is_full || rate > self.rate() {
            self.rates[self.rounds % CYCLE_ROUNDS] = rate;
            self.rounds += 1;
        }
        self.phase = match self.phase {
            Phase::Startup { rate: before, .. } if rate >= before * GROWTH_MIN => {
                Phase::Startup { rate, flat_rounds: 0 }
            }
            Phase::Startup { flat_rounds: FLAT_ROUNDS, .. } => Phase::Cruise { since: now },
            Phase::Startup { rate, flat_rounds } if is_full => {
                Phase::Startup { rate, flat_rounds: flat_rounds + 1 }
            }
            Phase::Cruise { since } if now >= since + DRAIN_EVERY => {
                Phase::Drain { rounds: 1, round_trip: Duration::MAX }
            }
            Phase::Drain { rounds: DRAIN_ROUNDS, round_trip } => {
                self.round_trip = round_trip;
                Phase::Cruise { since: now }
            }
            Phase::Drain { rounds, round_trip } => Phase::Drain { rounds: rounds + 1, round_trip },
            same => same,
        };
        (self.round_began, self.round_bytes, self.is_round_full) = (now, 0, true);
    }
}

impl Controller for RateWindow {
    fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, idle: bool, _: &RttEstimator) {
        self.delivered(now, sent, bytes, !idle);
    }

    fn on_congestion_event(&mut self, now: Instant, _: Instant, is_persistent: bool, lost: u64) {
        self.round_lost_bytes += lost;
        // Nothing has arrived for several round trips: the path may be another one now.
        if is_persistent {
            *self = Self { delivered_bytes: self.delivered_bytes, ..Self::new(now) };
        }
    }

    fn on_mtu_update(&mut self, _mtu: u16) {}

    fn window(&self) -> u64 {
        self.window
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(self.clone())
    }

    fn initial_window(&self) -> u64 {
        WINDOW_BYTES_MIN
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::VecDeque;

    #[test]
    fn the_window_follows_the_path_and_keeps_its_queue_short() {
        const PACKET: u64 = 1250;
        let mut now = Instant::now();
        let (mut control, mut free_at) = (RateWindow::new(now), now);
        let mut flight = VecDeque::new();
        // Bytes a second, ms, and of how many packets one is lost behind the bottleneck.
        for path in [(12.5e6, 50, 10), (2.5e6, 50, 100), (2.5e6, 150, 100), (12.5e6, 20, 10)] {
            let (rate, round_trip, lost_every) = (path.0, Duration::from_millis(path.1), path.2);
            let [settled, end] = [15, 30].map(|seconds| now + Duration::from_secs(seconds));
            let (mut count, mut counted, mut delay) = (0_u32, 0, Duration::ZERO);
            while now < end {
                while flight.len() as u64 * PACKET < control.window {
                    free_at = free_at.max(now) + Duration::from_secs_f64(PACKET as f64 / rate);
                    flight.push_back((now, free_at + round_trip));
                }
                let (sent, answered) = flight.pop_front().expect("a packet");
                (now, count) = (now.max(answered), count + 1);
                if !count.is_multiple_of(lost_every) {
                    control.delivered(now, sent, PACKET, true);
                }
                if now > settled {
                    (counted, delay) = (counted + 1, delay + (now - sent));
                }
            }
            let used = f64::from(counted) * PACKET as f64 / (15.0 * rate);
            assert!(used > 0.9, "{path:?}: {used}");
            assert!(delay / counted < round_trip.mul_f64(1.6), "{path:?}: {:?}", delay / counted);
        }
    }
}
