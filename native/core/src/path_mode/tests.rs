use super::*;
use proptest::prelude::*;

/// Round trip, its deviation (ms) and Gbit/s between regions of clouds, every 36th of 1,947 pairs
/// by round trip, shuffled: Skyplane's measurements of 2022 (Apache-2.0).
const REGIONS: [(f64, f64, f64); 54] = [
    (11.1, 0.1, 4.75), (195.9, 0.3, 3.87), (72.0, 0.3, 4.38), (140.1, 0.5, 3.93),
    (111.0, 0.3, 4.19), (55.9, 0.3, 4.45), (106.8, 0.3, 9.08), (251.7, 0.3, 2.94),
    (93.6, 0.3, 4.11), (155.5, 0.2, 3.50), (128.5, 0.2, 3.76), (22.0, 0.2, 4.68),
    (14.8, 0.2, 15.42), (325.0, 0.7, 2.27), (189.4, 0.1, 1.90), (165.5, 0.5, 4.09),
    (239.8, 0.2, 2.73), (261.9, 0.3, 1.93), (132.8, 0.3, 1.93), (222.3, 0.1, 5.04),
    (200.7, 2.4, 2.62), (122.0, 2.2, 3.94), (78.1, 0.1, 4.23), (145.4, 0.2, 3.75),
    (169.9, 0.4, 3.45), (116.0, 0.4, 3.78), (289.9, 0.4, 4.23), (225.1, 0.6, 9.13),
    (179.7, 0.4, 3.33), (66.4, 0.2, 13.77), (174.3, 0.3, 3.48), (208.3, 0.5, 2.05),
    (88.7, 0.2, 3.98), (102.0, 0.4, 4.36), (230.5, 0.3, 3.33), (1.5, 0.1, 4.78),
    (148.1, 0.3, 3.65), (217.5, 0.4, 3.12), (7.3, 0.1, 4.75), (234.4, 0.7, 3.18),
    (25.9, 0.1, 4.67), (83.9, 0.4, 13.57), (136.4, 0.3, 3.68), (213.3, 0.4, 3.06),
    (157.9, 0.5, 3.54), (152.6, 0.6, 2.15), (161.3, 0.8, 2.16), (31.8, 0.2, 4.61),
    (97.7, 0.3, 4.08), (18.1, 0.4, 8.77), (245.2, 0.5, 2.84), (272.2, 0.1, 2.75),
    (185.2, 0.2, 3.48), (41.2, 0.3, 4.59),
];
/// Two seconds of a session, which takes a sample every 75 ms.
const STEP_SAMPLES: usize = 30;

/// A path that stays as it is for one step; `noise` is a part of both statistics.
#[derive(Clone, Copy, Debug)]
struct Level {
    round_trip_ms: f64,
    gigabits: f64,
    noise: f64,
}

impl Level {
    fn sample(&self, chance: f64) -> PathSample {
        let factor = 1.0 + self.noise * (chance * 2.0 - 1.0);
        PathSample {
            round_trip_ms: self.round_trip_ms * factor,
            bytes_per_second: self.gigabits * 125e6 / factor,
            is_full: true,
            lost_part: 0.0,
        }
    }

    /// What it is, unless it lies too near to a bound to say.
    fn mode(&self) -> Option<PathMode> {
        let seen = |factor: f64| {
            PathMode::of(self.round_trip_ms * factor, Some(self.gigabits * 125e6 / factor))
        };
        let margin = CLEAR_FACTOR * (1.0 + self.noise);
        Some(seen(margin)).filter(|mode| *mode == seen(1.0 / margin))
    }
}

/// Walks over the levels: one change a step at most, the right one, and within two seconds of the
/// mean that crosses a bound. Returns how many there were.
fn walk(levels: impl IntoIterator<Item = Level>) -> u32 {
    let mut modes = PathModes::default();
    let mut chance = 0.5;
    for level in levels {
        let changes = modes.view().map_or(0, |view| view.changes);
        let (mut crossed, mut late) = (None, 0);
        for sample in 0..STEP_SAMPLES {
            chance = (chance * 997.0 + 0.1) % 1.0;
            let changed = modes.add(&level.sample(chance));
            let mean = modes.mean();
            let is_over = Some(PathMode::of(mean.round_trip_ms, mean.bytes_per_second));
            crossed = if is_over == level.mode() { crossed.or(Some(sample)) } else { None };
            if changed.is_some() {
                late = sample - crossed.unwrap_or(sample);
            }
        }
        let view = modes.view().expect("samples");
        assert!(view.changes <= changes + 1, "{} changes in {level:?}", view.changes - changes);
        assert!(late < 20, "{late} samples after the mean in {level:?}");
        if let Some(mode) = level.mode() {
            assert_eq!(view.mode, mode, "{level:?}");
        }
    }
    modes.view().map_or(0, |view| view.changes)
}

#[test]
fn real_paths_change_the_mode_once_a_step() {
    // Every second one gives the migration a tenth of what it carries.
    let levels = REGIONS.iter().enumerate().map(|(at, (round_trip_ms, deviation, gigabits))| Level {
        round_trip_ms: *round_trip_ms,
        gigabits: if at % 2 == 0 { *gigabits } else { gigabits / 10.0 },
        noise: deviation / round_trip_ms,
    });
    let changes = walk(levels);
    assert!(changes > 20, "{changes}");
}

proptest! {
    #[test]
    fn any_steps_change_the_mode_once_each(
        levels in proptest::collection::vec((-1.0..6.0_f64, -4.0..3.0_f64, 0.0..0.1_f64), 80..120),
    ) {
        let levels = levels.into_iter().map(|(time, rate, noise)| Level {
            round_trip_ms: time.exp(), gigabits: rate.exp(), noise,
        });
        // At a bound it may come to either: see below.
        walk(levels.filter(|level| level.mode().is_some()));
    }
}

#[test]
fn a_path_at_a_bound_does_not_flap() {
    for (round_trip_ms, gigabits) in [(10.0, 10.0), (50.0, 0.1), (1.0, 1.0), (50.0, 1.0)] {
        let level = Level { round_trip_ms, gigabits, noise: 0.2 };
        let mut modes = PathModes::default();
        let mut chance = 0.3;
        for _ in 0..10_000 {
            chance = (chance * 997.0 + 0.1) % 1.0;
            modes.add(&level.sample(chance));
        }
        let changes = modes.view().map_or(0, |view| view.changes);
        assert!(changes <= 1, "{changes} changes at {level:?}");
    }
}

#[test]
fn single_outliers_change_nothing() {
    let calm = PathSample {
        round_trip_ms: 0.3, bytes_per_second: 1e9, is_full: true, lost_part: 0.0,
    };
    let mut modes = PathModes::default();
    for turn in 0..300 {
        let is_odd = turn % 25 == 24;
        let sample = if is_odd { PathSample { round_trip_ms: 2_000.0, ..calm } } else { calm };
        assert_eq!(modes.add(&sample), (turn == 0).then_some(PathMode::Datacenter));
    }
}

#[test]
fn a_path_that_is_not_full_says_what_it_carries_at_least() {
    let idle = PathSample {
        round_trip_ms: 0.3, bytes_per_second: 1e6, is_full: false, lost_part: 0.0,
    };
    let rate = |modes: &PathModes| modes.view().and_then(|view| view.bytes_per_second);
    let mut modes = PathModes::default();
    modes.add(&idle);
    assert_eq!((modes.mode(), rate(&modes)), (Some(PathMode::Datacenter), None));
    for _ in 0..SAMPLES {
        modes.add(&PathSample { bytes_per_second: 20e6, is_full: true, ..idle });
    }
    for _ in 0..3 * SAMPLES {
        modes.add(&idle);
    }
    assert_eq!((modes.mode(), rate(&modes)), (Some(PathMode::Hybrid), Some(20e6)));
    for _ in 0..3 * SAMPLES {
        modes.add(&PathSample { bytes_per_second: 300e6, ..idle });
    }
    assert_eq!((modes.mode(), rate(&modes)), (Some(PathMode::Datacenter), Some(300e6)));
}

#[test]
fn a_mode_that_was_asked_for_stays() {
    let mut modes = PathModes::new(Some(PathMode::Internet));
    assert_eq!((modes.mode(), modes.view()), (Some(PathMode::Internet), None));
    for _ in 0..5 * SAMPLES {
        let level = Level { round_trip_ms: 0.2, gigabits: 10.0, noise: 0.0 };
        assert_eq!(modes.add(&level.sample(0.0)), None);
    }
    let view = modes.view().expect("samples");
    assert!(view.is_fixed && view.mode == PathMode::Internet && view.round_trip_ms < 1.0);
}

#[test]
fn names_are_inverse() {
    for mode in PathMode::ALL {
        assert_eq!(PathMode::from_name(mode.name()), Some(mode));
    }
}

#[test]
fn jitter_is_how_much_successive_round_trips_differ() {
    let mut modes = PathModes::new(None);
    let mut jitter_after = |round_trips: &[f64]| {
        for &round_trip_ms in round_trips {
            let (bytes_per_second, lost_part) = (1e6, 0.0);
            modes.add(&PathSample { round_trip_ms, bytes_per_second, is_full: true, lost_part });
        }
        modes.view().expect("samples").jitter_ms
    };
    assert!(jitter_after(&[100.0]) < 1e-9);
    assert!((jitter_after(&[104.0, 100.0, 107.0]) - 5.0).abs() < 1e-9);
    assert!(jitter_after(&[30.0; SAMPLES]) < 1e-9, "old samples are forgotten");
}
