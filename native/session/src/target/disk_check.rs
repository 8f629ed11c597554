//! Disk verification at the target: compares its images, as its VMM exports them, block by block
//! with the digests of the source's frozen images.
//!
//! Blocks that the guest has written since its start differ too, and the VMM knows which they are.
//! The comparison therefore yields differing blocks, `wrong_blocks` counts the corrupt ones among
//! them, and `fetch_blocks` gets their correct content. The runner decides when to ask: a write in
//! flight is not marked yet, so the verdict is final only for a paused VM.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::iter::Peekable;
use std::os::unix::fs::{OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Instant;

use novacron_core::CHUNK_PAGES;
use novacron_core::frame::{Checked, Frame, Refusal};
use novacron_disk::{GateError, HELD_BLOCK_BYTES, Marks, block_digest, zeros_digest};
use novacron_transport::{Lane, LaneWriter};

use crate::completion::{Answer, lock};
use crate::disk::block_list::GROUP;
use crate::disk::vmm_image::{DiskEndpoint, block_count, open_image};
use crate::failure::{Failure, FailureCode};
use crate::link::frames::{FrameReader, refuse, send_now};
use crate::memory::verification::{VerificationMode, be_nice, thread_cpu_time};
use crate::target::{Shared, TargetSession};
use crate::threads::in_thread;

/// Wrong blocks that are fetched, 64 MiB: where more are wrong the copy as a whole is.
const FETCHED_MAX: usize = 1024;
/// Differing blocks that are kept apart, 64 GiB: more than a guest writes while a check lasts.
const DIFFERING_MAX: usize = 1 << 20;
/// Dirty bitmap of an export that has what the guest wrote.
const WRITTEN: &str = "written";

/// Result of comparing all disks; each page in the counts is a block of 64 KiB.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ComparedDisks {
    pub source: Checked,
    /// Its `wrong` count is the differing blocks, which the guest may have written.
    pub target: Checked,
}

/// A file with the correct content of one block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RepairBlock {
    /// Index among the session's disks.
    pub disk: usize,
    pub offset: u64,
    pub path: PathBuf,
}

impl RepairBlock {
    fn place(&self) -> (u64, u64) {
        (self.disk as u64, self.offset / HELD_BLOCK_BYTES as u64)
    }
}

/// A directory for blocks, and the user whose files they are.
#[derive(Clone, Debug)]
pub struct BlockStore {
    pub directory: PathBuf,
    pub uid: u32,
}

/// By disk and number: the digest that a block ought to have.
type Expected = BTreeMap<(u64, u64), u128>;

#[derive(Default)]
pub(crate) struct DiskCheck {
    compared: Answer<ComparedDisks>,
    differing: Mutex<Expected>,
    /// Where wrong blocks are to be put; `None`: nothing is wrong.
    wanted: Answer<Option<BlockStore>>,
    fetched: Answer<Vec<RepairBlock>>,
    files: Mutex<Files>,
}

/// Files with right blocks: none is left, nor comes, when the check is over.
#[derive(Default)]
struct Files {
    paths: Vec<PathBuf>,
    is_over: bool,
}

impl DiskCheck {
    /// Releases the source and the blocks that it has sent.
    pub(crate) fn let_go(&self) {
        self.wanted.give(Ok(None));
        self.remove_files();
    }

    pub(crate) fn end(&self, failure: &Failure) {
        self.compared.give(Err(failure.clone()));
        self.wanted.give(Err(failure.clone()));
        self.fetched.give(Err(failure.clone()));
        self.remove_files();
    }

    fn remove_files(&self) {
        let mut files = lock(&self.files);
        files.is_over = true;
        files.paths.drain(..).for_each(|path| drop(fs::remove_file(path)));
    }

    fn put(&self, path: &Path, uid: u32, bytes: &[u8]) -> Result<(), Failure> {
        let mut files = lock(&self.files);
        if files.is_over {
            return Err(Failure::cancelled());
        }
        files.paths.push(path.to_owned());
        write_for(path, uid, bytes).map_err(|error| {
            Failure::new(FailureCode::EngineFailed, format!("{}: {error}", path.display()))
        })
    }
}

impl TargetSession {
    /// All disks against the source's frozen ones. It begins when the source asks for it.
    pub fn compared_disks(&self) -> &Answer<ComparedDisks> {
        &self.shared.disk_check.compared
    }

    /// Counts differing blocks that the guest has not written, according to the dirty bitmap
    /// `written` of the VMM's exports. If the VM is paused, these blocks are corrupt.
    pub fn wrong_blocks(&self, done: impl FnOnce(Result<u64, Failure>) + Send + 'static) {
        let shared = self.shared.clone();
        in_thread("blocks", move || leave_out_written(&shared), done);
    }

    /// Fetches the correct content of corrupt blocks from the source, once; a repeated call returns
    /// those that are still corrupt.
    pub fn fetch_blocks(
        &self,
        store: BlockStore,
        done: impl FnOnce(Result<Vec<RepairBlock>, Failure>) + Send + 'static,
    ) {
        let shared = self.shared.clone();
        self.shared.disk_check.wanted.give(Ok(Some(store)));
        self.shared.disk_check.fetched.on_ready(move |fetched| {
            done(fetched.map(|blocks| {
                let differing = lock(&shared.disk_check.differing);
                let is_wrong = |block: &RepairBlock| differing.contains_key(&block.place());
                blocks.into_iter().filter(is_wrong).collect()
            }));
        });
    }

    /// How many of the fetched blocks the images don't hold, once they were written there.
    pub fn blocks_left(&self, done: impl FnOnce(Result<u64, Failure>) + Send + 'static) {
        let shared = self.shared.clone();
        in_thread("blocks", move || still_wrong(&shared), done);
    }
}

/// Serves the source's lane until nothing more is needed of it.
pub(crate) fn serve_lane(shared: &Shared, lane: Lane) {
    let has_failed = matches!(shared.disk_check.compared.peek(), Some(Err(_)));
    if shared.resumed || has_failed || shared.options.verification == VerificationMode::Off {
        return refuse(lane, Refusal::Unknown);
    }
    // A lane that breaks is opened again by the source.
    if let Err(failure) = converse(shared, lane)
        && failure.code != FailureCode::LinkLost
    {
        shared.disk_check.compared.give(Err(failure.clone()));
        shared.disk_check.fetched.give(Err(failure));
    }
}

fn converse(shared: &Shared, lane: Lane) -> Result<(), Failure> {
    let (Lane { reader, mut writer, .. }, check) = (lane, &shared.disk_check);
    let mut frames = FrameReader::new(reader);
    be_nice();
    let (mut sum, mut differing) = (ComparedDisks::default(), Expected::new());
    for (disk, endpoint) in (0..).zip(&shared.options.disks) {
        let (source, target) = compare(shared, &mut frames, endpoint, |block, digest| {
            if differing.len() < DIFFERING_MAX {
                differing.insert((disk, block), digest);
            }
        })?;
        for (sum, one) in [(&mut sum.source, source), (&mut sum.target, target)] {
            sum.pages += one.pages;
            // Of the source's statistics only the pages were compared with anything.
            sum.wrong = sum.wrong.saturating_add(one.wrong);
            sum.wall_micros = sum.wall_micros.saturating_add(one.wall_micros);
            sum.cpu_micros = sum.cpu_micros.saturating_add(one.cpu_micros);
        }
    }
    if check.compared.peek().is_none() {
        *lock(&check.differing) = differing;
        check.compared.give(Ok(sum));
    }
    // Before its start the VM goes back to the source if anything differs.
    if shared.options.verification == VerificationMode::AfterResume
        && let Some(store) = check.wanted.wait()?
    {
        let fetched = fetch(shared, &mut frames, &mut writer, &store)?;
        check.fetched.give(Ok(fetched));
    }
    Ok(send_now(&mut writer, 0, Frame::Applied)?)
}

/// Calls `differ(block, digest it ought to have)`; returns the statistics of both sides.
fn compare(
    shared: &Shared,
    frames: &mut FrameReader,
    disk: &DiskEndpoint,
    mut differ: impl FnMut(u64, u128),
) -> Result<(Checked, Checked), Failure> {
    let (began, cpu) = (Instant::now(), thread_cpu_time());
    let mut image = open_image(disk, Marks::Data, || shared.ended())?;
    let (pages, mut wrong) = (block_count(&image), 0);
    let groups = pages.div_ceil(GROUP);
    let mut pause = shared.options.verification.pace().pauses(image.marked_bytes()?);
    let after_read = |bytes, took| {
        shared.check.note_compared(bytes);
        pause(bytes, took);
    };
    let mut own = image.blocks(after_read).peekable();
    let mut differ = |block, digest| {
        wrong += 1;
        differ(block, digest);
    };
    let mut next = 0;
    let source = loop {
        match frames.next()?.1 {
            Frame::Held { chunk, values } if (next..groups).contains(&chunk) => {
                next = chunk + 1;
                let mut expected = [0; CHUNK_PAGES];
                for (digest, value) in expected.iter_mut().zip(values.as_chunks::<16>().0) {
                    *digest = u128::from_le_bytes(*value);
                }
                compare_up_to(next * GROUP, expected, &mut own, &mut differ)?;
            }
            Frame::Checked(checked) if checked.pages == pages => break checked,
            _ => return Err(Failure::new(FailureCode::LinkRefused, "no digests of this disk")),
        }
    };
    compare_up_to((groups + 1) * GROUP, [0; CHUNK_PAGES], &mut own, &mut differ)?;
    let wall_micros = began.elapsed().as_micros() as u64;
    let cpu_micros = thread_cpu_time().saturating_sub(cpu).as_micros() as u64;
    Ok((source, Checked { pages, wrong, wall_micros, cpu_micros }))
}

/// Compares all remaining blocks before `end`: the last ones with `expected`, earlier ones with
/// zeros. A digest of 0 or a missing block means zeros.
fn compare_up_to(
    end: u64,
    mut expected: [u128; CHUNK_PAGES],
    own: &mut Peekable<impl Iterator<Item = Result<(u64, u128), GateError>>>,
    differ: &mut impl FnMut(u64, u128),
) -> Result<(), Failure> {
    let first = end - GROUP;
    while let Some(block) = own.next_if(|next| next.as_ref().map_or(true, |(at, _)| *at < end)) {
        let (block, digest) = block?;
        let place = block.checked_sub(first).and_then(|at| expected.get_mut(at as usize));
        let wanted = match place.map_or(0, std::mem::take) {
            0 => zeros_digest(),
            wanted => wanted,
        };
        if wanted != digest {
            differ(block, wanted);
        }
    }
    let left = (first..).zip(expected).filter(|(_, digest)| *digest != 0);
    left.for_each(|(block, digest)| differ(block, digest));
    Ok(())
}

/// Leaves out of what differs the blocks that the exports' bitmaps have; returns how many are left.
fn leave_out_written(shared: &Shared) -> Result<u64, Failure> {
    let mut differing = lock(&shared.disk_check.differing);
    for (disk, endpoint) in (0..).zip(&shared.options.disks) {
        if differing.range((disk, 0)..(disk + 1, 0)).next().is_none() {
            continue;
        }
        let mut image = open_image(endpoint, Marks::Written(WRITTEN), || shared.ended())?;
        let (mut at, size) = (0, HELD_BLOCK_BYTES as u64);
        while let Some(written) = image.next_marked(at)? {
            let blocks = (disk, written.start / size)..(disk, written.end.div_ceil(size));
            let inside: Vec<_> = differing.range(blocks).map(|(place, _)| *place).collect();
            for place in inside {
                differing.remove(&place);
            }
            at = written.end;
        }
    }
    let compared = shared.disk_check.compared.peek();
    let all = compared.and_then(Result::ok).map_or(0, |compared| compared.target.wrong);
    if differing.is_empty() && all > DIFFERING_MAX as u64 {
        let detail = format!("{all} blocks differ, too many to verify");
        return Err(Failure::new(FailureCode::EngineFailed, detail));
    }
    Ok(differing.len() as u64)
}

/// Puts what wrong blocks ought to hold into files, a block each.
fn fetch(
    shared: &Shared,
    frames: &mut FrameReader,
    writer: &mut LaneWriter,
    store: &BlockStore,
) -> Result<Vec<RepairBlock>, Failure> {
    let wrong: Vec<_> = lock(&shared.disk_check.differing).clone().into_iter().collect();
    if wrong.len() > FETCHED_MAX {
        let detail = format!("{} blocks are corrupt, too many to repair", wrong.len());
        return Err(Failure::new(FailureCode::MigrationDigest, detail));
    }
    let mut fetched = Vec::new();
    for ((disk, block), digest) in wrong {
        send_now(writer, disk, Frame::Fault { page: block })?;
        let (_, Frame::Pages { bytes, .. }) = frames.next()? else {
            return Err(Failure::new(FailureCode::LinkRefused, "no block came back"));
        };
        if block_digest(bytes) != digest {
            let detail = format!("block {block} of disk {disk} does not match the source's digest");
            return Err(Failure::new(FailureCode::MigrationDigest, detail));
        }
        let path = store.directory.join(format!("block-{disk}-{block}"));
        shared.disk_check.put(&path, store.uid, bytes)?;
        let offset = block * HELD_BLOCK_BYTES as u64;
        fetched.push(RepairBlock { disk: disk as usize, offset, path });
    }
    Ok(fetched)
}

/// The directory is the user's: nothing that it has put there may be followed.
fn write_for(path: &Path, uid: u32, bytes: &[u8]) -> std::io::Result<()> {
    if path.symlink_metadata().is_ok() {
        fs::remove_file(path)?;
    }
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    fchown(&file, Some(uid), None)?;
    file.write_all(bytes)
}

/// Counts the blocks that are still corrupt after they were rewritten.
fn still_wrong(shared: &Shared) -> Result<u64, Failure> {
    let differing = lock(&shared.disk_check.differing).clone();
    let mut wrong = 0;
    for (disk, endpoint) in (0..).zip(&shared.options.disks) {
        let mut image = open_image(endpoint, Marks::Data, || shared.ended())?;
        for ((_, block), digest) in differing.range((disk, 0)..(disk + 1, 0)) {
            let bytes = image.read(block * HELD_BLOCK_BYTES as u64, HELD_BLOCK_BYTES)?;
            wrong += u64::from(block_digest(&bytes) != *digest);
        }
    }
    Ok(wrong)
}
