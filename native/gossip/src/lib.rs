//! Gossip membership of runners as a pure state machine: events in (time, datagrams), commands out
//! (send, report). The caller supplies clock, socket and randomness, in a simulation as in a
//! runner.
//!
//! The protocol is the `foca` crate's (SWIM, Das et al. 2002, with suspicion, incarnations and
//! piggybacked updates). This crate adds the wire format and joining; the caller signs the
//! datagrams. Reports are hints: they arrive late, and a lying runner can falsify them. They must
//! never be the reason for taking over a VM.

mod codec;
mod node;
mod runner;

pub use node::{Command, Node, Report, Settings};
