//! A member's durable records, in write order. The caller uses checksums to ensure that each is
//! stored whole or not at all.

use raft::eraftpb::{Entry, HardState, Snapshot};

use crate::coding::{Malformed, Reader, Writer};
use crate::frame::{read_entry, read_snapshot, write_entry, write_snapshot};

/// A place in the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    pub index: u64,
    pub term: u64,
}

pub(crate) enum Record {
    /// The current term and vote, a lower bound of the commit index, and entries that replace all
    /// from the first one's index on. A membership change is never stored without the commit of the
    /// previous one. A restarted member is therefore at most one change behind, and majorities of
    /// consecutive memberships overlap.
    Turn { vote: HardState, entries: Vec<Entry> },
    /// The state after its index; entries follow from the place after `start`, which may be lower,
    /// so that members that lag a little need no log snapshot.
    Base { start: Place, snapshot: Snapshot },
}

const TURN: u8 = 1;
const BASE: u8 = 2;

pub(crate) fn encode_turn(vote: &HardState, entries: &[Entry]) -> Vec<u8> {
    let mut writer = Writer::default();
    writer.byte(TURN).number(vote.term).number(vote.vote).number(vote.commit);
    writer.list(entries, write_entry).end()
}

pub(crate) fn encode_base(start: Place, snapshot: &Snapshot) -> Vec<u8> {
    let mut writer = Writer::default();
    writer.byte(BASE).number(start.index).number(start.term);
    write_snapshot(&mut writer, snapshot);
    writer.end()
}

pub(crate) fn decode(bytes: &[u8]) -> Result<Record, Malformed> {
    let mut reader = Reader::new(bytes);
    let record = match reader.byte()? {
        TURN => {
            let vote = HardState {
                term: reader.number()?,
                vote: reader.number()?,
                commit: reader.number()?,
                ..HardState::default()
            };
            Record::Turn { vote, entries: reader.list(read_entry)? }
        }
        BASE => Record::Base {
            start: Place { index: reader.number()?, term: reader.number()? },
            snapshot: read_snapshot(&mut reader)?,
        },
        _ => return Err(Malformed),
    };
    reader.end()?;
    Ok(record)
}

/// Effect of a record on the log.
pub struct Entries {
    /// All earlier entries are dropped, and the next ones follow this position.
    pub start: Option<Place>,
    /// Entries that replace all from the first one's index on, with digests to distinguish them.
    pub entries: Vec<(Place, u32)>,
}

/// Decodes a record's effect on the log, for external checks and diagnostics.
pub fn entries_of(record: &[u8]) -> Result<Entries, Malformed> {
    Ok(match decode(record)? {
        Record::Turn { entries, .. } => {
            Entries { start: None, entries: entries.iter().map(summary).collect() }
        }
        Record::Base { start, .. } => Entries { start: Some(start), entries: Vec::new() },
    })
}

/// FNV-1a.
fn summary(entry: &Entry) -> (Place, u32) {
    let bytes = entry.data.iter().chain(&entry.context);
    let digest = bytes.fold(0x811c_9dc5_u32, |digest, byte| {
        (digest ^ u32::from(*byte)).wrapping_mul(0x0100_0193)
    });
    (Place { index: entry.index, term: entry.term }, digest)
}
