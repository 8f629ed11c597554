//! What members of a Raft group and of the gossip say to each other.

#[allow(dead_code, reason = "its tests use the rest")]
#[path = "../../gossip/tests/support/mod.rs"]
mod gossip_group;
#[path = "../../raft/tests/support/mod.rs"]
mod raft_group;

use novacron_raft::{Node, Settings, entries_of};

use crate::{input_of, messages};

fn elected() -> raft_group::Group {
    let mut group = raft_group::Group::new(&[1, 2, 3], &[4]);
    group.pass(30);
    group
}

/// The same group after it has decided, changed its members and sent a log snapshot.
fn experienced() -> raft_group::Group {
    let mut group = elected();
    group.propose(b"a");
    let leader = group.leader().expect("somebody leads");
    group.give(leader, |node| node.compact(3, b"a").expect("it fits"));
    group.give(leader, |node| node.change_members(1, &[1, 2, 3], &[4]).expect("it fits"));
    group.pass(3);
    group
}

/// Messages: who receives it, a frame.
pub(crate) fn raft(input: &[u8]) -> Option<()> {
    let mut group = elected();
    messages(input).try_for_each(|(to, frame)| {
        let node = &mut group.member(u64::from(to % 4) + 1).node;
        node.receive(frame).and_then(|_| node.tick()).ok().map(drop)
    })
}

pub(crate) fn raft_seeds() -> Vec<Vec<u8>> {
    let frames = experienced().frames;
    let (election, later) = frames.split_at(elected().frames.len());
    let for_each_member = |frames: &[Vec<u8>]| {
        [0, 1, 2, 3].map(|to| input_of(frames.iter().map(|frame| (to, frame.clone()))))
    };
    [election, later].into_iter().flat_map(for_each_member).collect()
}

/// Messages: the records of a member's log, which a backup may bring from elsewhere.
pub(crate) fn records(input: &[u8]) -> Option<()> {
    let records = || messages(input).map(|(_, record)| record);
    records().try_for_each(|record| entries_of(record).ok().map(drop))?;
    let settings = Settings { id: 1, group: 1, founders: vec![1, 2, 3], seed: 7, kept_entries: 0 };
    Node::open(settings, records()).ok()?.tick().ok().map(drop)
}

pub(crate) fn records_seeds() -> Vec<Vec<u8>> {
    let members = experienced().members.into_iter();
    members.map(|member| input_of(member.records.into_iter().map(|record| (0, record)))).collect()
}

/// Messages: tenths of a second that pass, a datagram. Valid where any is answered.
pub(crate) fn gossip(input: &[u8]) -> Option<()> {
    let mut group = gossip_group::Group::new(3);
    let (node, mut now_ms, mut answers) = (group.node(1), 0, 0);
    for (tenths, datagram) in messages(input) {
        now_ms += u64::from(tenths) * 100;
        node.tick(now_ms);
        answers += node.receive(now_ms, datagram).len();
    }
    (answers > 0).then_some(())
}

pub(crate) fn gossip_seeds() -> Vec<Vec<u8>> {
    let mut group = gossip_group::Group::new(3);
    let mut seed = |silent: &[u32]| {
        group.silent.extend(silent);
        group.pass(8);
        input_of(group.datagrams.drain(..).map(|datagram| (1, datagram)))
    };
    vec![seed(&[]), seed(&[3])]
}
