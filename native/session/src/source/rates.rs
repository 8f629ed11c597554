//! Rates measured during the rounds: link throughput and the guest's dirty rate.

use std::sync::atomic::{AtomicU64, Ordering};

use novacron_core::PAGE_BYTES;
use novacron_core::dirtying::DirtyCurve;

use crate::source::Stats;

/// Bytes of a sample that says something about the link and not about one wake-up.
const SAMPLE_BYTES_MIN: f64 = 4_194_304.0;
/// On a slow link a sample is whole after so long, seconds.
const SAMPLE_SECONDS_MAX: f64 = 0.5;
/// Bytes of a round that say how short its pages get.
const PART_BYTES_MIN: f64 = 65_536.0;
/// Weight of the newest sample; links change slowly, single rounds are noisy.
const NEWEST_WEIGHT: f64 = 0.5;
/// What the average for estimates looks back on, seconds: an ETA that follows every sample jumps.
const AVERAGE_SECONDS: f64 = 5.0;

/// Bytes applied at the target.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Applied {
    /// Bytes that the link has carried.
    pub(crate) wire: f64,
    /// Their size without compression, which is how guest memory is counted.
    pub(crate) plain: f64,
    /// Left out, because the target holds them.
    pub(crate) same: f64,
}

impl Applied {
    pub(crate) fn read(stats: &Stats) -> Self {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed) as f64;
        Self {
            wire: load(&stats.applied_bytes),
            plain: load(&stats.applied_plain_bytes),
            same: load(&stats.same_pages) * PAGE_BYTES as f64,
        }
    }

    fn since(self, before: Self) -> Self {
        Self {
            wire: self.wire - before.wire,
            plain: self.plain - before.plain,
            same: self.same - before.same,
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Rates {
    /// On the link: that changes slowly, while what is left of a page depends on the page.
    wire_bytes_per_second: Option<f64>,
    /// True once the rate comes from a full sample. The first acknowledgements arrive in bursts and
    /// give only a provisional rate.
    is_measured: bool,
    /// Bytes on the link for a byte of memory, in this round as soon as there is enough of it.
    wire_part: f64,
    /// Bytes on the link and of memory, of about the last sample's worth, in whatever rounds.
    lately: (f64, f64),
    /// Bytes on the link and seconds, older ones with less weight.
    average: (f64, f64),
    /// As `wire_part`, of the pages that are left in this round: they may be unlike those before.
    left_part: Option<f64>,
    curve: DirtyCurve,
    sample_began: (f64, Applied),
    round_began: Applied,
    /// At the last sample.
    looked: Applied,
}

impl Default for Rates {
    fn default() -> Self {
        Self {
            wire_bytes_per_second: None,
            is_measured: false,
            wire_part: 1.0,
            lately: (0.0, 0.0),
            average: (0.0, 0.0),
            left_part: None,
            curve: DirtyCurve::default(),
            sample_began: (0.0, Applied::default()),
            round_began: Applied::default(),
            looked: Applied::default(),
        }
    }
}

impl Rates {
    /// Starts a round; the sample of the previous round's pages no longer applies.
    pub(crate) fn begin_round(&mut self, applied: Applied) {
        self.round_began = applied;
        self.left_part = None;
    }

    /// Records a sample of the remaining pages.
    pub(crate) fn left(&mut self, wire_part: f64) {
        self.left_part = Some(wire_part);
    }

    /// Excludes the idle time since `since_s` from the link's rate.
    pub(crate) fn skip_idle(&mut self, since_s: f64, now_s: f64) {
        let (began_s, began) = self.sample_began;
        self.sample_began = (began_s + (now_s - since_s.max(began_s)).max(0.0), began);
    }

    /// Records the bytes applied since the last call. It excludes time in which sending was paused,
    /// and time in which more was skipped than sent, which measures the comparison and not the
    /// link.
    pub(crate) fn sent(&mut self, now_s: f64, applied: Applied, paused: bool) {
        let looked = applied.since(std::mem::replace(&mut self.looked, applied));
        self.learn_part(applied.since(self.round_began), looked);
        if paused || looked.same > looked.plain {
            self.sample_began = (now_s, applied);
            return;
        }
        let (began_s, before) = self.sample_began;
        let (seconds, sample) = (now_s - began_s, applied.since(before));
        if seconds <= 0.0 || sample.plain <= 0.0 {
            return;
        }
        let rate = sample.wire / seconds;
        let is_whole = sample.plain >= SAMPLE_BYTES_MIN || seconds >= SAMPLE_SECONDS_MAX;
        match &mut self.wire_bytes_per_second {
            Some(_) if self.is_measured && !is_whole => {}
            Some(known) if self.is_measured => *known += (rate - *known) * NEWEST_WEIGHT,
            first => *first = Some(rate),
        }
        if is_whole {
            let fade = (-seconds / AVERAGE_SECONDS).exp();
            self.average = (self.average.0 * fade + sample.wire, self.average.1 * fade + seconds);
            (self.sample_began, self.is_measured) = ((now_s, applied), true);
        }
    }

    /// A short round may have seen only its easy pages applied: it can't make the part smaller than
    /// it has lately been.
    fn learn_part(&mut self, round: Applied, looked: Applied) {
        let fade = (-looked.plain / SAMPLE_BYTES_MIN).exp();
        self.lately = (self.lately.0 * fade + looked.wire, self.lately.1 * fade + looked.plain);
        if round.plain >= PART_BYTES_MIN && round.wire > 0.0 {
            let is_short = round.plain < SAMPLE_BYTES_MIN;
            let least = if is_short { self.lately.0 / self.lately.1 } else { 0.0 };
            self.wire_part = (round.wire / round.plain).max(least);
        }
    }

    /// Takes a count of dirty bytes, `seconds` after the dirty set was last emptied.
    pub(crate) fn dirtied(&mut self, bytes: f64, seconds: f64) {
        self.curve.observe(seconds, bytes);
    }

    /// Applies a lower bandwidth limit to the rate at once; the effect of a higher one must be
    /// measured.
    pub(crate) fn limit(&mut self, bytes_per_second: u64) {
        self.average = (0.0, 0.0);
        if bytes_per_second > 0 {
            let limit = bytes_per_second as f64;
            self.wire_bytes_per_second = self.wire_bytes_per_second.map(|rate| rate.min(limit));
        }
    }

    /// Bytes that the link carries in a second.
    pub(crate) fn wire(&self) -> Option<f64> {
        self.wire_bytes_per_second
    }

    /// Guest memory transferred per second.
    pub(crate) fn send(&self) -> Option<f64> {
        self.wire_bytes_per_second.map(|rate| rate / self.wire_part)
    }

    /// The rate for estimates: of what is left, and over seconds rather than the last sample.
    pub(crate) fn steady(&self) -> Option<f64> {
        let (bytes, seconds) = self.average;
        let is_known = bytes > 0.0 && seconds > 0.0;
        let rate = if is_known { bytes / seconds } else { self.wire_bytes_per_second? };
        Some(rate / self.left_part.unwrap_or(self.wire_part))
    }

    pub(crate) fn dirty(&self) -> f64 {
        self.curve.rate()
    }

    pub(crate) fn curve(&self) -> &DirtyCurve {
        &self.curve
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nothing is encoded.
    fn plain(bytes: f64) -> Applied {
        Applied { wire: bytes, plain: bytes, same: 0.0 }
    }

    #[test]
    fn small_samples_wait_and_pauses_do_not_count() {
        let mut rates = Rates::default();
        rates.sent(0.1, plain(10e6), false);
        assert!(rates.send().is_some_and(|rate| (rate - 100e6).abs() < 1.0));
        rates.sent(0.1001, plain(10.1e6), false);
        assert!(rates.send().is_some_and(|rate| (rate - 100e6).abs() < 1.0));
        rates.sent(5.0, plain(10.1e6), true);
        rates.sent(5.1, plain(30.1e6), false);
        assert!(rates.send().is_some_and(|rate| (rate - 150e6).abs() < 1.0));
    }

    #[test]
    fn a_first_lump_of_answers_is_not_the_rate_for_long() {
        let mut rates = Rates::default();
        rates.sent(0.01, plain(1e6), false);
        rates.sent(0.3, plain(3e6), false);
        assert!(rates.send().is_some_and(|rate| (rate - 10e6).abs() < 1.0), "{:?}", rates.send());
    }

    #[test]
    fn a_few_easy_pages_do_not_make_the_link_look_fast() {
        let mut rates = Rates::default();
        let hard = Applied { wire: 10e6, plain: 12e6, same: 0.0 };
        rates.sent(1.0, hard, false);
        rates.begin_round(hard);
        rates.sent(1.01, Applied { wire: 10.01e6, plain: 12.2e6, same: 0.0 }, false);
        assert!(rates.send().is_some_and(|rate| rate < 13e6), "{:?}", rates.send());
    }

    #[test]
    fn time_that_is_spent_comparing_does_not_count() {
        let mut rates = Rates::default();
        for (now, applied, same) in [(1.0, 1e6, 900e6), (1.1, 11e6, 900e6), (2.0, 12e6, 999e6)] {
            rates.sent(now, Applied { same, ..plain(applied) }, false);
        }
        assert!(rates.send().is_some_and(|rate| (rate - 100e6).abs() < 1e3), "{:?}", rates.send());
    }

    #[test]
    fn idle_time_between_small_rounds_does_not_count() {
        let mut rates = Rates::default();
        rates.sent(0.1, plain(10e6), false);
        let mut now = 0.1;
        for round in 1..=10 {
            rates.skip_idle(now, now + 1.0);
            now += 1.01;
            rates.sent(now, plain(10e6 + f64::from(round) * 1e6), false);
        }
        assert!(rates.send().is_some_and(|rate| (rate - 100e6).abs() < 10e6), "{:?}", rates.send());
    }

    #[test]
    fn estimates_use_an_average_that_follows_a_new_limit_at_once() {
        let mut rates = Rates::default();
        let mut applied = 0.0;
        for sample in 1..=40 {
            applied += if sample % 2 == 0 { 12e6 } else { 8e6 };
            rates.sent(f64::from(sample), plain(applied), false);
        }
        let steady = rates.steady().expect("a rate");
        assert!((steady / 10e6 - 1.0).abs() < 0.06, "{steady}");
        rates.limit(1_000_000);
        assert!(rates.steady().is_some_and(|rate| rate <= 1e6));
        rates.sent(41.0, plain(applied + 1e6), false);
        assert!(rates.steady().is_some_and(|rate| (rate - 1e6).abs() < 1.0));
    }

    #[test]
    fn memory_counts_as_the_guest_has_it() {
        let mut rates = Rates::default();
        // A third is left of every page, then nothing can be left out.
        rates.begin_round(Applied::default());
        rates.sent(1.0, Applied { wire: 10e6, plain: 30e6, same: 0.0 }, false);
        assert!(rates.send().is_some_and(|rate| (rate - 30e6).abs() < 1.0));
        assert!(rates.steady().is_some_and(|rate| (rate - 30e6).abs() < 1.0));
        // The rest of the round looks harder.
        rates.left(0.5);
        assert!(rates.steady().is_some_and(|rate| (rate - 20e6).abs() < 1.0));
        assert!(rates.send().is_some_and(|rate| (rate - 30e6).abs() < 1.0));
        rates.begin_round(Applied { wire: 10e6, plain: 30e6, same: 0.0 });
        rates.sent(1.1, Applied { wire: 11e6, plain: 31e6, same: 0.0 }, false);
        assert!(rates.send().is_some_and(|rate| (rate - 10e6).abs() < 1.0), "{:?}", rates.send());
    }
}
