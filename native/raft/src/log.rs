//! A member's in-memory log, as `raft` reads it: the entries that are durable or being written.

use core::cell::Cell;

use bytes::Bytes;
use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};

use crate::coding::Malformed;
use crate::record::{Place, Record, decode, encode_base, encode_turn};

/// Of the entries that stay below a log snapshot. They are written again with it, and nothing is
/// decided meanwhile; under load one entry holds hundreds of proposals.
const KEPT_BYTES_MAX: usize = 1 << 20;

#[derive(Default)]
pub(crate) struct Log {
    pub(crate) vote: HardState,
    /// The place before the first entry.
    start: Place,
    entries: Vec<Entry>,
    snapshot: Snapshot,
    /// The members since each change that was applied; the first ones are the log snapshot's.
    members: Vec<(u64, ConfState)>,
    /// Somebody who joined later than the log snapshot was made needs a newer one: who is not
    /// among its members drops it.
    wants_state: Cell<bool>,
}

impl Log {
    /// Rebuilds the log from a member's records. `founders` start with a first entry that nobody
    /// proposed; other members are empty until a leader sends them a log snapshot.
    pub(crate) fn load<'a>(
        founders: &[u64],
        records: impl IntoIterator<Item = &'a [u8]>,
    ) -> Result<Self, Malformed> {
        let mut log = Self::default();
        if !founders.is_empty() {
            let mut first = Snapshot::default();
            first.mut_metadata().index = 1;
            first.mut_metadata().term = 1;
            first.mut_metadata().set_conf_state(ConfState::from((founders.to_vec(), Vec::new())));
            log.restore(first);
            log.vote.term = 1;
        }
        for bytes in records {
            match decode(bytes)? {
                Record::Turn { vote, entries } => {
                    log.vote = vote;
                    log.append(entries)?;
                }
                Record::Base { start, snapshot } => {
                    log.restore(snapshot);
                    log.start = start;
                }
            }
        }
        // Nothing is committed again that the log snapshot holds.
        let (base, last) = (log.snapshot.get_metadata().index, log.last_place().index);
        if base > last {
            return Err(Malformed);
        }
        log.vote.commit = log.vote.commit.clamp(base, last);
        Ok(log)
    }

    /// Returns records that describe the whole log, to replace those written so far.
    pub(crate) fn records(&self) -> Vec<Vec<u8>> {
        vec![encode_base(self.start, &self.snapshot), encode_turn(&self.vote, &self.entries)]
    }

    /// Appends entries, replacing all from the first one's index on.
    pub(crate) fn append(&mut self, entries: Vec<Entry>) -> Result<(), Malformed> {
        let Some(first) = entries.first() else { return Ok(()) };
        let kept = first.index.checked_sub(self.start.index + 1).ok_or(Malformed)? as usize;
        if kept > self.entries.len() {
            return Err(Malformed);
        }
        self.entries.truncate(kept);
        self.entries.extend(entries);
        Ok(())
    }

    /// Replaces the whole log with a snapshot from the leader.
    pub(crate) fn restore(&mut self, snapshot: Snapshot) {
        let metadata = snapshot.get_metadata();
        self.start = Place { index: metadata.index, term: metadata.term };
        self.entries.clear();
        self.members = vec![(metadata.index, metadata.get_conf_state().clone())];
        self.snapshot = snapshot;
    }

    /// Replaces entries up to `index` with the state after it, keeping the last `kept_entries` of
    /// them. Returns false if the state is not newer.
    pub(crate) fn compact(&mut self, index: u64, state: &[u8], kept_entries: u64) -> bool {
        if index <= self.snapshot.get_metadata().index || index > self.last_place().index {
            return false;
        }
        let later = self.members.partition_point(|(since, _)| *since <= index);
        self.members.drain(..later.saturating_sub(1));
        let data = Bytes::copy_from_slice(state);
        let mut snapshot = Snapshot { data, ..Snapshot::default() };
        snapshot.mut_metadata().index = index;
        snapshot.mut_metadata().term = self.term_at(index).unwrap_or_default();
        snapshot.mut_metadata().set_conf_state(self.members[0].1.clone());
        self.snapshot = snapshot;
        let start = index - kept_entries.min(self.count_that_fits(index));
        if let Some(term) = self.term_at(start).filter(|_| start > self.start.index) {
            self.entries.drain(..(start - self.start.index) as usize);
            self.start = Place { index: start, term };
        }
        true
    }

    /// How many of the entries up to `index` fit into `KEPT_BYTES_MAX`, from the newest back.
    fn count_that_fits(&self, index: u64) -> u64 {
        let newest_first = self.entries.iter().rev().skip_while(|entry| entry.index > index);
        let fitting = newest_first.scan(KEPT_BYTES_MAX, |room, entry| {
            *room = room.checked_sub(entry.data.len())?;
            Some(())
        });
        fitting.count() as u64
    }

    pub(crate) fn set_members(&mut self, index: u64, state: ConfState) {
        self.members.push((index, state));
    }

    /// Returns the members and an index since which they are unchanged; 0 if none are known.
    pub(crate) fn present_members(&self) -> (u64, ConfState) {
        self.members.last().cloned().unwrap_or_default()
    }

    pub(crate) fn takes_snapshot_request(&self) -> bool {
        self.wants_state.take()
    }

    pub(crate) fn base(&self) -> &Snapshot {
        &self.snapshot
    }

    fn last_place(&self) -> Place {
        self.entries.last().map_or(self.start, |one| Place { index: one.index, term: one.term })
    }

    fn term_at(&self, index: u64) -> Option<u64> {
        match index.checked_sub(self.start.index)? {
            0 => Some(self.start.term),
            count => self.entries.get(count as usize - 1).map(|entry| entry.term),
        }
    }
}

impl Storage for Log {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState { hard_state: self.vote.clone(), conf_state: self.present_members().1 })
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.start.index {
            return Err(StorageError::Compacted.into());
        }
        let place = |index: u64| (index - self.start.index - 1) as usize;
        let known = self.entries.get(place(low)..place(high)).ok_or(StorageError::Unavailable)?;
        let bytes_max = max_size.into().unwrap_or(u64::MAX);
        let mut bytes = 0;
        let fits = |(position, entry): &(usize, &Entry)| {
            bytes += entry.data.len() as u64;
            *position == 0 || bytes <= bytes_max
        };
        Ok(known.iter().enumerate().take_while(fits).map(|(_, entry)| entry.clone()).collect())
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index < self.start.index {
            return Err(StorageError::Compacted.into());
        }
        self.term_at(index).ok_or_else(|| StorageError::Unavailable.into())
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.start.index + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last_place().index)
    }

    fn snapshot(&self, _: u64, to: u64) -> raft::Result<Snapshot> {
        let known = self.snapshot.get_metadata().get_conf_state();
        if known.voters.contains(&to) || known.learners.contains(&to) {
            return Ok(self.snapshot.clone());
        }
        self.wants_state.set(true);
        Err(StorageError::SnapshotTemporarilyUnavailable.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_stays_below_a_log_snapshot_is_bounded_in_entries_and_in_bytes() {
        for (entry_bytes, kept) in [(100, 10), (KEPT_BYTES_MAX / 3, 3), (KEPT_BYTES_MAX + 1, 0)] {
            let mut log = Log::load(&[1], []).expect("no records");
            let data = Bytes::from(vec![1; entry_bytes]);
            let entry = |index| Entry { index, term: 1, data: data.clone(), ..Entry::default() };
            log.append((2..=30).map(entry).collect()).expect("they follow each other");
            assert!(log.compact(25, b"state", 10));
            assert_eq!((log.start.index, log.last_place().index), (25 - kept, 30));
        }
    }
}
