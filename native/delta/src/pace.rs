//! Estimate of the rate at which guest memory will cross a link, before any of it is sent.

use crate::Codec;

/// Result of trying a codec on a few guest pages.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Trial {
    pub codec: Codec,
    /// CPU time of one core per input byte.
    pub nanos: f64,
    /// Encoded bytes per input byte.
    pub part: f64,
}

/// Heaviest codec that is tried: a few pages cannot show what a prefix saves.
pub const TRIED_MAX: Codec = Codec::Zstd3;
/// The others beside it, as factors, with the time that it takes to find and read a prefix. That
/// saves 10 to 25 %.
const UNTRIED: [Trial; 3] = [
    Trial { codec: Codec::Zstd3Long, nanos: 1.8, part: 0.82 },
    Trial { codec: Codec::Zstd9Long, nanos: 4.5, part: 0.775 },
    Trial { codec: Codec::Brotli, nanos: 18.0, part: 0.74 },
];

impl Trial {
    /// Returns this trial and the results extrapolated from it for untried codecs.
    pub fn with_untried(self) -> impl Iterator<Item = Self> {
        let untried = UNTRIED.into_iter().filter(move |_| self.codec == TRIED_MAX);
        std::iter::once(self).chain(untried.map(move |Self { codec, nanos, part }| Self {
            codec,
            nanos: nanos * self.nanos,
            part: if self.part < 1.0 { part * self.part } else { 1.0 },
        }))
    }
}

/// Returns guest memory bytes per second over a link that is the bottleneck. As in `Choice`, a byte
/// costs the longer of CPU and link time, and the cheapest codec wins.
pub fn memory_rate(link_bytes_per_second: f64, lane_count: u16, trials: &[Trial]) -> f64 {
    let plain = 1e9 / link_bytes_per_second;
    let shortest = trials
        .iter()
        .filter(|trial| trial.codec != Codec::None)
        .map(|trial| (trial.nanos / f64::from(lane_count)).max(trial.part.min(1.0) * plain))
        .fold(plain, f64::min);
    1e9 / shortest
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIGHT: Trial = Trial { codec: Codec::Lz4, nanos: 2.0, part: 0.5 };
    const HEAVY: Trial = Trial { codec: Codec::Zstd9Long, nanos: 40.0, part: 0.25 };

    #[test]
    fn a_thin_link_carries_more_memory_than_bytes_and_a_fast_one_no_less() {
        let trials = [LIGHT, HEAVY];
        for (link, expected) in [(1e7, 4e7), (1e8, 2e8), (8e8, 1e9), (2e9, 2e9)] {
            let rate = memory_rate(link, 2, &trials);
            assert!((rate / expected - 1.0).abs() < 1e-9, "{link}: {rate}");
        }
        assert!((memory_rate(1e7, 2, &[]) - 1e7).abs() < 1.0);
    }
}
