//! Merges and deletes as retention.rs decides. It writes before it deletes, and reads back what
//! replaces an object, so a crash leaves a surplus and never a gap.

use std::collections::{BTreeSet, HashSet};

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::branch::Branch;
use crate::draft::Draft;
use crate::error::{DAMAGED, Error, INVALID, Result, fail};
use crate::format::Head;
use crate::log::{Entry, Log, merged_name};
use crate::pins::{self, Pin};
use crate::repository::Repository;
use crate::retention::{Retention, Tier};
use crate::store::Listed;
use crate::threads::{REQUESTS, parallel};
use crate::view::View;

/// A merge may take this many grace periods before its parts count as abandoned.
const MERGE_GRACES: u64 = 24;

#[derive(Deserialize)]
pub(crate) struct Request {
    vm: String,
    retention: Vec<Tier>,
    sweep: bool,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Report {
    merged_count: usize,
    deleted_count: usize,
    deleted_bytes: u64,
}

impl Report {
    fn note(&mut self, deleted: &[Listed]) {
        self.deleted_count += deleted.len();
        self.deleted_bytes += deleted.iter().map(|one| one.bytes).sum::<u64>();
    }
}

/// Maintains every branch of a VM, and then reports the first failure.
pub(crate) fn maintain(repository: &'static Repository, request: &Request) -> Result<Report> {
    if request.retention.is_empty() {
        return fail(INVALID, "retention needs a tier");
    }
    let (mut report, mut outcome) = (Report::default(), Ok(()));
    for branch in Branch::all(repository, &request.vm)? {
        outcome = outcome.and(maintain_branch(&branch, request, &mut report));
    }
    outcome.map(|()| report)
}

fn maintain_branch(branch: &Branch, request: &Request, report: &mut Report) -> Result<()> {
    let now_ms = branch.repository.store.now_ms()?;
    let mut log = branch.log(0)?;
    let Some((last, head)) = branch.head(&log)? else { return Ok(()) };
    let mut kept = BTreeSet::from_iter(head.point.as_ref().map(|point| point.sequence));
    match head.seal.as_ref().and_then(|seal| seal["successor"].as_str()) {
        None => drop(kept.insert(last)),
        Some(name) => {
            if let Ok(successor) = Branch::new(branch.repository, &branch.vm, name)
                && successor.head(&successor.log(0)?)?.is_some_and(|(_, one)| one.point.is_some())
            {
                kept.clear();
            }
        }
    }
    let (first_point, seal) = (head.first_point.unwrap_or(last), head.seal.as_ref().map(|_| last));
    let retention = Retention { tiers: &request.retention, now_ms, first_point, seal, kept };
    let mut objects: Vec<Listed> = log.entries().map(|one| one.object.clone()).collect();
    for (sequence, base) in retention.merges(&log) {
        if let Some(merged) = merge(branch, &log, sequence, base)? {
            report.merged_count += 1;
            objects.push(Listed { stored_at_ms: now_ms, ..merged });
            log = Log::new(objects.clone());
        }
    }
    report.note(&delete_surplus(branch, &log, &retention)?);
    let log = branch.log(0)?;
    if let Some(parent) = &head.parent
        && !log.entries().any(|one| one.base == Some(0))
    {
        pins::unpin(branch.repository, &parent.vm, &pins::holder(branch))?;
    }
    if request.sweep {
        report.note(&sweep(branch, &retention)?);
    }
    Ok(())
}

/// Writes the object from `base` to `sequence`; `None` if no chain of entries spans just that.
fn merge(branch: &Branch, log: &Log, sequence: u64, base: Option<u64>) -> Result<Option<Listed>> {
    let Some(last) = log.at(sequence) else { return Ok(None) };
    let (view, base_id) = if let Some(base) = base {
        let chain: Vec<_> = log.routes(base, |_| true).chain(sequence).collect();
        let objects = branch.objects(&chain)?;
        let Some(first) = objects.last() else { return Ok(None) };
        let base_id = first.head.base_id.clone();
        (View::of(branch, None, objects)?, base_id)
    } else {
        (View::load(branch, sequence)?.0, None)
    };
    let mut draft = Draft::new(branch.clone(), "merge", &std::env::temp_dir(), u64::MAX)?;
    for (volume, runs) in view.volumes.iter().filter(|_| base.is_some()) {
        for (run, _) in runs.all().filter(|(_, source)| source.is_none()) {
            draft.zero(volume, run);
        }
    }
    view.for_each_block(|volume, block, bytes| draft.add(volume, block, bytes, true))?;
    let (index, inline) = draft.finish()?;
    let name = merged_name(last, base);
    let path = format!("{}/{name}", branch.folder("log"));
    let head = Head { base_id, ..view.head.clone() };
    let object = branch.repository.keys.object(&path, &head, &index, &inline);
    let bytes = object.len() as u64;
    // If the name is taken, another merger has written the same content.
    branch.repository.store.create(&path, object)?;
    Ok(Some(Listed { name, path, bytes, stored_at_ms: 0 }))
}

fn read_back(branch: &Branch, entry: &Entry) -> Result<()> {
    View::of(branch, None, branch.objects(&[entry])?)?.for_each_block(|_, _, _| Ok(()))
}

fn delete_surplus(branch: &Branch, log: &Log, retention: &Retention) -> Result<Vec<Listed>> {
    let surplus = |pins: &[Pin]| {
        let pins: Vec<u64> = pins.iter().map(|pin| pin.sequence).collect();
        retention.surplus(log, &pins).map_err(|cut_off| {
            Error::new(DAMAGED, format!("{} is missing", branch.path(log.gap_below(cut_off))))
        })
    };
    let candidates = surplus(&pins::active(branch, retention.now_ms)?)?;
    if candidates.is_empty() {
        return Ok(Vec::new());
    }
    let names: HashSet<_> = candidates.iter().map(|one| &one.object.name).collect();
    // What a merged object replaces ends at its sequence number or just before it.
    let is_replacing = |merged: &&Entry| {
        let is_replaced = |one: &Entry| names.contains(&one.object.name);
        let mut replaced = log.0.range(merged.sequence - 1..=merged.sequence).flat_map(|one| one.1);
        merged.is_merged && !is_replaced(merged) && replaced.any(is_replaced)
    };
    for merged in log.entries().filter(is_replacing) {
        let outcome = read_back(branch, merged);
        let others = log.routes(0, |one| one.object.name != merged.object.name);
        if outcome.as_ref().is_err_and(|error| error.code == DAMAGED)
            && others.0.contains_key(&merged.sequence)
        {
            // The next run merges the range again.
            branch.repository.store.delete(&merged.object.path)?;
        }
        outcome?;
    }
    pins::delete_unpinned(branch, retention.now_ms, |pins| {
        let chosen = surplus(pins)?.into_iter().filter(|one| names.contains(&one.object.name));
        Ok(chosen.map(|one| one.object.clone()).collect())
    })
}

/// Deletes the parts that no object names and no upload in progress can name.
fn sweep(branch: &Branch, retention: &Retention) -> Result<Vec<Listed>> {
    let repository = branch.repository;
    let mut parts = repository.store.list(&branch.folder("data"), None)?;
    let log = branch.log(0)?;
    let Some((last, head)) = branch.head(&log)? else { return Ok(Vec::new()) };
    let newest = head.point.map(|point| point.sequence).filter(|_| head.first_point.is_some());
    let end = if head.seal.is_some() { Some(last) } else { newest };
    let uploads_ended_ms = end.and_then(|sequence| log.at(sequence)).map_or(0, |one| one.time_ms);
    let grace_ms = retention.grace_ms();
    parts.retain(|part| {
        if part.name.starts_with("merge") {
            part.stored_at_ms + MERGE_GRACES * grace_ms < retention.now_ms
        } else {
            part.stored_at_ms < uploads_ended_ms && part.stored_at_ms + grace_ms < retention.now_ms
        }
    });
    if !parts.is_empty() {
        let named = parallel(&log.entries().collect::<Vec<_>>(), REQUESTS, |entry| {
            Ok(repository.object(&entry.object.path)?.index.parts)
        })?;
        let named: HashSet<_> = named.into_iter().flatten().filter_map(|part| part.name).collect();
        parts.retain(|part| !named.contains(&part.name));
        parallel(&parts, REQUESTS, |part| repository.store.delete(&part.path))?;
    }
    Ok(parts)
}

/// Seals the branch, which stops a writer that still has it, and deletes everything else.
pub(crate) fn delete_branch(branch: &Branch) -> Result<()> {
    let store = &branch.repository.store;
    let Some((_, head)) = branch.head(&branch.log(0)?)? else { return Ok(()) };
    pins::delete_unpinned(branch, store.now_ms()?, |pins| {
        if let Some(Pin { sequence, holder, .. }) = pins.first() {
            return fail(INVALID, format!("{} is pinned by {holder}", branch.path(*sequence)));
        }
        branch.seal(&json!({ "successor": "deleted", "epoch": head.epoch }), None)?;
        let log = branch.log(0)?;
        let objects = log.entries().rev().skip(1).map(|one| one.object.clone());
        Ok(objects.chain(store.list(&branch.folder("data"), None)?).collect())
    })?;
    let Some(parent) = head.parent else { return Ok(()) };
    pins::unpin(branch.repository, &parent.vm, &pins::holder(branch))
}
