//! One member of a Raft group as a pure state machine: events in (time, frames, requests, completed
//! writes), commands out (write, send, report). The caller supplies clock, disk, network and
//! randomness, in a simulation as in a runner.
//!
//! The protocol is the `raft` crate's (Ongaro 2014, with pre-vote, check-quorum, learners and joint
//! consensus). This crate adds what `raft` leaves to its users: the log, its disk and wire formats,
//! and a safe order of commands.

mod coding;
mod frame;
mod log;
mod members;
mod node;
mod record;

pub use coding::Malformed;
pub use frame::{PROPOSAL_BYTES_MAX, STATE_BYTES_MAX};
pub use members::Members;
pub use node::{Broken, Command, Node, Progress, Report, Settings};
pub use record::{Entries, Place, entries_of};
