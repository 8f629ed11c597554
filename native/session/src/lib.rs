//! One migration: the threads and the driver loop of its source and its target.
//!
//! ```text
//!  source                                         target
//!   driver: scan, decide, last pass
//!   lane i: pread, hash, send   ── memory lane i ──►  lane i: receive, hash, pwrite
//!   lane i: acknowledgements    ◄─────────────────
//!   fault server                ◄── fault lane ────►  fault server (userfaultfd)
//!   known pages                 ── offers, by digest ► taken from other memory files
//!   one-sided writes            ◄── fabric lane ───►  windows of the memory file (RDMA)
//!   image check                 ◄── check lane ────►  image check, once the target runs
//!   device tunnel               ◄── device lane ───►  device tunnel, held until memory is in
//!   or QEMU's whole stream      ◄── stream lane ───►  rebuilt, instead of all of the above
//!   disk taps                   ◄── held-disk lanes ─ digests of what the images hold
//!   disk tunnels                ◄── disk lanes ────►  disk tunnels, through the gate
//!   link probe, of no session   ── probe lanes ────►  counted and dropped
//!   runner, over QUIC only      ◄── control lane ──►  runner
//! ```
//! A memory chunk always travels on the same lane, so versions of a page stay in order and rounds
//! need no barrier. A broken lane is reopened. Pages that the target had not applied become dirty
//! again; disk data is resent from the lane's buffer (`link::renewable_lane`). The rules are in
//! `core`, the byte transport in `transport`, and access to a VMM's memory in `guest-memory`.
//! Nothing here stops or starts a VM.

mod completion;
mod disk;
mod failure;
mod injected_faults;
mod link;
mod listener;
mod memory;
mod random_key;
mod source;
mod target;
mod threads;

pub use completion::Answer;
pub use link::control_tunnel::open_control_tunnel;
pub use disk::vmm_image::DiskEndpoint;
pub use failure::{Failure, FailureCode};
pub use memory::verification::VerificationMode;
pub use novacron_core::frame::Checked;
pub use novacron_core::path_mode::{PathMode, PathView};
pub use novacron_delta::{Codec, Trial};
pub use novacron_fabric::Provider;
pub use link::probe::{LinkReading, probe_link};
pub use listener::LaneListener;
pub use injected_faults::{InjectedFaults, MARK_BYTES, Skipped};
pub use source::{
    ConvergenceAnswer, Encoding, Estimate, FabricView, FinishMode, FinishedMemory, GuestProbe,
    GuestReading, MigrationPolicy, ProbeOptions, SourceOptions, SourceSession, SourceSnapshot,
    StreamView, TargetKnows, estimate,
};
pub use target::{
    BlockStore, CheckedMemory, ComparedDisks, MemoryRecord, PageGroup, Repair, RepairBlock,
    TargetOptions, TargetSession, TargetSnapshot, journal_path,
};

use std::time::Duration;

/// Longest wait for one lane to open, TCP and TLS together.
pub(crate) const OPEN_WAIT_MAX: Duration = Duration::from_secs(5);
/// Pauses between attempts to open a broken lane again.
pub(crate) const REOPEN_PAUSE_MIN: Duration = Duration::from_millis(20);
pub(crate) const REOPEN_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Time that a migration survives without a lane before the target runs; afterwards it waits for
/// ever.
pub(crate) const LINK_LOST_MAX: Duration = Duration::from_secs(30);
/// Pause before retrying a lane that the target refused in post-copy: a restarting target refuses
/// until it has found the VM.
pub(crate) const REFUSED_PAUSE: Duration = Duration::from_millis(200);

/// Resets the calling thread to normal priority. A runner's threads outrank the guests' vCPUs, and
/// a bulk transfer at that priority would starve the guest that it migrates.
pub(crate) fn take_ordinary_priority() {
    // SAFETY: no memory is involved; 0 is the calling thread. A level that can't be set stays.
    unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, 0) };
}
