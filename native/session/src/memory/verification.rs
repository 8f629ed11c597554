//! Memory verification: compares a memory file page by page with what was sent or received, on a
//! few low-priority threads.
//!
//! The lanes keep a digest of each transferred page, and rehashing the image gives its actual
//! content. A mismatch is a page that dirty tracking missed, or that was read, decoded or stored
//! incorrectly. `source::memory::check` and `target::check` decide when to compare and what
//! follows.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use novacron_core::digest::{DigestTable, PageHasher};
use novacron_core::frame::Checked;
use novacron_core::pages::PageSet;
use novacron_core::{CHUNK_BYTES, CHUNK_PAGES, PAGE_BYTES};
use novacron_guest_memory::{ChunkBuffer, MemoryFile, is_zero_page};

use crate::completion::lock;
use crate::failure::{Failure, FailureCode};
use crate::memory::page_bits::{PageBits, chunk_count, pages_of_chunk};

/// Most pages that are sent for repair (64 MiB); more cannot come from one faulty scan.
pub(crate) const WRONG_PAGES_MAX: u64 = 16_384;

/// Beside guests, more threads would only take their memory bandwidth.
const THREADS_BESIDE_MAX: usize = 4;
const THREADS_MAX: usize = 16;
/// Threads pause after this much work, because each pause costs as much as an empty chunk.
const WORK_BETWEEN_PAUSES: Duration = Duration::from_micros(200);
/// Rest that a thread may make up for by working without pauses.
const CREDIT_MAX: Duration = Duration::from_millis(10);
/// Part of its core that a thread takes beside running guests, as long as that is enough.
const DUTY_MIN: f64 = 0.25;
/// A check beside guests aims to be over by then, because Settle waits for it.
const AIM: Duration = Duration::from_secs(20);
/// A MiB of a disk is no more work than that: whatever it took beyond was waiting.
const READ_WORK_MAX: Duration = Duration::from_millis(4);
/// Bytes that one thread hashes in a second on a slow core, for the duty alone.
const HASHED_BYTES_PER_SECOND: f64 = 1e9;

/// Whether and when a migration's images are compared with what was sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VerificationMode {
    /// In the blackout: corrupt pages are resent before the target starts.
    BeforeResume,
    /// Beside the running guest, whose writes are tracked from before its start.
    #[default]
    AfterResume,
    /// Only what was sent is compared with what was received.
    Off,
}

/// Placeholder contribution: the target's content of the page is unknown.
pub(crate) const NO_PAGE: u128 = 1;

impl VerificationMode {
    /// Pace of a comparison in this mode.
    pub(crate) fn pace(self) -> Pace {
        if self == Self::AfterResume { Pace::BesideGuests } else { Pace::Full }
    }
}

/// The digests of one lane's pages: written by its lane, read by a check.
#[derive(Clone)]
pub(crate) struct LaneTable(Arc<Mutex<DigestTable>>);

impl LaneTable {
    pub(crate) fn new(page_count: usize) -> Self {
        Self(Arc::new(Mutex::new(DigestTable::new(page_count))))
    }

    pub(crate) fn replace(&self, index: usize, contribution: u128) {
        lock(&self.0).replace(index, contribution);
    }

    pub(crate) fn is_zero(&self, index: usize) -> bool {
        lock(&self.0).is_zero(index)
    }

    pub(crate) fn get(&self, index: usize) -> u128 {
        lock(&self.0).get(index)
    }

    pub(crate) fn sum(&self) -> u128 {
        lock(&self.0).sum()
    }
}

/// Share of the machine that a comparison may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pace {
    /// The guest is paused and waits for the result.
    Full,
    /// Guests are running. Inside a prioritised runner's group a nice value has no effect, so the
    /// threads pause instead.
    BesideGuests,
}

impl Pace {
    /// Pause after work, as a multiple of the work, of a thread that has so many bytes to hash.
    fn rest(self, bytes: u64) -> f64 {
        self.rest_for(bytes as f64 / HASHED_BYTES_PER_SECOND, AIM)
    }

    fn rest_for(self, work_seconds: f64, time: Duration) -> f64 {
        if self == Self::Full {
            return 0.0;
        }
        let duty = (work_seconds / time.as_secs_f64().max(0.001)).clamp(DUTY_MIN, 1.0);
        1.0 / duty - 1.0
    }

    /// Returns a function that pauses after each part of an image read. Disks differ in speed, so
    /// it estimates the remaining time from the earlier parts.
    pub(crate) fn pauses(self, bytes: u64) -> impl FnMut(u64, Duration) {
        let (began, mut done, mut worked) = (Instant::now(), 0_u64, 0_f64);
        move |part, took| {
            done += part;
            worked += took.as_secs_f64();
            let left = worked / done.max(1) as f64 * bytes.saturating_sub(done) as f64;
            let rest = self.rest_for(left, AIM.saturating_sub(began.elapsed()));
            thread::sleep(took.min(READ_WORK_MAX).mul_f64(rest));
        }
    }
}

/// One comparison of a whole image.
pub(crate) struct Comparison<'a> {
    pub(crate) memory: &'a MemoryFile,
    pub(crate) hasher: PageHasher,
    /// One a lane.
    pub(crate) tables: &'a [LaneTable],
    pub(crate) pace: Pace,
    /// Pages of a chunk that another check covers.
    pub(crate) leave_out: &'a (dyn Fn(usize) -> PageSet + Sync),
    pub(crate) ended: &'a (dyn Fn() -> bool + Sync),
    /// Grows while it runs.
    pub(crate) done_pages: &'a AtomicU64,
}

impl Comparison<'_> {
    /// Calls `differ(chunk, pages)` for pages that differ from what was sent; returns `None` if the
    /// session ended.
    pub(crate) fn run(
        &self,
        differ: &(dyn Fn(usize, PageSet) + Sync),
    ) -> Result<Option<Checked>, Failure> {
        let began = Instant::now();
        let data = PageBits::new(self.memory.length());
        data.insert_data(self.memory)?;
        let (next, cpu_micros, wrong) = (AtomicUsize::new(0), AtomicU64::new(0), AtomicU64::new(0));
        let count = |chunk, pages: PageSet| {
            wrong.fetch_add(pages.count() as u64, Ordering::Relaxed);
            differ(chunk, pages);
        };
        let threads_max = if self.pace == Pace::Full { THREADS_MAX } else { THREADS_BESIDE_MAX };
        let threads = thread::available_parallelism().map_or(1, usize::from).min(threads_max);
        // Together the threads may always use one core, or half of a machine's only one.
        let rest = self.pace.rest(data.count() * PAGE_BYTES as u64 / threads as u64)
            .min(threads.max(2) as f64 - 1.0);
        let work = || {
            be_nice();
            let worked = Worker::new(self, &data).work(&next, rest, &count);
            cpu_micros.fetch_add(thread_cpu_time().as_micros() as u64, Ordering::Relaxed);
            worked
        };
        thread::scope(|scope| {
            let mut workers = Vec::new();
            for index in 0..threads {
                let name = format!("check-{index}");
                workers.push(thread::Builder::new().name(name).spawn_scoped(scope, work)
                    .map_err(|error| {
                        Failure::new(FailureCode::EngineFailed, format!("spawning thread: {error}"))
                    })?);
            }
            workers.into_iter().try_for_each(|worker| worker.join().unwrap_or_else(|_| {
                Err(Failure::new(FailureCode::Internal, "a check panicked"))
            }))
        })?;
        if (self.ended)() {
            return Ok(None);
        }
        Ok(Some(Checked {
            pages: self.memory.length() / PAGE_BYTES as u64,
            wrong: wrong.into_inner(),
            wall_micros: began.elapsed().as_micros() as u64,
            cpu_micros: cpu_micros.into_inner(),
        }))
    }
}

/// One thread of a comparison.
struct Worker<'a> {
    of: &'a Comparison<'a>,
    data: &'a PageBits,
    buffer: ChunkBuffer,
}

impl<'a> Worker<'a> {
    fn new(of: &'a Comparison<'a>, data: &'a PageBits) -> Self {
        Self { of, data, buffer: ChunkBuffer::default() }
    }

    fn work(
        mut self,
        next: &AtomicUsize,
        rest: f64,
        differ: &dyn Fn(usize, PageSet),
    ) -> Result<(), Failure> {
        let chunks = chunk_count(self.of.memory.length());
        let (mut began, mut due) = (thread_cpu_time(), Instant::now());
        loop {
            let chunk = next.fetch_add(1, Ordering::Relaxed);
            if chunk >= chunks || (self.of.ended)() {
                return Ok(());
            }
            let wrong = self.compare(chunk)?;
            if !wrong.is_empty() {
                differ(chunk, wrong);
            }
            self.of.done_pages.fetch_add(CHUNK_PAGES as u64, Ordering::Relaxed);
            let worked = thread_cpu_time().saturating_sub(began);
            if rest > 0.0 && worked >= WORK_BETWEEN_PAUSES {
                // Waiting for a core counts as rest, and so does a sleep that ran over.
                let now = Instant::now();
                due = due.max(now.checked_sub(CREDIT_MAX).unwrap_or(now));
                due += worked.mul_f64(1.0 + rest);
                thread::sleep(due.saturating_duration_since(now));
                began = thread_cpu_time();
            }
        }
    }

    /// Returns the chunk's pages that do not match its table, where 0 means zeros or a hole.
    fn compare(&mut self, chunk: usize) -> Result<PageSet, Failure> {
        let lanes = self.of.tables.len();
        let mut expected = [0; CHUNK_PAGES];
        {
            let table = lock(&self.of.tables[chunk % lanes].0);
            expected.copy_from_slice(table.entries(chunk / lanes * CHUNK_PAGES, CHUNK_PAGES));
        }
        if self.data.get(chunk).is_empty() && expected == [0; CHUNK_PAGES] {
            return Ok(PageSet::EMPTY);
        }
        let existing = pages_of_chunk(chunk, self.of.memory.length());
        let polled_at = existing.difference(&(self.of.leave_out)(chunk));
        let read = (chunk, polled_at.intersection(&self.data.get(chunk)));
        let found = contributions_of(self.of.memory, &self.of.hasher, read, &mut self.buffer)?;
        let mut wrong = PageSet::EMPTY;
        polled_at.iter().filter(|page| found[*page] != expected[*page])
            .for_each(|page| wrong.insert(page));
        Ok(wrong)
    }
}

/// Returns the contributions of a chunk's pages as they are in a memory file; 0 for zero and
/// unrequested pages. The buffer must hold a chunk.
pub(crate) fn contributions_of(
    memory: &MemoryFile,
    hasher: &PageHasher,
    (chunk, pages): (usize, PageSet),
    buffer: &mut [u8],
) -> Result<[u128; CHUNK_PAGES], Failure> {
    let mut values = [0; CHUNK_PAGES];
    for (first, count) in pages.runs() {
        let run = &mut buffer[..count * PAGE_BYTES];
        memory.read(run, (chunk * CHUNK_BYTES + first * PAGE_BYTES) as u64)?;
        for (page, bytes) in (first..).zip(run.as_chunks().0) {
            if !is_zero_page(bytes) {
                let number = (chunk * CHUNK_PAGES + page) as u64;
                hasher.contributions(bytes, &[number], |_, value| values[page] = value);
            }
        }
    }
    Ok(values)
}

/// Gives the calling thread the lowest priority in its group.
pub(crate) fn be_nice() {
    // SAFETY: gettid and setpriority take no pointers. Without effect where it is refused.
    unsafe {
        libc::setpriority(libc::PRIO_PROCESS, libc::gettid() as libc::id_t, 19);
    }
}

pub(crate) fn thread_cpu_time() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` lives across the call; the clock exists on every Linux.
    unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::File;
    use std::os::unix::fs::FileExt;

    const CHUNKS: usize = 5;
    const PAGES: usize = (CHUNKS - 1) * CHUNK_PAGES + 3;

    fn image(name: &str) -> (std::path::PathBuf, File) {
        let path = std::env::temp_dir();
        let path = path.join(format!("novacron-check-{}-{name}", std::process::id()));
        let file = File::options().read(true).write(true).create(true).truncate(true).open(&path);
        let file = file.expect("a file");
        file.set_len((PAGES * PAGE_BYTES) as u64).expect("its size");
        (path, file)
    }

    fn content(page: usize) -> Vec<u8> {
        (0..PAGE_BYTES).map(|at| (at ^ page.wrapping_mul(31)) as u8 | 1).collect()
    }

    /// What the lanes would have noted of every third page.
    fn tables(lanes: usize) -> Vec<LaneTable> {
        let tables: Vec<_> =
            (0..lanes).map(|_| LaneTable::new(CHUNKS.div_ceil(lanes) * CHUNK_PAGES)).collect();
        for page in (0..PAGES).step_by(3) {
            let chunk = page / CHUNK_PAGES;
            PageHasher::default().contributions(&content(page), &[page as u64], |_, value| {
                let index = chunk / lanes * CHUNK_PAGES + page % CHUNK_PAGES;
                tables[chunk % lanes].replace(index, value);
            });
        }
        tables
    }

    fn wrong_pages(path: &std::path::Path, lanes: usize, leave_out: Option<usize>) -> Vec<usize> {
        let memory = MemoryFile::open_source(path, (PAGES * PAGE_BYTES) as u64).expect("open");
        let found = Mutex::new(Vec::new());
        let done = AtomicU64::new(0);
        let comparison = Comparison {
            memory: &memory,
            hasher: PageHasher::default(),
            tables: &tables(lanes),
            pace: Pace::Full,
            leave_out: &|chunk| {
                let mut set = PageSet::EMPTY;
                leave_out.filter(|page| page / CHUNK_PAGES == chunk)
                    .inspect(|page| set.insert(page % CHUNK_PAGES));
                set
            },
            ended: &|| false,
            done_pages: &done,
        };
        let checked = comparison.run(&|chunk, pages| {
            lock(&found).extend(pages.iter().map(|page| chunk * CHUNK_PAGES + page));
        });
        let checked = checked.expect("it reads").expect("it was not ended");
        let mut found = found.into_inner().expect("no panic");
        found.sort_unstable();
        assert_eq!((checked.pages, checked.wrong), (PAGES as u64, found.len() as u64));
        assert!(done.into_inner() >= PAGES as u64);
        found
    }

    #[test]
    fn every_kind_of_difference_is_found_by_its_page_number() {
        for lanes in [1, 2, 3, 8] {
            let (path, file) = image(&format!("kinds-{lanes}"));
            for page in (0..PAGES).step_by(3) {
                file.write_all_at(&content(page), (page * PAGE_BYTES) as u64).expect("written");
            }
            assert_eq!(wrong_pages(&path, lanes, None), [0_usize; 0]);
            // One bit; data where zeros belong; zeros where data belongs; the last page.
            let mut bytes = content(300);
            bytes[4095] ^= 0x80;
            file.write_all_at(&bytes, 300 * 4096).expect("written");
            file.write_all_at(&content(1), 4096).expect("written");
            file.write_all_at(&[0; 4096], 600 * 4096).expect("written");
            file.write_all_at(&[9; 4096], ((PAGES - 1) * 4096) as u64).expect("written");
            assert_eq!(wrong_pages(&path, lanes, None), [1, 300, 600, PAGES - 1]);
            assert_eq!(wrong_pages(&path, lanes, Some(300)), [1, 600, PAGES - 1]);
            std::fs::remove_file(path).expect("removed");
        }
    }
}
