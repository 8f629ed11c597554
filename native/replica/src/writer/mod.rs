//! The one writer of a branch. Its draft and its place in the log have separate locks, so that
//! heartbeats pass a long capture and a snapshot's capture never waits for the store.

pub(crate) mod draft;
mod next;
mod tail;
mod upkeep;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde_json::{Map, Value, json};

use self::draft::Draft;
use self::next::Next;
use self::tail::{Tail, lost_to};
use self::upkeep::{Survey, Upkeep, damage_times_ms};
use crate::branch::{Branch, NewBranch};
use crate::clock::unix_ms;
use crate::error::{DAMAGED, INVALID, Result, fail};
use crate::format::object::Body;
use crate::format::{BLOCK, BLOCK_BYTES, Head, Manifest};
use crate::local_disk::{Export, LocalDisk};
use crate::log::Route;
use crate::maintenance::Folder;
use crate::repository::Repository;
use crate::threads::lock;
use crate::view::{View, volumes};

/// A checkpoint waits for all uploads, during which the link runs empty.
const CHECKPOINT_EVERY: Duration = Duration::from_mins(1);
const CHECKPOINT_PARTS_MIN: usize = 8;
const CAPTURED_AT: &str = "capturedAtMs";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Options {
    #[serde(flatten)]
    new: NewBranch,
    spool_directory: PathBuf,
    spool_bytes_max: Option<u64>,
}

#[derive(Deserialize)]
pub(crate) struct Capture {
    disk: String,
    nbd: Export,
    bitmap: Option<String>,
    upload: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Write {
    disk: String,
    size_bytes: u64,
    offset: u64,
    zero_bytes: Option<u64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Commit {
    description: Map<String, Value>,
    files: BTreeMap<String, PathBuf>,
    #[serde(default)]
    only_if_changed: bool,
}

pub(crate) struct Writer {
    branch: Branch,
    tail: Mutex<Tail>,
    next: Mutex<Next>,
    upkeep: Upkeep,
    /// The tail's, readable while that waits for the store.
    repaired_until_ms: AtomicU64,
}

/// Whether two points differ in nothing but their time.
fn is_repeat(newest: &Manifest, next: &Manifest) -> bool {
    let [before, after] = [newest, next].map(|Manifest { epoch, disks, files, description, .. }| {
        let fields = description.iter().filter(|(name, _)| *name != CAPTURED_AT);
        (epoch, disks, files, fields.collect::<BTreeMap<_, _>>())
    });
    next.changed_bytes == 0 && before == after
}

impl Writer {
    /// Returns the outcome, and the writer if it is `accepted`.
    pub(crate) fn open(
        repository: &'static Repository,
        options: &Options,
    ) -> Result<(Value, Option<Self>)> {
        let Options { new, spool_directory, spool_bytes_max } = options;
        let branch = Branch::new(repository, &new.vm, &new.branch)?;
        let spool_bytes_max = spool_bytes_max.unwrap_or(512 << 20);
        let draft = Draft::new(branch.clone(), spool_directory, spool_bytes_max)?;
        let (is_ours, sequence, head) = branch.claim(branch.create(new)?, |_, last| {
            let details = new.details.clone().or_else(|| last.details.clone());
            (last.epoch <= new.epoch).then(|| Head { epoch: new.epoch, details, ..last.next() })
        })?;
        if !is_ours {
            return Ok((lost_to(&head), None));
        }
        let (log, mut newest) = (branch.log(0)?, Value::Null);
        if let Some(point) = &head.point {
            // A writer must not extend a chain from which nothing can be restored.
            let time_ms = branch.chain(&log, point.sequence)?[0].time_ms;
            newest = branch.point_json(point, point.sequence, time_ms);
        }
        let (log_length, damage_times_ms) = (log.object_count(), damage_times_ms(&branch)?);
        let upkeep = Upkeep::start(branch.clone(), Survey { log_length, damage_times_ms });
        let writer = Self {
            next: Mutex::new(Next::after(&head, draft)),
            repaired_until_ms: head.repaired_until_ms.into(),
            tail: Mutex::new(Tail::new(branch.clone(), upkeep.clone(), sequence, head)),
            branch,
            upkeep,
        };
        Ok((json!({ "outcome": "accepted", "sequence": sequence, "newest": newest }), Some(writer)))
    }

    /// The number of objects in the log, and of damaged parts that the newest point may need.
    pub(crate) fn health(&self) -> (usize, usize) {
        let (survey, until_ms) = (lock(&self.upkeep.survey), self.repaired_until_ms.load(Relaxed));
        let unrepaired = survey.damage_times_ms.iter().filter(|time_ms| **time_ms > until_ms);
        (survey.log_length, unrepaired.count())
    }

    /// Returns the last sequence number. It precedes every upload of parts, because release 0.2.0
    /// takes a point as proof that older parts which it does not name are abandoned.
    fn settle(&self) -> Result<u64> {
        let mut tail = lock(&self.tail);
        tail.settle()?;
        Ok(tail.sequence)
    }

    /// The disks as the log and the draft have them.
    fn stored(&self, draft: &mut Draft, folder: &Folder) -> Result<View> {
        let (mut view, _) = View::load(&self.branch, self.settle()?, Route::Shortest)?;
        view.layers.push(Arc::new(draft.layer()?));
        view.damaged.extend(folder.damaged_parts().into_keys());
        Ok(view)
    }

    /// Appends the draft of a first copy without making it a point. A later writer compares the
    /// disk with the end of the log, and so sends only the rest.
    fn checkpoint(&self, next: &mut Next) -> Result<()> {
        next.draft.upload_all()?;
        let body = next.draft.body()?;
        let mut tail = lock(&self.tail);
        tail.settle()?;
        let head = tail.head.next();
        tail.stage(head, &body)?;
        next.checkpointed_bytes += next.draft.changed_bytes();
        next.draft.clear();
        tail.settle()
    }

    /// Adds the blocks that differ from the stored ones or lie in a damaged part.
    fn compare(&self, next: &mut Next, local: &mut LocalDisk, capture: &Capture) -> Result<u64> {
        let disk = capture.disk.as_str();
        let folder = Folder::read(self.branch.repository, &self.branch.vm)?;
        let damage_times_ms: Vec<_> = folder.damaged_parts().into_values().collect();
        let reported_ms = damage_times_ms.iter().copied().max().unwrap_or(0);
        lock(&self.upkeep.survey).damage_times_ms = damage_times_ms;
        if reported_ms > self.repaired_until_ms.load(Relaxed) {
            // The commit then stores each side file again.
            next.take_files(&BTreeMap::new())?;
        }
        let mut view = self.stored(&mut next.draft, &folder)?;
        let is_first_copy = view.head.point.is_none();
        if let Some(end) = volumes(&view.layers).get(disk).filter(|_| is_first_copy) {
            // The disk may have shrunk since a checkpoint.
            next.draft.zero(disk, local.bytes().div_ceil(BLOCK)..*end);
        }
        let (mut changed_bytes, mut checkpoint_at) = (0, Instant::now());
        for window in local.windows() {
            let is_due = is_first_copy && capture.upload && Instant::now() >= checkpoint_at;
            if is_due && next.draft.part_count() >= CHECKPOINT_PARTS_MIN {
                self.checkpoint(next)?;
                checkpoint_at = Instant::now() + CHECKPOINT_EVERY;
            }
            // A comparison can last longer than the objects that it began with.
            match view.digests(disk, window.start..window.start + 1) {
                Err(error) if error.code == DAMAGED => {
                    view = self.stored(&mut next.draft, &folder)?;
                }
                outcome => drop(outcome?),
            }
            local.compare((&view, disk), window, |block, bytes| {
                changed_bytes += BLOCK;
                next.draft.add(disk, block, bytes, capture.upload)
            })?;
        }
        next.repaired_until_ms.insert(disk.into(), reported_ms);
        Ok(changed_bytes)
    }

    /// Adds the blocks of a dirty bitmap.
    fn add_marked(&self, draft: &mut Draft, local: &mut LocalDisk, from: &Capture) -> Result<u64> {
        let (Capture { disk, upload, .. }, mut changed_bytes) = (from, 0);
        let scanned_bytes = &self.branch.repository.scanned_bytes;
        if *upload {
            self.settle()?;
            for zeros in local.skip_zeros(&from.nbd)? {
                scanned_bytes.fetch_add((zeros.end - zeros.start) * BLOCK, Relaxed);
                draft.zero(disk, zeros.clone());
            }
        }
        local.for_each_marked(0..u64::MAX, |block, bytes| {
            scanned_bytes.fetch_add(BLOCK, Relaxed);
            changed_bytes += BLOCK;
            draft.add(disk, block, bytes, *upload)
        })?;
        Ok(changed_bytes)
    }

    pub(crate) fn capture(&self, capture: &Capture) -> Result<Value> {
        let (Capture { disk, nbd, bitmap, .. }, next) = (capture, &mut *lock(&self.next));
        let needs_comparison = !next.disks.contains_key(disk)
            || next.incomplete.get(disk).is_some_and(|is_comparison| *is_comparison);
        if bitmap.is_some() && needs_comparison {
            return fail(INVALID, format!("{disk} needs a complete capture without a bitmap"));
        }
        next.incomplete.insert(disk.clone(), bitmap.is_none());
        let mut local = LocalDisk::open(nbd, bitmap.as_deref())?;
        next.resize(disk, local.bytes())?;
        let changed_bytes = match bitmap {
            None => self.compare(next, &mut local, capture)?,
            Some(_) => self.add_marked(&mut next.draft, &mut local, capture)?,
        };
        next.incomplete.remove(disk);
        Ok(json!({ "changedBytes": changed_bytes }))
    }

    pub(crate) fn write(&self, write: &Write, mut data: Vec<u8>) -> Result<()> {
        let Write { disk, size_bytes, offset, zero_bytes } = write;
        let end = offset.saturating_add(zero_bytes.unwrap_or(data.len() as u64));
        if offset % BLOCK != 0 || end > *size_bytes || (end % BLOCK != 0 && end != *size_bytes) {
            return fail(INVALID, format!("{offset}..{end} is no range of whole blocks of {disk}"));
        }
        let next = &mut *lock(&self.next);
        self.settle()?;
        next.resize(disk, *size_bytes)?;
        next.draft.zero(disk, offset / BLOCK..end.div_ceil(BLOCK));
        data.resize(data.len().next_multiple_of(BLOCK_BYTES), 0);
        let mut blocks = (offset / BLOCK..).zip(data.chunks(BLOCK_BYTES));
        blocks.try_for_each(|(block, bytes)| next.draft.add(disk, block, bytes, true))
    }

    /// The head of the point that `next` would become.
    fn head_after(tail: &Tail, next: &Next, description: Map<String, Value>) -> Head {
        let (last, sequence) = (&tail.head, tail.sequence + 1);
        let (disks, files, epoch) = (next.disks.clone(), next.files.clone(), last.epoch);
        let changed_bytes = next.checkpointed_bytes + next.draft.changed_bytes();
        let repaired_until_ms = next.repaired_until_ms.values().copied().min();
        Head {
            point: Some(Manifest { sequence, epoch, description, disks, files, changed_bytes }),
            first_point: last.first_point.or(Some(sequence)),
            repaired_until_ms: repaired_until_ms.unwrap_or(last.repaired_until_ms),
            ..last.next()
        }
    }

    pub(crate) fn commit(&self, commit: Commit) -> Result<Value> {
        let Commit { description, files, only_if_changed } = commit;
        let next = &mut *lock(&self.next);
        if let Some(disk) = next.incomplete.keys().next() {
            return fail(INVALID, format!("the last capture of {disk} failed; repeat it first"));
        }
        if !description.get(CAPTURED_AT).is_some_and(Value::is_number) {
            return fail(INVALID, "a point needs capturedAtMs");
        }
        self.settle()?;
        next.take_files(&files)?;
        let body = next.draft.body()?;
        let tail = &mut *lock(&self.tail);
        // A heartbeat may have failed during the upload.
        tail.settle()?;
        let head = Self::head_after(tail, next, description);
        let before = tail.sequence;
        let may_skip = only_if_changed && tail.head.first_point.is_some();
        match (&mut tail.head.point, &head.point) {
            // The next heartbeat tells readers that the point is still current.
            (Some(newest), Some(point)) if may_skip && is_repeat(newest, point) => {
                newest.description.clone_from(&point.description);
                tail.head.repaired_until_ms = head.repaired_until_ms;
            }
            _ => {
                tail.stage(head, &body)?;
                next.draft.follows_point = before + 1;
            }
        }
        next.draft.clear();
        next.checkpointed_bytes = 0;
        next.repaired_until_ms.clear();
        tail.settle()?;
        self.repaired_until_ms.store(tail.head.repaired_until_ms, Relaxed);
        let mut outcome = tail.outcome();
        if let (None, Some(point)) = (&tail.lost, &tail.head.point) {
            let stored_at_ms = unix_ms(tail.appended_at);
            outcome["point"] = self.branch.point_json(point, point.sequence, stored_at_ms);
            outcome["isWritten"] = (tail.sequence > before).into();
        }
        Ok(outcome)
    }

    pub(crate) fn heartbeat(&self) -> Result<Value> {
        let mut tail = lock(&self.tail);
        tail.settle()?;
        let head = tail.head.next();
        tail.stage(head, &Body::default())?;
        tail.settle()?;
        Ok(tail.outcome())
    }
}
