//! Errors of the NBD gate.

use std::error::Error;
use std::fmt;
use std::io;

/// Failures of [`crate::NbdGate`].
#[derive(Debug)]
pub enum GateError {
    /// The bytes are not NBD, or use a feature that the gate does not support; the connection ends.
    Protocol(&'static str),
    /// The writer's epoch is lower than the gate's.
    Fenced {
        writer: u64,
        gate: u64,
    },
    /// A write arrived on a read-only connection.
    ReadsOnly,
    /// The operation timed out; it may still complete.
    Deadline,
    /// The server does not have that export, or not yet.
    NoExport,
    /// No usable connection to the server exists.
    NotConnected,
    /// The server answered a flush with this error number.
    FlushFailed(u32),
    /// The gate was closed.
    Closed,
    Io(io::Error),
}

impl fmt::Display for GateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Protocol(what) => write!(f, "NBD protocol error: {what}"),
            Self::Fenced { writer, gate } => {
                write!(f, "write with stale epoch {writer} refused: the gate is at epoch {gate}")
            }
            Self::ReadsOnly => f.write_str("write refused on a read-only connection"),
            Self::Deadline => f.write_str("timed out"),
            Self::NoExport => f.write_str("the NBD server has no such export"),
            Self::NotConnected => f.write_str("no connection to the NBD server"),
            Self::FlushFailed(code) => {
                let cause = io::Error::from_raw_os_error(*code as i32);
                write!(f, "the NBD server could not flush: {cause}")
            }
            Self::Closed => f.write_str("the gate was closed"),
            Self::Io(cause) => write!(f, "{cause}"),
        }
    }
}

impl Error for GateError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::Io(cause) => Some(cause),
            _ => None,
        }
    }
}

impl From<io::Error> for GateError {
    fn from(cause: io::Error) -> Self {
        Self::Io(cause)
    }
}
