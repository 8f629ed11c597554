//! Wire format of messages between members. Only this reader sees peers' bytes: the protobuf
//! runtime under `raft` is old, and receives only what this process has encoded.
//!
//! ```text
//! u8 version  u32 group  u8 kind  u64 from  u64 to  u64 term  u64 log term  u64 index
//! u64 commit  u64 commit term  u8 reject  u64 reject hint  bytes context  entries
//! and of a log snapshot: u64 index  u64 term  members  bytes state
//! ```

use bytes::Bytes;
use raft::eraftpb::{Entry, EntryType, Message, MessageType, Snapshot};

use crate::coding::{Malformed, Reader, Writer};
use crate::members::{decode_change, read_state, write_state};

/// Version of this protocol; frames of another one are not read.
const FRAME_VERSION: u8 = 1;
/// Bytes of one proposal: 256 events of one control frame each, the most that share a sync.
pub const PROPOSAL_BYTES_MAX: usize = 64 << 20;
/// Bytes of a state in a log snapshot: it shares a record of 256 MiB on disk with entries.
pub const STATE_BYTES_MAX: usize = 128 << 20;
/// Numbers of reads, and the word that marks a campaign by transfer.
const CONTEXT_BYTES_MAX: usize = 64;

/// Every kind that members send each other: its number, and a name for people. Proposals and reads
/// are not among them: only the leader's own process asks for those.
const KINDS: [(MessageType, u8, &str); 10] = [
    (MessageType::MsgAppend, 1, "append"),
    (MessageType::MsgAppendResponse, 2, "append-answer"),
    (MessageType::MsgRequestVote, 3, "vote-request"),
    (MessageType::MsgRequestVoteResponse, 4, "vote-answer"),
    (MessageType::MsgSnapshot, 5, "log-snapshot"),
    (MessageType::MsgHeartbeat, 6, "heartbeat"),
    (MessageType::MsgHeartbeatResponse, 7, "heartbeat-answer"),
    (MessageType::MsgTimeoutNow, 8, "take-over"),
    (MessageType::MsgRequestPreVote, 9, "pre-vote-request"),
    (MessageType::MsgRequestPreVoteResponse, 10, "pre-vote-answer"),
];

/// Number and name of a message's kind; `None` for one that stays inside a member.
pub(crate) fn kind_of(message: &Message) -> Option<(u8, &'static str)> {
    let (_, number, name) = KINDS.iter().find(|(kind, ..)| *kind == message.get_msg_type())?;
    Some((*number, name))
}

pub(crate) fn encode(group: u32, kind: u8, message: &Message) -> Vec<u8> {
    let mut writer = Writer::default();
    writer
        .byte(FRAME_VERSION)
        .short(group)
        .byte(kind)
        .number(message.from)
        .number(message.to)
        .number(message.term)
        .number(message.log_term)
        .number(message.index)
        .number(message.commit)
        .number(message.commit_term)
        .flag(message.reject)
        .number(message.reject_hint)
        .bytes(&message.context)
        .list(message.get_entries(), write_entry);
    if message.get_msg_type() == MessageType::MsgSnapshot {
        write_snapshot(&mut writer, message.get_snapshot());
    }
    writer.end()
}

/// The message of a frame that is of this version and group.
pub(crate) fn decode(group: u32, frame: &[u8]) -> Result<Message, Malformed> {
    let mut reader = Reader::new(frame);
    if reader.byte()? != FRAME_VERSION || reader.short()? != group {
        return Err(Malformed);
    }
    let number = reader.byte()?;
    let (kind, ..) = KINDS.iter().find(|(_, known, _)| *known == number).ok_or(Malformed)?;
    let mut message = Message::default();
    message.set_msg_type(*kind);
    message.from = reader.number()?;
    message.to = reader.number()?;
    message.term = reader.number()?;
    message.log_term = reader.number()?;
    message.index = reader.number()?;
    message.commit = reader.number()?;
    message.commit_term = reader.number()?;
    message.reject = reader.flag()?;
    message.reject_hint = reader.number()?;
    message.context = Bytes::copy_from_slice(reader.bytes(CONTEXT_BYTES_MAX)?);
    message.set_entries(reader.list(read_entry)?.into());
    if *kind == MessageType::MsgSnapshot {
        message.set_snapshot(read_snapshot(&mut reader)?);
    }
    reader.end()?;
    // A message without a term or a sender would pass for one of this member's own.
    if message.term == 0 || message.from == 0 { Err(Malformed) } else { Ok(message) }
}

pub(crate) fn write_entry(writer: &mut Writer, entry: &Entry) {
    writer
        .flag(entry.get_entry_type() == EntryType::EntryConfChangeV2)
        .number(entry.term)
        .number(entry.index)
        .bytes(&entry.data)
        .bytes(&entry.context);
}

/// Reads an entry, and checks that a membership change in it can be decoded.
pub(crate) fn read_entry(reader: &mut Reader<'_>) -> Result<Entry, Malformed> {
    let mut entry = Entry::default();
    let changes_members = reader.flag()?;
    entry.term = reader.number()?;
    entry.index = reader.number()?;
    entry.data = Bytes::copy_from_slice(reader.bytes(PROPOSAL_BYTES_MAX)?);
    entry.context = Bytes::copy_from_slice(reader.bytes(PROPOSAL_BYTES_MAX)?);
    if changes_members {
        entry.set_entry_type(EntryType::EntryConfChangeV2);
        decode_change(&entry.context)?;
    }
    Ok(entry)
}

pub(crate) fn write_snapshot(writer: &mut Writer, snapshot: &Snapshot) {
    let metadata = snapshot.get_metadata();
    writer.number(metadata.index).number(metadata.term);
    write_state(writer, metadata.get_conf_state());
    writer.bytes(&snapshot.data);
}

pub(crate) fn read_snapshot(reader: &mut Reader<'_>) -> Result<Snapshot, Malformed> {
    let mut snapshot = Snapshot::default();
    snapshot.mut_metadata().index = reader.number()?;
    snapshot.mut_metadata().term = reader.number()?;
    snapshot.mut_metadata().set_conf_state(read_state(reader)?);
    snapshot.data = Bytes::copy_from_slice(reader.bytes(STATE_BYTES_MAX)?);
    Ok(snapshot)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::members::{change_to, encode_change};

    fn entry(changes_members: bool, term: u64, index: u64, data: Vec<u8>) -> Entry {
        let mut entry = Entry { term, index, data: data.into(), ..Entry::default() };
        if changes_members {
            let change = change_to(&([1, 2], [3]).into(), &[1, index + 1], &[2]);
            entry.context = encode_change(&change).into();
            entry.set_entry_type(EntryType::EntryConfChangeV2);
        }
        entry
    }

    prop_compose! {
        fn messages()(
            kind in 0..KINDS.len(), numbers in prop::array::uniform8(1..1_u64 << 52),
            reject in any::<bool>(), context in prop::collection::vec(any::<u8>(), 0..64),
            entries in prop::collection::vec(
                (any::<bool>(), 1..99_u64, 1..99_u64, prop::collection::vec(any::<u8>(), 0..50)),
                0..5),
            state in prop::collection::vec(any::<u8>(), 0..50),
        ) -> Message {
            let [from, to, term, log_term, index, commit, commit_term, reject_hint] = numbers;
            let mut message = Message {
                from, to, term, log_term, index, commit, commit_term, reject, reject_hint,
                context: context.into(), ..Message::default()
            };
            message.set_msg_type(KINDS[kind].0);
            let entries: Vec<_> = entries.into_iter()
                .map(|(changes, term, index, data)| entry(changes, term, index, data)).collect();
            message.set_entries(entries.into());
            if KINDS[kind].0 == MessageType::MsgSnapshot {
                let snapshot = message.mut_snapshot();
                snapshot.data = state.into();
                snapshot.mut_metadata().index = index;
                snapshot.mut_metadata().term = term;
                snapshot.mut_metadata().set_conf_state(([1, from], [to]).into());
            }
            message
        }
    }

    fn frame_of(message: &Message) -> Vec<u8> {
        encode(7, kind_of(message).expect("it is sent").0, message)
    }

    proptest! {
        #[test]
        fn a_frame_gives_its_message_back(message in messages()) {
            prop_assert_eq!(decode(7, &frame_of(&message)), Ok(message));
        }

        #[test]
        fn any_bytes_are_a_message_or_malformed(
            message in messages(), at in any::<prop::sample::Index>(), byte in any::<u8>(),
            end in any::<prop::sample::Index>(), noise in prop::collection::vec(any::<u8>(), 0..200),
        ) {
            let _ = decode(7, &noise);
            let frame = frame_of(&message);
            prop_assert_eq!(decode(7, &frame[..end.index(frame.len())]), Err(Malformed));
            prop_assert_eq!(decode(8, &frame), Err(Malformed));
            let mut changed = frame;
            let at = at.index(changed.len());
            changed[at] = byte;
            let _ = decode(7, &changed);
        }
    }
}
