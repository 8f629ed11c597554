//! Transport-independent interfaces: link, listener and lane.
//!
//! A lane is one ordered byte stream in each direction. Its two halves belong to two threads and
//! never wait for each other; a third handle shuts the lane down from any thread. Memory is
//! bounded: a writer waits for the link, and no queue grows without limit.

use crate::{LaneError, LinkError, PeerIdentity};
use novacron_core::path_mode::Rules;
use std::io::{self, Read, Write};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Longest hello: a migration id, an epoch, a lane number and a secret fit many times over, and a
/// listener keeps this much for each peer that has not been accepted yet.
pub const HELLO_BYTES_MAX: usize = 4096;

/// A connector to one peer, which opens any number of lanes.
pub trait Link: Send + Sync {
    /// Opens a lane and sends `hello`; returns once the peer has authenticated us and received it.
    /// Fails with `Deadline` after `timeout`, all steps together.
    fn open(&self, hello: &[u8], timeout: Duration) -> Result<Lane, LinkError>;
}

/// Accepts lanes from peers.
pub trait Listener: Send + Sync {
    /// Waits for the next authenticated lane; peers that fail never get here and delay nobody.
    /// `Deadline` after `timeout`, `Closed` once `close` was called. Callable from many threads.
    fn accept(&self, timeout: Duration) -> Result<Incoming, LinkError>;
    /// Ends every `accept` and stops listening; accepted lanes stay open.
    fn close(&self);
}

/// A lane that a peer has opened.
#[derive(Debug)]
pub struct Incoming {
    pub lane: Lane,
    /// The peer's identity, from its certificate.
    pub identity: PeerIdentity,
    /// The peer's hello, not yet validated.
    pub hello: Vec<u8>,
}

/// An open lane; take it apart to give its halves to two threads.
#[derive(Debug)]
pub struct Lane {
    pub reader: LaneReader,
    pub writer: LaneWriter,
    pub control: LaneControl,
}

impl Lane {
    /// Puts the parts of an implementation together.
    pub fn new(
        reader: Box<dyn ReadHalf>,
        writer: Box<dyn WriteHalf>,
        control: Arc<dyn WireControl>,
    ) -> Self {
        Self {
            reader: LaneReader(reader),
            writer: LaneWriter(writer),
            control: LaneControl(control),
        }
    }
}

/// Reading interface that a transport implements.
pub trait ReadHalf: Send {
    /// Reads at least one byte; 0 only after the peer finished its side properly (or for an empty
    /// buffer). Large buffers are filled with what is at hand, without waiting for more.
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, LaneError>;
    /// Reads after this instant fail with `Deadline`; `None` waits for ever.
    fn set_deadline(&mut self, deadline: Option<Instant>);
}

/// Writing interface that a transport implements.
pub trait WriteHalf: Send {
    /// Takes all bytes, waiting for the link where needed. They may stay in this half until
    /// `flush`; buffers of 64 KiB and more are the efficient way.
    fn write_all(&mut self, bytes: &[u8]) -> Result<(), LaneError>;
    /// Hands everything written so far to the operating system.
    fn flush(&mut self) -> Result<(), LaneError>;
    /// Flushes and closes in order, so the peer reads to the end without an error. Nothing can be
    /// written afterwards; a half dropped without this appears truncated to the peer.
    fn finish(&mut self) -> Result<(), LaneError>;
    /// Writes after this instant fail with `Deadline`; `None` waits for ever.
    fn set_deadline(&mut self, deadline: Option<Instant>);
    /// How long writes have waited for room on the link so far.
    fn waited(&self) -> Duration;
    /// Total time during which the link had bytes to carry, excluding time in which the peer
    /// accepted none. A link that is sometimes idle is not the bottleneck. `None` if unknown.
    fn link_was_busy(&self) -> Option<Duration> {
        None
    }
}

/// Reason for a lane's number of connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathKind {
    /// One connection fills it.
    Short,
    /// Other settings are being tried for a moment.
    Trial,
    /// Measured: the path limits each connection, and several carry more.
    FlowLimited,
    /// Measured: it carries more with another congestion control than the lane began with.
    FasterWithCubic,
    FasterWithBbr,
    /// Long path with BBR: one connection fills it, regardless of loss.
    LongWithBbr,
    /// Long path without BBR: each loss halves a connection's rate for long, so several do better.
    LongWithoutBbr,
}

impl PathKind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Short => "short-path",
            Self::Trial => "trial",
            Self::FlowLimited => "flow-limit",
            Self::FasterWithCubic => "cubic-faster",
            Self::FasterWithBbr => "bbr-faster",
            Self::LongWithBbr => "bbr",
            Self::LongWithoutBbr => "no-bbr",
        }
    }
}

/// A lane's measurements of its path; counters start when the lane opens.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PathCounters {
    /// Recent round trip, including queueing on the path.
    pub round_trip: Duration,
    /// The shortest so far.
    pub shortest_round_trip: Duration,
    /// Bytes that have arrived.
    pub arrived_bytes: u64,
    pub packets: u32,
    /// Retransmitted packets.
    pub packets_again: u32,
    /// More waits to be sent now.
    pub is_behind: bool,
    /// Bytes waiting to be sent, where known.
    pub unsent_bytes: u64,
    /// Time spent waiting for the peer rather than the path.
    pub peer_was_full: Duration,
}

/// Inspection and shutdown interface that a transport implements.
pub trait WireControl: Send + Sync {
    fn shutdown(&self);
    fn wire_bytes_sent(&self) -> u64;
    fn wire_bytes_received(&self) -> u64;
    /// How many connections carry the lane.
    fn connections(&self) -> usize {
        1
    }
    /// Classification of the lane's path.
    fn path_kind(&self) -> PathKind {
        PathKind::Short
    }
    /// Path measurements; `None` if there is no path or they are unknown.
    fn path(&self) -> Option<PathCounters> {
        None
    }
    /// Applies the path mode's rules from now on, as far as the transport can.
    fn follow(&self, _rules: Rules) {}
    /// Limits the unsent bytes queued in the operating system.
    fn limit_backlog(&self, _bytes: u32) {}
    /// The address of this host that the peer reaches; `None` where there is none, or several.
    fn local_address(&self) -> Option<IpAddr> {
        None
    }
    /// True if either side has ended the lane or it broke; `false` if only a read would reveal it.
    fn is_over(&self) -> bool {
        false
    }
}

/// The reading half of a lane; also an [`io::Read`], whose errors carry a [`LaneError`].
pub struct LaneReader(Box<dyn ReadHalf>);

impl LaneReader {
    /// See [`ReadHalf::read`].
    pub fn read(&mut self, buffer: &mut [u8]) -> Result<usize, LaneError> {
        self.0.read(buffer)
    }

    /// Fills the buffer; fails with `Truncated` if the stream ends first, in order or not.
    pub fn read_exact(&mut self, buffer: &mut [u8]) -> Result<(), LaneError> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.0.read(&mut buffer[filled..])? {
                0 => return Err(LaneError::Truncated),
                count => filled += count,
            }
        }
        Ok(())
    }

    /// See [`ReadHalf::set_deadline`].
    pub fn set_deadline(&mut self, deadline: Option<Instant>) {
        self.0.set_deadline(deadline);
    }
}

impl Read for LaneReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        Ok(self.0.read(buffer)?)
    }
}

impl std::fmt::Debug for LaneReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LaneReader")
    }
}

/// The writing half of a lane; also an [`io::Write`], whose errors carry a [`LaneError`].
pub struct LaneWriter(Box<dyn WriteHalf>);

impl LaneWriter {
    /// See [`WriteHalf::write_all`].
    pub fn write_all(&mut self, bytes: &[u8]) -> Result<(), LaneError> {
        self.0.write_all(bytes)
    }

    /// See [`WriteHalf::flush`].
    pub fn flush(&mut self) -> Result<(), LaneError> {
        self.0.flush()
    }

    /// See [`WriteHalf::finish`].
    pub fn finish(&mut self) -> Result<(), LaneError> {
        self.0.finish()
    }

    /// See [`WriteHalf::set_deadline`].
    pub fn set_deadline(&mut self, deadline: Option<Instant>) {
        self.0.set_deadline(deadline);
    }

    /// See [`WriteHalf::waited`].
    pub fn waited(&self) -> Duration {
        self.0.waited()
    }

    /// See [`WriteHalf::link_was_busy`].
    pub fn link_was_busy(&self) -> Option<Duration> {
        self.0.link_was_busy()
    }
}

impl Write for LaneWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write_all(bytes)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(self.0.flush()?)
    }
}

impl std::fmt::Debug for LaneWriter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LaneWriter")
    }
}

/// The third handle of a lane: counts its bytes, ends it. Cloned freely; keeps nothing open.
#[derive(Clone)]
pub struct LaneControl(Arc<dyn WireControl>);

impl LaneControl {
    /// Ends the lane at once, from any thread: a blocked read or write on this side returns
    /// `Closed`, the peer reads `Truncated`. Repeating it does nothing.
    pub fn shutdown(&self) {
        self.0.shutdown();
    }

    /// Bytes that the operating system accepted from this lane, including handshake and encryption
    /// but not TCP and IP headers. The writing thread counts them afterwards, so the peer may read
    /// them a moment earlier.
    pub fn wire_bytes_sent(&self) -> u64 {
        self.0.wire_bytes_sent()
    }

    /// Bytes that the operating system gave to this lane, counted as those sent.
    pub fn wire_bytes_received(&self) -> u64 {
        self.0.wire_bytes_received()
    }

    /// How many connections carry the lane: more than one where one would not fill the link.
    pub fn connections(&self) -> usize {
        self.0.connections()
    }

    /// Reason for that number.
    pub fn path_kind(&self) -> PathKind {
        self.0.path_kind()
    }

    /// See [`WireControl::path`].
    pub fn path(&self) -> Option<PathCounters> {
        self.0.path()
    }

    /// See [`WireControl::follow`].
    pub fn follow(&self, rules: Rules) {
        self.0.follow(rules);
    }

    /// See [`WireControl::limit_backlog`].
    pub fn limit_backlog(&self, bytes: u32) {
        self.0.limit_backlog(bytes);
    }

    /// See [`WireControl::local_address`].
    pub fn local_address(&self) -> Option<IpAddr> {
        self.0.local_address()
    }

    /// See [`WireControl::is_over`].
    pub fn is_over(&self) -> bool {
        self.0.is_over()
    }
}

impl std::fmt::Debug for LaneControl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LaneControl")
            .field("wire_bytes_sent", &self.wire_bytes_sent())
            .field("wire_bytes_received", &self.wire_bytes_received())
            .finish()
    }
}
