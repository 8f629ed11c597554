//! The disks at one sequence number: the indexes of its chain, laid over each other on demand.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ops::Range;
use std::sync::{Arc, Mutex};

use crate::blocks::{Blocks, ReadMode};
use crate::branch::Branch;
use crate::error::{DAMAGED, Result, fail};
use crate::format::part::Part;
use crate::format::{Head, Salt, corrupt};
use crate::index::layer::Layer;
use crate::index::runs::{Run, Runs, advanced};
use crate::log::Route;
use crate::repository::Repository;
use crate::threads::{REQUESTS, lock, parallel};

/// Blocks whose runs are in memory together during a pass over a volume.
const PASS_BLOCKS: u64 = 1 << 18;
/// Blocks whose digests are fetched together. A scattered part is asked once for each such region.
const REGION_BLOCKS: u64 = 1 << 20;
/// Stands for the digest of a block that cannot be read.
const UNKNOWN_DIGEST: u64 = u64::MAX;

/// A layer's position in the view, and a part's number in that layer.
type PartNumber = (u32, u32);

struct Region {
    volume: String,
    number: u64,
    /// Without the zeros at its end.
    digests: Vec<u64>,
}

pub(crate) struct View {
    pub(crate) repository: &'static Repository,
    pub(crate) head: Head,
    /// Oldest first.
    pub(crate) layers: Vec<Arc<Layer>>,
    /// Parts whose blocks equal no others in a comparison, so that a writer stores them again.
    pub(crate) damaged: HashSet<Salt>,
    blocks: Blocks,
    last_region: Mutex<Option<Region>>,
}

/// The steps of a pass over the blocks up to `end`.
pub(crate) fn windows(end: u64) -> impl Iterator<Item = Range<u64>> {
    (0..end).step_by(PASS_BLOCKS as usize).map(move |at| at..end.min(at + PASS_BLOCKS))
}

/// The volumes of some layers, each with the end of its last run.
pub(crate) fn volumes<'a>(
    layers: impl IntoIterator<Item = &'a Arc<Layer>>,
) -> BTreeMap<&'a str, u64> {
    let mut ends = BTreeMap::new();
    for (volume, end) in layers.into_iter().flat_map(|layer| layer.volumes()) {
        let known = ends.entry(volume).or_insert(end);
        *known = end.max(*known);
    }
    ends
}

/// A chain within one branch, and when the store accepted its last sequence number.
fn own_layers(branch: &Branch, sequence: u64, route: Route) -> Result<(Vec<Arc<Layer>>, u64)> {
    let log = branch.log(0)?;
    let time_ms = branch.chain(&log, sequence)?[0].time_ms;
    let chain = log.route(0, sequence, route);
    Ok((branch.repository.layers(chain.iter().rev().map(|one| &one.object.path))?, time_ms))
}

impl View {
    /// `layers` are a piece of a chain, oldest first.
    pub(crate) fn of(repository: &'static Repository, layers: Vec<Arc<Layer>>) -> Result<Self> {
        for (earlier, later) in layers.iter().zip(&layers[1..]) {
            let Layer { path, head, .. } = &**later;
            if head.base_id.as_ref() != Some(&earlier.head.id) {
                return fail(DAMAGED, format!("{path} does not continue the object before it"));
            }
        }
        let (head, blocks) = (layers[layers.len() - 1].head.clone(), Blocks::new(repository));
        let (damaged, last_region) = Default::default();
        Ok(Self { repository, head, layers, damaged, blocks, last_region })
    }

    /// Also returns when the store accepted that sequence number.
    pub(crate) fn load(branch: &Branch, sequence: u64, route: Route) -> Result<(Self, u64)> {
        let (layers, time_ms) = own_layers(branch, sequence, route)?;
        Ok((Self::with_parent(branch.repository, layers, route)?, time_ms))
    }

    /// `layers` are a whole chain. If it starts from a parent point, that is loaded too.
    pub(crate) fn with_parent(
        repository: &'static Repository,
        mut layers: Vec<Arc<Layer>>,
        route: Route,
    ) -> Result<Self> {
        let mut visited = HashSet::new();
        while let Head { parent: Some(parent), base_id: Some(_), .. } = &layers[0].head {
            if !visited.insert(layers[0].path.clone()) {
                return fail(DAMAGED, format!("{} is its own ancestor", layers[0].path));
            }
            layers[0].require_own(&parent.vm)?;
            let branch = Branch::new(repository, &parent.vm, &parent.branch)?;
            layers = [own_layers(&branch, parent.sequence, route)?.0, layers].concat();
        }
        Self::of(repository, layers)
    }

    fn overlay(&self, volume: &str, blocks: Range<u64>) -> Result<Runs<PartNumber>> {
        let mut pages = Vec::new();
        for (at, layer) in (0..).zip(&self.layers) {
            pages.extend(layer.pages(volume, blocks.clone()).map(|page| (at, layer, page)));
        }
        let mut overlay = Runs::default();
        for pages in pages.chunks(4 * REQUESTS) {
            let remote = pages.iter().filter(|(_, one, page)| one.is_remote(self.repository, page));
            let loaded = parallel(pages, remote.take(REQUESTS).count(), |(at, layer, page)| {
                Ok((*at, layer.runs(self.repository, page)?))
            })?;
            for (at, runs) in loaded {
                let runs = &runs[runs.partition_point(|(run, _)| run.end <= blocks.start)..];
                for (run, source) in runs.iter().take_while(|(run, _)| run.start < blocks.end) {
                    let start = run.start.max(blocks.start);
                    let source = source.map(|(part, slot)| ((at, part), slot));
                    let source = advanced(source, start - run.start);
                    overlay.set(start..run.end.min(blocks.end), source);
                }
            }
        }
        Ok(overlay)
    }

    /// The runs within `blocks` that are not zeros.
    pub(crate) fn data(&self, volume: &str, blocks: Range<u64>) -> Result<Vec<Range<u64>>> {
        let overlay = self.overlay(volume, blocks)?;
        Ok(overlay.all().filter_map(|(run, source)| source.map(|_| run)).collect())
    }

    /// The runs within `blocks` that some layer has written, in ascending order.
    pub(crate) fn runs(&self, volume: &str, blocks: Range<u64>) -> Result<Vec<Run<Arc<Part>>>> {
        let overlay = self.overlay(volume, blocks)?;
        let numbers: BTreeSet<_> = overlay.all().filter_map(|(_, from)| Some(from?.0)).collect();
        let numbers = Vec::from_iter(numbers);
        let remote = numbers.iter().filter(|(at, part)| {
            let layer = &self.layers[*at as usize];
            layer.is_remote(self.repository, layer.page_of_part(*part))
        });
        let parts = parallel(&numbers, remote.take(REQUESTS).count(), |(at, part)| {
            self.layers[*at as usize].part(self.repository, *part)
        })?;
        let parts: HashMap<_, _> = numbers.into_iter().zip(parts).collect();
        let resolve = |(number, slot)| (parts[&number].clone(), slot);
        Ok(overlay.all().map(|(run, source)| (run, source.map(resolve))).collect())
    }

    fn region(&self, volume: &str, number: u64) -> Result<Region> {
        let first = number * REGION_BLOCKS;
        let (mut by_part, mut end) = (HashMap::new(), first);
        for (run, source) in self.runs(volume, first..first + REGION_BLOCKS)? {
            if let Some((part, slot)) = source {
                end = run.end;
                let (_, runs) = by_part.entry(part.salt).or_insert((part, Vec::new()));
                runs.push(((run.start - first) as usize..(end - first) as usize, slot as usize));
            }
        }
        let digests = Mutex::new(vec![0; (end - first) as usize]);
        parallel(&by_part.values().collect::<Vec<_>>(), REQUESTS, |(part, runs)| {
            let stored = if self.damaged.contains(&part.salt) {
                Arc::new(vec![UNKNOWN_DIGEST; part.block_count as usize])
            } else {
                self.blocks.digests(part, ReadMode::Random)?
            };
            let mut digests = lock(&digests);
            for (run, slot) in runs {
                let found = stored.get(*slot..slot + run.len());
                digests[run.clone()].copy_from_slice(found.ok_or_else(|| corrupt(&part.path()))?);
            }
            Ok(())
        })?;
        Ok(Region { volume: volume.into(), number, digests: std::mem::take(&mut lock(&digests)) })
    }

    /// The digest of each block; it downloads no data.
    pub(crate) fn digests(&self, volume: &str, blocks: Range<u64>) -> Result<Vec<u64>> {
        let (mut digests, mut last) = (Vec::new(), lock(&self.last_region));
        for number in blocks.start / REGION_BLOCKS..blocks.end.div_ceil(REGION_BLOCKS) {
            let region = match last.take() {
                Some(region) if region.number == number && region.volume == volume => region,
                _ => self.region(volume, number)?,
            };
            let first = number * REGION_BLOCKS;
            let end = blocks.end.min(first + REGION_BLOCKS);
            let known = &region.digests[..region.digests.len().min((end - first) as usize)];
            digests.extend(known.iter().skip(blocks.start.saturating_sub(first) as usize));
            digests.resize((end - blocks.start) as usize, 0);
            *last = Some(region);
        }
        Ok(digests)
    }

    /// The contents of at most `BATCH_BLOCKS` ascending blocks, one after the other.
    pub(crate) fn read(&self, volume: &str, blocks: &[u64], mode: ReadMode) -> Result<Vec<u8>> {
        let runs = self.runs(volume, blocks[0]..blocks[blocks.len() - 1] + 1)?;
        let slot_of = |block: &u64| {
            let (run, source) = runs.get(runs.partition_point(|(run, _)| run.end <= *block))?;
            let (part, slot) = source.as_ref()?;
            Some((&**part, slot + block.checked_sub(run.start)? as u32))
        };
        self.blocks.read(&blocks.iter().map(slot_of).collect::<Vec<_>>(), mode)
    }
}
