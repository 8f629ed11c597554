//! Errors of an open lane, and of opening one.

use std::error::Error;
use std::fmt;
use std::io;

/// Failure of a read or write on an open lane. Only a read's `Deadline` leaves the lane usable.
#[derive(Debug)]
pub enum LaneError {
    /// `shutdown` was called on this side, or the half was finished before.
    Closed,
    /// The stream ended without an orderly close: a cut link, a dead process, or an attacker.
    Truncated,
    /// The deadline of this half passed. A read may be repeated; a write leaves the lane unusable
    /// for writing, because part of the bytes may have left.
    Deadline,
    /// The peer sent bytes that are not of this protocol, or were changed on the way.
    Protocol(&'static str),
    /// The peer ended the connection with a TLS alert of this number (RFC 8446, section 6).
    Alert(u8),
    /// An operating system error, including a reset or timed-out connection.
    Io(io::Error),
}

impl fmt::Display for LaneError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Closed => f.write_str("the lane was shut down on this side"),
            Self::Truncated => f.write_str("the connection ended without an orderly close"),
            Self::Deadline => f.write_str("the deadline of the lane passed"),
            Self::Protocol(what) => write!(f, "the peer broke the protocol: {what}"),
            Self::Alert(number) => write!(f, "the peer ended the lane with TLS alert {number}"),
            Self::Io(cause) => write!(f, "the socket failed: {cause}"),
        }
    }
}

impl Error for LaneError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::Io(cause) => Some(cause),
            _ => None,
        }
    }
}

impl From<LaneError> for io::Error {
    fn from(error: LaneError) -> Self {
        let kind = match &error {
            LaneError::Io(cause) => cause.kind(),
            LaneError::Closed => io::ErrorKind::ConnectionAborted,
            LaneError::Truncated => io::ErrorKind::UnexpectedEof,
            LaneError::Deadline => io::ErrorKind::TimedOut,
            LaneError::Protocol(_) => io::ErrorKind::InvalidData,
            LaneError::Alert(_) => io::ErrorKind::ConnectionReset,
        };
        Self::new(kind, error)
    }
}

/// Failure to open or accept a lane.
#[derive(Debug)]
pub enum LinkError {
    /// The peer is unreachable, or the connection broke before authentication completed.
    Unreachable(io::Error),
    /// The time-out passed before the lane was usable.
    Deadline,
    /// One side refused the other; the text gives the reason (certificate, role, revocation, plain
    /// text).
    Refused(String),
    /// Our own certificate, key, CA or revocation list can't be used.
    Credentials(String),
    /// The hello is longer than [`crate::HELLO_BYTES_MAX`].
    HelloTooLong(usize),
    /// The listener was closed.
    Closed,
}

impl fmt::Display for LinkError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreachable(cause) => write!(f, "the peer can't be reached: {cause}"),
            Self::Deadline => f.write_str("the peer did not answer in time"),
            Self::Refused(why) => write!(f, "the connection was refused: {why}"),
            Self::Credentials(why) => write!(f, "the TLS credentials can't be used: {why}"),
            Self::HelloTooLong(bytes) => write!(f, "a hello of {bytes} bytes is too long"),
            Self::Closed => f.write_str("the listener was closed"),
        }
    }
}

impl Error for LinkError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::Unreachable(cause) => Some(cause),
            _ => None,
        }
    }
}

impl LinkError {
    /// Converts a lane error that occurred while the lane was being opened.
    pub(crate) fn from_lane(error: LaneError) -> Self {
        match error {
            LaneError::Closed => Self::Closed,
            LaneError::Deadline => Self::Deadline,
            LaneError::Io(cause) => Self::Unreachable(cause),
            // A process that is killed ends like this; one that refuses says so by an alert.
            LaneError::Truncated => Self::Unreachable(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                "the peer ended the connection during the handshake",
            )),
            other @ (LaneError::Protocol(_) | LaneError::Alert(_)) => {
                Self::Refused(other.to_string())
            }
        }
    }
}
