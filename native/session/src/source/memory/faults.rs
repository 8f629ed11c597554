//! Serves pages that a vCPU of the target waits for, ahead of everything that is pushed.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Instant;

use novacron_core::digest::MissingHasher;
use novacron_core::frame::Frame;
use novacron_core::hello::LaneRole;
use novacron_core::pages::{PageSet, lane_of_chunk};
use novacron_core::prefetch::Prefetch;
use novacron_core::{CHUNK_BYTES, CHUNK_PAGES, PAGE_BYTES};
use novacron_delta::{Codec, Encoder};
use novacron_guest_memory::{ChunkBuffer, is_zero_page};
use novacron_transport::{Lane, LaneWriter};

use crate::completion::lock;
use crate::failure::{Failure, FailureCode};
use crate::link::frames::FrameReader;
use crate::memory::page_bits::pages_of_chunk;
use crate::source::Shared;
use crate::{OPEN_WAIT_MAX, REFUSED_PAUSE};

/// Serves until the target is whole or the session ends, over as many lanes as it takes.
pub(crate) fn serve(shared: &Arc<Shared>) {
    let mut told = false;
    while let Some(lane) = shared.open_lane(LaneRole::Fault) {
        let ticket = shared.wire.add(lane.control.clone());
        let served = serve_lane(shared, lane, &mut told);
        shared.wire.remove(ticket);
        match served {
            Ok(()) => return,
            Err(failure) if failure.code == FailureCode::LinkLost => {
                shared.note_break(&failure.detail);
            }
            Err(failure) => return shared.fail(failure),
        }
        if shared.whole.peek().is_some() {
            return;
        }
    }
}

fn serve_lane(shared: &Shared, lane: Lane, told: &mut bool) -> Result<(), Failure> {
    let mut reader = lane.reader;
    reader.set_deadline(Some(Instant::now() + OPEN_WAIT_MAX));
    let mut frames = FrameReader::new(reader);
    match frames.next()? {
        (_, Frame::Resume { key }) => shared.agree_on(key)?,
        (_, Frame::Refused { .. }) if shared.target_runs() => {
            thread::sleep(REFUSED_PAUSE);
            let detail = "the target does not know the migration yet";
            return Err(Failure::new(FailureCode::LinkLost, detail));
        }
        (_, Frame::Refused { reason }) => {
            shared.fail(shared.refusal(reason));
            return Ok(());
        }
        _ => {
            let detail = "no resume frame on the fault lane";
            return Err(Failure::new(FailureCode::LinkRefused, detail));
        }
    }
    if !std::mem::replace(told, true) {
        shared.one_ready();
    }
    frames.wait_for_ever();
    let mut writer = lane.writer;
    let mut server = PageServer::default();
    loop {
        match frames.next()? {
            (_, Frame::Fault { page }) => server.answer(shared, &mut writer, page)?,
            (_, Frame::Listed { chunk, listed, open }) => take_list(shared, chunk, &listed, &open)?,
            (_, Frame::ListEnd) => end_list(shared)?,
            (_, Frame::Whole { digest }) => return take_whole(shared, digest),
            (_, Frame::Refused { .. }) => {
                return Err(Failure::new(FailureCode::LinkLost, "the target closed the session"));
            }
            _ => return Err(Failure::new(FailureCode::LinkRefused, "an unexpected frame came")),
        }
    }
}

/// Handles the target's list after either side has restarted: the pages still missing are pushed
/// (again). A source that performed the switchover knows the list; a restarted one learns it here.
fn take_list(shared: &Shared, chunk: u64, listed: &PageSet, open: &PageSet) -> Result<(), Failure> {
    let chunk = chunk as usize;
    let exists = chunk < shared.listed.chunks()
        && listed.difference(&pages_of_chunk(chunk, shared.memory.length())).is_empty();
    if !shared.target_runs() || !exists {
        return Err(Failure::new(FailureCode::LinkRefused, "invalid list of missing pages"));
    }
    if shared.resumed {
        shared.listed.insert_set(chunk, listed);
    } else if shared.listed.get(chunk) != *listed {
        return Err(Failure::new(FailureCode::LinkRefused, "the target lists other pages"));
    }
    shared.missing.insert_set(chunk, open);
    Ok(())
}

/// The whole list is in; where it was not made here, the ledger's record vouches for it.
fn end_list(shared: &Shared) -> Result<(), Failure> {
    if shared.resumed && let Some(Ok(finished)) = shared.finished.peek() {
        let mut missing = MissingHasher::default();
        for chunk in 0..shared.listed.chunks() {
            missing.chunk(chunk as u64, shared.listed.get(chunk));
        }
        let (digest, pages) = missing.finish();
        if digest != finished.missing_digest || pages != finished.missing_pages {
            let recorded = finished.missing_pages;
            let detail = format!("the target lists {pages} pages, the record {recorded}");
            return Err(Failure::new(FailureCode::MigrationDigest, detail));
        }
    }
    shared.orders.push_again();
    Ok(())
}

/// Counts the missing pages that an earlier source has sent; the image is frozen.
fn count_the_rest(shared: &Shared) -> Result<(), Failure> {
    let hasher = shared.hasher();
    let mut bytes = ChunkBuffer::default();
    for chunk in 0..shared.listed.chunks() {
        let uncounted = shared.listed.get(chunk).difference(&shared.counted.get(chunk));
        for (first, count) in uncounted.runs() {
            let run = &mut bytes[..count * PAGE_BYTES];
            shared.memory.read(run, (chunk * CHUNK_BYTES + first * PAGE_BYTES) as u64)?;
            for (offset, page) in run.as_chunks::<PAGE_BYTES>().0.iter().enumerate() {
                let number = (chunk * CHUNK_PAGES + first + offset) as u64;
                if !is_zero_page(page) {
                    let count = |_, value| shared.count_late(number, value);
                    hasher.contributions(page, &[number], count);
                }
            }
        }
    }
    Ok(())
}

/// The target says that it is whole: both digests must be equal.
fn take_whole(shared: &Shared, digest: u128) -> Result<(), Failure> {
    let Some(Ok(finished)) = shared.finished.peek() else {
        return Err(Failure::new(FailureCode::LinkRefused, "complete before the last pass"));
    };
    if shared.resumed {
        count_the_rest(shared)?;
    }
    let own = finished.digest.wrapping_add(*lock(&shared.late_sum));
    if own != digest {
        return Err(Failure::new(
            FailureCode::MigrationDigest,
            format!("after post-copy: source {own:032x}, target {digest:032x}"),
        ));
    }
    shared.whole.give(Ok(digest));
    Ok(())
}

#[derive(Default)]
struct PageServer {
    encoder: Encoder,
    prefetch: Prefetch,
    pages: Vec<u8>,
    out: Vec<u8>,
}

impl PageServer {
    /// Sends the page, then its neighbours that are not on their way yet. What a broken lane loses
    /// of them is in the target's list when the lane opens again.
    fn answer(
        &mut self,
        shared: &Shared,
        writer: &mut LaneWriter,
        page: u64,
    ) -> Result<(), Failure> {
        let page_count = shared.memory.length() / PAGE_BYTES as u64;
        if !shared.target_runs() || page >= page_count || !shared.listed.contains(page) {
            let detail = "a fault for a page that is not missing";
            return Err(Failure::new(FailureCode::LinkRefused, detail));
        }
        shared.missing.remove(page);
        let chunk = page as usize / CHUNK_PAGES;
        *lock(&shared.faulted[lane_of_chunk(chunk, shared.lane_count)]) = Some(chunk);
        shared.stats.faults.fetch_add(1, Ordering::Relaxed);
        self.send(shared, writer, &[page])?;
        let take = |page: &u64| *page < page_count && shared.missing.remove(*page);
        let neighbours: Vec<u64> = self.prefetch.window(page).filter(take).collect();
        neighbours
            .chunk_by(|one, next| one / CHUNK_PAGES as u64 == next / CHUNK_PAGES as u64)
            .try_for_each(|pages| self.send(shared, writer, pages))
    }

    /// One frame of pages of one chunk, ascending.
    fn send(
        &mut self,
        shared: &Shared,
        writer: &mut LaneWriter,
        pages: &[u64],
    ) -> Result<(), Failure> {
        let (mut data, mut zero) = (PageSet::EMPTY, PageSet::EMPTY);
        let mut bytes = [0; PAGE_BYTES];
        self.pages.clear();
        for &page in pages {
            shared.memory.read(&mut bytes, page * PAGE_BYTES as u64)?;
            if is_zero_page(&bytes) {
                zero.insert(page as usize % CHUNK_PAGES);
                continue;
            }
            data.insert(page as usize % CHUNK_PAGES);
            self.pages.extend_from_slice(&bytes);
            let count = |_, value| shared.count_late(page, value);
            shared.hasher().contributions(&bytes, &[page], count);
        }
        // Where the lanes gain by encoding, a vCPU waits less for a third of a page as well.
        let is_encoding = shared.encoding.codec() != Codec::None;
        let codec = if is_encoding { Codec::Zstd1 } else { Codec::None };
        let (chunk, held) = (pages[0] / CHUNK_PAGES as u64, PageSet::EMPTY);
        let frame = match codec.coding().zip(self.encoder.encode(codec, &self.pages)) {
            Some((coding, bytes)) => Frame::Encoded { chunk, coding, data, zero, held, bytes },
            None => Frame::Pages { chunk, data, zero, bytes: &self.pages },
        };
        self.out.clear();
        frame.encode(0, &mut self.out);
        shared.pacer.spend(self.out.len() as u64);
        writer.write_all(&self.out)?;
        writer.flush()?;
        Ok(())
    }
}
