//! Resync: asks the target for the pages it holds from an earlier session, and sends them only if
//! they have changed.

use std::time::Instant;

use novacron_core::digest::{SHORT_BYTES, beginning, known_beginning};
use novacron_core::frame::{Frame, PADDING_BYTES_MAX};
use novacron_core::pages::{PageSet, lane_of_chunk};
use novacron_core::{CHUNK_PAGES, PAGE_BYTES};
use novacron_transport::{LaneControl, LaneError, LaneWriter, PathKind};

use crate::OPEN_WAIT_MAX;
use crate::failure::{Failure, FailureCode};
use crate::link::frames::{FrameReader, send_now};
use crate::memory::page_bits::pages_of_chunk;
use crate::source::memory::lane::{LaneSender, Stop};
use crate::threads::beside;

impl LaneSender {
    /// Asks the target what it holds from an earlier session. Each of those pages is rehashed, and
    /// sent only if it has changed.
    pub(super) fn resync(
        &mut self,
        writer: &mut LaneWriter,
        frames: &mut FrameReader,
        control: &LaneControl,
    ) -> Result<(), Stop> {
        let sequence = self.sequence + 1;
        let padding_bytes = self.padding_bytes(control.path_kind());
        let question = match self.shared.target_knows().short_lists {
            true if padding_bytes > 0 => Frame::ResyncPadded { padding_bytes },
            true => Frame::ResyncShort,
            false => Frame::Resync,
        };
        send_now(writer, sequence, question)?;
        self.shared.pacer.spend(padding_bytes.into());
        let padding = vec![0; padding_bytes as usize];
        let fill = || writer.write_all(&padding).and_then(|()| writer.flush());
        let read_list = || {
            // A target that does not answer may not read either.
            self.read_list(frames).inspect_err(|_| control.shutdown())
        };
        match beside("filler", read_list, fill) {
            Ok((listed, filled)) => listed.and(filled.map_err(Stop::from))?,
            Err(failure) => {
                self.shared.fail(failure);
                return Err(Stop::Ended);
            }
        }
        self.sequence = sequence;
        self.noted = sequence;
        self.compares = true;
        Ok(())
    }

    /// As long as the list may be, so that it takes as many round trips; none where the path would
    /// not stay opened up.
    fn padding_bytes(&self, path: PathKind) -> u32 {
        let knows = self.shared.target_knows();
        if !(knows.short_lists && knows.list_padding && path == PathKind::LongWithBbr) {
            return 0;
        }
        let list_bytes = self.own_chunks().count() * CHUNK_PAGES * SHORT_BYTES;
        list_bytes.min(PADDING_BYTES_MAX as usize) as u32
    }

    fn read_list(&mut self, frames: &mut FrameReader) -> Result<(), Stop> {
        loop {
            frames.wait_until(Instant::now() + OPEN_WAIT_MAX);
            let refused = match frames.next() {
                Ok((_, Frame::Held { chunk, values })) if self.is_own(chunk) => {
                    let values = values.as_chunks().0.iter().map(|one| u128::from_le_bytes(*one));
                    self.adopt(chunk as usize, values.enumerate().filter(|(_, value)| *value != 0));
                    continue;
                }
                Ok((_, Frame::HeldShort { chunk, pages, values })) if self.is_own(chunk) => {
                    let values = values.as_chunks().0.iter().map(|value| known_beginning(*value));
                    self.adopt(chunk as usize, pages.iter().zip(values));
                    continue;
                }
                Ok((_, Frame::ListEnd)) => return Ok(()),
                Ok((_, Frame::Refused { reason })) => self.shared.refusal(reason),
                Ok(_) => Failure::new(FailureCode::LinkRefused, "invalid list of held pages"),
                Err(_) => return Err(Stop::Broken(LaneError::Truncated)),
            };
            self.shared.fail(refused);
            return Err(Stop::Ended);
        }
    }

    fn is_own(&self, chunk: u64) -> bool {
        let chunk = chunk as usize;
        let exists = chunk < self.shared.dirty.chunks();
        exists && lane_of_chunk(chunk, self.shared.lane_count) == self.index
    }

    fn adopt(&mut self, chunk: usize, values: impl Iterator<Item = (usize, u128)>) {
        let existing = pages_of_chunk(chunk, self.shared.memory.length());
        let mut held = PageSet::EMPTY;
        for (page, value) in values {
            if existing.contains(page) {
                self.table.replace(self.table_index(chunk, page), value);
                held.insert(page);
            }
        }
        self.shared.held.insert_set(chunk, &held);
        // Also what is a hole here by now.
        self.shared.dirty.insert_set(chunk, &held);
    }

    /// Hashes pages and drops those that the target already holds. Returns the rest, made
    /// contiguous again, and the number dropped.
    pub(super) fn leave_out_same(
        &mut self,
        chunk: usize,
        data: PageSet,
        start: usize,
    ) -> (PageSet, u64) {
        if !self.compares || self.done.last || data.is_empty() {
            return (data, 0);
        }
        let (mut numbers, mut values) = ([0; CHUNK_PAGES], [0; CHUNK_PAGES]);
        let mut count = 0;
        for page in data.iter() {
            numbers[count] = (chunk * CHUNK_PAGES + page) as u64;
            count += 1;
        }
        let bytes = &self.buffer[start..start + count * PAGE_BYTES];
        let note = |index: usize, value| values[index] = value;
        self.shared.hasher().contributions(bytes, &numbers[..count], note);
        let (mut left, mut kept) = (PageSet::EMPTY, 0);
        for (position, page) in data.iter().enumerate() {
            let (index, value) = (self.table_index(chunk, page), values[position]);
            let known = self.table.get(index);
            self.table.replace(index, value);
            if known == value || known == known_beginning(beginning(value)) {
                continue;
            }
            let from = start + position * PAGE_BYTES;
            self.buffer.copy_within(from..from + PAGE_BYTES, start + kept * PAGE_BYTES);
            left.insert(page);
            kept += 1;
        }
        (left, (count - kept) as u64)
    }
}
