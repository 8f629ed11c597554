//! Errors of the RDMA fabric.

use std::io;

/// One failure of this crate.
#[derive(Debug)]
pub enum FabricError {
    /// libfabric can't be loaded, or has no such provider for this host.
    Unavailable(String),
    /// libfabric refused a step, or a write failed.
    Call { what: &'static str, reason: String },
    /// Memory could not be mapped.
    Memory(io::Error),
    /// Nothing was delivered for too long.
    TimedOut,
    /// The caller cancelled the wait.
    Unwanted,
}

impl std::fmt::Display for FabricError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Unavailable(text) => write!(f, "RDMA is not available: {text}"),
            Self::Call { what, reason } => write!(f, "{what}: {reason}"),
            Self::Memory(error) => write!(f, "mapping guest memory: {error}"),
            Self::TimedOut => f.write_str("writes were not delivered in time"),
            Self::Unwanted => f.write_str("the writes were cancelled"),
        }
    }
}

impl std::error::Error for FabricError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Memory(error) => Some(error),
            _ => None,
        }
    }
}
