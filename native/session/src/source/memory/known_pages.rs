//! Deduplication at the source: offers first-round pages by digest, so that pages the target has
//! elsewhere on its host need not cross the link.
//!
//! Its lane is opened with the others, and used only if the link is the bottleneck. From then on
//! the memory lanes send only pages that the target turned out to lack. An offered page is out of
//! the dirty set until the reply (`bypass`). Guest writes after the offer are tracked as usual.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use novacron_core::digest::PageHasher;
use novacron_core::frame::Frame;
use novacron_core::hello::LaneRole;
use novacron_core::pages::PageSet;
use novacron_core::{CHUNK_BYTES, CHUNK_PAGES, PAGE_BYTES};
use novacron_delta::{Codec, Reason};
use novacron_guest_memory::{ChunkBuffer, is_zero_page};
use novacron_transport::{Lane, LaneWriter};

use crate::completion::lock;
use crate::failure::{Failure, FailureCode};
use crate::link::frames::FrameReader;
use crate::source::Shared;
use crate::threads::start;
use crate::{OPEN_WAIT_MAX, take_ordinary_priority};

/// Memory that one core looks up and copies in a second, with room for guests beside it.
const LOOKED_UP_BYTES_PER_SECOND: u64 = 300_000_000;
/// Chunks that are offered and not answered: enough for 300 MB/s at 400 ms, queues included.
const OPEN_OFFERS_MAX: usize = 128;
/// How often it is asked for what is on its way to it.
const ASK_EVERY: Duration = Duration::from_millis(200);
/// When nothing more of that has come for so long the link is better used than spared.
const NEWS_WAIT_MAX: Duration = Duration::from_secs(2);

/// Starts the deduplication thread if the VM is in a page group.
pub(crate) fn prepare(shared: &Arc<Shared>) -> Result<(), Failure> {
    if shared.options.offers_pages {
        let shared = shared.clone();
        start("known-pages", move || offer(&shared))?;
    }
    Ok(())
}

/// Whether a page is sooner looked up than sent, by what the lanes have measured, by the limit, or
/// by a mode in which nothing goes as it is.
fn pays(shared: &Shared) -> bool {
    let limit = shared.options.bandwidth_bytes_per_second;
    let reason = shared.encoding.present().map(|(_, reason)| reason);
    matches!(reason, Some(Reason::SlowLink | Reason::Incompressible))
        || (1..LOOKED_UP_BYTES_PER_SECOND).contains(&limit)
        || shared.codecs().0 != Codec::None
}

/// Offers what is dirty until all is answered, over as many connections as it takes.
fn offer(shared: &Arc<Shared>) {
    take_ordinary_priority();
    let mut offers = Offers::new(shared);
    while let Some(lane) = shared.open_lane(LaneRole::KnownPages) {
        let ticket = shared.wire.add(lane.control.clone());
        let served = offers.serve(lane);
        shared.wire.remove(ticket);
        match served {
            Ok(()) => return,
            Err(failure) if failure.code != FailureCode::LinkLost => return shared.fail(failure),
            Err(_) if offers.is_settled() => return,
            // The target may have taken pages that we do not know of: they are offered again.
            Err(failure) => shared.note_break(&failure.detail),
        }
    }
}

/// Pages of a chunk as they were read once.
struct Offer {
    chunk: usize,
    pages: PageSet,
    digests: Vec<u8>,
    /// What each adds to the sums once the target has it.
    contributions: Vec<u128>,
}

struct Offers<'a> {
    shared: &'a Arc<Shared>,
    /// Chunks from here on were looked at.
    end: usize,
    open: BTreeMap<usize, Offer>,
    awaited: BTreeMap<usize, Offer>,
    news_at: Instant,
    buffer: ChunkBuffer,
}

impl<'a> Offers<'a> {
    fn new(shared: &'a Arc<Shared>) -> Self {
        Self {
            shared,
            end: shared.dirty.chunks(),
            open: BTreeMap::new(),
            awaited: BTreeMap::new(),
            news_at: Instant::now(),
            buffer: ChunkBuffer::default(),
        }
    }

    /// Both sides agree on what the target holds.
    fn is_settled(&self) -> bool {
        self.open.is_empty() && self.awaited.is_empty()
    }

    fn serve(&mut self, lane: Lane) -> Result<(), Failure> {
        let Lane { reader, mut writer, .. } = lane;
        let mut frames = FrameReader::new(reader);
        frames.wait_until(Instant::now() + OPEN_WAIT_MAX);
        let hasher = match frames.next()? {
            (_, Frame::Resume { key }) => PageHasher::new(key),
            // It may not look, or does not know the question.
            (_, Frame::Refused { .. }) if self.is_settled() => return Ok(()),
            (_, Frame::Refused { reason }) => return Err(self.shared.refusal(reason)),
            _ => return Err(unexpected()),
        };
        frames.wait_for_ever();
        let shared = self.shared;
        if !shared.known.enter(shared, || pays(shared)) {
            return Ok(());
        }
        self.open.append(&mut self.awaited);
        for offer in self.open.values() {
            send(self.shared, &mut writer, offer.frame())?;
        }
        loop {
            let next = if self.open.len() < OPEN_OFFERS_MAX { self.next(&hasher)? } else { None };
            if let Some(offer) = next {
                // Before it is sent: nobody else knows of these pages now.
                let offer = self.open.entry(offer.chunk).or_insert(offer);
                send(self.shared, &mut writer, offer.frame())?;
            } else if !self.open.is_empty() {
                let (_, Frame::Taken { chunk, taken, awaited }) = frames.next()? else {
                    return Err(unexpected());
                };
                let offer = self.open.remove(&(chunk as usize)).ok_or_else(unexpected)?;
                self.settle(offer, &taken, &awaited);
            } else {
                if self.awaited.is_empty() || !self.waits_for_news() {
                    self.give_back();
                    return Ok(());
                }
                self.ask(&mut writer, &mut frames)?;
            }
        }
    }

    /// Takes pages of the next chunk out of the dirty set; those of zeros are left to the lanes.
    fn next(&mut self, hasher: &PageHasher) -> Result<Option<Offer>, Failure> {
        let shared = self.shared;
        while self.end > 0 && matches!(shared.orders.wait_finish(Duration::ZERO), Ok(None)) {
            self.end -= 1;
            let (chunk, dirty) = (self.end, shared.dirty.take(self.end));
            shared.known.reserve(self.end);
            let mut offer = Offer::new(chunk);
            for (first, count) in dirty.runs() {
                let run = &mut self.buffer[..count * PAGE_BYTES];
                shared.memory.read(run, (chunk * CHUNK_BYTES + first * PAGE_BYTES) as u64)?;
                for (page, bytes) in (first..).zip(run.as_chunks::<PAGE_BYTES>().0) {
                    if !is_zero_page(bytes) {
                        offer.add(shared, hasher, page, bytes);
                    }
                }
            }
            shared.dirty.insert_set(chunk, &dirty.difference(&offer.pages));
            if !offer.pages.is_empty() {
                let count = offer.pages.count() as u64;
                shared.known.open_pages.fetch_add(count, Ordering::Relaxed);
                return Ok(Some(offer));
            }
        }
        Ok(None)
    }

    /// What was taken counts as sent, what is neither that nor awaited is to be sent.
    fn settle(&mut self, offer: Offer, taken: &PageSet, awaited: &PageSet) {
        let (shared, chunk) = (self.shared, offer.chunk);
        for (page, contribution) in offer.pages.iter().zip(&offer.contributions) {
            if !awaited.contains(page) {
                let value = if taken.contains(page) { *contribution } else { 0 };
                shared.set_contribution(chunk, page, value);
            }
        }
        let taken = offer.pages.intersection(taken);
        let left = offer.pages.difference(&taken).difference(awaited);
        shared.held.insert_set(chunk, &taken);
        shared.held.remove_set(chunk, &left);
        let (count, settled) = (taken.count() as u64, taken.union(&left).count() as u64);
        shared.known.arrived_pages.fetch_add(count, Ordering::Relaxed);
        shared.stats.done_pages.fetch_add(count, Ordering::Relaxed);
        shared.dirty.insert_set(chunk, &left);
        shared.known.open_pages.fetch_sub(settled, Ordering::Relaxed);
        let rest = offer.only(awaited);
        if count > 0 || !rest.pages.is_empty() {
            self.news_at = Instant::now();
        }
        if !rest.pages.is_empty() {
            self.awaited.insert(chunk, rest);
        }
    }

    /// Whether what is on its way to the target is worth waiting for; naps until the next question.
    fn waits_for_news(&self) -> bool {
        let is_hurried = lock(&self.shared.view).post_copy_requested;
        let is_asked = !matches!(self.shared.orders.wait_finish(ASK_EVERY), Ok(None));
        !is_asked && !is_hurried && self.news_at.elapsed() < NEWS_WAIT_MAX
    }

    /// Asks what has come of the awaited pages.
    fn ask(&mut self, writer: &mut LaneWriter, frames: &mut FrameReader) -> Result<(), Failure> {
        send(self.shared, writer, Frame::Resync)?;
        loop {
            match frames.next()? {
                (_, Frame::Taken { chunk, taken, awaited }) => {
                    let offer = self.awaited.remove(&(chunk as usize)).ok_or_else(unexpected)?;
                    self.settle(offer, &taken, &awaited);
                }
                (_, Frame::ListEnd) => return Ok(()),
                _ => return Err(unexpected()),
            }
        }
    }

    /// The target takes nothing unasked, so what is still awaited may be sent.
    fn give_back(&mut self) {
        for (chunk, offer) in std::mem::take(&mut self.awaited) {
            self.shared.dirty.insert_set(chunk, &offer.pages);
            let count = offer.pages.count() as u64;
            self.shared.known.open_pages.fetch_sub(count, Ordering::Relaxed);
        }
    }
}

impl Drop for Offers<'_> {
    /// Lets lanes and driver go on; pages that nobody would send end the session.
    fn drop(&mut self) {
        if std::thread::panicking() || !self.is_settled() {
            let detail = "pages were offered and not answered";
            self.shared.fail(Failure::new(FailureCode::Internal, detail));
        }
        self.shared.known.leave();
    }
}

impl Offer {
    fn new(chunk: usize) -> Self {
        Self { chunk, pages: PageSet::EMPTY, digests: Vec::new(), contributions: Vec::new() }
    }

    fn add(
        &mut self,
        shared: &Shared,
        hasher: &PageHasher,
        page: usize,
        bytes: &[u8; PAGE_BYTES],
    ) {
        let number = (self.chunk * CHUNK_PAGES + page) as u64;
        self.pages.insert(page);
        self.digests.extend_from_slice(&hasher.content(bytes).to_le_bytes());
        let keep = |_, value| self.contributions.push(value);
        shared.hasher().contributions(bytes, &[number], keep);
    }

    fn frame(&self) -> Frame<'_> {
        Frame::Offered { chunk: self.chunk as u64, pages: self.pages, digests: &self.digests }
    }

    /// Those of its pages that are in the set, too.
    fn only(self, pages: &PageSet) -> Self {
        let mut rest = Self::new(self.chunk);
        let values = self.digests.as_chunks::<8>().0.iter().zip(self.contributions);
        for (page, (digest, contribution)) in self.pages.iter().zip(values) {
            if pages.contains(page) {
                rest.pages.insert(page);
                rest.digests.extend_from_slice(digest);
                rest.contributions.push(contribution);
            }
        }
        rest
    }
}

fn send(shared: &Shared, writer: &mut LaneWriter, frame: Frame<'_>) -> Result<(), Failure> {
    let mut bytes = Vec::with_capacity(4096);
    frame.encode(0, &mut bytes);
    shared.pacer.spend(bytes.len() as u64);
    writer.write_all(&bytes)?;
    writer.flush()?;
    Ok(())
}

fn unexpected() -> Failure {
    Failure::new(FailureCode::LinkRefused, "an unexpected answer to offered pages")
}
