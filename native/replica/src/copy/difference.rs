//! Finds the blocks in which two points of one repository differ, without downloading any.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;

use crate::blocks::{Blocks, ReadMode};
use crate::error::Result;
use crate::format::part::Part;
use crate::index::runs::{Run, Source, advanced};
use crate::threads::{REQUESTS, parallel};
use crate::view::View;

pub(super) type Change = Run<Arc<Part>>;
/// Blocks with their new place, and their old one if they may only have moved.
type Suspect = (Change, Source<Arc<Part>>);

/// How many layers of each view lead to the last state that both pass through.
fn shared_layers(old: &View, new: &View) -> (usize, usize) {
    let ids: HashMap<_, _> = old.layers.iter().map(|layer| &layer.head.id).zip(1..).collect();
    let mut layers = new.layers.iter().enumerate().rev();
    layers.find_map(|(at, layer)| Some((*ids.get(&layer.head.id)?, at + 1))).unwrap_or((0, 0))
}

fn runs_after(view: &View, count: usize, volume: &str, window: Range<u64>) -> Result<Vec<Change>> {
    let layers = &view.layers[count..];
    if layers.iter().all(|layer| layer.pages(volume, window.clone()).next().is_none()) {
        return Ok(Vec::new());
    }
    View::of(view.repository, layers.to_vec())?.runs(volume, window)
}

fn run_at(runs: &[Change], block: u64) -> Option<&Change> {
    let found = runs.get(runs.partition_point(|(run, _)| run.end <= block));
    found.filter(|(run, _)| run.start <= block)
}

fn place_at(runs: &[Change], block: u64) -> Source<Arc<Part>> {
    run_at(runs, block).and_then(|(run, source)| advanced(source.clone(), block - run.start))
}

/// Ascending ranges, within each of which no run begins or ends.
fn segments(lists: &[&Vec<Change>]) -> Vec<Range<u64>> {
    let runs = lists.iter().flat_map(|runs| runs.iter());
    let cuts: BTreeSet<u64> = runs.flat_map(|(run, _)| [run.start, run.end]).collect();
    cuts.iter().zip(cuts.iter().skip(1)).map(|(start, end)| *start..*end).collect()
}

/// Reads only the indexes after the shared state, unless the VM went back to an earlier point.
fn suspects(old: &View, new: &View, volume: &str, window: Range<u64>) -> Result<Vec<Suspect>> {
    let (old_shared, new_shared) = shared_layers(old, new);
    let before = runs_after(old, old_shared, volume, window.clone())?;
    let after = runs_after(new, new_shared, volume, window.clone())?;
    let is_undone = |blocks: &Range<u64>| {
        run_at(&before, blocks.start).is_some() && run_at(&after, blocks.start).is_none()
    };
    let has_undone = segments(&[&before, &after]).iter().any(is_undone);
    let now = if has_undone { new.runs(volume, window)? } else { after.clone() };
    let address = |place: &Source<Arc<Part>>| place.as_ref().map(|(part, slot)| (part.salt, *slot));
    let suspect = |blocks: Range<u64>| {
        let (was, is) = (place_at(&before, blocks.start), place_at(&now, blocks.start));
        let is_same = match run_at(&before, blocks.start) {
            Some(_) => address(&was) == address(&is),
            None => run_at(&after, blocks.start).is_none(),
        };
        (!is_same).then_some(((blocks, is), was))
    };
    Ok(segments(&[&before, &after, &now]).into_iter().filter_map(suspect).collect())
}

/// What turns `old` into `new`, in ascending order. Digests tell a change from a repack.
pub(super) fn changes(
    (old, new): (&View, &View),
    stored: &Blocks,
    volume: &str,
    window: Range<u64>,
) -> Result<Vec<Change>> {
    let (suspects, mut parts) = (suspects(old, new, volume, window)?, HashMap::new());
    for ((_, is), was) in &suspects {
        if let (Some((is, _)), Some((was, _))) = (is, was) {
            parts.extend([(is.salt, is.clone()), (was.salt, was.clone())]);
        }
    }
    let parts: Vec<Arc<Part>> = parts.into_values().collect();
    let digests = parallel(&parts, REQUESTS, |part| stored.digests(part, ReadMode::Random))?;
    let digests: HashMap<_, _> = parts.iter().map(|part| part.salt).zip(digests).collect();
    let mut changes = Vec::new();
    for ((blocks, is), was) in suspects {
        let (Some((part, slot)), Some((old_part, old_slot))) = (&is, &was) else {
            changes.push((blocks, is));
            continue;
        };
        let (now, before) = (&digests[&part.salt], &digests[&old_part.salt]);
        for (block, at) in blocks.zip(0_u32..) {
            let digest = now.get((slot + at) as usize);
            if digest.is_none() || digest != before.get((old_slot + at) as usize) {
                changes.push((block..block + 1, Some((part.clone(), slot + at))));
            }
        }
    }
    Ok(changes)
}
