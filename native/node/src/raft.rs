//! The handle of one member of a Raft group.

use std::sync::{Mutex, PoisonError};

use napi::Result;
use napi::bindgen_prelude::Buffer;
use napi_derive::napi;
use novacron_raft::{Broken, Command, Node, Place, Progress, Report, Settings, entries_of};
use novacron_session::{Failure, FailureCode};

use crate::convert::{invalid, small, to_error, whole};

/// See `RaftOptions` in runners/group/raft/member.ts.
#[napi(object, use_nullable = true)]
pub struct NativeRaftOptions {
    pub id: f64,
    pub group: f64,
    pub founders: Vec<f64>,
    pub seed: f64,
    pub kept_entry_count: f64,
}

/// A frame for another member; `kind` is for logs.
#[napi(object, use_nullable = true, object_from_js = false)]
pub struct NativeRaftMessage {
    pub kind: String,
    pub frame: Buffer,
}

/// See `Command` in runners/group/engine-driver.ts.
#[napi(discriminant = "kind", discriminant_case = "kebab-case", object_from_js = false)]
pub enum NativeRaftCommand {
    Persist { entry: Buffer },
    Compact { entries: Vec<Buffer> },
    Send { to: f64, message: NativeRaftMessage, is_early: bool },
    Report { report: NativeRaftReport, is_early: bool },
}

/// See `RaftReport` in runners/group/raft/member.ts.
#[napi(discriminant = "kind", discriminant_case = "kebab-case", object_from_js = false)]
pub enum NativeRaftReport {
    Written { number: f64 },
    Applied { index: f64, term: f64, data: Buffer },
    Restored { index: f64, state: Buffer },
    StateWanted,
    Members { index: f64, voters: Vec<f64>, learners: Vec<f64>, leaving: Vec<f64> },
    Role { term: f64, leader: f64, is_settled: bool },
    Accepted { number: f64, index: f64, term: f64 },
    Readable { number: f64 },
    Refused { number: f64 },
}

#[napi(object, use_nullable = true, object_from_js = false)]
pub struct NativeRaftState {
    pub index: f64,
    pub state: Buffer,
}

/// See `RaftProgress` in runners/group/raft/member.ts.
#[napi(object, use_nullable = true, object_from_js = false)]
pub struct NativeRaftProgress {
    pub id: f64,
    pub behind: f64,
    pub is_heard: bool,
}

/// A log entry without its data; `digest` distinguishes entries.
#[napi(object, use_nullable = true, object_from_js = false)]
pub struct NativeRaftEntry {
    pub index: f64,
    pub term: f64,
    pub digest: f64,
}

/// Effect of a durable record on the log. With `start`, all earlier entries are dropped and the
/// next ones follow that position; `entries` replace all from their first index on.
#[napi(object, use_nullable = true, object_from_js = false)]
pub struct NativeRaftEntries {
    pub start: Option<NativeRaftEntry>,
    pub entries: Vec<NativeRaftEntry>,
}

/// Raft member. Every event method returns the commands to execute; after an error the member must
/// stop.
#[napi]
pub struct NativeRaft {
    node: Mutex<Node>,
}

#[napi]
impl NativeRaft {
    /// Restores a member from the records it wrote, in order.
    #[napi(factory)]
    pub fn open(options: NativeRaftOptions, entries: Vec<Buffer>) -> Result<Self> {
        let settings = Settings {
            id: whole(options.id, "id")?,
            group: small(options.group, "group")?,
            founders: wholes(&options.founders, "founders")?,
            seed: whole(options.seed, "seed")?,
            kept_entries: whole(options.kept_entry_count, "keptEntryCount")?,
        };
        if settings.id == 0 {
            return Err(invalid("members are numbered from 1"));
        }
        let node = Node::open(settings, entries.iter().map(AsRef::as_ref)).map_err(ended)?;
        Ok(Self { node: Mutex::new(node) })
    }

    fn turn(
        &self,
        event: impl FnOnce(&mut Node) -> std::result::Result<Vec<Command>, Broken>,
    ) -> Result<Vec<NativeRaftCommand>> {
        let mut node = self.node.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(event(&mut node).map_err(ended)?.into_iter().map(NativeRaftCommand::from).collect())
    }

    /// The state with which the member begins.
    #[napi(getter)]
    pub fn base(&self) -> NativeRaftState {
        let (index, state) = self.node.lock().unwrap_or_else(PoisonError::into_inner).base();
        NativeRaftState { index: index as f64, state: state.to_vec().into() }
    }

    /// Progress of all members while this one leads; empty otherwise.
    #[napi(getter)]
    pub fn progress(&self) -> Vec<NativeRaftProgress> {
        let node = self.node.lock().unwrap_or_else(PoisonError::into_inner);
        let of = |one: Progress| NativeRaftProgress {
            id: one.id as f64,
            behind: one.behind as f64,
            is_heard: one.heard,
        };
        node.progress().into_iter().map(of).collect()
    }

    #[napi]
    pub fn tick(&self) -> Result<Vec<NativeRaftCommand>> {
        self.turn(Node::tick)
    }

    #[napi]
    pub fn receive(&self, frame: &[u8]) -> Result<Vec<NativeRaftCommand>> {
        self.turn(|node| node.receive(frame))
    }

    #[napi]
    pub fn durable(&self, number: f64) -> Result<Vec<NativeRaftCommand>> {
        let number = whole(number, "number")?;
        self.turn(|node| node.durable(number))
    }

    #[napi]
    pub fn propose(&self, number: f64, data: &[u8]) -> Result<Vec<NativeRaftCommand>> {
        let number = whole(number, "number")?;
        self.turn(|node| node.propose(number, data))
    }

    #[napi]
    pub fn read(&self, number: f64) -> Result<Vec<NativeRaftCommand>> {
        let number = whole(number, "number")?;
        self.turn(|node| node.read(number))
    }

    #[napi]
    pub fn change_members(
        &self,
        number: f64,
        voters: Vec<f64>,
        learners: Vec<f64>,
    ) -> Result<Vec<NativeRaftCommand>> {
        let number = whole(number, "number")?;
        let (voters, learners) = (wholes(&voters, "voters")?, wholes(&learners, "learners")?);
        self.turn(|node| node.change_members(number, &voters, &learners))
    }

    #[napi]
    pub fn transfer(&self, to: f64) -> Result<Vec<NativeRaftCommand>> {
        let to = whole(to, "to")?;
        self.turn(|node| node.transfer(to))
    }

    #[napi]
    pub fn compact(&self, index: f64, state: &[u8]) -> Result<Vec<NativeRaftCommand>> {
        let index = whole(index, "index")?;
        self.turn(|node| node.compact(index, state))
    }
}

/// Decodes a durable record's effect on the log, for checks and diagnostics.
#[napi]
pub fn raft_entries_of(record: &[u8]) -> Result<NativeRaftEntries> {
    let known = entries_of(record).map_err(|error| invalid(&error.to_string()))?;
    let entries = known.entries.into_iter().map(|(place, digest)| entry_at(place, digest));
    let start = known.start.map(|place| entry_at(place, 0));
    Ok(NativeRaftEntries { start, entries: entries.collect() })
}

fn entry_at(place: Place, digest: u32) -> NativeRaftEntry {
    NativeRaftEntry { index: place.index as f64, term: place.term as f64, digest: digest.into() }
}

fn wholes(values: &[f64], what: &str) -> Result<Vec<u64>> {
    values.iter().map(|value| whole(*value, what)).collect()
}

fn floats(values: &[u64]) -> Vec<f64> {
    values.iter().map(|value| *value as f64).collect()
}

fn ended(broken: Broken) -> napi::Error {
    to_error(&Failure::new(FailureCode::Internal, broken.to_string()))
}

impl From<Command> for NativeRaftCommand {
    fn from(command: Command) -> Self {
        match command {
            Command::Persist(record) => Self::Persist { entry: record.into() },
            Command::Compact(records) => {
                Self::Compact { entries: records.into_iter().map(Buffer::from).collect() }
            }
            Command::Send { to, kind, frame, early } => {
                let message = NativeRaftMessage { kind: kind.into(), frame: frame.into() };
                Self::Send { to: to as f64, message, is_early: early }
            }
            Command::Report { report, early } => {
                Self::Report { report: report.into(), is_early: early }
            }
        }
    }
}

impl From<Report> for NativeRaftReport {
    fn from(report: Report) -> Self {
        match report {
            Report::Written { number } => Self::Written { number: number as f64 },
            Report::Applied { place, data } => Self::Applied {
                index: place.index as f64,
                term: place.term as f64,
                data: data.to_vec().into(),
            },
            Report::Restored { index, state } => {
                Self::Restored { index: index as f64, state: state.to_vec().into() }
            }
            Report::StateWanted => Self::StateWanted,
            Report::Members { index, members } => Self::Members {
                index: index as f64,
                voters: floats(&members.voters),
                learners: floats(&members.learners),
                leaving: floats(&members.leaving),
            },
            Report::Role { term, leader, settled } => {
                Self::Role { term: term as f64, leader: leader as f64, is_settled: settled }
            }
            Report::Accepted { number, place } => Self::Accepted {
                number: number as f64,
                index: place.index as f64,
                term: place.term as f64,
            },
            Report::Readable { number } => Self::Readable { number: number as f64 },
            Report::Refused { number } => Self::Refused { number: number as f64 },
        }
    }
}
