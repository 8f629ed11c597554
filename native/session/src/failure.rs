//! Session failures, with codes from the project's failure list.

use std::fmt;
use std::io::ErrorKind;

use novacron_disk::GateError;
use novacron_fabric::FabricError;
use novacron_guest_memory::MemoryError;
use novacron_transport::{LaneError, LinkError};

/// A code of contracts/failures.ts that a session can end with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureCode {
    InputInvalid,
    LinkLost,
    LinkRefused,
    SessionLost,
    EngineTracking,
    EngineFailed,
    MigrationDigest,
    MigrationCancelled,
    DiskMirror,
    /// The memory file system of the target is full.
    PreflightMemory,
    OwnershipRefused,
    VmmTimeout,
    Internal,
}

impl FailureCode {
    /// The code as spelled in contracts/failures.ts.
    pub fn name(self) -> &'static str {
        match self {
            Self::InputInvalid => "input/invalid",
            Self::LinkLost => "link/lost",
            Self::LinkRefused => "link/refused",
            Self::SessionLost => "runner/session-lost",
            Self::EngineTracking => "engine/tracking",
            Self::EngineFailed => "engine/failed",
            Self::MigrationDigest => "migration/digest",
            Self::MigrationCancelled => "migration/cancelled",
            Self::DiskMirror => "disk/mirror",
            Self::PreflightMemory => "preflight/memory",
            Self::OwnershipRefused => "ownership/refused",
            Self::VmmTimeout => "vmm/timeout",
            Self::Internal => "internal",
        }
    }
}

/// A failure code with its detail; every waiter gets a copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub code: FailureCode,
    pub detail: String,
}

impl Failure {
    pub fn new(code: FailureCode, detail: impl Into<String>) -> Self {
        Self { code, detail: detail.into() }
    }

    /// QEMU's stream broke and cannot be resumed; a new attempt may succeed.
    pub(crate) fn stream_broke(why: &str) -> Self {
        Self::new(FailureCode::SessionLost, format!("QEMU's stream broke: {why}"))
    }

    /// The session was closed or aborted before it produced a result.
    pub(crate) fn cancelled() -> Self {
        Self::new(FailureCode::MigrationCancelled, "the session was ended")
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code.name(), self.detail)
    }
}

impl std::error::Error for Failure {}

impl From<MemoryError> for Failure {
    fn from(error: MemoryError) -> Self {
        let code = match &error {
            MemoryError::System { source, .. } if source.kind() == ErrorKind::StorageFull => {
                FailureCode::PreflightMemory
            }
            MemoryError::System { .. } => FailureCode::EngineFailed,
            _ => FailureCode::EngineTracking,
        };
        Self::new(code, error.to_string())
    }
}

/// The path's fault, whatever it is: lanes go on without it.
impl From<FabricError> for Failure {
    fn from(error: FabricError) -> Self {
        Self::new(FailureCode::LinkLost, error.to_string())
    }
}

impl From<GateError> for Failure {
    fn from(error: GateError) -> Self {
        Self::new(FailureCode::DiskMirror, error.to_string())
    }
}

impl From<LaneError> for Failure {
    fn from(error: LaneError) -> Self {
        Self::new(FailureCode::LinkLost, error.to_string())
    }
}

impl From<LinkError> for Failure {
    fn from(error: LinkError) -> Self {
        let refused = is_refusal(&error);
        let code = if refused { FailureCode::LinkRefused } else { FailureCode::LinkLost };
        Self::new(code, error.to_string())
    }
}

/// True if retrying is pointless: the problem is the peer or its certificate, not the path.
pub(crate) fn is_refusal(error: &LinkError) -> bool {
    matches!(error, LinkError::Refused(_) | LinkError::Credentials(_))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_memory_file_system_is_told_from_other_errors() {
        // ENOSPC, EIO.
        for (number, code) in [(28, "preflight/memory"), (5, "engine/failed")] {
            let source = std::io::Error::from_raw_os_error(number);
            let failure = Failure::from(MemoryError::System { what: "writing", source });
            assert_eq!(failure.code.name(), code);
        }
    }
}
