//! Appends a point of another repository to a branch of this one. Like a writer it takes the next
//! sequence number, so a seal stops it. lib/repository/copy chooses the points and pins them.

mod difference;
mod staging;
mod transfer;

use std::sync::OnceLock;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::staging::Staging;
use self::transfer::Transfer;
use crate::blocks::Blocks;
use crate::branch::Branch;
use crate::error::{DAMAGED, NO_POINT, Result, UNREACHABLE, fail};
use crate::format::object::Body;
use crate::format::{Head, Manifest, PointId, random_name};
use crate::maintenance::{Folder, Mark};
use crate::reader::Reader;
use crate::repository::Repository;
use crate::store::Access;

/// Starts the holders of the pins in the source.
pub(crate) const HOLDER_PREFIX: &str = "-copy-";
const ORIGINAL: &str = "original";
const CAPTURED_AT: &str = "capturedAtMs";

/// A process copies from one repository.
static SOURCE: OnceLock<Result<(Repository, bool)>> = OnceLock::new();

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Request {
    source: Access,
    point: PointId,
    /// The time up to which heartbeats have confirmed the point.
    captured_at_ms: Option<Value>,
    branch: String,
    /// The point of that branch after which the caller has chosen this one, or 0.
    follows_point: u64,
    created_at_ms: u64,
    epoch: u64,
    details: Value,
}

/// `Point.original` of contracts/recovery/repository.ts.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Original {
    branch: String,
    sequence: u64,
    pub(crate) stored_at_ms: u64,
    /// A source that has lost its newest objects uses their numbers again.
    state_id: String,
}

impl Original {
    pub(crate) fn of(point: &Manifest) -> Option<Self> {
        Self::deserialize(point.description.get(ORIGINAL)?).ok()
    }

    fn read(reader: &Reader, id: &PointId) -> Result<Self> {
        Ok(Self {
            branch: id.branch.clone(),
            sequence: id.sequence,
            stored_at_ms: reader.point["storedAtMs"].as_u64().unwrap_or_default(),
            state_id: reader.with_view(|view| Ok(view.head.id.clone()))?,
        })
    }

    /// `None` if the source no longer has it.
    fn open(self, source: &'static Repository, vm: &str) -> Result<Option<Reader>> {
        let id = PointId { vm: vm.into(), branch: self.branch, sequence: self.sequence };
        let reader = match Reader::open(source, &id) {
            Err(error) if [DAMAGED, NO_POINT].contains(&error.code) => return Ok(None),
            outcome => outcome?,
        };
        Ok((Self::read(&reader, &id)?.state_id == self.state_id).then_some(reader))
    }
}

struct Copier<'a> {
    source: &'static Repository,
    target: Branch,
    request: &'a Request,
}

impl Copier<'_> {
    fn overtaken<T>(&self) -> Result<T> {
        let log = self.target.folder("log");
        fail(UNREACHABLE, format!("a recovery or another copy has just written to {log}"))
    }

    /// The number and the head of a heartbeat at the end of the log, which must end in that point.
    fn next_head(&self, point: u64) -> Result<(u64, Head)> {
        let Request { created_at_ms, epoch, ref details, .. } = *self.request;
        let log = self.target.log(0)?;
        let (last, head) = match self.target.head(&log)? {
            None => (0, Head { id: random_name(), created_at_ms, ..Head::default() }),
            // Nothing could be restored from a chain with a gap.
            Some((last, head)) => self.target.chain(&log, last).map(|_| (last, head.next()))?,
        };
        if head.seal.is_some() || head.point.as_ref().map_or(0, |one| one.sequence) != point {
            return self.overtaken();
        }
        let details = Some(details.clone());
        Ok((last + 1, Head { epoch: epoch.max(head.epoch), details, ..head }))
    }

    fn append(&self, sequence: u64, head: &Head, body: &Body) -> Result<()> {
        let object = self.target.repository.sealed(&self.target.path(sequence), head, body)?;
        self.target.append(sequence, &head.id, object)?.map_or(Ok(()), |_| self.overtaken())
    }

    /// Appends a heartbeat that says until when the point was current.
    fn confirm(&self, point: u64, captured_at_ms: &Value) -> Result<()> {
        let (sequence, mut head) = self.next_head(point)?;
        if let Some(point) = &mut head.point {
            point.description.insert(CAPTURED_AT.into(), captured_at_ms.clone());
        }
        self.append(sequence, &head, &Body::default())
    }

    /// Returns the point's sequence number in the copy.
    fn copy(&self) -> Result<u64> {
        let (target, follows_point) = (&self.target, self.request.follows_point);
        let point = Reader::open(self.source, &self.request.point)?;
        let original = Original::read(&point, &self.request.point)?;
        let (next, head) = self.next_head(follows_point)?;
        if next == 1 {
            // Makes the branch and its space visible during the first copy.
            self.append(next, &head, &Body::default())?;
        }
        let folder = Folder::read(target.repository, &target.vm)?;
        folder.mark(&target.name, Mark::Copy)?;
        let damage_times_ms = folder.damaged_parts();
        let reported_ms = damage_times_ms.into_values().fold(head.repaired_until_ms, u64::max);
        let last = head.point.as_ref();
        let base = match last.and_then(Original::of) {
            Some(_) if reported_ms > head.repaired_until_ms => None,
            Some(base) if base.state_id == original.state_id => return Ok(follows_point),
            Some(base) => base.open(self.source, &target.vm)?,
            None => None,
        };
        let task = format!("{}-{reported_ms}", original.state_id);
        let transfer = Transfer {
            point: &point,
            base: base.as_ref(),
            source_blocks: Blocks::new(self.source),
            target,
            last,
            last_view: None,
            staging: Staging::resume(target, follows_point, &task)?,
        };
        let (body, changed_bytes) = transfer.run()?;
        let (sequence, mut head) = self.next_head(follows_point)?;
        let mut manifest = Manifest { sequence, changed_bytes, ..point.manifest.clone() };
        manifest.description.insert(ORIGINAL.into(), json!(original));
        (head.point, head.repaired_until_ms) = (Some(manifest), reported_ms);
        head.first_point.get_or_insert(sequence);
        self.append(sequence, &head, &body).map(|()| sequence)
    }
}

/// Returns the point's sequence number in the copy.
pub(crate) fn copy_point(repository: &'static Repository, request: &Request) -> Result<u64> {
    let run = || -> Result<u64> {
        let opened = SOURCE.get_or_init(|| Repository::open(&request.source, None));
        let (source, _) = opened.as_ref().map_err(Clone::clone)?;
        let target = Branch::new(repository, &request.point.vm, &request.branch)?;
        let copier = Copier { source, target, request };
        let sequence = copier.copy()?;
        if let Some(captured_at_ms) = &request.captured_at_ms {
            copier.confirm(sequence, captured_at_ms)?;
        }
        Ok(sequence)
    };
    run().or_else(|error| fail(error.code, request.source.hide_secrets(&error.detail)))
}
