//! One memory lane of the target: receives, writes, hashes, acknowledges.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use novacron_core::digest::beginning;
use novacron_core::frame::{Frame, Refusal};
use novacron_core::pages::{PageSet, lane_of_chunk};
use novacron_core::{CHUNK_BYTES, CHUNK_PAGES, PAGE_BYTES};
use novacron_guest_memory::{ChunkBuffer, HugePageAllocator};
use novacron_transport::{Lane, LaneReader, LaneWriter};

use crate::completion::lock;
use crate::failure::{Failure, FailureCode};
use crate::link::frames::{FrameReader, ReceiveError, refuse, send_now};
use crate::memory::page_bits::{PageBits, pages_of_chunk};
use crate::memory::verification::contributions_of;
use crate::take_ordinary_priority;
use crate::target::{LaneState, Shared, faults};
use crate::threads::beside;

/// An acknowledgement goes back after this much, so that windows and rates follow the link.
const APPLIED_BYTES_MAX: usize = 256 * 1024;
const APPLIED_FRAMES_MAX: u32 = 64;

/// Serves one connection of a memory lane until it ends.
pub(crate) fn serve(shared: &Arc<Shared>, lane: Lane, index: u16, count: u16) {
    take_ordinary_priority();
    let Some(slot) = shared.slot(index, count) else { return refuse(lane, Refusal::Unknown) };
    let before = lock(&slot.current).replace(lane.control.clone());
    if let Some(before) = before {
        before.shutdown();
    }
    if shared.wait_prepared().is_err() {
        return refuse(lane, Refusal::Failed);
    }
    let mut state = lock(&slot.state);
    shared.stats.lanes_open.fetch_add(1, Ordering::Relaxed);
    let allocator = HugePageAllocator::of(&shared.memory);
    let receiver =
        Receiver { shared, allocator, index: usize::from(index), count: usize::from(count) };
    let served = receiver.run(&mut state, lane);
    // A broken lane is the source's to open again.
    if let Err(failure) = served
        && failure.code != FailureCode::LinkLost
    {
        shared.fail(failure);
    }
    shared.stats.lanes_open.fetch_sub(1, Ordering::Relaxed);
}

struct Receiver<'a> {
    shared: &'a Arc<Shared>,
    allocator: Option<HugePageAllocator>,
    index: usize,
    count: usize,
}

impl Receiver<'_> {
    fn frames(&self, reader: LaneReader) -> FrameReader {
        let shared = self.shared.clone();
        let read = move |chunk, pages, held: &mut [u8]| shared.read_pages(chunk, pages, held);
        let frames = FrameReader::over(reader, Box::new(read));
        #[cfg(feature = "fault-injection")]
        let frames = frames.corrupting(self.shared.injector.faults().received);
        frames
    }

    fn run(&self, state: &mut LaneState, lane: Lane) -> Result<(), Failure> {
        let Lane { reader, mut writer, .. } = lane;
        send_now(&mut writer, state.applied, Frame::Resume { key: self.shared.hasher().key() })?;
        let mut frames = self.frames(reader);
        let (mut bytes, mut since) = (0, 0);
        loop {
            let (sequence, frame) = match frames.next() {
                Err(error @ ReceiveError::Pages(_)) => {
                    // As at a final marker whose sum is another one.
                    let reason = Refusal::Digest;
                    let _ = send_now(&mut writer, state.applied, Frame::Refused { reason });
                    return Err(error.into());
                }
                next => next?,
            };
            if sequence != state.applied + 1 {
                return Err(Failure::new(FailureCode::LinkRefused, "frames are not in order"));
            }
            let answer_now = match frame {
                Frame::Resync | Frame::ResyncShort if !state.last => {
                    self.send_held(state, &mut writer, sequence, frame == Frame::ResyncShort)?;
                    true
                }
                Frame::ResyncPadded { padding_bytes } if !state.last => {
                    let send = || self.send_held(state, &mut writer, sequence, true);
                    let skip_padding = || frames.skip_padding(padding_bytes);
                    let (told, dropped) = beside("filler", send, skip_padding)?;
                    told.and(dropped.map_err(Failure::from))?;
                    true
                }
                _ if !state.filled => {
                    return Err(Failure::new(FailureCode::LinkRefused, "no resync was requested"));
                }
                Frame::Pages { chunk, data, zero, bytes: pages } => {
                    let chunk = self.check(chunk, &data.union(&zero))?;
                    if state.last {
                        faults::install(self.shared, chunk, data, zero, pages)?;
                    } else {
                        self.apply(state, chunk, data, zero, pages)?;
                    }
                    bytes += pages.len();
                    since += 1;
                    // The push window is small: what it holds is told at once.
                    state.last || bytes >= APPLIED_BYTES_MAX || since >= APPLIED_FRAMES_MAX
                }
                Frame::RoundEnd { .. } => true,
                Frame::Missing { chunk, pages } if !state.last => {
                    let chunk = self.check(chunk, &pages)?;
                    self.shared.missing.insert_set(chunk, &pages);
                    let forget = |page| state.table.replace(self.index_of(chunk, page), 0);
                    pages.iter().for_each(forget);
                    since += 1;
                    since >= APPLIED_FRAMES_MAX
                }
                Frame::Final { digest } if !state.last => {
                    self.take_final(state, &mut writer, sequence, digest)?;
                    true
                }
                // The runner before this one had applied it, its answer was lost with it.
                Frame::Missing { .. } | Frame::Final { .. } if self.shared.resumed => true,
                _ => return Err(Failure::new(FailureCode::LinkRefused, "an unexpected frame came")),
            };
            state.applied = sequence;
            if answer_now {
                send_now(&mut writer, sequence, Frame::Applied)?;
                (bytes, since) = (0, 0);
            }
        }
    }

    /// Ends the copy on this lane, if it holds what the source has sent.
    fn take_final(
        &self,
        state: &mut LaneState,
        writer: &mut LaneWriter,
        sequence: u64,
        digest: u128,
    ) -> Result<(), Failure> {
        if digest != state.table.sum() {
            // The failure that follows gives local waiters the same information.
            let reason = Refusal::Digest;
            let _ = send_now(writer, sequence, Frame::Refused { reason });
            let detail = "a lane's sums differ";
            return Err(Failure::new(FailureCode::MigrationDigest, detail));
        }
        state.last = true;
        self.shared.lane_is_final(digest)
    }

    /// Sends this lane's page digests to a source that did not send the pages itself. Memory
    /// received by an earlier target has no digests yet. It is hashed chunk by chunk and each chunk
    /// is reported, because the source times out on a silent lane.
    fn send_held(
        &self,
        state: &mut LaneState,
        writer: &mut LaneWriter,
        sequence: u64,
        is_short: bool,
    ) -> Result<(), Failure> {
        let (memory, hasher) = (&self.shared.memory, self.shared.hasher());
        let (data, mut buffer) = (PageBits::new(memory.length()), ChunkBuffer::default());
        if !state.filled {
            data.insert_data(memory)?;
        }
        for chunk in (self.index..self.shared.missing.chunks()).step_by(self.count) {
            let filled = data.get(chunk);
            let found = contributions_of(memory, &hasher, (chunk, filled), &mut buffer)?;
            let note = |page| state.table.replace(self.index_of(chunk, page), found[page]);
            filled.iter().for_each(note);
            let values: [u128; CHUNK_PAGES] =
                std::array::from_fn(|page| state.table.get(self.index_of(chunk, page)));
            let mut pages = PageSet::EMPTY;
            (0..CHUNK_PAGES).filter(|page| values[*page] != 0).for_each(|page| pages.insert(page));
            if pages.is_empty() {
                continue;
            }
            let chunk = chunk as u64;
            if is_short {
                let values: Vec<_> = pages.iter().map(|page| beginning(values[page])).collect();
                let values = values.as_flattened();
                send_now(writer, sequence, Frame::HeldShort { chunk, pages, values })?;
            } else {
                let values = values.map(u128::to_le_bytes);
                send_now(writer, sequence, Frame::Held { chunk, values: values.as_flattened() })?;
            }
        }
        state.filled = true;
        send_now(writer, sequence, Frame::ListEnd)?;
        Ok(())
    }

    /// The chunk must be this lane's, and its pages must exist.
    fn check(&self, chunk: u64, pages: &PageSet) -> Result<usize, Failure> {
        let chunk = chunk as usize;
        let exists = chunk < self.shared.missing.chunks();
        let own = exists && lane_of_chunk(chunk, self.count) == self.index;
        let inside = || {
            let existing = pages_of_chunk(chunk, self.shared.memory.length());
            pages.difference(&existing).is_empty()
        };
        if own && inside() {
            return Ok(chunk);
        }
        Err(Failure::new(FailureCode::LinkRefused, "pages outside of the lane's memory"))
    }

    fn index_of(&self, chunk: usize, page: usize) -> usize {
        chunk / self.count * CHUNK_PAGES + page
    }

    fn apply(
        &self,
        state: &mut LaneState,
        chunk: usize,
        data: PageSet,
        zero: PageSet,
        bytes: &[u8],
    ) -> Result<(), Failure> {
        let base = (chunk * CHUNK_BYTES) as u64;
        #[cfg(feature = "fault-injection")]
        let mut corrupted = Vec::new();
        #[cfg(feature = "fault-injection")]
        let bytes = self.shared.injector.decoded(chunk, &data, bytes, &mut corrupted);
        if let (Some(allocator), Some(page)) = (&self.allocator, data.iter().next())
            && state.table.is_zero(self.index_of(chunk, page))
        {
            allocator.allocate((chunk * CHUNK_PAGES + page) as u64);
        }
        let mut numbers = [0; CHUNK_PAGES];
        let mut at = 0;
        for (first, count) in data.runs() {
            let run = &bytes[at * PAGE_BYTES..(at + count) * PAGE_BYTES];
            self.shared.memory.write(run, base + (first * PAGE_BYTES) as u64)?;
            for page in first..first + count {
                numbers[at] = (chunk * CHUNK_PAGES + page) as u64;
                at += 1;
            }
        }
        for (first, count) in zero.runs() {
            let is_held = |page| !state.table.is_zero(self.index_of(chunk, page));
            let held = (first..first + count).any(is_held);
            if held {
                let offset = base + (first * PAGE_BYTES) as u64;
                self.shared.memory.zero(offset, (count * PAGE_BYTES) as u64)?;
            }
        }
        zero.iter().for_each(|page| state.table.replace(self.index_of(chunk, page), 0));
        self.shared.hasher().contributions(bytes, &numbers[..at], |index, value| {
            let page = numbers[index] as usize % CHUNK_PAGES;
            state.table.replace(self.index_of(chunk, page), value);
        });
        #[cfg(feature = "fault-injection")]
        self.shared.injector.flip_stored(&self.shared.memory, chunk, &data);
        let count = data.count() as u64;
        self.shared.stats.received_pages.fetch_add(count, Ordering::Relaxed);
        Ok(())
    }
}
