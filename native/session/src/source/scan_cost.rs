//! The cost of dirty tracking's scans, and what follows from it for rounds and downtime.

use std::time::Duration;

use novacron_guest_memory::ScanTotals;

/// Protecting scans hold up vCPUs, so they get at most a quarter of the time.
const PAUSE_PER_PROTECTION: u32 = 3;
/// The last look, and one that may just have begun when the VM stops.
const LOOKS_IN_BLACKOUT: f64 = 2.0;

#[derive(Default)]
pub(crate) struct ScanCost {
    /// The latest looks. The shortest counts, because others were preempted or met many writes.
    looks: [Option<Duration>; 4],
    protection: Duration,
}

impl ScanCost {
    pub(crate) fn note(&mut self, totals: &ScanTotals) {
        self.looks.rotate_left(1);
        self.looks[0] = Some(totals.look_time);
        self.protection = totals.protect_time;
    }

    fn look(&self) -> Duration {
        self.looks.iter().flatten().copied().min().unwrap_or_default()
    }

    /// The least time from one collection to the next.
    pub(crate) fn pause(&self) -> Duration {
        self.look().max(self.protection * PAUSE_PER_PROTECTION)
    }

    /// What scanning adds to the blackout.
    pub(crate) fn downtime_ms(&self) -> f64 {
        self.look().as_secs_f64() * 1e3 * LOOKS_IN_BLACKOUT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_slow_look_changes_nothing_and_a_large_guest_does() {
        let mut cost = ScanCost::default();
        let mut after = |look_ms, protect_ms| {
            let [look_time, protect_time] = [look_ms, protect_ms].map(Duration::from_millis);
            cost.note(&ScanTotals { look_time, protect_time, ..ScanTotals::default() });
            (cost.downtime_ms().round() as u64, cost.pause().as_millis())
        };
        assert_eq!([after(1, 0), after(40, 0), after(1, 5)], [(2, 1), (2, 1), (2, 15)]);
        assert_eq!([0; 4].map(|_| after(40, 1))[3], (80, 40));
    }
}
