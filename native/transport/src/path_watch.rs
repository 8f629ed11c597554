//! Measures the path of one job's lanes, applies its mode to them, and computes the job's share
//! limit. It sends nothing itself and only reads the lanes' counters.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use novacron_core::path_mode::{PathMode, PathModes, PathSample, PathView, Rules};
use novacron_core::share_limit::ShareLimit;

use crate::{LaneControl, PathCounters, lock};

/// A lane that carried less since the last sample says nothing of round trips: its peer may have
/// kept the answer back for a while, to send it with others.
const ARRIVED_BYTES_MIN: u64 = 8 * 1024;

/// A lane that waits for its peer for a larger fraction of the time does not measure the path.
pub(crate) const PEER_PART_MAX: f64 = 0.2;

/// What may wait in a lane under a share limit: so long at the path's rate, and so much at least.
/// The kernel would take seconds' worth during a probe, and fill the path with it afterwards.
const BACKLOG_SECONDS: f64 = 0.05;
const BACKLOG_BYTES_MIN: u32 = 256 * 1024;

/// Measurements of one path. One thread calls [`Self::observe`]; any thread may read.
#[derive(Debug)]
pub struct PathWatch(Mutex<Watched>);

#[derive(Debug)]
struct Watched {
    modes: PathModes,
    share: Option<ShareLimit>,
    /// Of the last sample, by lane.
    counters: HashMap<u64, PathCounters>,
    looked: Instant,
}

impl PathWatch {
    /// Sampling period. Ten samples form a mean and ten more decide: under two seconds, even on
    /// busy hosts.
    pub const POLL_EVERY: Duration = Duration::from_millis(75);

    /// `fixed` overrides the measured mode.
    pub fn new(fixed: Option<PathMode>) -> Self {
        let (modes, looked) = (PathModes::new(fixed), Instant::now());
        Self(Mutex::new(Watched { modes, share: None, counters: HashMap::new(), looked }))
    }

    /// The rules of the current mode.
    pub fn rules(&self) -> Rules {
        lock(&self.0).modes.mode().unwrap_or(PathMode::Hybrid).rules()
    }

    /// `None` before a lane was seen.
    pub fn view(&self) -> Option<PathView> {
        let share_bytes_per_second = self.share_bytes_per_second();
        Some(PathView { share_bytes_per_second, ..lock(&self.0).modes.view()? })
    }

    /// The job is to take only this part of the path, between 0 and 1.
    pub fn set_share(&self, part: f64) {
        lock(&self.0).share = Some(ShareLimit::new(part));
    }

    /// The limit that the caller must enforce for its share; `None` without a share, and during a
    /// probe.
    pub fn share_bytes_per_second(&self) -> Option<u64> {
        lock(&self.0).share.as_ref()?.bytes_per_second()
    }

    /// Samples the open lanes, each identified by a unique number, and applies the rules to them.
    pub fn observe(&self, lanes: &[(u64, LaneControl)]) {
        let now = lanes.iter().filter_map(|(ticket, lane)| Some((*ticket, lane.path()?))).collect();
        lock(&self.0).take(now);
        let rules = self.rules();
        let backlog = lock(&self.0).backlog_bytes();
        for (_, lane) in lanes {
            lane.follow(rules);
            if let Some(bytes) = backlog {
                lane.limit_backlog(bytes);
            }
        }
    }
}

impl Watched {
    /// `None` without a share.
    fn backlog_bytes(&self) -> Option<u32> {
        let rate = self.modes.view().and_then(|path| path.bytes_per_second).unwrap_or(0.0);
        self.share.is_some().then_some(BACKLOG_BYTES_MIN.max((rate * BACKLOG_SECONDS) as u32))
    }

    fn take(&mut self, now: HashMap<u64, PathCounters>) {
        let seconds = std::mem::replace(&mut self.looked, Instant::now()).elapsed().as_secs_f64();
        let view = self.modes.view();
        let sample = match view {
            None => first_sample(&now),
            Some(_) => sample(&self.counters, &now, seconds),
        };
        if let Some(sample) = &sample {
            self.modes.add(sample);
        }
        // Time in which lanes wait and nothing arrives is part of the path's rate as well.
        let is_full = now.values().any(|lane| lane.is_behind);
        let stalled =
            view.filter(|_| is_full).map(|PathView { round_trip_ms, lost_part, .. }| PathSample {
                round_trip_ms,
                bytes_per_second: 0.0,
                is_full,
                lost_part,
            });
        if let (Some(share), Some(sample)) = (&mut self.share, sample.or(stalled)) {
            share.add(&sample, seconds);
        }
        self.counters = now;
    }
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

/// Nothing has been carried yet: the handshakes say how long the path is.
fn first_sample(now: &HashMap<u64, PathCounters>) -> Option<PathSample> {
    let round_trip = now.values().map(|lane| lane.shortest_round_trip).min()?;
    Some(PathSample {
        round_trip_ms: millis(round_trip),
        bytes_per_second: 0.0,
        is_full: false,
        lost_part: 0.0,
    })
}

/// Of the lanes that have carried something since; `None` when there is none.
fn sample(
    before: &HashMap<u64, PathCounters>,
    now: &HashMap<u64, PathCounters>,
    seconds: f64,
) -> Option<PathSample> {
    let (mut arrived, mut packets, mut again) = (0, 0, 0);
    let (mut round_trip, mut is_full) = (None, false);
    for (ticket, lane) in now {
        let last = before.get(ticket).copied().unwrap_or_default();
        let bytes = lane.arrived_bytes.saturating_sub(last.arrived_bytes);
        if bytes < ARRIVED_BYTES_MIN {
            continue;
        }
        arrived += bytes;
        packets += lane.packets.wrapping_sub(last.packets);
        again += lane.packets_again.wrapping_sub(last.packets_again);
        round_trip = Some(round_trip.map_or(lane.round_trip, |least| lane.round_trip.min(least)));
        let for_peer = lane.peer_was_full.saturating_sub(last.peer_was_full).as_secs_f64();
        is_full |= lane.is_behind && for_peer < seconds * PEER_PART_MAX;
    }
    Some(PathSample {
        round_trip_ms: millis(round_trip?),
        bytes_per_second: arrived as f64 / seconds,
        is_full,
        lost_part: f64::from(again) / f64::from(packets.max(1)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lane(arrived_bytes: u64, round_trip_ms: u64, packets_again: u32) -> PathCounters {
        PathCounters {
            round_trip: Duration::from_millis(round_trip_ms),
            shortest_round_trip: Duration::from_millis(1),
            arrived_bytes,
            packets: (arrived_bytes / 1000) as u32,
            packets_again,
            is_behind: true,
            unsent_bytes: 1,
            peer_was_full: Duration::from_millis(arrived_bytes / 400_000),
        }
    }

    #[test]
    fn a_sample_is_of_lanes_that_carry() {
        let before = HashMap::from([(1, lane(1_000_000, 30, 1)), (2, lane(500, 4, 0))]);
        assert_eq!(sample(&before, &before, 0.1), None);
        let now = HashMap::from([
            (1, lane(3_000_000, 30, 3)),
            (2, lane(900, 4, 0)),
            (3, lane(2_000_000, 20, 0)),
        ]);
        let found = sample(&before, &now, 0.1).expect("two lanes carry");
        assert!((found.round_trip_ms - 20.0).abs() < 1e-9 && found.is_full, "{found:?}");
        assert!((found.bytes_per_second - 40e6).abs() < 1.0, "{found:?}");
        assert!((found.lost_part - 0.0005).abs() < 1e-9, "{found:?}");
        assert_eq!(first_sample(&HashMap::new()), None);
    }
}
