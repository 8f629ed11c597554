//! Handle of a runner's gossip member.

use std::sync::{Mutex, PoisonError};

use napi::Result;
use napi::bindgen_prelude::Buffer;
use napi_derive::napi;
use novacron_gossip::{Command, Node, Report, Settings};

use crate::convert::{small, whole};

/// See `GossipOptions` in runners/gossip/member.ts.
#[napi(object, use_nullable = true)]
pub struct NativeGossipOptions {
    pub id: f64,
    pub life: f64,
    pub known: Vec<f64>,
    pub seed: f64,
}

/// See `Command` in runners/group/engine-driver.ts.
#[napi(discriminant = "kind", discriminant_case = "kebab-case", object_from_js = false)]
pub enum NativeGossipCommand {
    Send { to: f64, message: Buffer },
    Report { report: NativeGossipReport },
}

/// See `GossipReport` in runners/gossip/member.ts.
#[napi(discriminant = "kind", discriminant_case = "kebab-case", object_from_js = false)]
pub enum NativeGossipReport {
    Up { id: f64 },
    Down { id: f64 },
}

/// Gossip member. Every event method returns the commands to execute.
#[napi]
pub struct NativeGossip {
    node: Mutex<Node>,
}

#[napi]
impl NativeGossip {
    #[napi(factory)]
    pub fn open(options: NativeGossipOptions) -> Result<Self> {
        let known: Vec<u32> =
            options.known.iter().map(|id| small(*id, "known")).collect::<Result<_>>()?;
        let settings = Settings {
            id: small(options.id, "id")?,
            life: small(options.life, "life")?,
            known,
            seed: whole(options.seed, "seed")?,
        };
        Ok(Self { node: Mutex::new(Node::new(settings)) })
    }

    fn turn(&self, event: impl FnOnce(&mut Node) -> Vec<Command>) -> Vec<NativeGossipCommand> {
        let mut node = self.node.lock().unwrap_or_else(PoisonError::into_inner);
        event(&mut node).into_iter().map(NativeGossipCommand::from).collect()
    }

    #[napi]
    pub fn tick(&self, now_ms: f64) -> Result<Vec<NativeGossipCommand>> {
        let now_ms = whole(now_ms, "nowMs")?;
        Ok(self.turn(|node| node.tick(now_ms)))
    }

    #[napi]
    pub fn receive(&self, now_ms: f64, datagram: &[u8]) -> Result<Vec<NativeGossipCommand>> {
        let now_ms = whole(now_ms, "nowMs")?;
        Ok(self.turn(|node| node.receive(now_ms, datagram)))
    }
}

impl From<Command> for NativeGossipCommand {
    fn from(command: Command) -> Self {
        match command {
            Command::Send { to, datagram } => {
                Self::Send { to: to.into(), message: datagram.into() }
            }
            Command::Report(Report::Up(id)) => {
                Self::Report { report: NativeGossipReport::Up { id: id.into() } }
            }
            Command::Report(Report::Down(id)) => {
                Self::Report { report: NativeGossipReport::Down { id: id.into() } }
            }
        }
    }
}
