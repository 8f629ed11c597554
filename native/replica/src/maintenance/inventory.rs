//! Which of a VM's objects name which parts. A branch may name the parts of an earlier one.

use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, Mutex};

use crate::branch::Branch;
use crate::error::Result;
use crate::format::Salt;
use crate::format::part::Part;
use crate::index::UsedPart;
use crate::index::layer::Layer;
use crate::log::{Entry, Log};
use crate::threads::{REQUESTS, lock, parallel};

/// A log object that stays.
pub(super) struct Holder {
    pub(super) branch: Branch,
    pub(super) entry: Entry,
    pub(super) salt: Salt,
    pub(super) parts: Vec<Salt>,
}

#[derive(Default)]
pub(super) struct Inventory {
    /// The paths of all parts and files of pages that any log object names.
    pub(super) named: HashSet<String>,
    pub(super) holders: Vec<Holder>,
    /// The holders' parts. A block that two of them name counts twice, so no part looks emptier
    /// than it is.
    pub(super) parts: BTreeMap<Salt, UsedPart>,
}

impl Inventory {
    /// Fails if an index cannot be read, because its parts would look unused.
    pub(super) fn add(
        &mut self,
        (branch, log): (&Branch, &Log),
        stays: impl Fn(&Entry) -> bool + Sync,
    ) -> Result<()> {
        let (repository, inventory) = (branch.repository, Mutex::new(self));
        let entries: Vec<_> = log.entries().chain(log.usable_shortcuts()).collect();
        let add_entry = |entry: &&Entry| {
            let layer = Layer::open(repository, &entry.object.path)?;
            let used = layer.used_parts(repository)?;
            let Self { named, holders, parts } = &mut **lock(&inventory);
            named.extend(layer.files().cloned().chain(used.iter().map(|one| one.part.path())));
            if stays(entry) {
                let salts = used.iter().map(|one| one.part.salt).collect();
                let (branch, entry) = (branch.clone(), Entry::clone(entry));
                holders.push(Holder { branch, entry, salt: layer.salt, parts: salts });
                for UsedPart { part, used_blocks } in used {
                    let sum = parts.entry(part.salt).or_insert(UsedPart { part, used_blocks: 0 });
                    let used_blocks = sum.used_blocks.saturating_add(used_blocks);
                    sum.used_blocks = sum.part.block_count.min(used_blocks);
                }
            }
            Ok(())
        };
        parallel(&entries, REQUESTS, add_entry).map(drop)
    }

    pub(super) fn lasting_parts(&self) -> impl Iterator<Item = &Part> {
        self.parts.values().map(|used| &used.part)
    }
}

impl Holder {
    pub(super) fn layer(&self) -> Result<Arc<Layer>> {
        Layer::open(self.branch.repository, &self.entry.object.path).map(Arc::new)
    }
}
