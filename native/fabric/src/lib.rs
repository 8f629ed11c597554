//! One-sided writes (RDMA) from one memory file straight into another host's, by libfabric.
//!
//! ```text
//!  source: Writer                                  target: Receiver
//!                      ◄── provider, address ───   open
//!                      ──── part of memory ─────►  grant: maps and registers it
//!                      ◄──── Window ────────────   (key and address)
//!  write: maps the same part, registers it
//!                      ════ the bytes ══════════►  into the file's pages, no system call
//!  wait: delivered     ──── it is over ─────────►  take_back
//! ```
//! The thin arrows are the caller's: they belong on an authenticated, encrypted lane, for whoever
//! has a window's key may write there. The bytes themselves are NOT encrypted.
//!
//! Only parts that are asked for are mapped, and registered only as long as they are in use:
//! a registered page is pinned, and one that was a hole takes memory from then on. The rules are
//! those of InfiniBand and RoCE (provider "verbs"), the strictest, also where another provider
//! needs less. libfabric is looked for when it is first needed: without it every call says so, and
//! nothing else changes.

mod endpoint;
mod error;
mod ffi;
mod library;
mod receiver;
mod region;
mod signals;
mod writer;

pub use error::FabricError;
pub use library::{Provider, providers};
pub use receiver::{Receiver, Window};
pub use writer::Writer;

/// Longest address of an endpoint, bytes; longer ones are refused.
pub const ADDRESS_BYTES_MAX: usize = 256;
