//! The disks at one sequence number: the indexes of its chain, laid over each other.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use novacron_disk::protocol::{be32, be64};

use crate::branch::Branch;
use crate::error::{DAMAGED, Result, fail};
use crate::format::{BLOCK, BLOCK_BYTES, FRAME_BLOCKS, Head, Index, Part, TABLE, corrupt};
use crate::repository::{Object, Repository};
use crate::runs::Runs;
use crate::threads::{Cache, REQUESTS, parallel};

/// Blocks that are fetched together. Each may bring a whole frame into memory.
pub(crate) const BATCH_BLOCKS: usize = 1024;
const CACHE_BYTES: usize = 16 << 20;

struct Placed {
    part: Part,
    path: String,
    offset: u64,
}

struct Table {
    /// Where each frame starts in the part, and where the last one ends.
    bounds: Vec<u64>,
    digests: Vec<u64>,
}

type Frame = Arc<Vec<u8>>;

pub(crate) struct View {
    pub(crate) repository: &'static Repository,
    pub(crate) head: Head,
    pub(crate) volumes: BTreeMap<String, Runs>,
    empty: Runs,
    parts: Vec<Placed>,
    tables: Cache<u32, Arc<Table>>,
    frames: Cache<(u32, usize), Frame>,
}

impl View {
    /// Applies `objects`, which are given newest first, to `base` or to empty disks.
    pub(crate) fn of(branch: &Branch, base: Option<Self>, objects: Vec<Object>) -> Result<Self> {
        let mut view = base.unwrap_or_else(|| Self {
            repository: branch.repository,
            head: Head::default(),
            volumes: BTreeMap::new(),
            empty: Runs::default(),
            parts: Vec::new(),
            tables: Cache::new(CACHE_BYTES),
            frames: Cache::new(CACHE_BYTES),
        });
        for Object { path, head, index, inline_at } in objects.into_iter().rev() {
            if !view.head.id.is_empty() && head.base_id.as_ref() != Some(&view.head.id) {
                return fail(DAMAGED, format!("{path} does not continue the object before it"));
            }
            view.apply(branch, index, (&path, inline_at));
            view.head = head;
        }
        Ok(view)
    }

    /// Also returns when the store accepted that sequence number.
    pub(crate) fn load(branch: &Branch, sequence: u64) -> Result<(Self, u64)> {
        let log = branch.log(0)?;
        let chain = branch.chain(&log, sequence)?;
        let objects = branch.objects(&chain)?;
        let first = &objects[objects.len() - 1].head;
        let mut base = None;
        if let (Some(parent), Some(_)) = (&first.parent, &first.base_id) {
            let parent_branch = Branch::new(branch.repository, &parent.vm, &parent.branch)?;
            base = Some(Self::load(&parent_branch, parent.sequence)?.0);
        }
        Ok((Self::of(branch, base, objects)?, chain[0].time_ms))
    }

    pub(crate) fn apply(&mut self, branch: &Branch, index: Index, inline: (&str, u64)) {
        let first = self.parts.len() as u32;
        self.parts.extend(index.parts.into_iter().map(|part| {
            let (path, offset) = match &part.name {
                Some(name) => (format!("{}/{name}", branch.folder("data")), 0),
                None => (inline.0.into(), inline.1),
            };
            Placed { part, path, offset }
        }));
        for (volume, list) in index.volumes {
            let runs = self.volumes.entry(volume).or_default();
            for (start, count, source) in list {
                runs.set(start..start + count, source.map(|(part, slot)| (first + part, slot)));
            }
        }
    }

    pub(crate) fn runs(&self, volume: &str) -> &Runs {
        self.volumes.get(volume).unwrap_or(&self.empty)
    }

    fn table(&self, number: u32) -> Result<Arc<Table>> {
        if let Some(table) = self.tables.get(&number) {
            return Ok(table);
        }
        let Placed { part, path, offset } = &self.parts[number as usize];
        let start = offset + part.table_at;
        let sealed = self.repository.read(path, start..start + part.table_bytes)?;
        let bytes = self.repository.keys.cipher(part.salt.as_bytes()).open(TABLE, "", &sealed);
        let bytes = bytes.ok_or_else(|| corrupt(path))?;
        let (digests, ends) = bytes.split_at(part.block_count as usize * 8);
        let ends = ends.chunks(4).map(|end| u64::from(be32(end, 0)));
        let table = Table {
            bounds: std::iter::once(0).chain(ends).collect(),
            digests: digests.chunks(8).map(|digest| be64(digest, 0)).collect(),
        };
        Ok(self.tables.insert(number, Arc::new(table), bytes.len()))
    }

    /// The digest of each block; it downloads no data.
    pub(crate) fn digests(&self, volume: &str, blocks: Range<u64>) -> Result<Vec<u64>> {
        let mut by_part = BTreeMap::<u32, Vec<_>>::new();
        for (run, source) in self.runs(volume).within(blocks.clone()) {
            if let Some((part, slot)) = source {
                by_part.entry(part).or_default().push((run, slot as usize));
            }
        }
        let found = parallel(&Vec::from_iter(by_part), REQUESTS, |(part, runs)| {
            let table = self.table(*part)?;
            let each = runs.iter().flat_map(|(run, slot)| run.clone().zip(&table.digests[*slot..]));
            Ok(each.map(|(block, digest)| (block, *digest)).collect::<Vec<_>>())
        })?;
        let mut digests = vec![0; (blocks.end - blocks.start) as usize];
        for (block, digest) in found.into_iter().flatten() {
            digests[(block - blocks.start) as usize] = digest;
        }
        Ok(digests)
    }

    /// Downloads adjacent frames of a part in one request, and checks each block's digest.
    fn fetch(&self, number: u32, frames: Range<usize>) -> Result<Vec<Frame>> {
        let (Placed { part, path, offset }, keys) =
            (&self.parts[number as usize], &self.repository.keys);
        let Table { bounds, digests } = &*self.table(number)?;
        let start = bounds[frames.start];
        let bytes = self.repository.read(path, offset + start..offset + bounds[frames.end])?;
        let cipher = keys.cipher(part.salt.as_bytes());
        let decode = |frame: usize| {
            let range = (bounds[frame] - start) as usize..(bounds[frame + 1] - start) as usize;
            let plain = cipher.open(frame as u64, "", &bytes[range]).filter(|plain| {
                let mut blocks = plain.chunks(BLOCK_BYTES).zip(&digests[frame * FRAME_BLOCKS..]);
                blocks.all(|(block, digest)| keys.digest(block) == *digest)
            });
            let plain = Arc::new(plain.ok_or_else(|| corrupt(path))?);
            Ok(self.frames.insert((number, frame), plain, FRAME_BLOCKS * BLOCK_BYTES))
        };
        frames.map(decode).collect()
    }

    /// The contents of at most `BATCH_BLOCKS` blocks, one after the other.
    pub(crate) fn read(&self, volume: &str, blocks: &[u64]) -> Result<Vec<u8>> {
        let runs = self.runs(volume);
        let sources: Vec<_> = blocks.iter().map(|block| runs.source(*block)).collect();
        let frame_of = |(part, slot): (u32, u32)| (part, slot as usize / FRAME_BLOCKS);
        let wanted: BTreeSet<_> = sources.iter().flatten().copied().map(frame_of).collect();
        let (mut frames, mut missing) = (HashMap::new(), Vec::<(u32, Range<usize>)>::new());
        for (part, frame) in wanted {
            match (self.frames.get(&(part, frame)), missing.last_mut()) {
                (Some(plain), _) => drop(frames.insert((part, frame), plain)),
                (None, Some((last, range))) if *last == part && range.end == frame => {
                    range.end += 1;
                }
                (None, _) => missing.push((part, frame..frame + 1)),
            }
        }
        let fetched = parallel(&missing, REQUESTS, |(part, all)| self.fetch(*part, all.clone()))?;
        for ((part, range), plain) in missing.into_iter().zip(fetched) {
            frames.extend(range.map(|frame| (part, frame)).zip(plain));
        }
        let mut bytes = vec![0; blocks.len() * BLOCK_BYTES];
        for (block, source) in bytes.chunks_mut(BLOCK_BYTES).zip(sources) {
            if let Some(source) = source {
                let at = source.1 as usize % FRAME_BLOCKS * BLOCK_BYTES;
                block.copy_from_slice(&frames[&frame_of(source)][at..at + BLOCK_BYTES]);
            }
        }
        Ok(bytes)
    }

    /// Passes every stored block to `each`, in ascending order within a volume.
    pub(crate) fn for_each_block(
        &self,
        mut each: impl FnMut(&str, u64, &[u8]) -> Result<()>,
    ) -> Result<()> {
        for (volume, runs) in &self.volumes {
            let mut blocks = runs.data(0..u64::MAX).flatten().peekable();
            while blocks.peek().is_some() {
                let batch: Vec<u64> = blocks.by_ref().take(BATCH_BLOCKS).collect();
                let bytes = self.read(volume, &batch)?;
                for (block, content) in batch.iter().zip(bytes.chunks(BLOCK_BYTES)) {
                    each(volume, *block, content)?;
                }
                self.repository.scanned_bytes.fetch_add(batch.len() as u64 * BLOCK, Relaxed);
            }
        }
        Ok(())
    }
}
