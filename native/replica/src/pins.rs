//! Pins keep points from deletion. A deleter announces itself and then reads the pins; a pinner
//! writes its pin and then waits for announced deleters. So one of the two sees the other.

mod folder;

use std::collections::HashSet;
use std::thread::sleep;
use std::time::{Duration, Instant};

pub(crate) use self::folder::{FOREVER_MS, Pin, pin_of};
use self::folder::{PinFolder, is_announcement, renewed};
use crate::branch::Branch;
use crate::error::{DAMAGED, NO_POINT, Result, UNREACHABLE, fail};
use crate::format::{Head, PointId, random_name};
use crate::repository::Repository;
use crate::store::{Listed, Store, is_allowed};
use crate::threads::{REQUESTS, parallel};

/// A deleter starts no request after this time, and its announcement counts for twice as long.
const DELETING_MS: u64 = 30_000;
const NAMES_TRIED_MAX: u32 = 16;

/// The holder under which a branch pins its parent; no caller's name has an underscore.
pub(crate) fn holder(child: &Branch) -> String {
    format!("{}_{}", child.vm, child.name)
}

/// Returns the pin's name, and what stands in the folder afterwards. A renewal needs a new name,
/// and release 0.2.0 reads exactly four fields. So the lifetime grows by a random part, under 2 %.
fn write(
    store: &Store,
    point: &PointId,
    holder: &str,
    ttl_ms: u64,
) -> Result<(String, Vec<Listed>)> {
    let folder = PinFolder::new(store, &point.vm)?;
    for attempt in 0..NAMES_TRIED_MAX {
        let random = u64::from_str_radix(&random_name()[..8], 16).unwrap_or_default();
        let ttl_ms = ttl_ms.saturating_add(random % (ttl_ms / 64 + (1 << attempt)));
        let name = format!("{}.{}.{ttl_ms}.{holder}", point.branch, point.sequence);
        if store.create(&folder.path(&name), "pin")? {
            let standing = folder.read(None)?.standing;
            // The release of an earlier pin with this name would end this one too.
            if standing.iter().any(|one| one.name == name) {
                return Ok((name, standing));
            }
        }
    }
    fail(UNREACHABLE, format!("the store keeps no new pin in {}", folder.path("")))
}

fn wait_for_deleters(folder: &PinFolder, mut objects: Vec<Listed>) -> Result<()> {
    let began = Instant::now();
    let began_ms = objects.iter().map(|one| one.stored_at_ms).max().unwrap_or(0);
    loop {
        let now_ms = began_ms + began.elapsed().as_millis() as u64;
        objects.retain(|one| is_announcement(one) && one.stored_at_ms + 2 * DELETING_MS > now_ms);
        if objects.is_empty() {
            return Ok(());
        }
        sleep(Duration::from_millis(200));
        let present = folder.read(None)?.standing;
        objects.retain(|one| present.iter().any(|other| other.name == one.name));
    }
}

fn head_of(branch: &Branch, sequence: u64) -> Result<Head> {
    let log = branch.log(0)?;
    let path = &branch.chain(&log, sequence)?[0].object.path;
    let head = branch.repository.head(path)?;
    if head.point.is_some() { Ok(head) } else { fail(NO_POINT, path) }
}

/// Returns the point's head.
pub(crate) fn pin(
    repository: &'static Repository,
    point: &PointId,
    holder: &str,
    ttl_ms: u64,
) -> Result<Head> {
    let (store, branch) = (&repository.store, Branch::new(repository, &point.vm, &point.branch)?);
    // No maintenance changes the past.
    if store.is_read_only() {
        return head_of(&branch, point.sequence);
    }
    let folder = PinFolder::new(store, &point.vm)?;
    let (name, standing) = write(store, point, holder, ttl_ms)?;
    let earlier = renewed(standing.iter().filter(|one| is_held(one, holder)));
    wait_for_deleters(&folder, standing)?;
    let head = head_of(&branch, point.sequence);
    // A surplus pin does no harm.
    let _ = match &head {
        Ok(_) => store.delete_leftovers(earlier),
        Err(error) if [NO_POINT, DAMAGED].contains(&error.code) => folder.end(&name),
        Err(_) => Ok(()),
    };
    head
}

fn is_held(object: &Listed, holder: &str) -> bool {
    pin_of(object).is_some_and(|pin| pin.holder == holder)
}

pub(crate) fn unpin(repository: &Repository, vm: &str, holder: &str) -> Result<()> {
    if repository.store.is_read_only() {
        return Ok(());
    }
    let folder = PinFolder::new(&repository.store, vm)?;
    let mut objects = folder.read(None)?.standing;
    objects.retain(|one| is_held(one, holder));
    parallel(&objects, REQUESTS, |one| folder.end(&one.name)).map(drop)
}

/// All pins on the VM's points, expired ones too, each with the time when it was written.
pub(crate) fn list(repository: &Repository, vm: &str) -> Result<Vec<(Pin, u64)>> {
    let mut objects = PinFolder::new(&repository.store, vm)?.read(None)?.standing;
    let earlier: HashSet<_> = renewed(objects.iter()).into_iter().map(|one| one.name).collect();
    objects.retain(|one| !earlier.contains(&one.name));
    Ok(objects.iter().filter_map(|one| Some((pin_of(one)?, one.stored_at_ms))).collect())
}

fn unexpired(branch: &Branch, objects: &[Listed], now_ms: u64) -> Vec<Pin> {
    let pins = objects.iter().filter_map(pin_of);
    pins.filter(|pin| pin.branch == branch.name && pin.until_ms >= now_ms).collect()
}

/// The branch's pins that have not expired. Removes ended pins and announcements, if it may.
pub(crate) fn active(branch: &Branch, now_ms: u64) -> Result<Vec<Pin>> {
    let store = &branch.repository.store;
    let contents = PinFolder::new(store, &branch.vm)?.read(None)?;
    store.delete_leftovers(contents.leftovers(now_ms))?;
    Ok(unexpired(branch, &contents.standing, now_ms))
}

/// What a deleter has done so far, under one announcement or several.
#[derive(Default)]
struct Deleter {
    deleted: Vec<Listed>,
    tried: HashSet<String>,
    /// A whole batch up to this time was refused, so younger objects are taken to be locked too.
    locked_from_ms: Option<u64>,
}

impl Deleter {
    fn is_due(&self, object: &Listed) -> bool {
        !self.tried.contains(&object.path)
            && self.locked_from_ms.is_none_or(|from_ms| object.stored_at_ms < from_ms)
    }

    /// Whether it got through `chosen` before the deadline.
    fn delete(&mut self, store: &Store, chosen: &[Listed], deadline: Instant) -> Result<bool> {
        let mut rest = chosen.iter();
        loop {
            let due = rest.by_ref().filter(|one| self.is_due(one));
            let batch: Vec<_> = due.take(REQUESTS).collect();
            if batch.is_empty() || Instant::now() >= deadline {
                return Ok(batch.is_empty());
            }
            let gone = parallel(&batch, REQUESTS, |one| {
                Ok(is_allowed(store.delete_at_once(&one.path))?.then_some(*one))
            })?;
            if gone.iter().all(Option::is_none) {
                self.locked_from_ms = batch.iter().map(|one| one.stored_at_ms).max();
            }
            self.tried.extend(batch.iter().map(|one| one.path.clone()));
            self.deleted.extend(gone.into_iter().flatten().cloned());
        }
    }
}

/// Deletes what `choose` picks in view of the pins. Skips the objects that the store refuses to
/// delete, and returns the others.
pub(crate) fn delete_unpinned(
    branch: &Branch,
    now_ms: u64,
    choose: impl Fn(&[Pin]) -> Result<Vec<Listed>>,
) -> Result<Vec<Listed>> {
    let (store, mut deleter) = (&branch.repository.store, Deleter::default());
    let folder = PinFolder::new(store, &branch.vm)?;
    let mut round = || {
        let deadline = Instant::now() + Duration::from_millis(DELETING_MS);
        let (announcement, tried_before) = (folder.announce()?, deleter.tried.len());
        let contents = folder.read(Some(&announcement));
        let chosen = contents.and_then(|all| choose(&unexpired(branch, &all.standing, now_ms)));
        // A failed deletion may still arrive, so its announcement is left to expire.
        let is_done = deleter.delete(store, chosen.as_deref().unwrap_or_default(), deadline)?;
        is_allowed(folder.end(&announcement))?;
        if !is_done && deleter.tried.len() == tried_before {
            return fail(UNREACHABLE, format!("the store is too slow to delete from {}", branch.vm));
        }
        chosen.map(|_| is_done)
    };
    while !store.retrying(&mut round)? {}
    Ok(deleter.deleted)
}
