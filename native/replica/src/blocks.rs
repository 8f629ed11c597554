//! Fetches blocks and their digests from parts.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::{Arc, LazyLock, Mutex};

use crate::cache::Cache;
use crate::error::{FILES, Result};
use crate::format::part::{Part, Table};
use crate::format::{BLOCK_BYTES, Salt, corrupt};
use crate::repository::Repository;
use crate::spool::ChunkSpool;
use crate::threads::{REQUESTS, lock, parallel};

/// Blocks that are fetched together. Each may bring a whole frame into memory.
pub(crate) const BATCH_BLOCKS: usize = 1024;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum ReadMode {
    /// Fetches no more than the blocks' frames.
    Random,
    /// Expects that the rest of the disk follows.
    Sequential,
    /// As `Sequential`, and also compares each block with its digest.
    Verified,
}

type Frame = Arc<Vec<u8>>;

pub(crate) struct Blocks {
    repository: &'static Repository,
    tables: Cache<Salt, Table>,
    digests: Cache<Salt, Vec<u64>>,
    frames: Cache<(Salt, usize), Vec<u8>>,
    /// Given up when its disk is full.
    spool: LazyLock<Mutex<Option<Arc<ChunkSpool>>>>,
}

impl Blocks {
    pub(crate) fn new(repository: &'static Repository) -> Self {
        Self {
            repository,
            tables: Cache::new(32 << 20),
            digests: Cache::new(16 << 20),
            frames: Cache::new(16 << 20),
            spool: LazyLock::new(|| Mutex::new(ChunkSpool::new().map(Arc::new))),
        }
    }

    fn spool_for(&self, part: &Part, mode: ReadMode) -> Option<Arc<ChunkSpool>> {
        let is_spooled = mode != ReadMode::Random && (part.is_scattered || part.is_in_log());
        is_spooled.then(|| lock(&self.spool).clone()).flatten()
    }

    fn fetch(&self, part: &Part, range: Range<u64>, mode: ReadMode) -> Result<Vec<u8>> {
        // The cached table may be that of another description with the same salt.
        if range.end > part.bytes {
            return Err(corrupt(&part.path()));
        }
        let download = |Range { start, end }| {
            self.repository.read(&part.path(), part.offset() + start..part.offset() + end)
        };
        let Some(spool) = self.spool_for(part, mode) else { return download(range) };
        match spool.read(part, range.clone(), download) {
            Err(error) if error.code == FILES => {
                *lock(&self.spool) = None;
                download(range)
            }
            outcome => outcome,
        }
    }

    fn table(&self, part: &Part, mode: ReadMode) -> Result<Arc<Table>> {
        let bytes = part.block_count as usize * if part.is_scattered { 8 } else { 1 };
        let load = || part.table(&self.repository.keys, |range| self.fetch(part, range, mode));
        self.tables.get_or_load(&part.salt, bytes, load)
    }

    /// By slot.
    pub(crate) fn digests(&self, part: &Part, mode: ReadMode) -> Result<Arc<Vec<u64>>> {
        let load = || part.digests(&self.repository.keys, |range| self.fetch(part, range, mode));
        self.digests.get_or_load(&part.salt, part.block_count as usize * 8, load)
    }

    /// Downloads adjacent frames in one request.
    fn frames(
        &self,
        (part, table): (&Part, &Table),
        frames: Range<usize>,
        mode: ReadMode,
    ) -> Result<Vec<Frame>> {
        let all = table.range(frames.clone());
        let bytes = self.fetch(part, all.clone(), mode)?;
        let open = |frame| {
            let Range { start, end } = table.range(frame..frame + 1);
            let sealed = &bytes[(start - all.start) as usize..(end - all.start) as usize];
            let plain = part.open(&self.repository.keys, frame as u64, sealed)?;
            Ok(self.frames.insert(&(part.salt, frame), plain.len(), plain))
        };
        frames.map(open).collect()
    }

    /// The contents of at most `BATCH_BLOCKS` slots, one after the other. `None` stands for zeros.
    pub(crate) fn read(&self, slots: &[Option<(&Part, u32)>], mode: ReadMode) -> Result<Vec<u8>> {
        let parts: BTreeMap<_, _> = slots.iter().flatten().map(|one| (one.0.salt, one.0)).collect();
        // A thread costs more than a local read, and an aged disk has hundreds of parts in a MiB.
        let unopened = parts.keys().filter(|salt| match mode {
            ReadMode::Verified => !self.digests.contains(salt),
            _ => !self.tables.contains(salt),
        });
        let width = unopened.take(REQUESTS).count();
        let opened = parallel(&parts.values().collect::<Vec<_>>(), width, |part| {
            let digests = (mode == ReadMode::Verified).then(|| self.digests(part, mode));
            Ok((part.salt, (self.table(part, mode)?, digests.transpose()?)))
        })?;
        let opened: HashMap<_, _> = opened.into_iter().collect();
        let is_outside = |(part, slot): &&(&Part, u32)| *slot >= opened[&part.salt].0.block_count();
        if let Some((part, _)) = slots.iter().flatten().find(is_outside) {
            return Err(corrupt(&part.path()));
        }
        let frame_of = |&(part, slot): &(&Part, u32)| {
            let (table, _) = &opened[&part.salt];
            (part.salt, table.locate(slot).0)
        };
        let (mut frames, mut missing) = (HashMap::new(), Vec::<(Salt, Range<usize>)>::new());
        for (salt, frame) in slots.iter().flatten().map(frame_of).collect::<BTreeSet<_>>() {
            match (self.frames.get(&(salt, frame)), missing.last_mut()) {
                (Some(plain), _) => drop(frames.insert((salt, frame), plain)),
                (None, Some((last, range))) if *last == salt && range.end == frame => {
                    range.end += 1;
                }
                (None, _) => missing.push((salt, frame..frame + 1)),
            }
        }
        let remote = missing.iter().filter(|(salt, frames)| {
            let (part, bytes) = (parts[salt], opened[salt].0.range(frames.clone()));
            !self.spool_for(part, mode).is_some_and(|spool| spool.has(part, bytes))
        });
        let width = remote.take(REQUESTS).count();
        let fetch = |(salt, range): &(_, Range<_>)| {
            self.frames((parts[salt], &opened[salt].0), range.clone(), mode)
        };
        for ((salt, range), plain) in missing.iter().zip(parallel(&missing, width, fetch)?) {
            frames.extend(range.clone().map(|frame| (*salt, frame)).zip(plain));
        }
        let mut bytes = vec![0; slots.len() * BLOCK_BYTES];
        for (block, source) in bytes.chunks_mut(BLOCK_BYTES).zip(slots) {
            let Some((part, slot)) = *source else { continue };
            let (table, digests) = &opened[&part.salt];
            let (frame, place) = table.locate(slot);
            let content = frames[&(part.salt, frame)].get(place);
            block.copy_from_slice(content.ok_or_else(|| corrupt(&part.path()))?);
            let expected = digests.as_ref().map(|digests| digests.get(slot as usize));
            if expected.is_some_and(|digest| digest != Some(&self.repository.keys.digest(block))) {
                return Err(corrupt(&part.path()));
            }
        }
        Ok(bytes)
    }
}

/// Downloads a whole part in one request, and checks every block.
pub(crate) fn verify_part(repository: &Repository, part: &Part) -> Result<()> {
    let (keys, path) = (&repository.keys, part.path());
    let bytes = repository.read(&path, part.offset()..part.offset() + part.bytes)?;
    let read = |range: Range<u64>| Ok(bytes[range.start as usize..range.end as usize].to_vec());
    let (table, mut digests) = (part.table(keys, read)?, Vec::new());
    for frame in 0..=table.locate(part.block_count - 1).0 {
        let plain = part.open(keys, frame as u64, &read(table.range(frame..frame + 1))?)?;
        digests.extend(plain.chunks(BLOCK_BYTES).map(|block| keys.digest(block)));
    }
    if digests == part.digests(keys, read)? { Ok(()) } else { Err(corrupt(&path)) }
}
