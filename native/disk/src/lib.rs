//! NBD gate: counts, flushes and fences the writes to a disk.
//!
//! A mirror job at the source writes over NBD into the target's image. The gate sits in between and
//! parses both directions. It counts the writes (ioSequence) and sums their digests, flushes the
//! server independently of the client, and refuses every write below its epoch. At the target it
//! turns writes of zeroes into holes. A tap forwards only the data and zeroes that the image
//! does not already hold. The caller provides sockets, lanes and the mirror, and stores the epoch
//! durably before it calls `raise`.
//!
//! ```text
//!   mirror ─ unix ─► NbdGate as a tap ─ lane ─► NbdGate as the gate ─ unix ─► NBD server
//!   (source QEMU)    counts, sums               counts, sums, flushes, fences (target QEMU)
//! ```

mod error;
mod gate;
mod held;
mod image;
mod negotiation;
mod options;
pub mod protocol;
mod replies;
mod requests;
mod shared;
mod state;

pub use error::GateError;
pub use gate::{NbdGate, Stream};
pub use held::{HELD_BLOCK_BYTES, HeldBlocks, block_digest, zeros_digest};
pub use image::{Image, Marks};
pub use options::GateOptions;
pub use state::{Flushed, GateCounts};
