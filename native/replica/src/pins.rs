//! Pins keep points from deletion. A deleter announces itself and then reads the pins; a pinner
//! writes its pin and then waits for announced deleters. So one of the two sees the other.

use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::branch::Branch;
use crate::error::{DAMAGED, NO_POINT, Result, fail};
use crate::format::{Head, PointId, random_name};
use crate::repository::{Repository, checked};
use crate::store::Listed;
use crate::threads::{REQUESTS, parallel};

pub(crate) const FOREVER_MS: u64 = 1 << 53;
const DELETING: &str = "deleting.";
/// A deleter starts no request after this time, and its announcement counts for twice as long.
const DELETING_MS: u64 = 30_000;
/// Expired pins stay this long, so that removing one cannot race with its renewal.
const EXPIRED_KEPT_MS: u64 = 86_400_000;

pub(crate) struct Pin {
    pub(crate) branch: String,
    pub(crate) sequence: u64,
    pub(crate) holder: String,
    until_ms: u64,
}

fn folder(vm: &str) -> Result<String> {
    Ok(format!("vms/{}/pins", checked(vm)?))
}

fn parse(object: &Listed) -> Option<Pin> {
    let [branch, sequence, ttl, holder] = object.name.split('.').collect::<Vec<_>>()[..] else {
        return None;
    };
    let until_ms = object.stored_at_ms.saturating_add(ttl.parse().ok()?);
    let (branch, holder) = (branch.into(), holder.into());
    Some(Pin { branch, sequence: sequence.parse().ok()?, holder, until_ms })
}

/// The holder under which a branch pins its parent; no caller's name has an underscore.
pub(crate) fn holder(child: &Branch) -> String {
    format!("{}_{}", child.vm, child.name)
}

/// Returns the point's head.
pub(crate) fn pin(
    repository: &'static Repository,
    point: &PointId,
    holder: &str,
    ttl_ms: u64,
) -> Result<Head> {
    let (store, folder) = (&repository.store, folder(&point.vm)?);
    let branch = Branch::new(repository, &point.vm, &point.branch)?;
    let path = format!("{folder}/{}.{}.{ttl_ms}.{holder}", point.branch, point.sequence);
    store.put(&path, "pin")?;
    let (mut objects, began) = (store.list(&folder, None)?, Instant::now());
    let now_ms = objects.iter().map(|one| one.stored_at_ms).max().unwrap_or(0);
    loop {
        let now_ms = now_ms + began.elapsed().as_millis() as u64;
        let is_active = |one: &Listed| one.stored_at_ms + 2 * DELETING_MS > now_ms;
        objects.retain(|one| one.name.starts_with(DELETING) && is_active(one));
        if objects.is_empty() {
            break;
        }
        sleep(Duration::from_millis(200));
        let present = store.list(&folder, None)?;
        objects.retain(|one| present.iter().any(|other| other.name == one.name));
    }
    let log = branch.log(0)?;
    let head = branch.chain(&log, point.sequence).and_then(|chain| {
        let head = repository.head(&chain[0].object.path)?;
        if head.point.is_some() { Ok(head) } else { fail(NO_POINT, &chain[0].object.path) }
    });
    if head.as_ref().is_err_and(|error| [NO_POINT, DAMAGED].contains(&error.code)) {
        let _ = store.delete(&path);
    }
    head
}

pub(crate) fn unpin(repository: &Repository, vm: &str, holder: &str) -> Result<()> {
    let mut objects = repository.store.list(&folder(vm)?, None)?;
    objects.retain(|one| parse(one).is_some_and(|pin| pin.holder == holder));
    parallel(&objects, REQUESTS, |one| repository.store.delete(&one.path)).map(drop)
}

/// All pins on the VM's points, expired ones too, each with the time when it was last written.
pub(crate) fn list(repository: &Repository, vm: &str) -> Result<Vec<(Pin, u64)>> {
    let objects = repository.store.list(&folder(vm)?, None)?;
    Ok(objects.iter().filter_map(|one| Some((parse(one)?, one.stored_at_ms))).collect())
}

/// The branch's pins that have not expired. Removes long-expired pins and announcements.
pub(crate) fn active(branch: &Branch, now_ms: u64) -> Result<Vec<Pin>> {
    let (store, mut pins) = (&branch.repository.store, Vec::new());
    for object in store.list(&folder(&branch.vm)?, None)? {
        let pin = parse(&object);
        let until_ms = pin.as_ref().map_or(object.stored_at_ms, |pin| pin.until_ms);
        if until_ms < now_ms.saturating_sub(EXPIRED_KEPT_MS) {
            store.delete(&object.path)?;
        }
        pins.extend(pin.filter(|pin| pin.branch == branch.name && pin.until_ms >= now_ms));
    }
    Ok(pins)
}

/// Deletes what `choose` picks in view of the pins, and returns it.
pub(crate) fn delete_unpinned(
    branch: &Branch,
    now_ms: u64,
    choose: impl Fn(&[Pin]) -> Result<Vec<Listed>>,
) -> Result<Vec<Listed>> {
    let (store, mut deleted) = (&branch.repository.store, Vec::new());
    loop {
        let announcement = format!("{}/{DELETING}{}", folder(&branch.vm)?, random_name());
        let deadline = Instant::now() + Duration::from_millis(DELETING_MS);
        store.put(&announcement, "deleting")?;
        let chosen = active(branch, now_ms).and_then(|pins| choose(&pins));
        let mut batches = chosen.as_deref().unwrap_or_default().chunks(REQUESTS).peekable();
        while let Some(batch) = batches.next_if(|_| Instant::now() < deadline) {
            parallel(batch, REQUESTS, |one| store.delete(&one.path))?;
            deleted.extend_from_slice(batch);
        }
        store.delete(&announcement)?;
        if batches.peek().is_none() {
            return chosen.map(|_| deleted);
        }
    }
}
