//! Links between hosts: ordered, bounded lanes of bytes, each authenticated and encrypted.
//!
//! This crate decides how bytes get from one host to the other and who may be at the other end. It
//! leaves what the bytes mean, how fast they go (pacing) and how many lanes there are to `session`.
//!
//! ```text
//!   Link::open(hello) ──► Lane { reader, writer, control }      side that dials
//!   Listener::accept() ─► Incoming { lane, identity, hello }    side that listens
//! ```
//!
//! Three implementations pass the same conformance suite (`tests/conformance.rs`): [`tls`], TLS 1.3
//! over TCP; [`quic`], where that does not get through or is slow; and [`memory`], for tests of the
//! layers above. RDMA is no link, for nobody reads there what came: it is the crate `fabric`.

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

use std::sync::{Mutex, MutexGuard, PoisonError};

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
