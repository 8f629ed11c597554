//! Path modes: classifies a migration's network path and derives its settings (`rules`).
//!
//! Round-trip time and rate each indicate a datacenter, the internet or neither; the path is hybrid
//! where they disagree. The mean of the last ten samples counts, and the mode changes only when
//! more than ten consecutive means clearly indicate another one. A single outlier therefore changes
//! nothing, and a step change of the path causes at most one mode change.

use std::collections::VecDeque;

use crate::codec::Codec;

/// Samples per mean. One sample affects this many means, so a mode change needs one more to agree.
pub const SAMPLES: usize = 10;
/// Shorter round trips speak for a datacenter.
const DATACENTER_MS_MAX: f64 = 10.0;
/// Longer ones speak for the internet.
const INTERNET_MS_MIN: f64 = 50.0;
/// Faster paths speak for a datacenter, slower ones for the internet: 1 Gbit/s.
const DATACENTER_BYTES_PER_SECOND_MIN: f64 = 125e6;
/// A mean that is so many times better or worse still has to ask for the same mode.
const CLEAR_FACTOR: f64 = 1.1;

/// The kinds of paths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathMode {
    Datacenter,
    Hybrid,
    Internet,
}

/// Settings that depend on the mode; all others follow the path's measurements.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Rules {
    /// Most TCP connections of all busy lanes together; lanes add connections while throughput
    /// grows. On a shared path more would only displace other traffic.
    pub connections_max: usize,
    /// Lanes use rate-based congestion control (BBR). Otherwise they try BBR and CUBIC and keep the
    /// faster one.
    pub by_rate: bool,
    /// Flat rounds required before post-copy, where allowed. On a long path every missing page
    /// costs a vCPU a round trip, so the source waits longer for a quiet moment.
    pub post_copy_after_rounds: u32,
    /// A slower ledger reply counts as an outage. During the blackout, the source gives up on a
    /// target that is silent for four times as long.
    pub ledger_answer_ms_max: f64,
    /// Lightest and heaviest codec that a lane may choose. Every codec but `None` sends repeated
    /// pages as deltas. A long path reveals its rate too late for a short migration.
    pub codecs: (Codec, Codec),
}

impl PathMode {
    pub const ALL: [Self; 3] = [Self::Datacenter, Self::Hybrid, Self::Internet];

    /// Returns the settings of this mode.
    pub const fn rules(self) -> Rules {
        let (by_rate, post_copy_after_rounds, ledger_answer_ms_max) = match self {
            Self::Datacenter => (false, 2, 500.0),
            Self::Hybrid => (true, 2, 500.0),
            Self::Internet => (true, 4, 1_000.0),
        };
        let (connections_max, codecs) = match self {
            Self::Datacenter => (512, (Codec::None, Codec::Zstd3Long)),
            Self::Hybrid => (64, (Codec::None, Codec::Brotli)),
            Self::Internet => (16, (Codec::Zstd3, Codec::Brotli)),
        };
        Rules { connections_max, by_rate, post_copy_after_rounds, ledger_answer_ms_max, codecs }
    }

    /// Stable name for records and users.
    pub fn name(self) -> &'static str {
        match self {
            Self::Datacenter => "datacenter",
            Self::Hybrid => "hybrid",
            Self::Internet => "internet",
        }
    }

    /// Inverse of `name`.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mode| mode.name() == name)
    }

    /// Of a path with that round trip, and that rate if it is known.
    fn of(round_trip_ms: f64, bytes_per_second: Option<f64>) -> Self {
        let by_time = if round_trip_ms < DATACENTER_MS_MAX {
            Self::Datacenter
        } else if round_trip_ms > INTERNET_MS_MIN {
            Self::Internet
        } else {
            Self::Hybrid
        };
        let by_rate = match bytes_per_second {
            None => by_time,
            Some(rate) if rate > DATACENTER_BYTES_PER_SECOND_MIN => Self::Datacenter,
            Some(_) => Self::Internet,
        };
        if by_time == by_rate { by_time } else { Self::Hybrid }
    }
}

/// One measurement of a path.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct PathSample {
    pub round_trip_ms: f64,
    /// Delivered throughput.
    pub bytes_per_second: f64,
    /// More data was waiting, so the rate is the path's capacity and not the offered load.
    pub is_full: bool,
    /// Fraction of packets lost.
    pub lost_part: f64,
}

/// Current estimate of a path.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct PathView {
    pub mode: PathMode,
    /// The mode was configured, not measured.
    pub is_fixed: bool,
    pub round_trip_ms: f64,
    /// Mean difference between the round trips of successive samples.
    pub jitter_ms: f64,
    pub lost_part: f64,
    /// Capacity; `None` until the path has been saturated.
    pub bytes_per_second: Option<f64>,
    /// Current share limit (`share_limit`); `None` without one, and during its probes.
    pub share_bytes_per_second: Option<u64>,
    /// How often the mode has changed.
    pub changes: u32,
}

#[derive(Clone, Copy, Debug)]
struct Known {
    round_trip_ms: f64,
    lost_part: f64,
    bytes_per_second: Option<f64>,
}

/// Chooses the mode of one path.
#[derive(Clone, Debug, Default)]
pub struct PathModes {
    fixed: Option<PathMode>,
    mode: Option<PathMode>,
    samples: VecDeque<Known>,
    /// What the last means have asked for, and how many in a row.
    wanted: Option<(PathMode, usize)>,
    changes: u32,
}

impl PathModes {
    /// `fixed` overrides the measured mode.
    pub fn new(fixed: Option<PathMode>) -> Self {
        Self { fixed, mode: fixed, ..Self::default() }
    }

    /// `None` before anything is known.
    pub fn mode(&self) -> Option<PathMode> {
        self.mode
    }

    /// Adds a sample; returns the new mode if it changed.
    pub fn add(&mut self, sample: &PathSample) -> Option<PathMode> {
        let rate = sample.bytes_per_second;
        let known = self.samples.back().and_then(|last| last.bytes_per_second);
        let bytes_per_second = match known {
            _ if sample.is_full => Some(rate),
            // It carries this at least.
            Some(known) => Some(known.max(rate)),
            None => Some(rate).filter(|rate| *rate > DATACENTER_BYTES_PER_SECOND_MIN),
        };
        if self.samples.len() == SAMPLES {
            self.samples.pop_front();
        }
        self.samples.push_back(Known {
            round_trip_ms: sample.round_trip_ms,
            lost_part: sample.lost_part,
            bytes_per_second,
        });
        let next = self.next_mode()?;
        self.changes += u32::from(self.mode.is_some());
        self.mode = Some(next);
        self.mode
    }

    fn next_mode(&mut self) -> Option<PathMode> {
        let mean = self.mean();
        let seen = |factor: f64| {
            let rate = mean.bytes_per_second.map(|rate| rate / factor);
            PathMode::of(mean.round_trip_ms * factor, rate)
        };
        let Some(mode) = self.mode else { return Some(seen(1.0)) };
        let wanted = seen(CLEAR_FACTOR);
        let is_clear = wanted == seen(1.0 / CLEAR_FACTOR);
        if self.fixed.is_some() || !is_clear || wanted == mode {
            self.wanted = None;
            return None;
        }
        let before = self.wanted.filter(|(last, _)| *last == wanted).map_or(0, |(_, count)| count);
        let count = before + 1;
        self.wanted = (count <= SAMPLES).then_some((wanted, count));
        self.wanted.is_none().then_some(wanted)
    }

    fn mean(&self) -> Known {
        let mean_of = |values: &mut dyn Iterator<Item = f64>| {
            let add = |(sum, count), value| (sum + value, count + 1.0);
            let (sum, count) = values.fold((0.0, 0.0), add);
            (count > 0.0).then_some(sum / count)
        };
        let samples = &self.samples;
        Known {
            round_trip_ms: mean_of(&mut samples.iter().map(|one| one.round_trip_ms)).unwrap_or(0.0),
            lost_part: mean_of(&mut samples.iter().map(|one| one.lost_part)).unwrap_or(0.0),
            bytes_per_second: mean_of(&mut samples.iter().filter_map(|one| one.bytes_per_second)),
        }
    }

    /// `None` before the first sample.
    pub fn view(&self) -> Option<PathView> {
        let mode = self.mode.filter(|_| !self.samples.is_empty())?;
        let Known { round_trip_ms, lost_part, bytes_per_second } = self.mean();
        let pairs = self.samples.iter().zip(self.samples.iter().skip(1));
        let steps = pairs.map(|(one, next)| (next.round_trip_ms - one.round_trip_ms).abs());
        Some(PathView {
            mode,
            is_fixed: self.fixed.is_some(),
            round_trip_ms,
            jitter_ms: steps.fold(0.0, |sum, ms| sum + ms) / (self.samples.len() - 1).max(1) as f64,
            lost_part,
            bytes_per_second,
            share_bytes_per_second: None,
            changes: self.changes,
        })
    }
}

#[cfg(test)]
mod tests;
