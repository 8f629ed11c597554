//! Links between hosts: ordered, bounded lanes of bytes, each authenticated and encrypted.
//!
//! This crate transports bytes and authenticates the peer. `session` defines their meaning, their
//! pacing and the number of lanes.
//!
//! ```text
//!   Link::open(hello) ──► Lane { reader, writer, control }      side that dials
//!   Listener::accept() ─► Incoming { lane, identity, hello }    side that listens
//! ```
//!
//! Three implementations pass the same conformance suite (`tests/conformance.rs`): [`tls`], TLS 1.3
//! over TCP; [`quic`], for paths where that is blocked or slow; and [`memory`], for tests of the
//! layers above. RDMA is not a link, because no receiver reads its data: see the crate `fabric`.

mod error;
mod identity;
mod lane;
pub mod memory;
mod path_watch;
pub mod quic;
mod switch;
pub mod tls;

pub use error::{LaneError, LinkError};
pub use identity::PeerIdentity;
pub use lane::{
    HELLO_BYTES_MAX, Incoming, Lane, LaneControl, LaneReader, LaneWriter, Link, Listener,
    PathCounters, PathKind, ReadHalf, WireControl, WriteHalf,
};
pub use path_watch::PathWatch;
pub use switch::SwitchedLink;

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Waits for a change, for `nap` at most. `None` if the deadline is already over.
fn wait_before<'a, T>(
    changed: &Condvar,
    state: MutexGuard<'a, T>,
    deadline: Option<Instant>,
    nap: Duration,
) -> Option<MutexGuard<'a, T>> {
    let left = deadline.map_or(Duration::MAX, |at| at.saturating_duration_since(Instant::now()));
    if left.is_zero() {
        return None;
    }
    Some(changed.wait_timeout(state, left.min(nap)).unwrap_or_else(PoisonError::into_inner).0)
}
