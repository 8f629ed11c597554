//! RDMA at the target: opens windows of the memory file for the source to write, and compares what
//! arrived with what the source read.
//!
//! Pages with a requested window belong to this lane until its reply; the source does not send them
//! meanwhile. The tables mark them as possibly written from the start, so that a page that turns
//! out to be zero is cleared. All windows close when the lane ends, before the source hears from
//! the next lane, so no write can arrive late. They also close before the guest may run, whatever
//! the source does.

use std::collections::HashMap;
use std::os::fd::AsFd;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use novacron_core::frame::{Frame, Refusal, WINDOWS_MAX};
use novacron_core::pages::PageSet;
use novacron_core::{CHUNK_BYTES, CHUNK_PAGES, PAGE_BYTES};
use novacron_fabric::{Receiver, Window};
use novacron_transport::{Lane, LaneControl};

use crate::completion::lock;
use crate::failure::{Failure, FailureCode};
use crate::link::frames::{FrameReader, refuse, send_now};
use crate::memory::page_bits::pages_of_chunk;
use crate::memory::verification::{NO_PAGE, contributions_of};
use crate::take_ordinary_priority;
use crate::target::Shared;

/// The lane over all its connections.
#[derive(Default)]
pub(crate) struct FabricLane {
    /// The present connection: a new one ends it, and waits until its windows are gone.
    current: Mutex<Option<LaneControl>>,
    serving: Mutex<()>,
    lending: Mutex<Lending>,
}

/// The endpoint and its windows, kept apart from the lane's thread so that closing them waits
/// neither for the peer nor for libfabric to load: the guest is paused meanwhile.
#[derive(Default)]
struct Lending {
    receiver: Option<Receiver>,
    is_over: bool,
}

impl FabricLane {
    /// Ends all windows and all writes that have begun, for good.
    pub(crate) fn close(&self) {
        *lock(&self.lending) = Lending { receiver: None, is_over: true };
    }

    /// Drops it when it is too late.
    fn begin(&self, receiver: Receiver) {
        let mut lending = lock(&self.lending);
        if !lending.is_over {
            lending.receiver = Some(receiver);
        }
    }

    /// Fails once it is closed; `close` waits for `act`.
    fn with<T>(&self, act: impl FnOnce(&mut Receiver) -> Result<T, Failure>) -> Result<T, Failure> {
        lock(&self.lending).receiver.as_mut().ok_or_else(unexpected).and_then(act)
    }
}

/// Serves one connection until it ends; refused where such writes are not allowed.
pub(crate) fn serve_lane(shared: &Arc<Shared>, lane: Lane, provider: u16) {
    take_ordinary_priority();
    if let Some(before) = lock(&shared.fabric.current).replace(lane.control.clone()) {
        before.shutdown();
    }
    let _alone = lock(&shared.fabric.serving);
    let allowed = shared.options.rdma.unwrap_or_default();
    let allowed = allowed.iter().find(|one| one.number() == provider);
    let Some(&provider) = allowed else { return refuse(lane, Refusal::Unknown) };
    // What an adopted memory file holds is compared by its lanes.
    if shared.options.adopted {
        return refuse(lane, Refusal::Closed);
    }
    let opened = Receiver::open(provider, lane.control.local_address());
    let Ok((address, receiver)) = opened.and_then(|end| Ok((end.address()?, end))) else {
        return refuse(lane, Refusal::Failed);
    };
    // One that comes too late is answered all the same: an honest source asks nothing of it.
    shared.fabric.begin(receiver);
    // A lane that breaks is the source's to live with, and so is a fabric that does.
    let _ = Lender { shared, lent: HashMap::new() }.serve(lane, &address);
    lock(&shared.fabric.lending).receiver = None;
}

struct Lender<'a> {
    shared: &'a Arc<Shared>,
    /// Pages that are being written, by chunk.
    lent: HashMap<u64, (PageSet, Vec<Window>)>,
}

impl Lender<'_> {
    fn serve(mut self, lane: Lane, address: &[u8]) -> Result<(), Failure> {
        let Lane { reader, mut writer, .. } = lane;
        send_now(&mut writer, 0, Frame::Endpoint { address })?;
        let (mut frames, mut buffer) = (FrameReader::new(reader), vec![0; CHUNK_BYTES]);
        let fabric = &self.shared.fabric;
        #[cfg(feature = "fault-injection")]
        let mut chunks_left = self.shared.injector.faults().fabric_chunks;
        loop {
            match frames.next()?.1 {
                Frame::Missing { chunk, pages } => {
                    self.shared.wait_prepared()?;
                    let windows = fabric.with(|end| self.lend(end, chunk, pages))?;
                    send_now(&mut writer, 0, Frame::Windows { chunk, windows: &windows })?;
                    #[cfg(feature = "fault-injection")]
                    match &mut chunks_left {
                        Some(0) => return Ok(()),
                        Some(left) => *left -= 1,
                        None => {}
                    }
                }
                Frame::Held { chunk, values } => {
                    let taken = fabric.with(|end| self.compare(end, chunk, values, &mut buffer))?;
                    let awaited = PageSet::EMPTY;
                    send_now(&mut writer, 0, Frame::Taken { chunk, taken, awaited })?;
                }
                _ => return Err(unexpected()),
            }
        }
    }

    /// Opens a window for each run of pages; returns them as they go over the lane.
    fn lend(
        &mut self,
        receiver: &mut Receiver,
        chunk: u64,
        pages: PageSet,
    ) -> Result<Vec<u8>, Failure> {
        let shared = self.shared;
        let existing = pages_of_chunk(chunk as usize, shared.memory.length());
        // Before all lanes are there nothing is sent, and afterwards the guest may run.
        let is_time = shared.lanes.get().is_some() && shared.memory_in.peek().is_none();
        let is_new = !self.lent.contains_key(&chunk) && pages.runs().count() <= WINDOWS_MAX;
        if !is_time || !is_new || !pages.difference(&existing).is_empty() {
            return Err(unexpected());
        }
        let first = chunk * CHUNK_PAGES as u64;
        pages.iter().for_each(|page| shared.set_contribution(first + page as u64, NO_PAGE));
        let (mut windows, mut bytes) = (Vec::new(), Vec::new());
        for (run, count) in pages.runs() {
            let offset = (first + run as u64) * PAGE_BYTES as u64;
            let length = (count * PAGE_BYTES) as u64;
            let window = receiver.grant(shared.memory.as_fd(), offset, length)?;
            bytes.extend_from_slice(&window.address.to_le_bytes());
            bytes.extend_from_slice(&window.key.to_le_bytes());
            windows.push(window);
        }
        self.lent.insert(chunk, (pages, windows));
        Ok(bytes)
    }

    /// Ends the windows of a chunk; returns the pages that are as the source had read them.
    fn compare(
        &mut self,
        receiver: &mut Receiver,
        chunk: u64,
        expected: &[u8],
        buffer: &mut [u8],
    ) -> Result<PageSet, Failure> {
        let (pages, windows) = self.lent.remove(&chunk).ok_or_else(unexpected)?;
        for window in &windows {
            receiver.take_back(window);
        }
        let (shared, first) = (self.shared, chunk * CHUNK_PAGES as u64);
        let read = (chunk as usize, pages);
        let found = contributions_of(&shared.memory, &shared.hasher(), read, buffer)?;
        let expected = expected.as_chunks().0;
        let mut taken = PageSet::EMPTY;
        for page in pages.iter() {
            if found[page] == u128::from_le_bytes(expected[page]) {
                shared.set_contribution(first + page as u64, found[page]);
                taken.insert(page);
            }
        }
        shared.stats.received_pages.fetch_add(taken.count() as u64, Ordering::Relaxed);
        Ok(taken)
    }
}

fn unexpected() -> Failure {
    Failure::new(FailureCode::LinkRefused, "an unexpected frame about one-sided writes")
}
