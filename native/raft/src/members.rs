//! Group membership. It changes by joint consensus, so that majorities of the old and the new
//! members can never decide differently.

use raft::eraftpb::{
    ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState,
};

use crate::coding::{Malformed, Reader, Writer};

/// Members of a group by their numbers, which begin at 1 and are never given to another machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    pub voters: Vec<u64>,
    /// They follow the log and have no vote.
    pub learners: Vec<u64>,
    /// Voters of the previous membership: while there are any, a decision needs both majorities.
    pub leaving: Vec<u64>,
}

impl From<&ConfState> for Members {
    fn from(state: &ConfState) -> Self {
        let sorted = |ids: &[u64]| {
            let mut ids = ids.to_vec();
            ids.sort_unstable();
            ids
        };
        Self {
            voters: sorted(&state.voters),
            learners: sorted(&state.learners),
            leaving: sorted(&state.voters_outgoing),
        }
    }
}

/// Returns the change from the current to the wanted members; it is empty if they are equal.
pub(crate) fn change_to(present: &ConfState, voters: &[u64], learners: &[u64]) -> ConfChangeV2 {
    let mut change = ConfChangeV2::default();
    change.set_transition(ConfChangeTransition::Auto);
    let mut add = |kind: ConfChangeType, id: u64| {
        let mut single = ConfChangeSingle::default();
        single.set_change_type(kind);
        single.node_id = id;
        change.mut_changes().push(single);
    };
    for id in voters.iter().filter(|id| !present.voters.contains(id)) {
        add(ConfChangeType::AddNode, *id);
    }
    for id in learners.iter().filter(|id| !present.learners.contains(id)) {
        add(ConfChangeType::AddLearnerNode, *id);
    }
    for id in present.voters.iter().chain(&present.learners) {
        if !voters.contains(id) && !learners.contains(id) {
            add(ConfChangeType::RemoveNode, *id);
        }
    }
    change
}

const KINDS: [ConfChangeType; 3] =
    [ConfChangeType::AddNode, ConfChangeType::RemoveNode, ConfChangeType::AddLearnerNode];
const TRANSITIONS: [ConfChangeTransition; 3] =
    [ConfChangeTransition::Auto, ConfChangeTransition::Implicit, ConfChangeTransition::Explicit];

/// Encodes a change for the log.
pub(crate) fn encode_change(change: &ConfChangeV2) -> Vec<u8> {
    let mut writer = Writer::default();
    writer.byte(change.get_transition() as u8).list(change.get_changes(), |writer, single| {
        writer.byte(single.get_change_type() as u8).number(single.node_id);
    });
    writer.end()
}

/// Decodes a change; empty input is the change that ends a joint membership.
pub(crate) fn decode_change(bytes: &[u8]) -> Result<ConfChangeV2, Malformed> {
    let mut change = ConfChangeV2::default();
    if bytes.is_empty() {
        return Ok(change);
    }
    let mut reader = Reader::new(bytes);
    let transition = reader.byte()?;
    change.set_transition(*TRANSITIONS.get(usize::from(transition)).ok_or(Malformed)?);
    let changes = reader.list(|reader| {
        let mut single = ConfChangeSingle::default();
        let kind = reader.byte()?;
        single.set_change_type(*KINDS.get(usize::from(kind)).ok_or(Malformed)?);
        single.node_id = reader.number()?;
        Ok(single)
    })?;
    change.set_changes(changes.into());
    reader.end()?;
    Ok(change)
}

pub(crate) fn write_state(writer: &mut Writer, state: &ConfState) {
    for ids in [&state.voters, &state.learners, &state.voters_outgoing, &state.learners_next] {
        writer.list(ids, |writer, id| {
            writer.number(*id);
        });
    }
    writer.flag(state.auto_leave);
}

pub(crate) fn read_state(reader: &mut Reader<'_>) -> Result<ConfState, Malformed> {
    Ok(ConfState {
        voters: reader.list(Reader::number)?,
        learners: reader.list(Reader::number)?,
        voters_outgoing: reader.list(Reader::number)?,
        learners_next: reader.list(Reader::number)?,
        auto_leave: reader.flag()?,
        ..ConfState::default()
    })
}
