//! The target of one migration attempt: its options, its shared state, and the handle that the
//! runner holds.

mod check;
mod disk_check;
mod fabric;
mod faults;
mod held_disk;
mod host_pages;
mod journal;
mod known_pages;
mod lane;
mod premap;
mod renewals;
mod stream;
mod tunnels;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use novacron_core::digest::{MissingHasher, PageHasher};
use novacron_core::frame::Refusal;
use novacron_core::hello::{Hello, LaneRole};
use novacron_core::pages::{PageSet, lane_of_chunk};
use novacron_core::stalls::StallSummary;
use novacron_core::{CHUNK_BYTES, CHUNK_PAGES, MEMORY_BYTES_MAX, PAGE_BYTES};
use novacron_disk::GateOptions;
use novacron_fabric::Provider;
use novacron_guest_memory::MemoryFile;
use novacron_transport::{Lane, LaneControl, PeerIdentity};

use crate::completion::{Answer, lock};
use crate::disk::base_image::BaseImages;
use crate::disk::gates::Disks;
use crate::disk::vmm_image::DiskEndpoint;
use crate::failure::{Failure, FailureCode};
use crate::injected_faults::InjectedFaults;
use crate::link::frames::refuse;
use crate::link::tunnel::TunnelStats;
use crate::link::wire::Wire;
use crate::memory::page_bits::{PageBits, pages_of_chunk};
use crate::memory::verification::{LaneTable, VerificationMode};
use crate::random_key::fresh_key;
use crate::threads::{in_thread, start};
#[cfg(feature = "fault-injection")]
use crate::injected_faults::Injector;
use check::CheckState;
pub use check::{CheckedMemory, Repair};
use disk_check::DiskCheck;
pub use disk_check::{BlockStore, ComparedDisks, RepairBlock};
use faults::{FaultServer, Prepared};
pub(crate) use host_pages::HostPages;
pub use host_pages::PageGroup;
use known_pages::KnownPages;
pub use journal::journal_path;
use tunnels::{device_tunnel, disk_tunnel};

/// How long the VMM may take to make the socket that its incoming state is sent to.
const DEVICE_SOCKET_WAIT_MAX: Duration = Duration::from_secs(10);

/// Parameters of one migration attempt at the target.
#[derive(Clone, Debug)]
pub struct TargetOptions {
    pub migration: String,
    pub epoch: u64,
    pub source: PeerIdentity,
    pub memory_path: PathBuf,
    pub memory_bytes: u64,
    pub vmm_pid: i32,
    pub device_state_socket: PathBuf,
    pub disks: Vec<DiskEndpoint>,
    /// Each disk's base image, if this host has it.
    pub base_images: Vec<Option<PathBuf>>,
    pub post_copy_allowed: bool,
    /// Pages may become holes without being written.
    pub balloon: bool,
    /// Keep the memory and disk contents that an earlier target session received.
    pub adopted: bool,
    /// The VM's deduplication group; `None` disables deduplication.
    pub page_group: Option<PageGroup>,
    /// Network types over which the source may write memory by RDMA. NOT encrypted.
    pub rdma: Option<&'static [Provider]>,
    pub verification: VerificationMode,
    /// Empty except in tests.
    pub injected: InjectedFaults,
}

/// State of the target's memory once all final markers have arrived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemoryRecord {
    pub digest: u128,
    pub missing_digest: String,
    pub missing_pages: u64,
    pub io_sequence: Vec<u64>,
}

/// Snapshot of a target session.
#[derive(Clone, Debug, PartialEq)]
pub struct TargetSnapshot {
    pub state: &'static str,
    pub lanes_connected: u64,
    pub received_pages: u64,
    pub wire_bytes: u64,
    pub device_bytes: u64,
    pub io_sequence: Vec<u64>,
    pub missing_pages: u64,
    pub faults: u64,
    pub stalls: Option<StallSummary>,
    /// Sums over each disk's answered writes.
    pub disk_digests: Vec<u128>,
    /// Memory and disk data verified so far, in pages.
    pub compared_pages: u64,
    pub failure: Option<Failure>,
}

#[derive(Default)]
pub(crate) struct Stats {
    pub(crate) lanes_open: AtomicU64,
    pub(crate) received_pages: AtomicU64,
    pub(crate) faults: AtomicU64,
}

/// The target's state of a memory lane, across all its connections.
pub(crate) struct LaneState {
    pub(crate) applied: u64,
    pub(crate) table: LaneTable,
    pub(crate) last: bool,
    /// The table reflects the contents of memory.
    pub(crate) filled: bool,
}

pub(crate) struct LaneSlot {
    /// That of the state, for a check: the state belongs to its lane as long as that is open.
    table: LaneTable,
    pub(crate) state: Mutex<LaneState>,
    /// The present connection: a new one ends it before it waits for the state.
    pub(crate) current: Mutex<Option<LaneControl>>,
}

/// Everything that the threads of one target share.
pub(crate) struct Shared {
    pub(crate) options: TargetOptions,
    pub(crate) memory: MemoryFile,
    /// An earlier runner process received the final markers and died in post-copy.
    pub(crate) resumed: bool,
    lanes: OnceLock<Vec<LaneSlot>>,
    /// Memory is empty, and where pages may be missing the VMM's userfaultfd is at hand.
    prepared: Answer<Arc<Prepared>>,
    /// Set before `prepared` is given.
    hasher: OnceLock<PageHasher>,
    pub(crate) missing: PageBits,
    pub(crate) faults: FaultServer,
    pub(crate) check: CheckState,
    disk_check: DiskCheck,
    pub(crate) known: KnownPages,
    fabric: fabric::FabricLane,
    pub(crate) host_pages: Arc<HostPages>,
    #[cfg(feature = "fault-injection")]
    pub(crate) injector: Injector,
    pub(crate) wire: Wire,
    pub(crate) stats: Stats,
    device: TunnelStats,
    expects_stream: AtomicBool,
    /// The present device lane: a new one ends it.
    device_lane: Mutex<Option<LaneControl>>,
    disks: Disks,
    renewals: renewals::Renewals,
    images: BaseImages,
    finals: Mutex<usize>,
    /// Sum over all lanes at the final markers.
    final_sum: Mutex<u128>,
    failure: Mutex<Option<Failure>>,
    ended: AtomicBool,
    memory_in: Answer<MemoryRecord>,
    pub(crate) whole: Answer<u128>,
}

impl Shared {
    pub(crate) fn ended(&self) -> bool {
        self.ended.load(Ordering::Acquire)
    }

    /// Ends the session with this failure, unless it has ended.
    #[expect(clippy::needless_pass_by_value, reason = "callers give up the failure")]
    pub(crate) fn fail(&self, failure: Failure) {
        {
            let mut first = lock(&self.failure);
            if first.is_some() || self.ended() {
                return;
            }
            *first = Some(failure.clone());
        }
        self.end(&failure);
    }

    fn end(&self, failure: &Failure) {
        self.ended.store(true, Ordering::Release);
        self.wire.end();
        self.disks.close();
        self.prepared.give(Err(failure.clone()));
        if let Some(Ok(prepared)) = self.prepared.peek() {
            prepared.let_go();
        }
        self.faults.let_go();
        self.check.end(failure, || self.faults.left() > 0);
        self.disk_check.end(failure);
        self.memory_in.give(Err(failure.clone()));
        self.whole.give(Err(failure.clone()));
    }

    /// Returns the lane's slot; the first memory lane sets their number.
    pub(crate) fn slot(&self, index: u16, count: u16) -> Option<&LaneSlot> {
        let chunks = self.missing.chunks();
        let slots = self.lanes.get_or_init(|| {
            let before_final = if self.resumed { 0 } else { chunks.div_ceil(usize::from(count)) };
            let pages = before_final * CHUNK_PAGES;
            let slot = |_| {
                let table = LaneTable::new(pages);
                // A sequence that it does not know makes the source ask what is held.
                let (applied, last) = (u64::from(self.options.adopted), self.resumed);
                let filled = !self.options.adopted;
            let state = LaneState { applied, table: table.clone(), last, filled };
                LaneSlot { table, state: Mutex::new(state), current: Mutex::new(None) }
            };
            (0..count).map(slot).collect()
        });
        if slots.len() == usize::from(count) { slots.get(usize::from(index)) } else { None }
    }

    /// The digests of what each lane has received.
    fn tables(&self) -> Vec<LaneTable> {
        let slots = self.lanes.get().map_or(&[][..], Vec::as_slice);
        slots.iter().map(|slot| slot.table.clone()).collect()
    }

    /// What the target holds of a page, as in the sums; 0 for zeros. No page beyond memory.
    fn contribution(&self, page: u64) -> u128 {
        self.on_its_lane(page, LaneTable::get).unwrap_or(0)
    }

    fn set_contribution(&self, page: u64, value: u128) {
        self.on_its_lane(page, |table, index| table.replace(index, value));
    }

    /// `None` before there are lanes.
    fn on_its_lane<T>(&self, page: u64, act: impl FnOnce(&LaneTable, usize) -> T) -> Option<T> {
        let slots = self.lanes.get().filter(|_| page < self.memory.length() / PAGE_BYTES as u64)?;
        let chunk = page as usize / CHUNK_PAGES;
        let table = &slots.get(lane_of_chunk(chunk, slots.len()))?.table;
        Some(act(table, chunk / slots.len() * CHUNK_PAGES + page as usize % CHUNK_PAGES))
    }

    /// Pages of a chunk as they are in the memory file, back to back.
    pub(crate) fn read_pages(
        &self,
        chunk: u64,
        pages: PageSet,
        held: &mut [u8],
    ) -> Result<(), Failure> {
        let existing = pages_of_chunk(chunk as usize, self.memory.length());
        if !pages.difference(&existing).is_empty() {
            let detail = "a delta refers to pages that do not exist";
            return Err(Failure::new(FailureCode::LinkRefused, detail));
        }
        let mut at = 0;
        for (first, count) in pages.runs() {
            let end = at + count * PAGE_BYTES;
            let offset = chunk * CHUNK_BYTES as u64 + (first * PAGE_BYTES) as u64;
            self.memory.read(&mut held[at..end], offset)?;
            at = end;
        }
        Ok(())
    }

    /// Waits until memory may be written.
    pub(crate) fn wait_prepared(&self) -> Result<Arc<Prepared>, Failure> {
        self.prepared.wait()
    }

    /// This migration's page hasher, available once memory may be written.
    pub(crate) fn hasher(&self) -> PageHasher {
        self.hasher.get().copied().unwrap_or_default()
    }

    /// A lane's final marker is applied; the last one makes the record.
    pub(crate) fn lane_is_final(self: &Arc<Self>, sum: u128) -> Result<(), Failure> {
        let all = {
            let mut total = lock(&self.final_sum);
            *total = total.wrapping_add(sum);
            let mut finals = lock(&self.finals);
            *finals += 1;
            (*finals == self.lanes.get().map_or(0, Vec::len)).then_some(*total)
        };
        let Some(digest) = all else { return Ok(()) };
        self.fabric.close();
        check::before_start(self)?;
        let mut missing = MissingHasher::default();
        for chunk in 0..self.missing.chunks() {
            missing.chunk(chunk as u64, self.missing.get(chunk));
        }
        let (missing_digest, missing_pages) = missing.finish();
        if missing_pages > 0 {
            faults::begin(self, &*self.wait_prepared()?, missing_pages, digest)?;
        }
        let io_sequence = self.disks.io_sequence();
        let record = MemoryRecord { digest, missing_digest, missing_pages, io_sequence };
        self.memory_in.give(Ok(record));
        if missing_pages == 0 {
            self.whole.give(Ok(digest));
        }
        Ok(())
    }

    pub(crate) fn final_sum(&self) -> u128 {
        *lock(&self.final_sum)
    }

    pub(crate) fn set_final_sum(&self, sum: u128) {
        *lock(&self.final_sum) = sum;
    }

    /// Waits until device state may reach the VMM: it reads guest memory while it loads.
    pub(crate) fn wait_memory_in(&self) -> Result<(), Failure> {
        match self.memory_in.peek() {
            Some(known) => known.map(|_| ()),
            None => self.memory_in.wait().map(|_| ()),
        }
    }
}

/// The target of one migration attempt. Dropping it ends it.
pub struct TargetSession {
    shared: Arc<Shared>,
}

impl TargetSession {
    /// Opens the memory file; a thread then empties it and takes the userfaultfd.
    pub(crate) fn open(
        options: TargetOptions,
        host_pages: Arc<HostPages>,
    ) -> Result<Self, Failure> {
        let shared = Self::share(options, host_pages, false)?;
        shared.hasher.get_or_init(|| PageHasher::new(fresh_key()));
        let preparing = shared.clone();
        start("prepare", move || match Prepared::make(&preparing) {
            Ok(prepared) => preparing.prepared.give(Ok(Arc::new(prepared))),
            Err(failure) => preparing.fail(failure),
        })?;
        Ok(Self { shared })
    }

    /// Takes over the post-copy of a dead runner process, for the same VMM. Failures are reported
    /// through `memory_in` and `whole`.
    pub(crate) fn resume(
        options: TargetOptions,
        host_pages: Arc<HostPages>,
    ) -> Result<Self, Failure> {
        let shared = Self::share(options, host_pages, true)?;
        let preparing = shared.clone();
        start("resume", move || match Prepared::resume(&preparing) {
            Ok((prepared, record)) => {
                preparing.memory_in.give(Ok(record));
                preparing.prepared.give(Ok(Arc::new(prepared)));
            }
            Err(failure) => preparing.fail(failure),
        })?;
        Ok(Self { shared })
    }

    fn share(
        options: TargetOptions,
        host_pages: Arc<HostPages>,
        resumed: bool,
    ) -> Result<Arc<Shared>, Failure> {
        let invalid = |what: String| Failure::new(FailureCode::InputInvalid, what);
        let bytes = options.memory_bytes;
        if bytes == 0 || bytes > MEMORY_BYTES_MAX || !bytes.is_multiple_of(PAGE_BYTES as u64) {
            return Err(invalid("the memory size is out of range".into()));
        }
        options.injected.check_available()?;
        let memory = MemoryFile::open_target(&options.memory_path, bytes)
            .map_err(|error| invalid(error.to_string()))?;
        Ok(Arc::new(Shared {
            memory,
            resumed,
            lanes: OnceLock::new(),
            prepared: Answer::default(),
            hasher: OnceLock::new(),
            missing: PageBits::new(bytes),
            faults: FaultServer::new(bytes),
            check: CheckState::default(),
            disk_check: DiskCheck::default(),
            known: KnownPages::default(),
            fabric: fabric::FabricLane::default(),
            host_pages,
            #[cfg(feature = "fault-injection")]
            injector: Injector::new(options.injected),
            wire: Wire::default(),
            stats: Stats::default(),
            device: TunnelStats::default(),
            expects_stream: AtomicBool::new(false),
            device_lane: Mutex::new(None),
            disks: Disks::new(options.disks.len(), options.epoch, GateOptions {
                #[cfg(feature = "fault-injection")]
                corrupt_offset: options.injected.block
                    .map(|block| block * novacron_disk::HELD_BLOCK_BYTES as u64),
                ..GateOptions::TARGET
            }),
            renewals: renewals::Renewals::default(),
            images: BaseImages::open(&options.base_images),
            finals: Mutex::new(0),
            final_sum: Mutex::new(0),
            failure: Mutex::new(None),
            ended: AtomicBool::new(false),
            memory_in: Answer::default(),
            whole: Answer::default(),
            options,
        }))
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    /// Everything before the final markers is applied.
    pub fn memory_in(&self) -> &Answer<MemoryRecord> {
        &self.shared.memory_in
    }

    /// Every page is present.
    pub fn whole(&self) -> &Answer<u128> {
        &self.shared.whole
    }

    /// Once the guest runs with every page: compares the memory file with what was received.
    /// Repeating it does no harm.
    pub fn begin_check(&self) {
        check::after_start(&self.shared);
    }

    /// Results of both sides' comparisons.
    pub fn checked(&self) -> &Answer<CheckedMemory> {
        self.shared.check.done()
    }

    /// Repairs corrupt pages that the guest has not written. The VM must be paused.
    pub fn repair(&self, done: impl FnOnce(Result<Repair, Failure>) + Send + 'static) {
        check::repair(&self.shared, done);
    }

    /// Ends the tracking of the guest's writes; repeating it does nothing.
    pub fn end_check(&self, done: impl FnOnce(Result<(), Failure>) + Send + 'static) {
        let shared = self.shared.clone();
        let stop = move || {
            shared.disk_check.let_go();
            shared.check.stop(|| shared.faults.left() > 0);
            Ok(())
        };
        in_thread("check-end", stop, done);
    }

    /// Flushes every disk behind its gate.
    pub fn flush_disks(&self, done: impl FnOnce(Result<(), Failure>) + Send + 'static) {
        let shared = self.shared.clone();
        in_thread("flush", move || shared.disks.flush(), done);
    }

    /// Fences all disk writes below `epoch`, and calls `done` when none is in flight. The VMM's
    /// exports must be gone. A repeated call waits for remaining writes again.
    pub fn raise_disks(
        &self,
        epoch: u64,
        timeout: Duration,
        done: impl FnOnce(Result<(), Failure>) + Send + 'static,
    ) {
        let shared = self.shared.clone();
        in_thread("raise", move || shared.disks.raise(epoch, timeout), done);
    }

    pub fn snapshot(&self) -> TargetSnapshot {
        let shared = &self.shared;
        let failure = lock(&shared.failure).clone();
        let received_pages = shared.stats.received_pages.load(Ordering::Relaxed);
        let lanes_connected = shared.stats.lanes_open.load(Ordering::Relaxed);
        let missing_pages = shared.faults.left();
        let memory_in = matches!(shared.memory_in.peek(), Some(Ok(_)));
        let state = match () {
            () if failure.is_some() => "failed",
            () if matches!(shared.whole.peek(), Some(Ok(_))) => "whole",
            () if shared.ended() => "closed",
            () if memory_in && missing_pages > 0 => "post-copy",
            () if memory_in => "memory-in",
            () if received_pages > 0 || lanes_connected > 0 => "receiving",
            () => "waiting",
        };
        TargetSnapshot {
            state,
            lanes_connected,
            received_pages,
            wire_bytes: shared.wire.bytes(),
            device_bytes: shared.device.bytes(),
            io_sequence: shared.disks.io_sequence(),
            disk_digests: shared.disks.digests(),
            missing_pages,
            faults: shared.stats.faults.load(Ordering::Relaxed),
            stalls: shared.faults.stalls(),
            compared_pages: shared.check.compared_pages(),
            failure,
        }
    }

    /// Ends the session; repeating it does nothing. The VMM keeps its userfaultfd, so vCPUs keep
    /// waiting for missing pages rather than read stale ones.
    pub fn end(&self) {
        self.shared.end(&Failure::cancelled());
    }

    /// Cuts every lane as a broken link would; for tests.
    pub fn cut_lanes(&self) {
        self.shared.wire.cut();
    }
}

impl Drop for TargetSession {
    fn drop(&mut self) {
        self.end();
    }
}

/// Takes a lane that an authenticated peer has opened for this session.
pub(crate) fn take_lane(shared: &Arc<Shared>, hello: &Hello, lane: Lane) {
    let ticket = shared.wire.add(lane.control.clone());
    match hello.role {
        LaneRole::Memory { index, count } => lane::serve(shared, lane, index, count),
        LaneRole::Fault => faults::serve_lane(shared, lane),
        LaneRole::Check => check::serve_lane(shared, lane),
        LaneRole::CheckDisks => disk_check::serve_lane(shared, lane),
        LaneRole::Device
        | LaneRole::Disk { .. }
        | LaneRole::PackedDisk { .. }
        | LaneRole::RenewableDisk { .. }
        | LaneRole::HeldDisk { .. }
        | LaneRole::KnownPages
        | LaneRole::Fabric { .. }
            if shared.resumed =>
        {
            refuse(lane, Refusal::Unknown);
        }
        LaneRole::Device => device_tunnel(shared, lane),
        LaneRole::Stream => stream::serve_lane(shared, lane),
        LaneRole::Disk { index } => disk_tunnel(shared, lane, index, false),
        LaneRole::PackedDisk { index } => disk_tunnel(shared, lane, index, true),
        LaneRole::RenewableDisk { index } => renewals::serve_disk(shared, lane, index),
        LaneRole::Renewal => renewals::serve_renewal(shared, lane),
        LaneRole::HeldDisk { index } => held_disk::serve_lane(shared, lane, index),
        LaneRole::BaseImage { index } => held_disk::serve_base_image(shared, lane, index),
        // They belong to no session.
        LaneRole::Probe | LaneRole::Control => refuse(lane, Refusal::Unknown),
        LaneRole::KnownPages => known_pages::serve_lane(shared, lane),
        LaneRole::Fabric { provider } => fabric::serve_lane(shared, lane, provider),
    }
    shared.wire.remove(ticket);
}
