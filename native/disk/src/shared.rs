//! The state that a gate shares with the two threads of each connection, and its transitions.
//!
//! One lock guards the state and is never held across a read or a write. A request is begun,
//! forwarded piece by piece and completed here.

use crate::GateError;
use crate::held::HeldBlocks;
use crate::options::GateOptions;
use crate::protocol::{IN_FLIGHT_MAX, flush_request};
use crate::state::{Connection, Flushed, GateCounts, GateState, InFlight, write_to};
use std::io::Write;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// Connections of one disk at the same time: the mirror's, and those that it has just left.
const CONNECTIONS_MAX: usize = 8;

pub(crate) struct Shared {
    state: Mutex<GateState>,
    changed: Condvar,
    pub(crate) options: GateOptions,
    /// The only export that clients may name; `None` allows all.
    pub(crate) export: Option<String>,
    /// What the image behind the server holds, as far as it is known to be so still.
    held: Mutex<HeldBlocks>,
}

impl Shared {
    pub(crate) fn new(epoch: u64, options: GateOptions) -> Self {
        let mut state = GateState::default();
        state.counts.epoch = epoch;
        let state = Mutex::new(state);
        Self { state, changed: Condvar::new(), options, export: None, held: Mutex::default() }
    }

    pub(crate) fn close(&self) {
        let mut state = self.lock();
        state.closed = true;
        for connection in state.connections.values() {
            connection.cut();
        }
        drop(state);
        self.changed.notify_all();
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, GateState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn wait<'a>(
        &self,
        state: MutexGuard<'a, GateState>,
        deadline: Instant,
    ) -> Result<MutexGuard<'a, GateState>, GateError> {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(GateError::Deadline);
        }
        let waited = self.changed.wait_timeout(state, left);
        Ok(waited.unwrap_or_else(PoisonError::into_inner).0)
    }

    pub(crate) fn held(&self) -> MutexGuard<'_, HeldBlocks> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies the injected fault, if any, to write data that starts at `offset`.
    #[cfg(feature = "fault-injection")]
    pub(crate) fn corrupt(&self, offset: u64, data: &mut [u8]) {
        let place = self.options.corrupt_offset.and_then(|at| at.checked_sub(offset));
        if let Some(byte) = place.and_then(|at| data.get_mut(at as usize)) {
            *byte ^= 4;
        }
    }

    /// Counts write data that was skipped because the image holds it.
    pub(crate) fn note_spared(&self, bytes: u64) {
        self.lock().counts.spared_bytes += bytes;
    }

    pub(crate) fn counts(&self) -> GateCounts {
        let state = self.lock();
        let awaits_server =
            state.connections.values().any(|one| one.forwarding || !one.in_flight.is_empty());
        GateCounts { writes_in_flight: state.writes_in_flight(), awaits_server, ..state.counts }
    }

    pub(crate) fn open(
        &self,
        writer: Option<u64>,
        server: Box<dyn Write + Send>,
        cut_server: &Arc<dyn Fn() + Send + Sync>,
        cut_client: &Arc<dyn Fn() + Send + Sync>,
    ) -> Result<u64, GateError> {
        let mut state = self.lock();
        if state.closed {
            return Err(GateError::Closed);
        }
        let epoch = writer.unwrap_or(state.counts.epoch);
        if epoch < state.counts.epoch {
            return Err(GateError::Fenced { writer: epoch, gate: state.counts.epoch });
        }
        // A new connection flushes as well as those that were kept for it.
        state.retain(|one| !(one.client_left && one.writes_in_flight() == 0));
        if state.connections.len() >= CONNECTIONS_MAX {
            return Err(GateError::Protocol("too many connections to one disk"));
        }
        let id = state.next_id;
        state.next_id += 1;
        let connection = Connection {
            epoch,
            reads_only: writer.is_none(),
            in_transmission: false,
            structured: false,
            in_flight: std::collections::HashMap::new(),
            mid_request: false,
            sending_flush: false,
            forwarding: false,
            server_gone: false,
            client_left: false,
            flush_sent: 0,
            flush_open: false,
            flush_covers: Flushed { io_sequence: 0, complete: false },
            flush_error: 0,
            bytes_since_flush: 0,
            server: Arc::new(Mutex::new(server)),
            cut_server: Arc::clone(cut_server),
            cut_client: Arc::clone(cut_client),
        };
        state.connections.insert(id, connection);
        Ok(id)
    }

    pub(crate) fn forget(&self, id: u64) {
        self.lock().retain_id(|one| one != id);
        self.changed.notify_all();
    }

    /// Waits until the server has answered every write of the connection, or is gone.
    pub(crate) fn drain(&self, id: u64, deadline: Instant) {
        let mut state = self.lock();
        while let Some(one) = state.connections.get(&id) {
            if one.server_gone || (one.writes_in_flight() == 0 && !one.forwarding) {
                return;
            }
            match self.wait(state, deadline) {
                Ok(again) => state = again,
                Err(_) => return,
            }
        }
    }

    pub(crate) fn has_open_writes(&self, id: u64) -> bool {
        self.lock().connections.get(&id).is_some_and(|one| one.writes_in_flight() > 0)
    }

    /// True for a tap, whose server must learn that the client leaves.
    pub(crate) fn passes_disconnects(&self) -> bool {
        !self.options.keeps_server
    }

    /// Notes that the client has left; returns true if the connection can stay for a last flush.
    pub(crate) fn leave_to_flush(&self, id: u64) -> bool {
        let mut state = self.lock();
        let gate = state.counts.epoch;
        let Some(connection) = state.connections.get_mut(&id) else { return false };
        connection.client_left = true;
        // In the middle of a request the server's stream is of no use any more.
        connection.can_flush() && !connection.mid_request && connection.epoch >= gate
    }

    pub(crate) fn lose_server(&self, id: u64) {
        if let Some(connection) = self.lock().connections.get_mut(&id) {
            connection.server_gone = true;
        }
        self.changed.notify_all();
    }

    /// Runs `change` on the connection; `Closed` when it was forgotten.
    fn with<T>(
        &self,
        id: u64,
        change: impl FnOnce(&mut Connection, &mut GateCounts) -> Result<T, GateError>,
    ) -> Result<T, GateError> {
        let mut state = self.lock();
        let GateState { counts, connections, .. } = &mut *state;
        let connection = connections.get_mut(&id).ok_or(GateError::Closed)?;
        let changed = change(connection, counts);
        drop(state);
        self.changed.notify_all();
        changed
    }

    pub(crate) fn set_structured(&self, id: u64) -> Result<(), GateError> {
        self.with(id, |connection, _| {
            connection.structured = true;
            Ok(())
        })
    }

    pub(crate) fn set_transmission(&self, id: u64) -> Result<(), GateError> {
        self.with(id, |connection, _| {
            connection.in_transmission = true;
            Ok(())
        })
    }

    pub(crate) fn in_transmission(&self, id: u64) -> Result<bool, GateError> {
        self.with(id, |connection, _| Ok(connection.in_transmission))
    }

    pub(crate) fn is_structured(&self, id: u64) -> Result<bool, GateError> {
        self.with(id, |connection, _| Ok(connection.structured))
    }

    /// Refuses a write on a connection that is only for reading.
    pub(crate) fn check_writer(&self, id: u64) -> Result<(), GateError> {
        self.with(id, |connection, _| {
            if connection.reads_only { Err(GateError::ReadsOnly) } else { Ok(()) }
        })
    }

    /// Waits for its turn on the server's stream, between two whole requests.
    pub(crate) fn begin_request(&self, id: u64) -> Result<(), GateError> {
        let mut state = self.lock();
        loop {
            let connection = state.connections.get_mut(&id).ok_or(GateError::Closed)?;
            if connection.is_between_requests() {
                connection.mid_request = true;
                return Ok(());
            }
            state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Writes a piece to the server. `last` describes the request that the piece completes, which
    /// is in flight from then on. Fails once the gate is above the connection's epoch.
    pub(crate) fn forward(
        &self,
        id: u64,
        piece: &[u8],
        last: Option<(u64, InFlight, u64)>,
    ) -> Result<(), GateError> {
        let server = self.with(id, |connection, counts| {
            if connection.epoch < counts.epoch {
                return Err(GateError::Fenced { writer: connection.epoch, gate: counts.epoch });
            }
            if let Some((cookie, request, data_bytes)) = last {
                if connection.in_flight.len() >= IN_FLIGHT_MAX {
                    return Err(GateError::Protocol("too many requests at once"));
                }
                if connection.in_flight.insert(cookie, request).is_some() {
                    return Err(GateError::Protocol("a cookie that is in flight already"));
                }
                if request.is_write {
                    counts.writes_sent += 1;
                    counts.write_bytes += data_bytes;
                    connection.bytes_since_flush += data_bytes;
                }
            }
            connection.forwarding = true;
            Ok(Arc::clone(&connection.server))
        })?;
        let written = write_to(&server, piece);
        self.with(id, |connection, _| {
            connection.forwarding = false;
            Ok(())
        })?;
        Ok(written?)
    }

    /// Frees the server's stream after a complete request, and sends a flush if enough has been
    /// written.
    pub(crate) fn end_request(&self, id: u64) -> Result<(), GateError> {
        let limit = self.options.flush_every_bytes.unwrap_or(u64::MAX);
        let flush = self.with(id, |connection, counts| {
            if connection.bytes_since_flush < limit || connection.flush_open {
                connection.mid_request = false;
                return Ok(None);
            }
            // Nobody asks what this one covered.
            let covers = Flushed { io_sequence: counts.writes_completed, complete: false };
            Ok(Some((connection.start_flush(covers), Arc::clone(&connection.server))))
        })?;
        let Some((number, server)) = flush else { return Ok(()) };
        let written = write_to(&server, &flush_request(number));
        self.with(id, |connection, _| {
            connection.mid_request = false;
            Ok(())
        })?;
        Ok(written?)
    }

    /// Returns the request that a reply with this cookie belongs to.
    pub(crate) fn look_up(&self, id: u64, cookie: u64) -> Result<InFlight, GateError> {
        self.with(id, |connection, _| {
            let found = connection.in_flight.get(&cookie).copied();
            found.ok_or(GateError::Protocol("reply to an unknown request"))
        })
    }

    pub(crate) fn note_error(&self, id: u64, cookie: u64) -> Result<(), GateError> {
        self.with(id, |connection, _| {
            if let Some(request) = connection.in_flight.get_mut(&cookie) {
                request.failed = true;
            }
            Ok(())
        })
    }

    /// Records the server's final reply to a request.
    pub(crate) fn complete(&self, id: u64, cookie: u64, failed: bool) -> Result<(), GateError> {
        self.with(id, |connection, counts| {
            let request = connection
                .in_flight
                .remove(&cookie)
                .ok_or(GateError::Protocol("reply to an unknown request"))?;
            match (request.is_write, failed || request.failed) {
                (true, false) => {
                    counts.writes_completed += 1;
                    counts.writes_digest = counts.writes_digest.wrapping_add(request.digest);
                }
                (true, true) => counts.writes_failed += 1,
                (false, _) => {}
            }
            Ok(())
        })
    }

    /// Records the server's reply to one of the gate's own flushes.
    pub(crate) fn complete_flush(&self, id: u64, number: u32, error: u32) -> Result<(), GateError> {
        self.with(id, |connection, counts| {
            if !connection.flush_open || connection.flush_sent != number {
                return Err(GateError::Protocol("reply to a flush that was not sent"));
            }
            connection.flush_open = false;
            connection.flush_error = error;
            counts.flushes += u64::from(error == 0);
            Ok(())
        })
    }

    pub(crate) fn flush(&self, deadline: Instant) -> Result<Flushed, GateError> {
        let mut state = self.lock();
        let (id, number, server) = loop {
            let covers = Flushed {
                io_sequence: state.counts.writes_completed,
                complete: state.writes_in_flight() == 0 && state.counts.writes_lost == 0,
            };
            let newest = state.connections.iter_mut().rev().find(|(_, one)| one.can_flush());
            let Some((&id, connection)) = newest else { return Err(GateError::NotConnected) };
            if connection.is_between_requests() && !connection.flush_open {
                connection.sending_flush = true;
                let number = connection.start_flush(covers);
                break (id, number, Arc::clone(&connection.server));
            }
            state = self.wait(state, deadline)?;
        };
        drop(state);
        let written = write_to(&server, &flush_request(number));
        let mut state = self.lock();
        state.connections.get_mut(&id).ok_or(GateError::NotConnected)?.sending_flush = false;
        self.changed.notify_all();
        written?;
        loop {
            let connection = state.connections.get(&id).ok_or(GateError::NotConnected)?;
            if connection.flush_sent != number || !connection.flush_open {
                return match connection.flush_error {
                    0 => Ok(connection.flush_covers),
                    code => Err(GateError::FlushFailed(code)),
                };
            }
            if connection.server_gone {
                return Err(GateError::NotConnected);
            }
            state = self.wait(state, deadline)?;
        }
    }

    pub(crate) fn restart(&self, deadline: Instant) -> Result<bool, GateError> {
        let mut state = self.lock();
        for one in state.connections.values() {
            (one.cut_client)();
        }
        while state.connections.values().any(Connection::may_still_write) {
            state = self.wait(state, deadline)?;
        }
        state.retain(|_| false);
        let counts = &mut state.counts;
        (counts.writes_completed, counts.writes_digest) = (0, 0);
        let has_written = (counts.writes_lost == 0).then_some(counts.writes_sent > 0);
        drop(state);
        self.changed.notify_all();
        has_written.ok_or(GateError::NotConnected)
    }

    pub(crate) fn raise(&self, epoch: u64, deadline: Instant) -> Result<(), GateError> {
        let mut state = self.lock();
        if epoch < state.counts.epoch {
            return Err(GateError::Fenced { writer: epoch, gate: state.counts.epoch });
        }
        state.counts.epoch = epoch;
        self.changed.notify_all();
        // Their clients may say nothing more, and must not hold up the answers by not reading.
        for one in state.connections.values().filter(|one| one.epoch < epoch) {
            (one.cut_client)();
        }
        if !self.options.keeps_server {
            state.retain(|one| one.epoch >= epoch);
            drop(state);
            self.changed.notify_all();
            return Ok(());
        }
        // A request whose last piece was held back can't be applied: the server waits for it, and
        // finds the end of the stream instead. Only answers prove the others.
        while state.connections.values().any(|one| one.epoch < epoch && one.may_still_write()) {
            state = self.wait(state, deadline)?;
        }
        state.retain(|one| one.epoch >= epoch);
        let proven = state.counts.writes_lost == 0;
        drop(state);
        self.changed.notify_all();
        if proven { Ok(()) } else { Err(GateError::NotConnected) }
    }
}
