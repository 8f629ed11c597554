//! The lease of one VMM as a state machine: an event and a time in, an action out.
//!
//! A lease counts from when its renewal was sent, not from when it arrived, and a renewal never
//! shortens it. After expiry the VMM stays paused until an explicit resume whose ledger query was
//! sent after the pause began. VMs without automatic failover are never paused. Ownership is not
//! decided here: the runner reads it from the ledger.

/// Whether lease expiry pauses this VM.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failover {
    None,
    Automatic,
}

/// Longest accepted lease: five times the ledger's. A longer one indicates wrong units.
pub const TTL_MS_MAX: u64 = 60_000;

/// Lease term in a renewal or a resume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grant {
    pub ttl_ms: u64,
    /// `CLOCK_BOOTTIME` of this host when the ledger was asked.
    pub sent_at_ms: u64,
}

/// Action to apply to the VMM now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Nothing,
    Stop,
    Continue,
}

/// Reason why a grant was refused; the text is for the runner's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    TtlOutOfRange,
    SentInTheFuture,
    AlreadyOver,
    NotPaused,
    Paused,
    SentBeforeThePause,
}

impl Refusal {
    pub fn reason(self) -> &'static str {
        match self {
            Self::TtlOutOfRange => "ttlMs must be 1 to 60000",
            Self::SentInTheFuture => "sentAtBoottimeMs lies in the future",
            Self::AlreadyOver => "the lease has already expired",
            Self::NotPaused => "the VMM is not paused by its lease",
            Self::Paused => "the lease expired and the VMM is paused until a resume command",
            Self::SentBeforeThePause => "the ledger was queried before the pause began",
        }
    }
}

/// Lease of one VMM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    failover: Failover,
    /// `None` until the first grant: an incoming VMM has no lease yet, and must load.
    ends_at_ms: Option<u64>,
    paused_at_ms: Option<u64>,
}

impl Lease {
    pub fn new(failover: Failover, ends_at_ms: Option<u64>) -> Self {
        Self { failover, ends_at_ms, paused_at_ms: None }
    }

    pub fn failover(&self) -> Failover {
        self.failover
    }

    pub fn ends_at_ms(&self) -> Option<u64> {
        self.ends_at_ms
    }

    pub fn paused_at_ms(&self) -> Option<u64> {
        self.paused_at_ms
    }

    /// Time of the next `tick`: the expiry of a lease that can pause the VMM.
    pub fn wakes_at_ms(&self) -> Option<u64> {
        match (self.failover, self.paused_at_ms) {
            (Failover::Automatic, None) => self.ends_at_ms,
            _ => None,
        }
    }

    /// Advances time.
    pub fn tick(&mut self, now_ms: u64) -> Action {
        match self.wakes_at_ms() {
            Some(end) if now_ms >= end => {
                self.paused_at_ms = Some(now_ms);
                Action::Stop
            }
            _ => Action::Nothing,
        }
    }

    /// Applies a renewal. It does not revive an expired lease, so the action may be `Stop`.
    pub fn renew(&mut self, grant: Grant, now_ms: u64) -> (Action, Result<(), Refusal>) {
        let action = self.tick(now_ms);
        if self.paused_at_ms.is_some() {
            return (action, Err(Refusal::Paused));
        }
        let taken = grant.end(now_ms).map(|end| {
            self.ends_at_ms = Some(self.ends_at_ms.map_or(end, |present| present.max(end)));
        });
        (action, taken)
    }

    /// Resumes the VMM after the runner has confirmed, since the pause began, that this host still
    /// owns the VM.
    pub fn resume(&mut self, grant: Grant, now_ms: u64) -> (Action, Result<(), Refusal>) {
        let action = self.tick(now_ms);
        let Some(paused_at_ms) = self.paused_at_ms else {
            return (action, Err(Refusal::NotPaused));
        };
        if grant.sent_at_ms < paused_at_ms {
            return (action, Err(Refusal::SentBeforeThePause));
        }
        match grant.end(now_ms) {
            Err(refusal) => (action, Err(refusal)),
            Ok(end) => {
                self.ends_at_ms = Some(end);
                self.paused_at_ms = None;
                // A pause decided by this very call has not reached the VMM: nothing to undo.
                let action =
                    if action == Action::Stop { Action::Nothing } else { Action::Continue };
                (action, Ok(()))
            }
        }
    }
}

impl Grant {
    /// When it ends, if it can be believed and is not over.
    fn end(self, now_ms: u64) -> Result<u64, Refusal> {
        if !(1..=TTL_MS_MAX).contains(&self.ttl_ms) {
            Err(Refusal::TtlOutOfRange)
        } else if self.sent_at_ms > now_ms {
            Err(Refusal::SentInTheFuture)
        } else if self.sent_at_ms + self.ttl_ms <= now_ms {
            Err(Refusal::AlreadyOver)
        } else {
            Ok(self.sent_at_ms + self.ttl_ms)
        }
    }
}
