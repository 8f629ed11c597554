//! Data corruption that a test can request, to show that verification finds it.
//!
//! The options exist in every build, so that callers compile either way. The code that corrupts
//! (`injector` and its call sites) is built only with the feature `fault-injection`.

#[cfg(feature = "fault-injection")]
mod injector;

use crate::failure::{Failure, FailureCode};
#[cfg(feature = "fault-injection")]
pub(crate) use injector::Injector;

/// Bytes that mark the pages of `Skipped::Marked`.
pub const MARK_BYTES: usize = 16;

/// Pages that the dirty scan drops although the kernel reported them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Skipped {
    Page(u64),
    /// Every page that has these bytes somewhere.
    Marked([u8; MARK_BYTES]),
}

/// A fault to inject. A page is corrupted once, when it first passes; skipped pages are always
/// skipped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InjectedFaults {
    /// At the source: flips a bit of this page after reading it.
    pub read: Option<u64>,
    /// At the source: the dirty scan drops these pages.
    pub skipped: Option<Skipped>,
    /// At the target: flips a bit of each lane's first pages after decryption.
    pub received: bool,
    /// At the target: flips a bit of this page between decoding and writing.
    pub decoded: Option<u64>,
    /// At the target: flips a bit of this page in the memory file.
    pub stored: Option<u64>,
    /// At the target: closes the RDMA endpoint after this many chunks, every time.
    pub fabric_chunks: Option<u32>,
    /// At the target: flips a bit in every write of this disk block.
    pub block: Option<u64>,
}

impl InjectedFaults {
    /// Fails if a fault is requested of a build that cannot inject it: a test would otherwise pass
    /// without testing anything.
    pub(crate) fn check_available(&self) -> Result<(), Failure> {
        if cfg!(feature = "fault-injection") || *self == Self::default() {
            return Ok(());
        }
        Err(Failure::new(
            FailureCode::InputInvalid,
            "this build cannot inject data corruption: packages leave out the Cargo feature \
             fault-injection; run the test from a checkout",
        ))
    }
}
