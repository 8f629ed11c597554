//! Writing half of a bundle: cuts blocks, or writes directly to the first connection.

use super::outbox::{End, Outbox, start};
use super::{BLOCK_BYTES_MAX, HEAD_BYTES, UNFRAMED, lock};
use crate::LaneError;
use crate::lane::WriteHalf;
use crate::tls::stream::TlsWriter;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

pub(super) struct BundleWriter {
    outbox: Arc<Outbox>,
    /// Shared with the thread that gives it blocks, from the first block on.
    first: Arc<Mutex<TlsWriter>>,
    is_framed: bool,
    /// Room for the head, then what does not fill a block yet.
    block: Vec<u8>,
    sequence: u64,
    deadline: Option<Instant>,
    waited: Duration,
    usable: bool,
}

impl BundleWriter {
    /// Fails if its thread cannot be started.
    pub(super) fn new(outbox: Arc<Outbox>, first: TlsWriter) -> io::Result<Self> {
        let mut writer = Self {
            outbox,
            first: Arc::new(Mutex::new(first)),
            is_framed: false,
            block: vec![0; HEAD_BYTES],
            sequence: 0,
            deadline: None,
            waited: Duration::ZERO,
            usable: true,
        };
        if writer.outbox.wants_blocks() {
            writer.begin_blocks()?;
        }
        Ok(writer)
    }

    /// Begins or ends blocks, by how many connections are to carry now.
    fn follow_width(&mut self) -> Result<(), LaneError> {
        match (self.is_framed, self.outbox.wants_blocks()) {
            (false, true) => {
                self.on_first(TlsWriter::mark)?;
                self.begin_blocks().map_err(LaneError::Io)
            }
            (true, false) => self.end_blocks(),
            _ => Ok(()),
        }
    }

    fn begin_blocks(&mut self) -> io::Result<()> {
        self.is_framed = true;
        self.outbox.set_framed(true);
        if self.sequence > 0 {
            return Ok(());
        }
        let (outbox, first) = (Arc::clone(&self.outbox), Arc::clone(&self.first));
        start("lane-0", move || outbox.carry(0, &first))
    }

    fn end_blocks(&mut self) -> Result<(), LaneError> {
        self.push_gathered()?;
        self.outbox.drain(self.deadline, &mut self.waited)?;
        self.is_framed = false;
        self.outbox.set_framed(false);
        let head = self.next_head(UNFRAMED);
        self.on_first(|first| first.write_all(&head))
    }

    /// Uses the first connection; no block is on its way to it.
    fn on_first(
        &mut self,
        step: impl FnOnce(&mut TlsWriter) -> Result<(), LaneError>,
    ) -> Result<(), LaneError> {
        let mut first = lock(&self.first);
        let before = first.waited();
        first.set_deadline(self.deadline);
        let done = step(&mut first);
        first.set_deadline(None);
        self.waited += first.waited().saturating_sub(before);
        done
    }

    fn next_head(&mut self, length: u32) -> [u8; HEAD_BYTES] {
        let mut head = [0; HEAD_BYTES];
        head[..8].copy_from_slice(&self.sequence.to_le_bytes());
        head[8..].copy_from_slice(&length.to_le_bytes());
        self.sequence += 1;
        head
    }

    /// Gives the block away, also an empty one: that is the end.
    fn push(&mut self) -> Result<(), LaneError> {
        let head = self.next_head((self.block.len() - HEAD_BYTES) as u32);
        self.block[..HEAD_BYTES].copy_from_slice(&head);
        let mut next = Vec::with_capacity(HEAD_BYTES + BLOCK_BYTES_MAX);
        next.resize(HEAD_BYTES, 0);
        let block = std::mem::replace(&mut self.block, next);
        self.outbox.put(block, self.deadline, &mut self.waited)
    }

    fn push_gathered(&mut self) -> Result<(), LaneError> {
        if self.block.len() > HEAD_BYTES { self.push() } else { Ok(()) }
    }

    fn cut(&mut self, mut bytes: &[u8]) -> Result<(), LaneError> {
        while !bytes.is_empty() {
            let room = HEAD_BYTES + BLOCK_BYTES_MAX - self.block.len();
            let (head, rest) = bytes.split_at(room.min(bytes.len()));
            self.block.extend_from_slice(head);
            bytes = rest;
            if head.len() == room {
                self.push()?;
            }
        }
        Ok(())
    }

    /// Runs one step; after its failure nothing can be written any more.
    fn guarded(
        &mut self,
        step: impl FnOnce(&mut Self) -> Result<(), LaneError>,
    ) -> Result<(), LaneError> {
        if !self.usable || self.outbox.wires.is_closed() {
            return Err(LaneError::Closed);
        }
        let done = step(self);
        self.usable = done.is_ok();
        done
    }
}

impl WriteHalf for BundleWriter {
    fn write_all(&mut self, bytes: &[u8]) -> Result<(), LaneError> {
        self.guarded(|writer| {
            writer.follow_width()?;
            if writer.is_framed {
                writer.cut(bytes)
            } else {
                writer.on_first(|first| first.write_all(bytes))
            }
        })
    }

    /// Blocks are on their way to a connection that has room then.
    fn flush(&mut self) -> Result<(), LaneError> {
        if self.is_framed {
            self.guarded(Self::push_gathered)
        } else {
            self.guarded(|writer| writer.on_first(TlsWriter::flush))
        }
    }

    fn finish(&mut self) -> Result<(), LaneError> {
        self.guarded(|writer| {
            if writer.is_framed {
                writer.push_gathered()?;
                writer.push()?;
            } else {
                writer.on_first(TlsWriter::finish)?;
            }
            writer.outbox.end(End::Finished);
            writer.outbox.drain(writer.deadline, &mut writer.waited)
        })?;
        self.usable = false;
        Ok(())
    }

    fn set_deadline(&mut self, deadline: Option<Instant>) {
        self.deadline = deadline;
    }

    fn waited(&self) -> Duration {
        self.waited
    }

    /// The first connection is always active, so it represents the others.
    fn link_was_busy(&self) -> Option<Duration> {
        self.outbox.wires.first()?.link_was_busy()
    }
}

impl Drop for BundleWriter {
    fn drop(&mut self) {
        self.outbox.end(End::Dropped);
    }
}
