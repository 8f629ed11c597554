//! One-sided writes (RDMA) from a memory file straight into another host's, through libfabric.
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
//! The caller carries the thin arrows, and must use an authenticated, encrypted lane: any holder of
//! a window's key can write to it. The data itself is NOT encrypted.
//!
//! Only requested ranges are mapped, and they stay registered only while in use: a registered page
//! is pinned, and a former hole takes memory from then on. The crate follows the rules of
//! InfiniBand and RoCE (provider "verbs"), the strictest, for every provider. libfabric is loaded
//! on first use; without it every call fails with `Unavailable` and nothing else is affected.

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
