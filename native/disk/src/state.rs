//! Gate state: its connections and their requests in flight. Nothing here waits, and the only I/O
//! is closing a connection.

use std::collections::{BTreeMap, HashMap};
use std::io::Write;
use std::sync::{Arc, Mutex, PoisonError};

/// Counters over all connections of the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GateCounts {
    /// Writes (data, zeroes, trims) handed to the server in full.
    pub writes_sent: u64,
    /// Writes that the server has answered with success: this is ioSequence.
    pub writes_completed: u64,
    /// Sum over those, modulo 2^128, of the first half of blake3(command, place, length, data): the
    /// same on both sides, in whatever order they were answered.
    pub writes_digest: u128,
    pub writes_failed: u64,
    pub writes_in_flight: u64,
    /// A request of any kind is on its way to the server, or has no answer yet.
    pub awaits_server: bool,
    /// Writes whose connection to the server ended before it answered, until `settle_lost`.
    pub writes_lost: u64,
    /// Bytes of data in writes; zeroes and trims carry none.
    pub write_bytes: u64,
    /// Bytes of data that were left out, because the image held them.
    pub spared_bytes: u64,
    /// Flushes of the gate's own that succeeded.
    pub flushes: u64,
    pub epoch: u64,
}

/// Result of a flush.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flushed {
    /// Every write up to this ioSequence is on disk.
    pub io_sequence: u64,
    /// False when writes were still in flight: they are not covered.
    pub complete: bool,
}

/// A request that the server has not answered yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InFlight {
    pub(crate) is_write: bool,
    /// Digest of a write's command, range and data, without its cookie.
    pub(crate) digest: u128,
    /// Bytes that a simple reply without error carries: those of a read.
    pub(crate) reply_bytes: u32,
    /// An error chunk has come; the last chunk decides when it is over.
    pub(crate) failed: bool,
}

#[allow(clippy::struct_excessive_bools, reason = "independent facts, in every combination")]
pub(crate) struct Connection {
    pub(crate) epoch: u64,
    pub(crate) reads_only: bool,
    pub(crate) in_transmission: bool,
    pub(crate) structured: bool,
    pub(crate) in_flight: HashMap<u64, InFlight>,
    /// A request has begun and not all of it is with the server.
    pub(crate) mid_request: bool,
    /// A caller of `flush` is writing its request to the server. Unlike `mid_request`, this ends
    /// without the client, so the connection stays usable if the client leaves meanwhile.
    pub(crate) sending_flush: bool,
    /// A piece is being handed over right now.
    pub(crate) forwarding: bool,
    pub(crate) server_gone: bool,
    pub(crate) client_left: bool,
    pub(crate) flush_sent: u32,
    /// Number, error and covered ioSequence of the flush that is under way, then of the last one.
    pub(crate) flush_open: bool,
    pub(crate) flush_covers: Flushed,
    pub(crate) flush_error: u32,
    pub(crate) bytes_since_flush: u64,
    pub(crate) server: Arc<Mutex<Box<dyn Write + Send>>>,
    pub(crate) cut_server: Arc<dyn Fn() + Send + Sync>,
    pub(crate) cut_client: Arc<dyn Fn() + Send + Sync>,
}

impl Connection {
    pub(crate) fn writes_in_flight(&self) -> u64 {
        self.in_flight.values().filter(|request| request.is_write).count() as u64
    }

    /// True if the server may still apply a write of this connection.
    pub(crate) fn may_still_write(&self) -> bool {
        !self.server_gone && (self.forwarding || self.writes_in_flight() > 0)
    }

    /// True if another request may be written to the server now.
    pub(crate) fn is_between_requests(&self) -> bool {
        !self.mid_request && !self.sending_flush
    }

    pub(crate) fn can_flush(&self) -> bool {
        self.in_transmission && !self.server_gone
    }

    pub(crate) fn cut(&self) {
        (self.cut_client)();
        (self.cut_server)();
    }

    /// Records a flush that is about to be sent; returns its number.
    pub(crate) fn start_flush(&mut self, covers: Flushed) -> u32 {
        self.flush_sent = self.flush_sent.wrapping_add(1);
        self.flush_open = true;
        self.bytes_since_flush = 0;
        self.flush_covers = covers;
        self.flush_sent
    }
}

#[derive(Default)]
pub(crate) struct GateState {
    pub(crate) counts: GateCounts,
    pub(crate) connections: BTreeMap<u64, Connection>,
    pub(crate) next_id: u64,
    pub(crate) closed: bool,
}

impl GateState {
    pub(crate) fn writes_in_flight(&self) -> u64 {
        self.connections.values().map(Connection::writes_in_flight).sum()
    }

    /// Drops and cuts the connections that do not stay; their unanswered writes are lost.
    pub(crate) fn retain(&mut self, stays: impl Fn(&Connection) -> bool) {
        let leaving: Vec<u64> =
            self.connections.iter().filter(|(_, one)| !stays(one)).map(|(&id, _)| id).collect();
        self.retain_id(|id| !leaving.contains(&id));
    }

    pub(crate) fn retain_id(&mut self, stays: impl Fn(u64) -> bool) {
        let lost = &mut self.counts.writes_lost;
        self.connections.retain(|&id, one| {
            if stays(id) {
                return true;
            }
            one.cut();
            *lost += one.writes_in_flight();
            false
        });
    }
}

/// Writes and flushes one piece.
pub(crate) fn write_to(server: &Mutex<Box<dyn Write + Send>>, bytes: &[u8]) -> std::io::Result<()> {
    let mut server = server.lock().unwrap_or_else(PoisonError::into_inner);
    server.write_all(bytes)?;
    server.flush()
}
