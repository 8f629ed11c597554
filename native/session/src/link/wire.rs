//! Every lane of a session: their bytes at the socket, and one hand to end them all.

use std::io::ErrorKind;
use std::net::UdpSocket;
use std::sync::Mutex;
use std::time::Duration;

use novacron_transport::{LaneControl, PathKind};

use crate::completion::lock;

/// Lanes that have sent less are there for a few words, or for filler and device state.
const MUCH_BYTES: u64 = 2 << 20;

#[derive(Default)]
struct State {
    open: Vec<(u64, LaneControl)>,
    closed_bytes: u64,
    /// Of the last look at lanes that carried much.
    connections: Option<(usize, PathKind)>,
    next: u64,
    ended: bool,
}

#[derive(Default)]
pub(crate) struct Wire {
    state: Mutex<State>,
}

impl Wire {
    /// Takes a lane into account; ends it at once when the session has ended. Answers its ticket.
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

    /// Whether lanes are bound to an address that this host has no more. The kernel would go on
    /// trying until their time-out.
    pub(crate) fn has_lost_its_address(&self) -> bool {
        let address = lock(&self.state).open.iter().find_map(|(_, lane)| {
            lane.local_address().filter(|_| !lane.is_over())
        });
        let refusal = address.and_then(|address| UdpSocket::bind((address, 0)).err());
        refusal.is_some_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
    }

    /// Connections that carry what is much, and why it takes so many; `None` until there is much.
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

    /// Of the path alone, by the lane that goes the longest way; zero where there is none.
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
