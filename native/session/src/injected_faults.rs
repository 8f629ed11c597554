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

/// Pages that a scan misses: the kernel has reported them, nobody takes note.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Skipped {
    Page(u64),
    /// Every page that has these bytes somewhere.
    Marked([u8; MARK_BYTES]),
}

/// One fault: a page is hit once, when it first comes by; skipped ones are always.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InjectedFaults {
    /// At the source: a bit is wrong in what was read.
    pub read: Option<u64>,
    /// At the source: the scan misses it.
    pub skipped: Option<Skipped>,
    /// At the target: a bit is wrong in what was decrypted, in each lane's first pages.
    pub received: bool,
    /// At the target: a bit is wrong in what came out of the decoder, before it is written.
    pub decoded: Option<u64>,
    /// At the target: a bit is wrong in the memory file.
    pub stored: Option<u64>,
    /// At the target: the endpoint for one-sided writes goes after so many chunks, each time.
    pub fabric_chunks: Option<u32>,
    /// At the target: a bit is wrong in what the disks' images are given of this block, always.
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
