//! Writes one index for each of several views, and moves the blocks of chosen parts into new ones.
//! Merges, repacks and shortcuts are all made this way.
//!
//! A stored block has one address. So all views are passed together in the order of addresses: a
//! block that several of them name moves once, the new parts are sorted, and memory stays bounded.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use crate::blocks::{BATCH_BLOCKS, Blocks, ReadMode, verify_part};
use crate::branch::Branch;
use crate::error::{DAMAGED, Result};
use crate::format::object::Body;
use crate::format::part::{Framing, Location, Part, PartBuilder};
use crate::format::{BLOCK_BYTES, Head, Salt, corrupt};
use crate::index::builder::{IndexBuilder, Parts};
use crate::index::runs::Run;
use crate::store::Listed;
use crate::threads::{REQUESTS, parallel};
use crate::uploads::Uploads;
use crate::view::{View, volumes, windows};

/// Views whose pages are fetched at the same time.
const VIEWS: usize = 8;
const DOWNLOADS: usize = 4;

/// Blocks that expire together share parts, which can then be deleted without a repack.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lifetime {
    Short,
    Long,
}

/// Whether an output takes its blocks out of a part.
pub(crate) type Moves = Box<dyn Fn(&Part) -> bool + Send + Sync>;

/// A log object to be written.
pub(crate) struct Output {
    pub(crate) branch: Branch,
    pub(crate) name: String,
    pub(crate) view: View,
    /// It starts from empty disks, and so needs no runs of zeros.
    pub(crate) is_full: bool,
    pub(crate) lifetime: Lifetime,
    pub(crate) moves: Moves,
}

type Slot = (Salt, u32);

/// Makes the new parts.
struct Packer {
    branch: Branch,
    source: Blocks,
    open: BTreeMap<Lifetime, PartBuilder>,
    uploads: Uploads,
    /// All that an output names, old and new.
    parts: Parts,
    packed: Vec<Arc<Part>>,
    damaged: HashSet<Salt>,
}

impl Packer {
    fn close(&mut self, lifetime: Lifetime) -> Result<()> {
        let Some(open) = self.open.remove(&lifetime) else { return Ok(()) };
        let (part, bytes) = open.finish(Location::File(self.branch.merge_prefix()));
        self.uploads.make_room()?;
        self.uploads.push(part.path(), bytes);
        let part = Arc::new(part);
        self.parts.insert(part.salt, part.clone());
        self.packed.push(part);
        Ok(())
    }

    fn add(&mut self, block: u64, content: &[u8], lifetime: Lifetime) -> Result<Slot> {
        let keys = &self.branch.repository.keys;
        let new = || PartBuilder::new(keys, &self.branch.folder("data"), Framing::Neighbours);
        let open = self.open.entry(lifetime).or_insert_with(new);
        let slot = open.add(block, content, keys.digest(content));
        if open.is_full() {
            self.close(lifetime)?;
        }
        Ok(slot)
    }

    /// Keeps a damaged part whole, in a file, so that it holds up no merge and its intact frames
    /// stay readable.
    fn set_aside(&mut self, part: &Part) -> Result<()> {
        let (store, folder) = (&self.branch.repository.store, self.branch.folder("data"));
        let mut kept = part.clone();
        if !part.path().starts_with(&folder) {
            kept.location = Location::File(self.branch.merge_prefix());
            let range = part.offset()..part.offset() + part.bytes;
            let found = store.get(&part.path(), range)?;
            let (bytes, _) = found.ok_or_else(|| corrupt(&part.path()))?;
            store.create(&kept.path(), bytes)?;
        }
        self.damaged.insert(part.salt);
        self.parts.insert(part.salt, Arc::new(kept));
        Ok(())
    }

    /// The blocks of damaged parts come back as zeros.
    fn read(&mut self, slots: &[(&Part, u32)]) -> Result<Vec<u8>> {
        let read = |Self { source, damaged, .. }: &Self| {
            let whole = slots.iter().map(|one| (!damaged.contains(&one.0.salt)).then_some(*one));
            source.read(&whole.collect::<Vec<_>>(), ReadMode::Verified)
        };
        match read(self) {
            Err(error) if error.code == DAMAGED => {}
            outcome => return outcome,
        }
        let parts: HashMap<_, _> = slots.iter().map(|(part, _)| (part.salt, *part)).collect();
        for part in parts.into_values() {
            match verify_part(self.branch.repository, part) {
                Err(error) if error.code == DAMAGED => self.set_aside(part)?,
                outcome => outcome?,
            }
        }
        read(self)
    }

    /// Uploads the rest. Unless the store has checked the new parts, they are read back.
    fn finish(&mut self) -> Result<()> {
        let repository = self.branch.repository;
        [Lifetime::Short, Lifetime::Long].into_iter().try_for_each(|one| self.close(one))?;
        self.uploads.flush()?;
        if !repository.store.checks_uploads() {
            parallel(&self.packed, DOWNLOADS, |part| verify_part(repository, part))?;
        }
        Ok(())
    }

    /// `runs` has those of each output in one window. Returns the new place of each moved slot.
    fn pack(
        &mut self,
        outputs: &[Output],
        runs: &[Vec<Run<Arc<Part>>>],
    ) -> Result<HashMap<Slot, Slot>> {
        let (mut moving, mut newest) = (BTreeMap::new(), HashMap::new());
        for (output, runs) in outputs.iter().zip(runs) {
            let data = runs.iter().filter_map(|(blocks, source)| Some((blocks, source.as_ref()?)));
            for (blocks, (part, first)) in data.filter(|(_, (part, _))| (output.moves)(part)) {
                for (block, slot) in blocks.clone().zip((*first..).map(|at| (part.salt, at))) {
                    let (_, lifetime) =
                        moving.entry((block, slot)).or_insert((&**part, Lifetime::Short));
                    *lifetime = output.lifetime.max(*lifetime);
                    newest.insert(block, slot);
                }
            }
        }
        let mut moved = HashMap::new();
        for batch in Vec::from_iter(moving).chunks(BATCH_BLOCKS) {
            let slots = batch.iter().map(|&((_, (_, slot)), (part, _))| (part, slot));
            let contents = self.read(&slots.collect::<Vec<_>>())?;
            for (entry, content) in batch.iter().zip(contents.chunks(BLOCK_BYTES)) {
                let &((block, slot), (_, lifetime)) = entry;
                if self.damaged.contains(&slot.0) {
                    moved.insert(slot, slot);
                    continue;
                }
                // Later points inherit the newest version of a block.
                let lifetime = if newest[&block] == slot { Lifetime::Long } else { lifetime };
                moved.insert(slot, self.add(block, content, lifetime)?);
            }
        }
        Ok(moved)
    }

    fn pass(
        &mut self,
        outputs: &[Output],
        indexes: &mut [IndexBuilder],
        (volume, window): (&str, Range<u64>),
    ) -> Result<()> {
        let runs = parallel(outputs, VIEWS, |output| output.view.runs(volume, window.clone()))?;
        let moved = self.pack(outputs, &runs)?;
        for ((output, index), runs) in outputs.iter().zip(indexes).zip(runs) {
            for (blocks, source) in runs {
                match source {
                    None if output.is_full => {}
                    None => index.push(volume, (blocks, None))?,
                    Some((part, first)) if (output.moves)(&part) => {
                        for (block, slot) in blocks.zip(first..) {
                            let source = Some(moved[&(part.salt, slot)]);
                            index.push(volume, (block..block + 1, source))?;
                        }
                    }
                    Some((part, first)) => {
                        index.push(volume, (blocks, Some((part.salt, first))))?;
                        self.parts.entry(part.salt).or_insert(part);
                    }
                }
            }
        }
        Ok(())
    }
}

pub(crate) struct Rewritten {
    /// In the order of the outputs. Their times are later than any other.
    pub(crate) objects: Vec<Listed>,
    pub(crate) packed_bytes: u64,
    pub(crate) damaged: HashSet<Salt>,
}

/// `outputs` belong to one VM, oldest first. `confirm` may forbid each write of a log object.
pub(crate) fn rewrite(
    outputs: &[Output],
    confirm: impl Fn() -> Result<()> + Sync,
) -> Result<Rewritten> {
    let branch = outputs[outputs.len() - 1].branch.clone();
    let repository = branch.repository;
    let (source, uploads) = (Blocks::new(repository), Uploads::new(&repository.store));
    let (open, parts, packed, damaged) = Default::default();
    let mut packer = Packer { branch, source, open, uploads, parts, packed, damaged };
    let new_index = |output: &Output| IndexBuilder::new(repository, output.branch.merge_prefix());
    let mut indexes: Vec<_> = outputs.iter().map(new_index).collect();
    for (volume, end) in volumes(outputs.iter().flat_map(|output| &output.view.layers)) {
        windows(end).try_for_each(|window| packer.pass(outputs, &mut indexes, (volume, window)))?;
    }
    packer.finish()?;
    let mut bodies = Vec::new();
    for (output, index) in outputs.iter().zip(indexes) {
        bodies.push((output, Body { index: index.finish(&packer.parts)?, inline: Vec::new() }));
    }
    let objects = parallel(&bodies, REQUESTS, |(Output { branch, name, view, .. }, body)| {
        let path = format!("{}/{name}", branch.folder("log"));
        let head = Head { base_id: view.layers[0].head.base_id.clone(), ..view.head.clone() };
        let object = repository.sealed(&path, &head, body)?;
        let bytes = object.len() as u64;
        confirm()?;
        // If the name is taken, another process has written the same content.
        repository.store.create(&path, object)?;
        Ok(Listed { name: name.clone(), path, bytes, stored_at_ms: u64::MAX })
    })?;
    let packed_bytes = packer.packed.iter().map(|part| part.bytes).sum();
    Ok(Rewritten { objects, packed_bytes, damaged: packer.damaged })
}
