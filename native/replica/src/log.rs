//! A branch's log as its listing shows it. Each object leads from the state at one sequence number
//! to that at a later one: `SEQUENCE` from the number before, a merged `SEQUENCE-BASE-TIME` from
//! `BASE`. Base 0 is the parent point, and `full` stands for empty disks.

use std::collections::BTreeMap;

use crate::store::Listed;

#[derive(Clone)]
pub(crate) struct Entry {
    pub(crate) sequence: u64,
    /// `None` for a full copy.
    pub(crate) base: Option<u64>,
    pub(crate) is_merged: bool,
    /// When the store accepted the original object of this sequence number.
    pub(crate) time_ms: u64,
    pub(crate) object: Listed,
}

pub(crate) fn plain_name(sequence: u64) -> String {
    format!("{sequence:016}")
}

pub(crate) fn merged_name(last: &Entry, base: Option<u64>) -> String {
    let base = base.map_or("full".into(), |base| base.to_string());
    format!("{}-{base}-{}", plain_name(last.sequence), last.time_ms)
}

fn parse(object: Listed) -> Option<Entry> {
    let fields: Vec<&str> = object.name.split('-').collect();
    let sequence: u64 = fields[0].parse().ok()?;
    let (base, time_ms) = match fields[1..] {
        [] => (Some(sequence.checked_sub(1)?), object.stored_at_ms),
        ["full", time] => (None, time.parse().ok()?),
        [base, time] => (Some(base.parse().ok()?), time.parse().ok()?),
        _ => return None,
    };
    let is_merged = fields.len() > 1;
    (base < Some(sequence)).then_some(Entry { sequence, base, is_merged, time_ms, object })
}

/// The entries of each sequence number, the one with the longest range first.
pub(crate) struct Log(pub(crate) BTreeMap<u64, Vec<Entry>>);

impl Log {
    pub(crate) fn new(objects: Vec<Listed>) -> Self {
        let mut log = BTreeMap::<u64, Vec<Entry>>::new();
        for entry in objects.into_iter().filter_map(parse) {
            let entries = log.entry(entry.sequence).or_default();
            entries.insert(entries.partition_point(|one| one.base <= entry.base), entry);
        }
        Self(log)
    }

    pub(crate) fn entries(&self) -> impl DoubleEndedIterator<Item = &Entry> {
        self.0.values().flatten()
    }

    pub(crate) fn at(&self, sequence: u64) -> Option<&Entry> {
        self.0.get(&sequence)?.first()
    }

    pub(crate) fn last(&self) -> Option<&Entry> {
        self.0.last_key_value()?.1.first()
    }

    /// For each sequence number that the `usable` entries connect with `from`, the best entry.
    /// `from` 0 also admits full copies.
    pub(crate) fn routes(&self, from: u64, usable: impl Fn(&Entry) -> bool) -> Routes<'_> {
        let mut routes = BTreeMap::new();
        for entry in self.0.range(from + 1..).flat_map(|(_, entries)| entries) {
            let base = entry.base.unwrap_or(0);
            if (base == from || routes.contains_key(&base)) && usable(entry) {
                routes.entry(entry.sequence).or_insert(entry);
            }
        }
        Routes(routes)
    }

    /// The missing sequence number that cuts this one off.
    pub(crate) fn gap_below(&self, mut sequence: u64) -> u64 {
        while let Some(base) = self.at(sequence).and_then(|entry| entry.base) {
            sequence = base;
        }
        sequence
    }
}

pub(crate) struct Routes<'a>(pub(crate) BTreeMap<u64, &'a Entry>);

impl<'a> Routes<'a> {
    /// The entries that make up a sequence number, newest first; none if it is cut off.
    pub(crate) fn chain(&self, sequence: u64) -> impl Iterator<Item = &'a Entry> {
        let entry = |sequence| self.0.get(&sequence).copied();
        std::iter::successors(entry(sequence), move |later| entry(later.base?))
    }
}
