//! Share limit: restricts a migration to a fraction of its path's capacity, leaving the rest and an
//! empty queue to other traffic.
//!
//! Capacity can be measured only by filling the path. The migration therefore probes: it sends
//! freely until its rate stops growing (BBR's start-up exit rule), keeps to its fraction of that
//! rate, and probes again once a minute. Beside other bulk traffic a probe finds the migration's
//! fair share rather than the whole capacity, so the limit errs on the low side.

use crate::path_mode::PathSample;

/// A rate is measured over so many round trips, and so many seconds at least.
const WINDOW_TRIPS: f64 = 3.0;
const WINDOW_SECONDS_MIN: f64 = 0.2;
/// A probe ends after so many windows in a row in which the rate has grown by less than `GROWTH`.
const FLAT_WINDOWS: u32 = 3;
const GROWTH: f64 = 1.25;
/// Seconds of sending until the next probe; fewer after one that had too little to fill the path.
const HOLD_SECONDS: f64 = 60.0;
const UNSURE_HOLD_SECONDS: f64 = 5.0;
/// A path that is full for so many seconds with less than this part of the limit has shrunk.
const SHRUNK_SECONDS: f64 = 3.0;
const SHRUNK_PART: f64 = 0.8;
/// No limit is lower, bytes a second: the migration goes on, and with it the samples.
const LIMIT_MIN: f64 = 32_768.0;

/// Samples, summed.
#[derive(Clone, Copy, Debug, Default)]
struct Span {
    seconds: f64,
    full_seconds: f64,
    bytes: f64,
}

impl Span {
    fn add(&mut self, other: Self) {
        self.seconds += other.seconds;
        self.full_seconds += other.full_seconds;
        self.bytes += other.bytes;
    }

    fn rate(self) -> f64 {
        if self.seconds > 0.0 { self.bytes / self.seconds } else { 0.0 }
    }

    fn was_full(self) -> bool {
        self.full_seconds > self.seconds / 2.0
    }
}

/// The windows of a probe since its rate last grew.
#[derive(Clone, Copy, Debug, Default)]
struct Plateau {
    span: Span,
    flat_windows: u32,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    Probing(Plateau),
    Holding { seconds_left: f64 },
}

/// Turns samples of a path into a bandwidth limit.
#[derive(Clone, Debug)]
pub struct ShareLimit {
    part: f64,
    /// What the path carries, bytes a second.
    capacity: f64,
    phase: Phase,
    window: Span,
}

impl ShareLimit {
    /// `part` of the path, between 0 and 1. Begins with a probe.
    pub fn new(part: f64) -> Self {
        let phase = Phase::Probing(Plateau::default());
        Self { part, capacity: 0.0, phase, window: Span::default() }
    }

    /// The limit that holds now; `None` during a probe.
    pub fn bytes_per_second(&self) -> Option<u64> {
        matches!(self.phase, Phase::Holding { .. }).then(|| self.limit() as u64)
    }

    fn limit(&self) -> f64 {
        (self.capacity * self.part).max(LIMIT_MIN)
    }

    /// Takes a sample that covers `seconds`.
    pub fn add(&mut self, sample: &PathSample, seconds: f64) {
        let full_seconds = if sample.is_full { seconds } else { 0.0 };
        self.window.add(Span { seconds, full_seconds, bytes: sample.bytes_per_second * seconds });
        let window_seconds = match self.phase {
            Phase::Probing(_) => WINDOW_SECONDS_MIN.max(WINDOW_TRIPS * sample.round_trip_ms / 1e3),
            Phase::Holding { seconds_left } => SHRUNK_SECONDS.min(seconds_left),
        };
        if self.window.seconds < window_seconds {
            return;
        }
        let window = std::mem::take(&mut self.window);
        let has_shrunk = window.was_full() && window.rate() < self.limit() * SHRUNK_PART;
        self.phase = match self.phase {
            Phase::Probing(plateau) => self.probe(plateau, window),
            Phase::Holding { seconds_left } if seconds_left > window.seconds && !has_shrunk => {
                Phase::Holding { seconds_left: seconds_left - window.seconds }
            }
            Phase::Holding { .. } => Phase::Probing(Plateau::default()),
        };
    }

    fn probe(&mut self, mut plateau: Plateau, window: Span) -> Phase {
        // Acknowledgements delayed by a lost packet arrive at once and look like growth. A plateau
        // that has lasted is therefore not restarted, or a lossy path would be probed for ever.
        if plateau.flat_windows == 0 && window.rate() >= plateau.span.rate() * GROWTH {
            return Phase::Probing(Plateau { span: window, flat_windows: 0 });
        }
        plateau.span.add(window);
        plateau.flat_windows += 1;
        if plateau.flat_windows < FLAT_WINDOWS {
            Phase::Probing(plateau)
        } else if plateau.span.was_full() {
            self.capacity = plateau.span.rate();
            Phase::Holding { seconds_left: HOLD_SECONDS }
        } else {
            self.capacity = self.capacity.max(plateau.span.rate());
            Phase::Holding { seconds_left: UNSURE_HOLD_SECONDS }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A sender that has `offered` bytes a second, and starts slowly; returns its mean rate.
    fn play(limit: &mut ShareLimit, offered: f64, path: f64, seconds: u32) -> f64 {
        let (mut sum, mut rate) = (0.0, 1e5_f64);
        for _ in 0..seconds * 10 {
            let wanted = limit.bytes_per_second().map_or(offered, |most| offered.min(most as f64));
            rate = (rate * 2.0).min(wanted).min(path);
            let sample = PathSample {
                round_trip_ms: 90.0,
                bytes_per_second: rate,
                is_full: rate < wanted,
                lost_part: 0.0,
            };
            limit.add(&sample, 0.1);
            sum += rate / 10.0;
        }
        sum / f64::from(seconds)
    }

    fn assert_holds(limit: &ShareLimit, expected: f64) {
        let found = limit.bytes_per_second().expect("no probe now") as f64;
        assert!((0.9..=1.001).contains(&(found / expected)), "{found}, not {expected}");
    }

    #[test]
    fn a_long_move_takes_its_part_probes_included() {
        for (part, path) in [(0.1, 2.5e6), (0.5, 12.5e6), (0.8, 1.25e9)] {
            let taken = play(&mut ShareLimit::new(part), f64::MAX, path, 600) / path;
            assert!((taken - part).abs() < 0.03, "{taken} instead of {part}");
        }
    }

    #[test]
    fn it_follows_a_path_that_shrinks_soon_and_one_that_grows_at_the_next_probe() {
        let mut limit = ShareLimit::new(0.5);
        for (path, seconds) in [(12e6, 5), (3e6, 8), (24e6, 65)] {
            play(&mut limit, f64::MAX, path, seconds);
            assert_holds(&limit, path / 2.0);
        }
    }

    #[test]
    fn a_move_that_had_little_to_send_is_not_held_to_that() {
        let mut limit = ShareLimit::new(0.5);
        play(&mut limit, 2e5, 12e6, 3);
        play(&mut limit, f64::MAX, 12e6, 8);
        assert_holds(&limit, 6e6);
    }
}
