//! A branch's log as its listing shows it. Each object leads from the state at one sequence number,
//! its base, to that at a later one. Base 0 is the parent point, and `full` stands for empty disks.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};
use std::ops::Range;

use crate::format::Format;
use crate::store::Listed;

/// What the 16 digits of a name can hold.
const SEQUENCES: Range<u64> = 1..10_u64.pow(16);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// `SEQUENCE`: what a writer has appended. Its base is the number before.
    Plain,
    /// `SEQUENCE-BASE-shortcut`: the combined indexes of plain objects, which it still needs.
    Shortcut,
    /// `SEQUENCE-BASE-TIME-GENERATION`: needs no other log object of its range. A repack writes the
    /// next generation. Format 1 has only generation 0, which the name leaves out.
    Merged(u32),
}

#[derive(Clone)]
pub(crate) struct Entry {
    pub(crate) sequence: u64,
    /// `None` for a full index.
    pub(crate) base: Option<u64>,
    pub(crate) kind: Kind,
    /// When the store accepted the plain object of this sequence number.
    pub(crate) time_ms: u64,
    pub(crate) object: Listed,
}

/// Which of several chains to a sequence number is taken.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Route {
    /// The fewest objects.
    Shortest,
    /// The fewest objects, none of them merged.
    Unmerged,
    /// The objects that maintenance keeps.
    Lasting,
    /// The objects that were written first, in case a later one is damaged.
    Original,
}

pub(crate) fn plain_name(sequence: u64) -> String {
    format!("{sequence:016}")
}

pub(crate) fn shortcut_name(sequence: u64, base: u64) -> String {
    format!("{}-{base}-shortcut", plain_name(sequence))
}

/// `best` is the best entry that the sequence number has so far.
pub(crate) fn merged_name(best: &Entry, base: Option<u64>, format: Format) -> String {
    let base = base.map_or("full".into(), |base| base.to_string());
    let name = format!("{}-{base}-{}", plain_name(best.sequence), best.time_ms);
    match (format, best.kind) {
        (Format::V1, _) => name,
        (Format::V2, Kind::Merged(generation)) => format!("{name}-{}", generation + 1),
        (Format::V2, _) => format!("{name}-1"),
    }
}

fn parse(object: Listed) -> Option<Entry> {
    let fields: Vec<&str> = object.name.split('-').collect();
    let sequence: u64 = fields[0].parse().ok().filter(|number| SEQUENCES.contains(number))?;
    let base = match fields.get(1) {
        None => Some(sequence.checked_sub(1)?),
        Some(&"full") => None,
        Some(base) => Some(base.parse().ok()?),
    };
    let (kind, time_ms) = match fields[1..] {
        [] => (Kind::Plain, object.stored_at_ms),
        [_, "shortcut"] => (Kind::Shortcut, object.stored_at_ms),
        [_, time] => (Kind::Merged(0), time.parse().ok()?),
        [_, time, generation] => (Kind::Merged(generation.parse().ok()?), time.parse().ok()?),
        _ => return None,
    };
    // The last generation could have no successor.
    let is_valid = base < Some(sequence) && kind != Kind::Merged(u32::MAX);
    is_valid.then_some(Entry { sequence, base, kind, time_ms, object })
}

#[derive(Default)]
pub(crate) struct Log {
    /// Without shortcuts. The best entry comes first: the longest range, then the last generation.
    pub(crate) by_sequence: BTreeMap<u64, Vec<Entry>>,
    pub(crate) shortcuts: Vec<Entry>,
}

impl Log {
    pub(crate) fn new(objects: Vec<Listed>) -> Self {
        let mut log = Self::default();
        for object in objects {
            log.add(object);
        }
        log
    }

    pub(crate) fn add(&mut self, object: Listed) {
        let Some(entry) = parse(object) else { return };
        if entry.kind == Kind::Shortcut {
            return self.shortcuts.push(entry);
        }
        let entries = self.by_sequence.entry(entry.sequence).or_default();
        entries.push(entry);
        entries.sort_by_key(|one| (one.base, Reverse(one.kind)));
    }

    pub(crate) fn remove(&mut self, objects: &[Listed]) {
        let names: HashSet<_> = objects.iter().map(|one| &one.name).collect();
        for entries in self.by_sequence.values_mut().chain([&mut self.shortcuts]) {
            entries.retain(|one| !names.contains(&one.object.name));
        }
        self.by_sequence.retain(|_, entries| !entries.is_empty());
    }

    /// Without shortcuts.
    pub(crate) fn entries(&self) -> impl DoubleEndedIterator<Item = &Entry> {
        self.by_sequence.values().flatten()
    }

    pub(crate) fn object_count(&self) -> usize {
        self.entries().count() + self.shortcuts.len()
    }

    pub(crate) fn at(&self, sequence: u64) -> Option<&Entry> {
        self.by_sequence.get(&sequence)?.first()
    }

    /// The plain object, which is never deleted. A merged one may have a key that its writer lacks.
    pub(crate) fn last(&self) -> Option<&Entry> {
        self.entries().next_back()
    }

    /// Whether all plain objects after `base` and up to `sequence` exist, and `stays` accepts them.
    pub(crate) fn has_plain(
        &self,
        (base, sequence): (u64, u64),
        stays: impl Fn(&Entry) -> bool,
    ) -> bool {
        let is_plain = |one: &Entry| one.kind == Kind::Plain && stays(one);
        let numbers = self.by_sequence.range(base + 1..=sequence);
        numbers.filter(|(_, entries)| entries.iter().any(is_plain)).count() as u64
            == sequence - base
    }

    pub(crate) fn usable_shortcuts(&self) -> impl Iterator<Item = &Entry> {
        self.shortcuts.iter().filter(|one| self.has_plain(one.range(), |_| true))
    }

    /// For each sequence number that the `usable` entries connect with the start, the best entry.
    pub(crate) fn routes(&self, usable: impl Fn(&Entry) -> bool) -> Routes<'_> {
        Routes::new(0, self.entries().filter(|one| usable(one)), Route::Lasting)
    }

    /// The entries from `from` to `sequence`, newest first; none if there is a gap.
    pub(crate) fn route(&self, from: u64, sequence: u64, route: Route) -> Vec<&Entry> {
        let usable = self.entries().chain(self.usable_shortcuts()).filter(|one| match one.kind {
            Kind::Plain => true,
            Kind::Shortcut => matches!(route, Route::Shortest | Route::Unmerged),
            Kind::Merged(_) => route != Route::Unmerged,
        });
        Routes::new(from, usable, route).chain(sequence).collect()
    }

    /// The missing sequence number that cuts this one off.
    pub(crate) fn gap_below(&self, mut sequence: u64) -> u64 {
        while let Some(base) = self.at(sequence).and_then(|entry| entry.base) {
            sequence = base;
        }
        sequence
    }
}

impl Entry {
    /// Base and sequence number; a full index counts as starting from 0.
    pub(crate) fn range(&self) -> (u64, u64) {
        (self.base.unwrap_or(0), self.sequence)
    }
}

/// The chosen entry of each sequence number that can be reached.
pub(crate) struct Routes<'a>(pub(crate) BTreeMap<u64, &'a Entry>);

impl<'a> Routes<'a> {
    /// Among the entries of one sequence number, the best comes first.
    fn new(from: u64, entries: impl Iterator<Item = &'a Entry>, route: Route) -> Self {
        let mut entries: Vec<_> = entries.collect();
        entries.sort_by_key(|entry| entry.sequence);
        let (mut chosen, mut lengths) = (BTreeMap::new(), BTreeMap::from([(from, 0_usize)]));
        for entry in entries {
            let (base, sequence) = entry.range();
            let Some(length) = lengths.get(&base).map(|length| length + 1) else { continue };
            let is_better = lengths.get(&sequence).is_none_or(|known| match route {
                Route::Shortest | Route::Unmerged => length < *known,
                Route::Lasting => false,
                Route::Original => true,
            });
            if is_better {
                lengths.insert(sequence, length);
                chosen.insert(sequence, entry);
            }
        }
        Self(chosen)
    }

    /// The entries that make up a sequence number, newest first; none if it is cut off.
    pub(crate) fn chain(&self, sequence: u64) -> impl Iterator<Item = &'a Entry> {
        let entry = |sequence| self.0.get(&sequence).copied();
        std::iter::successors(entry(sequence), move |later| entry(later.base?))
    }
}
