//! Sends block digests of an image over a lane, as many per frame as a memory chunk has pages.

use novacron_core::CHUNK_PAGES;
use novacron_core::frame::Frame;
use novacron_transport::{LaneError, LaneWriter};

use crate::link::frames::send_now;

/// Blocks of one frame.
pub(crate) const GROUP: u64 = CHUNK_PAGES as u64;

/// Sequence number of a `ListEnd` which says that every block left out reads as zeros. Release
/// 0.1.0 sends 0, and ignores it.
pub(crate) const COMPLETE: u64 = 1;

/// Blocks of one disk, ascending; those that are left out have a digest of 0.
pub(crate) struct BlockList {
    disk: u64,
    group: u64,
    values: [u8; CHUNK_PAGES * 16],
}

impl BlockList {
    pub(crate) fn of(disk: u64) -> Self {
        Self { disk, group: 0, values: [0; CHUNK_PAGES * 16] }
    }

    pub(crate) fn put(
        &mut self,
        writer: &mut LaneWriter,
        block: u64,
        digest: u128,
    ) -> Result<(), LaneError> {
        if block / GROUP != self.group {
            self.send(writer)?;
            *self = Self { group: block / GROUP, ..Self::of(self.disk) };
        }
        let at = (block % GROUP) as usize * 16;
        self.values[at..at + 16].copy_from_slice(&digest.to_le_bytes());
        Ok(())
    }

    /// Sends the digests added since the last frame.
    pub(crate) fn send(&self, writer: &mut LaneWriter) -> Result<(), LaneError> {
        if self.values.iter().all(|byte| *byte == 0) {
            return Ok(());
        }
        send_now(writer, self.disk, Frame::Held { chunk: self.group, values: &self.values })
    }
}
