//! Decides what to merge and what to delete. Pure: it sees only a listing, the pins and the time.
//!
//! An entry's level is the coarsest tier in whose interval it is the last. A wanted entry is merged
//! down to the one before it of at least its level. So no point depends on a finer one, and finer
//! points expire by deletion alone.

use std::collections::{BTreeSet, HashSet};

use serde::Deserialize;

use crate::log::{Entry, Log};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Tier {
    every_ms: u64,
    pub(crate) keep_ms: u64,
}

pub(crate) struct Retention<'a> {
    /// From fine to coarse, each kept longer than the one before.
    pub(crate) tiers: &'a [Tier],
    pub(crate) now_ms: u64,
    /// The first copy, which is never merged into a delta.
    pub(crate) first_point: u64,
    /// A sealed branch's last sequence number, which is kept but is no point.
    pub(crate) seal: Option<u64>,
    /// Kept whatever their age.
    pub(crate) kept: BTreeSet<u64>,
}

impl Retention<'_> {
    /// How long a merged object exists before it replaces others, and unused parts stay.
    pub(crate) fn grace_ms(&self) -> u64 {
        self.tiers[0].keep_ms
    }

    fn age_ms(&self, time_ms: u64) -> u64 {
        self.now_ms.saturating_sub(time_ms)
    }

    /// The best entry of each sequence number, its level, and whether retention wants it.
    fn levels<'a>(&self, log: &'a Log) -> Vec<(&'a Entry, usize, bool)> {
        let entries = log.0.values().map(|entries| &entries[0]);
        let entries: Vec<_> = entries.filter(|one| Some(one.sequence) != self.seal).collect();
        let later_times = entries.iter().skip(1).map(|one| one.time_ms).chain([self.now_ms]);
        let classify = |(entry, later_ms): (&&'a Entry, u64)| {
            let ends = |tier: &Tier| {
                tier.every_ms > 0 && entry.time_ms / tier.every_ms < later_ms / tier.every_ms
            };
            let level = match entry.sequence {
                sequence if sequence < self.first_point => 0,
                sequence if sequence == self.first_point => self.tiers.len() - 1,
                _ => self.tiers.iter().rposition(ends).unwrap_or(0),
            };
            let is_due = self.age_ms(entry.time_ms) <= self.tiers[level].keep_ms;
            (*entry, level, is_due || self.kept.contains(&entry.sequence))
        };
        entries.iter().zip(later_times).map(classify).collect()
    }

    /// Last sequence number and base of each object to be written, in that order.
    pub(crate) fn merges(&self, log: &Log) -> Vec<(u64, Option<u64>)> {
        let (levels, mut merges) = (self.levels(log), Vec::new());
        let mut previous = vec![None; self.tiers.len()];
        for &(entry, level, is_wanted) in &levels {
            if is_wanted && level > 0 && previous[level].is_some() && entry.base > previous[level] {
                merges.push((entry.sequence, previous[level]));
            }
            previous[..=level].fill(Some(entry.sequence));
        }
        // A new full copy frees the expired start of the chain. It is costly, so it waits until
        // that start is a quarter older than the longest retention.
        let keep_ms = self.tiers[self.tiers.len() - 1].keep_ms;
        let oldest = levels.iter().find(|(one, _, is_wanted)| {
            *is_wanted && one.sequence > self.first_point && self.age_ms(one.time_ms) <= keep_ms
        });
        if let Some((oldest, ..)) = oldest
            && let Some(start) = log.routes(0, |_| true).chain(oldest.sequence).last()
            && self.age_ms(start.time_ms) > keep_ms + keep_ms / 4
        {
            merges.retain(|(sequence, _)| *sequence != oldest.sequence);
            merges.insert(0, (oldest.sequence, None));
        }
        merges
    }

    /// The entries that no wanted or pinned point needs, newest first. Fails with a wanted sequence
    /// number that a missing object has cut off.
    pub(crate) fn surplus<'a>(&self, log: &'a Log, pins: &[u64]) -> Result<Vec<&'a Entry>, u64> {
        let wanted = self.levels(log).into_iter().filter(|(.., is_wanted)| *is_wanted);
        let pins = pins.iter().copied().filter(|sequence| log.at(*sequence).is_some());
        let wanted: Vec<u64> = wanted.map(|(entry, ..)| entry.sequence).chain(pins).collect();
        let is_proven =
            |one: &Entry| !one.is_merged || self.age_ms(one.object.stored_at_ms) >= self.grace_ms();
        let (best, proven) = (log.routes(0, |_| true), log.routes(0, is_proven));
        if let Some(cut_off) = wanted.iter().find(|sequence| !best.0.contains_key(sequence)) {
            return Err(*cut_off);
        }
        let mut needed = HashSet::new();
        for routes in [best, proven] {
            let mut seen = HashSet::new();
            for sequence in &wanted {
                let chain = routes.chain(*sequence).take_while(|one| seen.insert(one.sequence));
                needed.extend(chain.map(|one| &one.object.name));
            }
        }
        // The last object stays: a writer that could take its number would fork the branch.
        let last = log.last().map(|one| one.sequence);
        let is_last = |one: &Entry| !one.is_merged && Some(one.sequence) == last;
        let is_surplus = |one: &&Entry| !is_last(one) && !needed.contains(&one.object.name);
        Ok(log.entries().rev().filter(is_surplus).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::{merged_name, plain_name};
    use crate::store::Listed;

    const MINUTE: u64 = 60_000;
    const HOUR: u64 = 60 * MINUTE;
    const DAY: u64 = 24 * HOUR;
    const TIERS: [Tier; 3] = [
        Tier { every_ms: 0, keep_ms: HOUR },
        Tier { every_ms: HOUR, keep_ms: 7 * DAY },
        Tier { every_ms: DAY, keep_ms: 28 * DAY },
    ];

    fn object(name: String, stored_at_ms: u64) -> Listed {
        Listed { path: name.clone(), name, bytes: 0, stored_at_ms }
    }

    fn retention(last: u64, now_ms: u64) -> Retention<'static> {
        Retention { tiers: &TIERS, now_ms, first_point: 1, seal: None, kept: [last].into() }
    }

    /// A point every 20 minutes and maintenance every hour. Also counts merges and full copies.
    fn simulate(days: u64, pins: &[u64]) -> (Log, usize, usize) {
        let (mut objects, mut merge_count, mut full_count) = (Vec::new(), 0, 0);
        for sequence in 1..=days * 72 {
            let now_ms = sequence * 20 * MINUTE;
            objects.push(object(plain_name(sequence), now_ms));
            if sequence % 3 != 0 {
                continue;
            }
            let (retention, log) = (retention(sequence, now_ms), Log::new(objects.clone()));
            for (last, base) in retention.merges(&log) {
                assert!(log.routes(base.unwrap_or(0), |_| true).0.contains_key(&last));
                objects.push(object(merged_name(log.at(last).expect("listed"), base), now_ms));
                merge_count += 1;
                full_count += usize::from(base.is_none());
            }
            let log = Log::new(objects.clone());
            let surplus = retention.surplus(&log, pins).expect("no gap");
            objects.retain(|one| !surplus.iter().any(|gone| gone.object.name == one.name));
        }
        (Log::new(objects), merge_count, full_count)
    }

    #[test]
    fn sixty_days_keep_each_tier_and_little_more() {
        let (log, merge_count, full_count) = simulate(60, &[]);
        let (routes, last) = (log.routes(0, |_| true), 60 * 72);
        let hours = (0..7 * 24).map(|hour| last - 1 - hour * 3);
        let days = (0..28).map(|day| last - 1 - day * 72);
        for sequence in (last - 3..=last).chain(hours).chain(days) {
            assert!((1..=36 + 24 + 3).contains(&routes.chain(sequence).count()), "{sequence}");
        }
        assert_eq!(routes.0.len(), log.0.len());
        assert!(log.entries().count() <= 8 * 24 + 36, "{}", log.entries().count());
        assert!(log.entries().all(|one| one.time_ms >= 24 * DAY));
        assert!(merge_count <= 60 * 24 + full_count);
        assert_eq!(full_count, 4);
    }

    #[test]
    fn a_pinned_point_outlives_its_tier_without_keeping_later_ones() {
        let (log, ..) = simulate(60, &[100]);
        assert!(log.routes(0, |_| true).0.contains_key(&100));
        assert_eq!(log.0.range(101..24 * 72).count(), 0);
    }

    #[test]
    fn nothing_is_deleted_behind_a_gap() {
        let log = Log::new([1, 2, 4].map(|sequence| object(plain_name(sequence), 0)).into());
        assert_eq!(retention(4, 99 * DAY).surplus(&log, &[]).err(), Some(4));
        assert_eq!(log.gap_below(4), 3);
    }
}
