//! Bundle: a lane over several connections, for paths that one connection does not fill.
//!
//! Without BBR every loss halves a connection's rate, and on a long path recovery is slow; many
//! parallel connections lose little. Other paths, such as clouds and bonded links, limit each
//! connection. On such paths the client cuts its bytes into numbered blocks and sends each on any
//! connection with room, and the server reorders them. The small return traffic stays on the first
//! connection.
//!
//! ```text
//!   source                                       target
//!     write ─► blocks ─► connection 0 ══════════►  in order ─► read
//!                    ├─► connection 1 ══════════►
//!                    └─► …
//!     read ◄──────────── connection 0 ◄═══════════ write
//! ```
//! `tuner` finds the number of connections during the transfer. A broken connection ends the whole
//! lane. Both sides announce support in the handshake (`BUNDLE_PROTOCOL`); the first hello names
//! the bundle, and further connections join by that name.
//!
//! Blocks cost a copy and a thread at each end. Under `ELASTIC_PROTOCOL` a lane therefore omits
//! them while it has one connection, and marks on that connection where blocks begin and end:
//!
//! ```text
//!   connection 0:  bytes … │ mark │ block 0 │ block 2 │ head 3, UNFRAMED │ bytes …
//!   connection 1:                 │ block 1 │
//! ```

mod inbox;
mod outbox;
mod spread;
mod tuner;
mod writer;

pub(super) use inbox::Bundles;
pub(super) use outbox::open;
pub(super) use spread::Spread;

use super::socket::{Meter, Socket};
use crate::lane::PathCounters;
use crate::lock;
use novacron_core::path_mode::PathMode;
use std::net::Shutdown;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, Weak};

/// Connections of one lane: what the most generous mode allows.
const CONNECTIONS_MAX: usize = PathMode::Datacenter.rules().connections_max;
/// Number and length of a block, before its bytes.
const HEAD_BYTES: usize = 12;
/// Short enough that a slow connection holds up little, and four records with its head.
const BLOCK_BYTES_MAX: usize = 4 * 16 * 1024 - HEAD_BYTES;
/// In place of a length: the bytes of the lane follow on this connection, without blocks.
const UNFRAMED: u32 = u32::MAX;

/// Length of the bundle prefix of a hello.
pub(super) const GREETING_BYTES: usize = 1 + TOKEN_BYTES;
const TOKEN_BYTES: usize = 16;
const BEGINS: u8 = 0;
const JOINS: u8 = 1;
const BEGINS_UNFRAMED: u8 = 2;

/// Names a bundle at its target; nobody else can guess it.
type Token = [u8; TOKEN_BYTES];

/// When the bytes of a lane are cut into blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Framing {
    /// Its path is known to need several connections, or its peer knows no other way.
    Always,
    /// While several connections carry it.
    OnDemand,
}

/// The sockets of one bundle.
#[derive(Debug, Default)]
struct Wires(Mutex<Sockets>);

#[derive(Debug, Default)]
struct Sockets {
    all: Vec<(Arc<Meter>, Weak<Socket>)>,
    is_closed: bool,
}

impl Wires {
    /// Ends it at once when the bundle was shut down.
    fn add(&self, socket: &Arc<Socket>) {
        let mut sockets = lock(&self.0);
        if sockets.is_closed {
            socket.shutdown();
        }
        sockets.all.push((Arc::clone(&socket.meter), Arc::downgrade(socket)));
    }

    /// The one that the lane began with.
    fn first(&self) -> Option<Arc<Socket>> {
        lock(&self.0).all.first()?.1.upgrade()
    }

    fn each(&self, act: impl FnMut(Arc<Socket>)) {
        lock(&self.0).all.iter().filter_map(|(_, socket)| socket.upgrade()).for_each(act);
    }

    fn shutdown(&self) {
        lock(&self.0).is_closed = true;
        self.each(|socket| socket.shutdown());
    }

    fn is_closed(&self) -> bool {
        lock(&self.0).is_closed
    }

    /// Ends directions of all, as a link that breaks does.
    fn sever(&self, how: Shutdown) {
        self.each(|socket| socket.sever(how));
    }

    fn count(&self) -> usize {
        lock(&self.0).all.len()
    }

    fn sent_bytes(&self) -> u64 {
        lock(&self.0).all.iter().map(|(meter, _)| meter.sent_bytes.load(Ordering::Relaxed)).sum()
    }

    fn received_bytes(&self) -> u64 {
        let sockets = lock(&self.0);
        sockets.all.iter().map(|(meter, _)| meter.received_bytes.load(Ordering::Relaxed)).sum()
    }

    /// Counts of all, times of the first: it always carries, while others may rest. `None` as soon
    /// as one is gone, with what it has counted.
    fn path(&self) -> Option<PathCounters> {
        let sockets = lock(&self.0);
        let mut each = sockets.all.iter().map(|(_, socket)| socket.upgrade()?.path());
        let first = each.next()??;
        each.try_fold(first, |sum, one| {
            let one = one?;
            Some(PathCounters {
                arrived_bytes: sum.arrived_bytes + one.arrived_bytes,
                unsent_bytes: sum.unsent_bytes + one.unsent_bytes,
                packets: sum.packets.wrapping_add(one.packets),
                packets_again: sum.packets_again.wrapping_add(one.packets_again),
                ..sum
            })
        })
    }
}
