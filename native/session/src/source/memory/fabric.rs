//! Writes first-round pages straight into the target's memory file (RDMA), beside the lanes.
//!
//! The source names pages on a control lane; the target opens windows for them and compares what
//! arrived with what the source read. A page that the guest wrote meanwhile differs and goes by the
//! memory lanes, as does everything outside long runs of data pages. Failures also fall back to the
//! lanes. A broken path is retried, and dropped for the next network type once it makes no
//! progress. Pages in flight become dirty again once the target confirms that no more writes can
//! arrive.

use std::array;
use std::collections::VecDeque;
use std::os::fd::AsFd;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use novacron_core::frame::{Frame, Refusal, WINDOWS_MAX, WINDOW_BYTES};
use novacron_core::hello::LaneRole;
use novacron_core::pages::PageSet;
use novacron_core::{CHUNK_BYTES, CHUNK_PAGES, PAGE_BYTES};
use novacron_guest_memory::ChunkBuffer;
use novacron_fabric::{Provider, Window, Writer};
use novacron_transport::{Lane, LaneWriter};

use crate::completion::lock;
use crate::failure::{Failure, FailureCode};
use crate::link::frames::{FrameReader, send_now};
use crate::link::pacer::Flow;
use crate::memory::verification::{NO_PAGE, contributions_of};
use crate::source::Shared;
use crate::source::memory::bypass::Bypass;
use crate::threads::start;
use crate::{LINK_LOST_MAX, take_ordinary_priority};

/// Shorter runs of pages are not worth a window: 64 KiB.
const RUN_PAGES_MIN: usize = 16;
/// Chunks whose windows are asked for before they are needed.
const ASKED_MAX: usize = 8;
/// Tries that may bring nothing.
const FAILURES_MAX: u32 = 3;

/// RDMA state shared with the other threads.
#[derive(Default)]
pub(crate) struct FabricState {
    pub(crate) pages: Bypass,
    /// What is tried, or was last.
    provider: Mutex<Option<Provider>>,
    problem: Mutex<Option<String>>,
}

/// Results of the one-sided writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FabricView {
    pub provider: Provider,
    /// Memory bytes written, unencrypted.
    pub bytes: u64,
    /// The latest problem; the affected pages went by the lanes.
    pub problem: Option<String>,
}

impl FabricState {
    pub(crate) fn view(&self, shared: &Shared) -> Option<FabricView> {
        Some(FabricView {
            provider: lock(&self.provider).unwrap_or(*shared.options.rdma?.first()?),
            bytes: self.pages.arrived_pages.load(Ordering::Relaxed) * PAGE_BYTES as u64,
            problem: lock(&self.problem).clone(),
        })
    }
}

/// Starts the RDMA thread if the migration may use it.
pub(crate) fn prepare(shared: &Arc<Shared>) -> Result<(), Failure> {
    if let Some(providers) = shared.options.rdma {
        let shared = shared.clone();
        start("fabric", move || write(&shared, providers))?;
    }
    Ok(())
}

/// Writes until the round is over, over the first kind of network that works.
fn write(shared: &Arc<Shared>, providers: &[Provider]) {
    take_ordinary_priority();
    let mut writes = Writes::new(shared);
    for &provider in providers {
        *lock(&shared.fabric.provider) = Some(provider);
        match provider.check_available() {
            Err(missing) => writes.note(&missing.to_string()),
            Ok(()) if writes.write_over(provider) == Outcome::Over => return,
            Ok(()) => {}
        }
    }
}

/// What came of one kind of network.
#[derive(PartialEq, Eq)]
enum Outcome {
    /// The round is, or the session.
    Over,
    /// The target refuses it, or it brings nothing. No page is under way.
    Useless,
}

/// Pages of a chunk, and what each added to the sums when they were read.
struct Part {
    chunk: usize,
    pages: PageSet,
    values: [u128; CHUNK_PAGES],
}

struct Writes<'a> {
    shared: &'a Arc<Shared>,
    /// Chunks from here on were looked at.
    end: usize,
    /// Their windows are on their way.
    asked: VecDeque<Part>,
    /// Their pages are, with the ticket of the last write.
    written: VecDeque<(u64, Part)>,
    /// The target compares them.
    told: VecDeque<Part>,
    /// Since something arrived.
    failures: u32,
    buffer: ChunkBuffer,
}

impl<'a> Writes<'a> {
    fn new(shared: &'a Arc<Shared>) -> Self {
        Self {
            shared,
            end: shared.dirty.chunks(),
            asked: VecDeque::new(),
            written: VecDeque::new(),
            told: VecDeque::new(),
            failures: 0,
            buffer: ChunkBuffer::default(),
        }
    }

    fn is_settled(&self) -> bool {
        self.asked.is_empty() && self.written.is_empty() && self.told.is_empty()
    }

    fn note(&self, problem: &str) {
        *lock(&self.shared.fabric.problem) = Some(problem.into());
    }

    /// Over as many connections as it takes.
    fn write_over(&mut self, provider: Provider) -> Outcome {
        let shared = self.shared;
        self.failures = 0;
        *lock(&shared.fabric.problem) = None;
        while let Some(lane) = shared.open_lane(LaneRole::Fabric { provider: provider.number() }) {
            let ticket = shared.wire.add(lane.control.clone());
            let served = self.serve(lane, provider);
            shared.wire.remove(ticket);
            match served {
                Ok(outcome) => return outcome,
                Err(failure) if failure.code != FailureCode::LinkLost => {
                    shared.fail(failure);
                    break;
                }
                Err(failure) => {
                    self.failures += 1;
                    self.note(&failure.detail);
                }
            }
        }
        Outcome::Over
    }

    fn serve(&mut self, lane: Lane, provider: Provider) -> Result<Outcome, Failure> {
        let Lane { reader, writer: mut sender, control } = lane;
        let mut frames = FrameReader::new(reader);
        // It may have to load libfabric first; nobody waits for the answer.
        frames.wait_until(Instant::now() + LINK_LOST_MAX);
        let address = match frames.next()?.1 {
            Frame::Endpoint { address } => Some(address.to_owned()),
            Frame::Refused { reason } => {
                self.note(match reason {
                    Refusal::Failed => "the target could not open its end",
                    Refusal::Closed => "the lanes are comparing what the target holds",
                    _ => "the target does not allow it",
                });
                None
            }
            _ => return Err(unexpected()),
        };
        // The target has ended all windows of the connection before.
        self.give_back();
        let Some(address) = address.filter(|_| self.failures < FAILURES_MAX) else {
            return Ok(Outcome::Useless);
        };
        frames.wait_for_ever();
        let (shared, local) = (self.shared, control.local_address());
        let is_wanted = move || !control.is_over();
        let mut writer = Writer::open(provider, local, &address, is_wanted)?;
        if !shared.fabric.pages.enter(shared, || true) {
            return Ok(Outcome::Over);
        }
        loop {
            while self.asked.len() < ASKED_MAX && self.ask_next(&mut sender)? {}
            // The next pages are written while the last ones arrive.
            if self.written.len() > 1 || self.asked.is_empty() {
                self.report(&mut writer, &mut sender)?;
            }
            if self.is_settled() {
                return Ok(Outcome::Over);
            }
            match frames.next()?.1 {
                Frame::Windows { chunk, windows } => self.begin(&mut writer, chunk, windows)?,
                Frame::Taken { chunk, taken, .. } => self.settle(chunk, &taken)?,
                _ => return Err(unexpected()),
            }
        }
    }

    /// Asks for windows for the next chunk that has long runs of data; `false` when none is left.
    fn ask_next(&mut self, sender: &mut LaneWriter) -> Result<bool, Failure> {
        let shared = self.shared;
        while self.end > 0 && matches!(shared.orders.wait_finish(Duration::ZERO), Ok(None)) {
            self.end -= 1;
            let (chunk, dirty) = (self.end, shared.dirty.take(self.end));
            let read = (chunk, long_runs(&dirty));
            let values =
                contributions_of(&shared.memory, &shared.hasher(), read, &mut self.buffer)?;
            let mut data = PageSet::EMPTY;
            (0..CHUNK_PAGES).filter(|page| values[*page] != 0).for_each(|page| data.insert(page));
            let pages = long_runs(&data);
            shared.dirty.insert_set(chunk, &dirty.difference(&pages));
            if pages.is_empty() {
                continue;
            }
            let count = pages.count() as u64;
            shared.fabric.pages.open_pages.fetch_add(count, Ordering::Relaxed);
            self.asked.push_back(Part { chunk, pages, values });
            pages.iter().for_each(|page| shared.set_contribution(chunk, page, NO_PAGE));
            if !shared.pacer.acquire(Flow::Memory, count * PAGE_BYTES as u64) {
                return Err(Failure::cancelled());
            }
            send_now(sender, 0, Frame::Missing { chunk: chunk as u64, pages })?;
            return Ok(true);
        }
        Ok(false)
    }

    /// Begins to write the pages that were asked for first into their windows, one for each run.
    fn begin(
        &mut self,
        writer: &mut Writer,
        chunk: u64,
        windows: &[u8],
    ) -> Result<(), Failure> {
        let windows = windows.as_chunks::<WINDOW_BYTES>().0;
        let part = self.asked.front().filter(|part| part.chunk == chunk as usize);
        let part = part.filter(|part| part.pages.runs().count() == windows.len());
        let (pages, mut ticket) = (part.ok_or_else(unexpected)?.pages, 0);
        for ((first, count), window) in pages.runs().zip(windows) {
            let number = |at: usize| u64::from_le_bytes(array::from_fn(|byte| window[at + byte]));
            let length = (count * PAGE_BYTES) as u64;
            let window = Window { address: number(0), key: number(8), length };
            let offset = chunk * CHUNK_BYTES as u64 + (first * PAGE_BYTES) as u64;
            ticket = writer.write(self.shared.memory.as_fd(), offset, &window)?;
        }
        self.written.extend(self.asked.pop_front().map(|part| (ticket, part)));
        Ok(())
    }

    /// Waits until the pages that were written first have arrived, and says what they ought to be.
    fn report(&mut self, writer: &mut Writer, sender: &mut LaneWriter) -> Result<(), Failure> {
        let Some((ticket, part)) = self.written.front() else { return Ok(()) };
        writer.wait(*ticket)?;
        let pages = |page: usize| if part.pages.contains(page) { part.values[page] } else { 0 };
        let values: Vec<u8> = (0..CHUNK_PAGES).flat_map(|page| pages(page).to_le_bytes()).collect();
        send_now(sender, 0, Frame::Held { chunk: part.chunk as u64, values: &values })?;
        self.told.extend(self.written.pop_front().map(|(_, part)| part));
        Ok(())
    }

    /// What arrived as it was read counts as sent, what the guest has written since is to be sent.
    fn settle(&mut self, chunk: u64, taken: &PageSet) -> Result<(), Failure> {
        let shared = self.shared;
        let part = self.told.pop_front().filter(|part| part.chunk == chunk as usize);
        let Part { chunk, pages, values } = part.ok_or_else(unexpected)?;
        let taken = pages.intersection(taken);
        taken.iter().for_each(|page| shared.set_contribution(chunk, page, values[page]));
        shared.held.insert_set(chunk, &taken);
        let (count, stats) = (taken.count() as u64, &shared.stats);
        for counter in
            [&shared.fabric.pages.arrived_pages, &stats.done_pages, &stats.sent_pages]
        {
            counter.fetch_add(count, Ordering::Relaxed);
        }
        self.leave_to_lanes(chunk, &pages, &pages.difference(&taken));
        self.failures = 0;
        Ok(())
    }

    /// `pages` are no longer under way; those of them that did not arrive are dirty again.
    fn leave_to_lanes(&self, chunk: usize, pages: &PageSet, left: &PageSet) {
        self.shared.dirty.insert_set(chunk, left);
        let open_pages = &self.shared.fabric.pages.open_pages;
        open_pages.fetch_sub(pages.count() as u64, Ordering::Relaxed);
    }

    /// All that is under way, once nothing of it can arrive any more.
    fn give_back(&mut self) {
        let written = std::mem::take(&mut self.written).into_iter().map(|(_, part)| part);
        let parts: Vec<Part> =
            written.chain(self.asked.drain(..)).chain(self.told.drain(..)).collect();
        for part in parts {
            self.leave_to_lanes(part.chunk, &part.pages, &part.pages);
        }
    }
}

impl Drop for Writes<'_> {
    /// Lets lanes and driver go on; pages that nobody would send end the session.
    fn drop(&mut self) {
        if std::thread::panicking() || !self.is_settled() {
            let detail = "pages were written and not compared";
            self.shared.fail(Failure::new(FailureCode::Internal, detail));
        }
        self.shared.fabric.pages.leave();
    }
}

/// Runs that are worth a window; a chunk has no more of them than a frame has room for.
fn long_runs(pages: &PageSet) -> PageSet {
    let mut long = PageSet::EMPTY;
    pages.runs().filter(|(_, count)| *count >= RUN_PAGES_MIN)
        .for_each(|(first, count)| (first..first + count).for_each(|page| long.insert(page)));
    long
}

fn unexpected() -> Failure {
    Failure::new(FailureCode::LinkRefused, "an unexpected answer about one-sided writes")
}

const _: () = assert!(CHUNK_PAGES / (RUN_PAGES_MIN + 1) < WINDOWS_MAX);
