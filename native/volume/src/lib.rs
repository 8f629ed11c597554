//! Shared volumes: disks that outlive their VM's host.
//!
//! ```text
//!   VMM ─ unix ─► link ══ TLS 1.3, one epoch ══► gate ─ unix ─► NBD server
//!   (one a VM and volume, outlives the runner)   (beside the server; its epochs are durable)
//! ```
//!
//! The gate admits only writes of connections with its current epoch. The ledger decides the epoch,
//! and a host raises the gate before its VM's next instruction. `novacron-disk` handles NBD and the
//! requests in flight. Permits from the ledger say which hosts may connect and raise (`access`).

pub mod access;
pub mod config;
pub mod epoch;
pub mod gate;
pub mod link;
pub mod permit;
pub mod protocol;
