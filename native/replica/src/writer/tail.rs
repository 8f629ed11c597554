//! The writer's place in the log.

use std::time::{Duration, SystemTime};

use serde_json::{Value, json};

use super::upkeep::Upkeep;
use crate::branch::Branch;
use crate::error::{DAMAGED, Result, fail};
use crate::format::Head;
use crate::format::object::Body;

/// After this pause the writer lists the log, because maintenance may have freed the next sequence
/// number that a later writer had taken. Maintenance keeps objects for five minutes at least.
const RELIST_AFTER: Duration = Duration::from_mins(1);

pub(super) struct Tail {
    branch: Branch,
    upkeep: Upkeep,
    pub(super) sequence: u64,
    pub(super) head: Head,
    pub(super) appended_at: SystemTime,
    /// The next object, until the store has answered. Only these bytes may take its number.
    pending: Option<(Head, Vec<u8>)>,
    /// The outcome that has ended this writer.
    pub(super) lost: Option<Value>,
}

pub(super) fn lost_to(other: &Head) -> Value {
    match &other.seal {
        Some(seal) => json!({ "outcome": "sealed", "seal": seal }),
        None => json!({ "outcome": "superseded", "epoch": other.epoch }),
    }
}

impl Tail {
    pub(super) fn new(branch: Branch, upkeep: Upkeep, sequence: u64, head: Head) -> Self {
        upkeep.follow(sequence);
        let appended_at = SystemTime::now();
        Self { branch, upkeep, sequence, head, appended_at, pending: None, lost: None }
    }

    /// Sends the pending object, if there is one.
    pub(super) fn settle(&mut self) -> Result<()> {
        let Some((head, object)) = &self.pending else { return Ok(()) };
        let (branch, mut other) = (&self.branch, None);
        if !self.appended_at.elapsed().is_ok_and(|pause| pause < RELIST_AFTER) {
            let Some((sequence, last)) = branch.head(&branch.log(self.sequence)?)? else {
                return fail(DAMAGED, format!("{} is missing", branch.path(self.sequence)));
            };
            // A seal may also stand in the place of a corrupt object that an operator has deleted.
            let is_own = last.id == head.id || last.id == self.head.id;
            other = (sequence >= self.sequence && !is_own).then_some(last);
        }
        if other.is_none() {
            other = branch.append(self.sequence + 1, &head.id, object.clone())?;
        }
        if let Some(other) = other {
            self.lost = Some(lost_to(&other));
        } else {
            (self.sequence, self.head) = (self.sequence + 1, head.clone());
            self.appended_at = SystemTime::now();
            self.upkeep.follow(self.sequence);
        }
        self.pending = None;
        Ok(())
    }

    /// Makes an object pending; none may be yet. After an error the caller must keep its draft,
    /// or later points would lack those blocks.
    pub(super) fn stage(&mut self, head: Head, body: &Body) -> Result<()> {
        if self.lost.is_none() {
            let path = self.branch.path(self.sequence + 1);
            let object = self.branch.repository.sealed(&path, &head, body)?;
            self.pending = Some((head, object));
        }
        Ok(())
    }

    /// `Appended` of contracts/recovery/repository.ts.
    pub(super) fn outcome(&self) -> Value {
        self.lost.clone().unwrap_or(json!({ "outcome": "accepted", "sequence": self.sequence }))
    }
}
