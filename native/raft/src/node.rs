//! Raft member: feeds events to `raft` and turns its ready state into commands.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use raft::eraftpb::{ConfChangeV2, Entry, EntryType, Message, MessageType};
use raft::{Config, ProgressState, RawNode, Ready, SnapshotStatus, StateRole};

use crate::coding::Malformed;
use crate::frame::{PROPOSAL_BYTES_MAX, STATE_BYTES_MAX, decode, encode, kind_of};
use crate::log::Log;
use crate::members::{Members, change_to, decode_change, encode_change};
use crate::record::{Place, encode_turn};

/// Ticks between heartbeats of a leader.
const HEARTBEAT_TICKS: usize = 1;
/// Ticks without a leader before a member campaigns, up to twice as many; a leader that has not
/// heard from a majority for so long steps down.
const ELECTION_TICKS: usize = 10;
/// Entries of one message take so many bytes, or are one.
const MESSAGE_BYTES_MAX: u64 = 1 << 20;
/// Messages with entries on their way to one member.
const IN_FLIGHT_MAX: usize = 64;
/// What has been proposed and not decided; beyond it proposals are refused.
const UNDECIDED_BYTES_MAX: u64 = 2 * PROPOSAL_BYTES_MAX as u64;
/// A log snapshot that was not answered for so long is sent again.
const SNAPSHOT_TIMEOUT_TICKS: u64 = 50;

/// Configuration of a member.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Its number, from 1; a machine that comes back without its disk needs a new one.
    pub id: u64,
    /// Frames of other groups are not read.
    pub group: u32,
    /// The initial voters, identical on each of them. Empty for a member that joins later.
    pub founders: Vec<u64>,
    /// Spreads the moments at which members campaign.
    pub seed: u64,
    /// Entries kept below a log snapshot, so that a member that lags by less gets those instead of
    /// the whole state. Fewer are kept if they exceed 1 MiB.
    pub kept_entries: u64,
}

/// An action for the caller to execute, in the order given.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// Add to the durable records.
    Persist(Vec<u8>),
    /// Atomically replace all durable records with these.
    Compact(Vec<Vec<u8>>),
    /// Send a frame. An `early` one depends on no pending write; all others wait for the disk.
    Send { to: u64, kind: &'static str, frame: Vec<u8>, early: bool },
    /// An event for the caller; `early` as in `Send`.
    Report { report: Report, early: bool },
}

#[derive(Clone, Debug, PartialEq)]
pub enum Report {
    /// Everything up to this number is durable; pass it to `Node::durable`.
    Written { number: u64 },
    /// A committed entry. `data` is empty for the group's internal entries.
    Applied { place: Place, data: Bytes },
    /// The member lagged too far: this state replaces everything applied so far.
    Restored { index: u64, state: Bytes },
    /// A new member needs the current state; pass it to `Node::compact`.
    StateWanted,
    /// The membership since the entry at this index; reported whenever it changes here.
    Members { index: u64, members: Members },
    /// `leader` is 0 when none is known. A leader is settled when it has applied everything that
    /// was decided before its term; only then its state is good for decisions and reads.
    Role { term: u64, leader: u64, settled: bool },
    /// A proposal has this place in the leader's log. It is decided when an entry with the same
    /// term is applied there, and lost when one of another term is.
    Accepted { number: u64, place: Place },
    /// Everything committed before the read was requested is applied here.
    Readable { number: u64 },
    /// A proposal, read or change was refused: this member is not the leader, is not settled, is
    /// overloaded, or is changing members.
    Refused { number: u64 },
}

/// Replication progress of a member, as the leader knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    pub id: u64,
    /// Decided entries that it is not known to have.
    pub behind: u64,
    /// It has replied within the last second.
    pub heard: bool,
}

/// The member has detected a corrupt history or an internal error. It must stop, because none of
/// its later output could be trusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broken(pub &'static str);

impl core::fmt::Display for Broken {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "this member's history does not fit its group's: {}", self.0)
    }
}

impl core::error::Error for Broken {}

impl From<Malformed> for Broken {
    fn from(_: Malformed) -> Self {
        Self("an entry is malformed")
    }
}

pub struct Node {
    settings: Settings,
    raw: RawNode<Log>,
    commands: Vec<Command>,
    /// Number of the newest turn of `raft` that has written anything, and of the newest that has
    /// written a vote or a state: more than entries, which a leader may speak of early.
    written: u64,
    written_firmly: u64,
    durable: u64,
    told_written: u64,
    told_members: u64,
    /// A state from a leader that is being written: in which turn, and its index.
    restoring: Option<(u64, u64)>,
    role: (u64, u64, bool),
    /// Reads that wait until their index is applied.
    reads: Vec<(u64, u64)>,
    ticks: u64,
    /// To whom log snapshots are on their way, and since when.
    snapshots: Vec<(u64, u64)>,
    broken: bool,
}

type Turn = Result<Vec<Command>, Broken>;

impl Node {
    /// Restores a member from its `records`, which are empty for a new one. It starts from the
    /// state of `base` and reapplies later committed entries.
    pub fn open<'a>(
        settings: Settings,
        records: impl IntoIterator<Item = &'a [u8]>,
    ) -> Result<Self, Broken> {
        let log = Log::load(&settings.founders, records)?;
        let config = Config {
            id: settings.id,
            election_tick: ELECTION_TICKS,
            heartbeat_tick: HEARTBEAT_TICKS,
            applied: log.base().get_metadata().index,
            max_size_per_msg: MESSAGE_BYTES_MAX,
            max_inflight_msgs: IN_FLIGHT_MAX,
            max_uncommitted_size: UNDECIDED_BYTES_MAX,
            check_quorum: true,
            pre_vote: true,
            // That an entry is decided goes to the others with the next one, or a tick later: a
            // message of its own each time would be half of all messages.
            skip_bcast_commit: true,
            ..Config::default()
        };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let raw = catch_unwind(AssertUnwindSafe(|| RawNode::new(&config, log, &logger)));
        let raw =
            raw.ok().and_then(Result::ok).ok_or(Broken("its records contradict each other"))?;
        let mut node = Self {
            settings,
            raw,
            commands: Vec::new(),
            written: 0,
            written_firmly: 0,
            durable: 0,
            told_written: 0,
            told_members: 0,
            restoring: None,
            role: (0, 0, false),
            reads: Vec::new(),
            ticks: 0,
            snapshots: Vec::new(),
            broken: false,
        };
        node.draw_election_timeout();
        Ok(node)
    }

    /// Progress of the members while this one leads.
    pub fn progress(&self) -> Vec<Progress> {
        let decided = self.raw.raft.raft_log.committed;
        let of = |(id, one): (&u64, &raft::Progress)| Progress {
            id: *id,
            behind: decided.saturating_sub(one.matched),
            heard: one.recent_active,
        };
        if self.leads() { self.raw.raft.prs().iter().map(of).collect() } else { Vec::new() }
    }

    /// Index and state of the log snapshot with which this member begins; no state yet at 1 or 0.
    pub fn base(&self) -> (u64, Bytes) {
        let base = self.raw.store().base();
        (base.get_metadata().index, base.data.clone())
    }

    /// Advances time by 100 ms.
    pub fn tick(&mut self) -> Turn {
        self.turn(|node| {
            node.ticks += 1;
            // A member whose disk lags can't promise anything to those who would elect it.
            if node.leads() || node.durable == node.written {
                node.raw.tick();
            }
            node.leave_joint_membership();
            node.give_up_snapshots();
            Ok(())
        })
    }

    /// Processes a frame of another member; frames of another group or version are ignored.
    pub fn receive(&mut self, frame: &[u8]) -> Turn {
        let Ok(message) = decode(self.settings.group, frame) else {
            return Ok(Vec::new());
        };
        let is_early_call =
            message.get_msg_type() == MessageType::MsgTimeoutNow && self.durable < self.written;
        if message.to != self.settings.id || is_early_call {
            return Ok(Vec::new());
        }
        self.turn(|node| {
            // An answer of somebody who no longer belongs to the group is an error that is none.
            let _ = node.raw.step(message);
            Ok(())
        })
    }

    /// Everything up to this number, which a report has named, is durable.
    pub fn durable(&mut self, number: u64) -> Turn {
        self.turn(|node| {
            node.durable = node.durable.max(number);
            node.raw.on_persist_ready(number);
            if let Some((since, index)) = node.restoring
                && since <= number
            {
                node.restoring = None;
                node.raw.advance_apply_to(index);
            }
            Ok(())
        })
    }

    /// Proposes `data`; the number comes back in `Accepted` or `Refused`.
    pub fn propose(&mut self, number: u64, data: &[u8]) -> Turn {
        self.turn(|node| {
            let fits = !data.is_empty() && data.len() <= PROPOSAL_BYTES_MAX;
            if fits && node.leads() && node.raw.propose(Vec::new(), data.to_vec()).is_ok() {
                node.accept(number);
            } else {
                node.refuse(number);
            }
            Ok(())
        })
    }

    /// Requests a linearizable read: `Readable` follows once all earlier commits are applied.
    pub fn read(&mut self, number: u64) -> Turn {
        self.turn(|node| {
            if node.leads() && node.raw.raft.commit_to_current_term() {
                node.raw.read_index(number.to_be_bytes().to_vec());
            } else {
                node.refuse(number);
            }
            Ok(())
        })
    }

    /// Changes the membership in one joint step. The leader must remain a voter: transfer
    /// leadership before removing it.
    pub fn change_members(&mut self, number: u64, voters: &[u64], learners: &[u64]) -> Turn {
        self.turn(|node| {
            let (_, present) = node.raw.store().present_members();
            let change = change_to(&present, voters, learners);
            let is_free = present.voters_outgoing.is_empty() && !node.raw.raft.has_pending_conf();
            let is_wanted = !change.get_changes().is_empty()
                && voters.contains(&node.settings.id)
                && learners.iter().all(|id| !voters.contains(id));
            let context = encode_change(&change);
            if node.leads()
                && is_free
                && is_wanted
                && node.raw.propose_conf_change(context, change).is_ok()
            {
                node.accept(number);
            } else {
                node.refuse(number);
            }
            Ok(())
        })
    }

    /// Transfers leadership to another voter, if it replies within an election timeout.
    pub fn transfer(&mut self, to: u64) -> Turn {
        self.turn(|node| {
            if node.leads() {
                node.raw.transfer_leader(to);
            }
            Ok(())
        })
    }

    /// Replaces older entries with the state after the applied entry at `index`.
    pub fn compact(&mut self, index: u64, state: &[u8]) -> Turn {
        self.turn(|node| {
            let is_applied = index <= node.raw.raft.raft_log.applied();
            if is_applied
                && state.len() <= STATE_BYTES_MAX
                && node.raw.mut_store().compact(index, state, node.settings.kept_entries)
            {
                node.commands.push(Command::Compact(node.raw.store().records()));
            }
            Ok(())
        })
    }

    /// `raft` ends with a panic when it finds that a majority's word was broken.
    fn turn(&mut self, event: impl FnOnce(&mut Self) -> Result<(), Broken>) -> Turn {
        if self.broken {
            return Err(Broken("it has failed earlier"));
        }
        let done = catch_unwind(AssertUnwindSafe(|| {
            event(self)?;
            while self.raw.has_ready() {
                self.draw_commands()?;
            }
            self.report_members();
            self.report_role();
            if self.raw.store().takes_snapshot_request() {
                self.report(Report::StateWanted, true);
            }
            // Last: its answer leads to news that must not overtake what is told here.
            self.report_written();
            self.draw_election_timeout();
            Ok(core::mem::take(&mut self.commands))
        }));
        let turn = done.unwrap_or(Err(Broken("see the panic's message")));
        self.broken = turn.is_err();
        turn
    }

    fn draw_commands(&mut self) -> Result<(), Broken> {
        let mut ready = self.raw.ready();
        let number = ready.number();
        self.write(&mut ready)?;
        for entry in ready.take_committed_entries() {
            self.apply(&entry)?;
        }
        for state in ready.take_read_states() {
            let context = state.request_ctx.as_slice().try_into().map_err(|_| Malformed)?;
            self.reads.push((state.index, u64::from_be_bytes(context)));
        }
        // A leader's entries may be on their way before its own disk has them (Ongaro, 10.2.1),
        // but nothing may be before the term in which it leads.
        let is_early = self.leads() && self.written_firmly <= self.durable;
        for message in ready.take_messages() {
            self.send(&message, is_early);
        }
        for message in ready.take_persisted_messages() {
            self.send(&message, false);
        }
        self.raw.advance_append_async(ready);
        if self.restoring.is_none() {
            self.raw.advance_apply();
        }
        self.answer_reads();
        if self.written != number && self.written == self.durable {
            self.raw.on_persist_ready(number);
        }
        Ok(())
    }

    /// Takes over what `raft` wants written, and has it written.
    fn write(&mut self, ready: &mut Ready) -> Result<(), Broken> {
        let number = ready.number();
        let entries = ready.take_entries();
        let log = self.raw.mut_store();
        let mut is_firm = false;
        if let Some(vote) = ready.hs() {
            is_firm = (vote.term, vote.vote) != (log.vote.term, log.vote.vote);
            log.vote = vote.clone();
        }
        if !ready.snapshot().is_empty() {
            let snapshot = ready.snapshot().clone();
            let (index, state) = (snapshot.get_metadata().index, snapshot.data.clone());
            log.restore(snapshot);
            log.append(entries)?;
            self.commands.push(Command::Compact(log.records()));
            self.restoring = Some((number, index));
            self.note_write(number, true);
            self.report(Report::Restored { index, state }, false);
        } else if is_firm || !entries.is_empty() {
            self.commands.push(Command::Persist(encode_turn(&log.vote, &entries)));
            log.append(entries)?;
            self.note_write(number, is_firm);
        }
        Ok(())
    }

    fn note_write(&mut self, number: u64, is_firm: bool) {
        self.written = number;
        if is_firm {
            self.written_firmly = number;
        }
    }

    fn apply(&mut self, entry: &Entry) -> Result<(), Broken> {
        let place = Place { index: entry.index, term: entry.term };
        if entry.get_entry_type() == EntryType::EntryNormal {
            self.report(Report::Applied { place, data: entry.data.clone() }, true);
            return Ok(());
        }
        self.report(Report::Applied { place, data: Bytes::new() }, true);
        let change = decode_change(&entry.context)?;
        let state = self.raw.apply_conf_change(&change);
        let state = state.map_err(|_| Broken("an impossible change of members was decided"))?;
        let is_voter = state.voters.contains(&self.settings.id);
        self.raw.mut_store().set_members(entry.index, state);
        if self.leads() && !is_voter {
            let term = self.raw.raft.term;
            self.raw.raft.become_follower(term, 0);
        }
        Ok(())
    }

    fn answer_reads(&mut self) {
        let applied = self.raw.raft.raft_log.applied();
        let leads = self.leads();
        for (index, number) in core::mem::take(&mut self.reads) {
            if !leads {
                self.report(Report::Refused { number }, true);
            } else if index <= applied {
                self.report(Report::Readable { number }, true);
            } else {
                self.reads.push((index, number));
            }
        }
    }

    fn send(&mut self, message: &Message, early: bool) {
        let Some((number, kind)) = kind_of(message) else {
            return;
        };
        if message.get_msg_type() == MessageType::MsgSnapshot {
            self.snapshots.push((message.to, self.ticks));
        }
        let frame = encode(self.settings.group, number, message);
        self.commands.push(Command::Send { to: message.to, kind, frame, early });
    }

    /// `raft` leaves a joint membership by itself only where the leader has seen it begin.
    fn leave_joint_membership(&mut self) {
        let (_, present) = self.raw.store().present_members();
        if self.leads() && !present.voters_outgoing.is_empty() && !self.raw.raft.has_pending_conf()
        {
            // Refused while the leader hands over; the next tick tries again.
            let _ = self.raw.propose_conf_change(Vec::new(), ConfChangeV2::default());
        }
    }

    /// `raft` sends nothing to a member until somebody says what has become of its log snapshot.
    fn give_up_snapshots(&mut self) {
        let (ticks, raw) = (self.ticks, &mut self.raw);
        self.snapshots.retain(|(to, since)| {
            let progress = raw.raft.prs().get(*to);
            let waits = progress.is_some_and(|one| one.state == ProgressState::Snapshot);
            let is_late = ticks - since > SNAPSHOT_TIMEOUT_TICKS;
            if waits && is_late {
                raw.report_snapshot(*to, SnapshotStatus::Failure);
            }
            waits && !is_late
        });
    }

    /// `raft` draws a time-out by chance whenever it resets one; this puts one in its place that
    /// follows from the settings, before the next event can meet it.
    fn draw_election_timeout(&mut self) {
        let Settings { id, seed, .. } = self.settings;
        // SplitMix64's finaliser.
        let term = self.raw.raft.term;
        let mut word = seed ^ id.rotate_left(32) ^ term.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        word ^= word >> 31;
        let ticks = ELECTION_TICKS + word as usize % ELECTION_TICKS;
        self.raw.raft.set_randomized_election_timeout(ticks);
    }

    fn report_written(&mut self) {
        if self.written > self.told_written {
            self.told_written = self.written;
            self.report(Report::Written { number: self.written }, false);
        }
    }

    fn report_members(&mut self) {
        let (since, members) = self.raw.store().present_members();
        if since != self.told_members {
            self.told_members = since;
            self.report(Report::Members { index: since, members: Members::from(&members) }, true);
        }
    }

    fn report_role(&mut self) {
        let raft = &self.raw.raft;
        let role = (raft.term, raft.leader_id, self.leads() && raft.apply_to_current_term());
        if role != self.role {
            self.role = role;
            let (term, leader, settled) = role;
            // A member alone leads at once, and would lead in the same term again after a crash.
            let is_early = self.written_firmly <= self.durable;
            self.report(Report::Role { term, leader, settled }, is_early);
        }
    }

    fn leads(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    fn report(&mut self, report: Report, early: bool) {
        self.commands.push(Command::Report { report, early });
    }

    fn accept(&mut self, number: u64) {
        let raft = &self.raw.raft;
        let place = Place { index: raft.raft_log.last_index(), term: raft.term };
        self.report(Report::Accepted { number, place }, true);
    }

    fn refuse(&mut self, number: u64) {
        self.report(Report::Refused { number }, true);
    }
}
