//! Post-copy stalls: how long the guest waited for missing pages.

use std::collections::BTreeMap;
use std::time::Duration;

/// Stalls of one migration; each time is rounded up to two significant digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StallSummary {
    pub count: u64,
    pub p50: Duration,
    pub p99: Duration,
    pub longest: Duration,
}

/// Counts by microseconds: 90 for each power of ten, however many waits there are.
#[derive(Debug, Default)]
pub struct StallHistogram(BTreeMap<u64, u64>);

impl StallHistogram {
    pub fn add(&mut self, waited: Duration) {
        let micros = (waited.as_micros() as u64).max(1);
        let step = 10_u64.pow(micros.ilog10().saturating_sub(1));
        *self.0.entry(micros.next_multiple_of(step)).or_default() += 1;
    }

    /// By nearest rank; `None` without a wait.
    pub fn summary(&self) -> Option<StallSummary> {
        let count: u64 = self.0.values().sum();
        let at = |percent: u64| {
            let mut so_far = 0;
            self.0.iter().find_map(|(micros, times)| {
                so_far += times;
                (so_far * 100 >= count * percent).then(|| Duration::from_micros(*micros))
            })
        };
        Some(StallSummary { count, p50: at(50)?, p99: at(99)?, longest: at(100)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_rounded_up_to_two_digits() {
        let mut histogram = StallHistogram::default();
        assert_eq!(histogram.summary(), None);
        (1..=99).chain([1234]).for_each(|ms| histogram.add(Duration::from_millis(ms)));
        let [p50, p99, longest] = [50, 99, 1300].map(Duration::from_millis);
        assert_eq!(histogram.summary(), Some(StallSummary { count: 100, p50, p99, longest }));
    }
}
