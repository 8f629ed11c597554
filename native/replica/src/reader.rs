//! Operations on one recovery point.

use std::fs::File;
use std::io::Write;
use std::ops::Range;
use std::os::unix::fs::OpenOptionsExt;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use serde::Deserialize;
use serde_json::{Value, json};

use crate::blocks::{BATCH_BLOCKS, ReadMode};
use crate::branch::Branch;
use crate::error::{Context, DAMAGED, Error, FILES, INVALID, NO_POINT, Result, fail};
use crate::format::{BLOCK, BLOCK_BYTES, Manifest, PointId, file_volume};
use crate::local_disk::{Export, LocalDisk, WINDOW_BLOCKS};
use crate::log::Route;
use crate::repository::Repository;
use crate::threads::{lock, parallel};
use crate::view::{View, volumes, windows};

const READ_BYTES_MAX: u64 = 32 << 20;
/// Batches in flight. One at a time would leave the link idle between them.
const DOWNLOADS: usize = 4;
/// A page of extents ends with the window in which it reaches this length.
const PAGE_EXTENTS: usize = 4096;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ExtentQuery {
    disk: String,
    since: Option<PointId>,
    from_offset: u64,
    align_bytes: Option<u64>,
}

pub(crate) struct Reader {
    branch: Branch,
    id: PointId,
    pub(crate) manifest: Manifest,
    pub(crate) point: Value,
    view: Mutex<Arc<View>>,
    /// The point that the last query compared this one with.
    earlier: Mutex<Option<Box<Reader>>>,
}

impl Reader {
    pub(crate) fn open(repository: &'static Repository, id: &PointId) -> Result<Self> {
        let branch = Branch::new(repository, &id.vm, &id.branch)?;
        let load = |route| View::load(&branch, id.sequence, route);
        let (view, time_ms) = match load(Route::Shortest) {
            Err(error) if error.code == DAMAGED => load(Route::Original),
            outcome => outcome,
        }?;
        let Some(manifest) = view.head.point.clone() else {
            return fail(NO_POINT, format!("{} is a heartbeat", branch.path(id.sequence)));
        };
        let point = branch.point_json(&manifest, id.sequence, time_ms);
        let (view, earlier) = (Mutex::new(Arc::new(view)), Mutex::default());
        Ok(Self { branch, id: id.clone(), manifest, point, view, earlier })
    }

    /// Threads that have met the same damage share one new view.
    fn replace_view(&self, failed: &Arc<View>, route: Route) -> Result<Arc<View>> {
        let mut view = lock(&self.view);
        if Arc::ptr_eq(&view, failed) {
            self.branch.repository.learn_rotated_key()?;
            *view = Arc::new(View::load(&self.branch, self.id.sequence, route)?.0);
        }
        Ok(view.clone())
    }

    /// Runs `task` again on fresh views if it meets damage: maintenance may have replaced the
    /// object, or what a damaged one was made from may still be there.
    pub(crate) fn with_view<T>(&self, mut task: impl FnMut(&View) -> Result<T>) -> Result<T> {
        let mut view = lock(&self.view).clone();
        let mut outcome = task(&view);
        for route in [Route::Shortest, Route::Original, Route::Lasting] {
            if outcome.as_ref().is_err_and(|error| error.code == DAMAGED) {
                outcome = self.replace_view(&view, route).and_then(|fresh| {
                    view = fresh;
                    task(&view)
                });
            }
        }
        outcome
    }

    pub(crate) fn downloaded_bytes(&self) -> u64 {
        self.branch.repository.store.downloaded_bytes.load(Relaxed)
    }

    fn disk_bytes(&self, disk: &str) -> Result<u64> {
        let bytes = self.manifest.disks.get(disk).copied();
        bytes.ok_or_else(|| Error::new(INVALID, format!("the point has no disk {disk}")))
    }

    pub(crate) fn read_volume(
        &self,
        volume: &str,
        range: Range<u64>,
        mode: ReadMode,
    ) -> Result<Vec<u8>> {
        let blocks: Vec<u64> = (range.start / BLOCK..range.end.div_ceil(BLOCK)).collect();
        let batches: Vec<_> = blocks.chunks(BATCH_BLOCKS).collect();
        let read = |batch: &&[u64]| self.with_view(|view| view.read(volume, batch, mode));
        let mut bytes = Vec::with_capacity(blocks.len() * BLOCK_BYTES);
        for group in batches.chunks(DOWNLOADS) {
            for batch in parallel(group, DOWNLOADS, read)? {
                bytes.extend(batch);
            }
        }
        bytes.drain(..(range.start % BLOCK) as usize);
        bytes.truncate((range.end - range.start) as usize);
        Ok(bytes)
    }

    pub(crate) fn read(&self, disk: &str, offset: u64, length: u64) -> Result<Vec<u8>> {
        self.disk_bytes(disk)?;
        if length > READ_BYTES_MAX {
            return fail(INVALID, format!("a read of {length} bytes is above {READ_BYTES_MAX}"));
        }
        let is_bulk = length >= BATCH_BLOCKS as u64 * BLOCK;
        let mode = if is_bulk { ReadMode::Sequential } else { ReadMode::Random };
        self.read_volume(disk, offset..offset.saturating_add(length), mode)
    }

    pub(crate) fn save_file(&self, name: &str, path: &str) -> Result<()> {
        let Some((length, _)) = self.manifest.files.get(name) else {
            return fail(INVALID, format!("the point has no file {name}"));
        };
        let mut pieces = (0..*length).step_by(READ_BYTES_MAX as usize).map(|start| {
            let end = (start + READ_BYTES_MAX).min(*length);
            self.read_volume(&file_volume(name), start..end, ReadMode::Random)
        });
        let first = pieces.next().transpose()?;
        let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(path);
        let mut file = file.context(FILES, path)?;
        let mut pieces = first.map(Ok).into_iter().chain(pieces);
        let written = pieces.try_for_each(|piece| file.write_all(&piece?).context(FILES, path));
        // A part of the file must not pass for the whole.
        written.inspect_err(|_| drop(std::fs::remove_file(path)))?;
        file.sync_all().context(FILES, path)
    }

    pub(crate) fn verify(&self) -> Result<u64> {
        let (layers, mut verified_bytes) = (lock(&self.view).layers.clone(), 0);
        for (volume, end) in volumes(&layers) {
            for window in windows(end) {
                let runs = self.with_view(|view| view.data(volume, window.clone()))?;
                let blocks: Vec<u64> = runs.into_iter().flatten().collect();
                parallel(&blocks.chunks(BATCH_BLOCKS).collect::<Vec<_>>(), DOWNLOADS, |batch| {
                    self.with_view(|view| view.read(volume, batch, ReadMode::Verified))?;
                    let bytes = batch.len() as u64 * BLOCK;
                    Ok(self.branch.repository.scanned_bytes.fetch_add(bytes, Relaxed))
                })?;
                verified_bytes += blocks.len() as u64 * BLOCK;
            }
        }
        Ok(verified_bytes)
    }

    /// For each block, whether it holds data.
    fn allocation(&self, disk: &str, window: &Range<u64>) -> Result<Vec<bool>> {
        let mut is_data = vec![false; (window.end - window.start) as usize];
        for run in self.with_view(|view| view.data(disk, window.clone()))? {
            is_data[(run.start - window.start) as usize..(run.end - window.start) as usize]
                .fill(true);
        }
        Ok(is_data)
    }

    pub(crate) fn extents(&self, query: &ExtentQuery) -> Result<Value> {
        let ExtentQuery { disk, since, from_offset, align_bytes } = query;
        let (disk_bytes, align) = (self.disk_bytes(disk)?, align_bytes.unwrap_or(BLOCK));
        let is_valid = align % BLOCK == 0 && (1..=WINDOW_BLOCKS).contains(&(align / BLOCK));
        if !is_valid || from_offset % align != 0 {
            return fail(INVALID, format!("extents cannot be aligned to {align} at {from_offset}"));
        }
        let mut earlier = lock(&self.earlier);
        if earlier.as_ref().map(|reader| &reader.id) != since.as_ref() {
            let open = |id| Self::open(self.branch.repository, id).map(Box::new);
            *earlier = since.as_ref().map(open).transpose()?;
        }
        let (unit, end) = ((align / BLOCK) as usize, disk_bytes.div_ceil(BLOCK));
        let (mut at, mut extents) = (from_offset / BLOCK, Vec::<(Range<u64>, bool)>::new());
        while at < end && extents.len() < PAGE_EXTENTS {
            let window = at..end.min(at + WINDOW_BLOCKS / unit as u64 * unit as u64);
            let is_data = self.allocation(disk, &window)?;
            let mut is_listed = is_data.clone();
            if let Some(earlier) = &*earlier {
                let digests = |view: &View| view.digests(disk, window.clone());
                let (new, old) = (self.with_view(digests)?, earlier.with_view(digests)?);
                is_listed = new.iter().zip(old).map(|(new, old)| *new != old).collect();
            }
            for (is_listed, is_data) in is_listed.chunks(unit).zip(is_data.chunks(unit)) {
                let (start, is_zero) = (at * BLOCK, !is_data.contains(&true));
                at += is_listed.len() as u64;
                match extents.last_mut() {
                    _ if !is_listed.contains(&true) => {}
                    Some((last, zero)) if last.end == start && *zero == is_zero => {
                        last.end = disk_bytes.min(at * BLOCK);
                    }
                    _ => extents.push((start..disk_bytes.min(at * BLOCK), is_zero)),
                }
            }
        }
        let extents = extents.iter().map(|(range, zero)| {
            json!({ "offset": range.start, "length": range.end - range.start, "zero": zero })
        });
        let next = (at < end).then_some(at * BLOCK);
        Ok(json!({ "extents": extents.collect::<Value>(), "next": next }))
    }

    pub(crate) fn patch(&self, disk: &str, export: &Export) -> Result<Value> {
        let (mut local, bytes) = (LocalDisk::open(export, None)?, self.disk_bytes(disk)?);
        if local.bytes() != bytes {
            let found = local.bytes();
            return fail(INVALID, format!("{disk} has {found} bytes here and {bytes} in the point"));
        }
        let (before, mut changed_bytes) = (self.downloaded_bytes(), 0);
        for window in local.windows() {
            let mut blocks = Vec::new();
            self.with_view(|view| {
                local.compare((view, disk), window.clone(), |block, _| {
                    blocks.push(block);
                    Ok(())
                })
            })?;
            blocks.sort_unstable();
            changed_bytes += blocks.len() as u64 * BLOCK;
            for batch in blocks.chunks(BATCH_BLOCKS) {
                let contents = self.with_view(|view| view.read(disk, batch, ReadMode::Random))?;
                let mut rest = &contents[..];
                for run in batch.chunk_by(|block, next| block + 1 == *next) {
                    let (content, later) = rest.split_at(run.len() * BLOCK_BYTES);
                    local.write(run[0], content)?;
                    rest = later;
                }
            }
        }
        local.flush()?;
        let downloaded_bytes = self.downloaded_bytes() - before;
        Ok(json!({ "changedBytes": changed_bytes, "downloadedBytes": downloaded_bytes }))
    }
}
