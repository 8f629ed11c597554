//! Registry of a session's lanes: their socket byte counts and a common shutdown.

use std::io::ErrorKind;
use std::net::UdpSocket;
use std::sync::Mutex;
use std::time::Duration;

use novacron_transport::{LaneControl, PathKind};

use crate::completion::lock;

/// Lanes that have sent less carry only control messages, or padding and device state.
const MUCH_BYTES: u64 = 2 << 20;

#[derive(Default)]
struct State {
    open: Vec<(u64, LaneControl)>,
    closed_bytes: u64,
    /// Of the last sample of lanes that carried much.
    connections: Option<(usize, PathKind)>,
    next: u64,
    ended: bool,
}

#[derive(Default)]
pub(crate) struct Wire {
    state: Mutex<State>,
}

impl Wire {
    /// Registers a lane and returns its ticket; ends the lane at once if the session has ended.
    pub(crate) fn add(&self, control: LaneControl) -> u64 {
        let mut state = lock(&self.state);
        if state.ended {
            control.shutdown();
        }
        state.next += 1;
        let ticket = state.next;
        state.open.push((ticket, control));
        ticket
    }

    /// A lane is over; its bytes stay counted.
    pub(crate) fn remove(&self, ticket: u64) {
        let mut state = lock(&self.state);
        if let Some(at) = state.open.iter().position(|(number, _)| *number == ticket) {
            let (_, control) = state.open.swap_remove(at);
            control.shutdown();
            state.closed_bytes += control.wire_bytes_sent() + control.wire_bytes_received();
        }
    }

    /// Ends every lane, also those that are added later.
    pub(crate) fn end(&self) {
        let mut state = lock(&self.state);
        state.ended = true;
        for (_, control) in &state.open {
            control.shutdown();
        }
    }

    /// Ends every open lane and lets new ones come, as after a cut link.
    pub(crate) fn cut(&self) {
        for (_, control) in &lock(&self.state).open {
            control.shutdown();
        }
    }

    /// True if lanes are bound to an address that this host has lost. The kernel would keep
    /// retrying until their timeout.
    pub(crate) fn has_lost_its_address(&self) -> bool {
        let address = lock(&self.state).open.iter().find_map(|(_, lane)| {
            lane.local_address().filter(|_| !lane.is_over())
        });
        let refusal = address.and_then(|address| UdpSocket::bind((address, 0)).err());
        refusal.is_some_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
    }

    /// Number of connections that carry bulk data, and the reason for it; `None` until there is
    /// bulk data.
    pub(crate) fn connections(&self) -> Option<(usize, PathKind)> {
        let mut state = lock(&self.state);
        let busy = state.open.iter().filter(|(_, one)| one.wire_bytes_sent() >= MUCH_BYTES);
        let found = busy.fold(None, |found: Option<(usize, PathKind)>, (_, one)| {
            Some((found.map_or(0, |(count, _)| count) + one.connections(), one.path_kind()))
        });
        // At the end the lanes are gone, and what was is still asked for.
        state.connections = found.or(state.connections);
        state.connections
    }

    /// Round trip of the path without queueing, from the lane with the longest route; zero if
    /// unknown.
    pub(crate) fn shortest_round_trip(&self) -> Duration {
        let paths = self.lanes().into_iter().filter_map(|(_, lane)| lane.path());
        paths.map(|path| path.shortest_round_trip).max().unwrap_or_default()
    }

    /// The open lanes, by ticket.
    pub(crate) fn lanes(&self) -> Vec<(u64, LaneControl)> {
        lock(&self.state).open.clone()
    }

    /// Bytes at the sockets in both directions.
    pub(crate) fn bytes(&self) -> u64 {
        let state = lock(&self.state);
        let open = state.open.iter().map(|(_, c)| c.wire_bytes_sent() + c.wire_bytes_received());
        state.closed_bytes + open.sum::<u64>()
    }
}
