//! The uploaded blocks of a point that is being copied. Checkpoints let another process go on.
//! They stay out of the log, where they would spoil the point before. They are named like a
//! writer's parts, so maintenance deletes them once a later point exists.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde_json::json;

use crate::branch::Branch;
use crate::error::{Context, DAMAGED, Result, UNREACHABLE, fail};
use crate::format::object::Body;
use crate::format::{BLOCK, Head, random_name};
use crate::index::builder::{IndexBuilder, Parts};
use crate::index::layer::Layer;
use crate::view::{View, volumes, windows};
use crate::writer::draft::Draft;

/// A checkpoint waits for all uploads, during which the link runs empty.
const CHECKPOINT_EVERY: Duration = Duration::from_mins(1);
const CHECKPOINT_PARTS_MIN: usize = 2;

pub(super) struct Staging {
    branch: Branch,
    /// Starts the paths of the checkpoints.
    prefix: String,
    checkpoints: Vec<Arc<Layer>>,
    due_at: Instant,
    pub(super) draft: Draft,
    /// Everything before this volume and block is done.
    pub(super) position: (String, u64),
}

impl Staging {
    /// Takes up the checkpoints that were made for the same `task` after the same point.
    pub(super) fn resume(branch: &Branch, follows_point: u64, task: &str) -> Result<Self> {
        let mut draft = Draft::new(branch.clone(), &std::env::temp_dir(), 0)?;
        draft.follows_point = follows_point;
        let prefix = format!("{}checkpoint-{task}-", branch.point_prefix(follows_point));
        let ((checkpoints, position), due_at) = (Default::default(), Instant::now());
        let mut staging =
            Self { branch: branch.clone(), prefix, checkpoints, due_at, draft, position };
        while branch.repository.store.get(&staging.next_path(), 0..1)?.is_some() {
            let layer = Layer::open(branch.repository, &staging.next_path())?;
            let position = layer.head.details.clone().unwrap_or_default();
            staging.position = Deserialize::deserialize(position).context(DAMAGED, &layer.path)?;
            staging.checkpoints.push(Arc::new(layer));
        }
        Ok(staging)
    }

    fn next_path(&self) -> String {
        format!("{}{}", self.prefix, self.checkpoints.len())
    }

    pub(super) fn advance(&mut self, volume: &str, block: u64) -> Result<()> {
        self.position = (volume.into(), block);
        if Instant::now() < self.due_at || self.draft.part_count() < CHECKPOINT_PARTS_MIN {
            return Ok(());
        }
        let (repository, path) = (self.branch.repository, self.next_path());
        let details = Some(json!(self.position));
        let head = Head { id: random_name(), details, ..Head::default() };
        self.draft.upload_all()?;
        repository.store.create(&path, repository.sealed(&path, &head, &self.draft.body()?)?)?;
        let layer = Layer::open(repository, &path)?;
        if layer.head.id != head.id {
            return fail(UNREACHABLE, format!("another process is copying {}", self.branch.vm));
        }
        self.checkpoints.push(Arc::new(layer));
        self.draft.clear();
        self.due_at = Instant::now() + CHECKPOINT_EVERY;
        Ok(())
    }

    /// The body of the point's object, and the size of the blocks that it changes.
    pub(super) fn finish(mut self) -> Result<(Body, u64)> {
        if self.checkpoints.is_empty() {
            return Ok((self.draft.body()?, self.draft.changed_bytes()));
        }
        let repository = self.branch.repository;
        let mut view = View::of(repository, vec![Arc::new(self.draft.layer()?)])?;
        view.layers.splice(0..0, self.checkpoints);
        let prefix = self.branch.point_prefix(self.draft.follows_point);
        let mut index = IndexBuilder::new(repository, prefix);
        let (mut parts, mut changed_bytes) = (Parts::new(), 0);
        for (volume, end) in volumes(&view.layers) {
            for window in windows(end) {
                for (blocks, source) in view.runs(volume, window)? {
                    changed_bytes += (blocks.end - blocks.start) * BLOCK;
                    parts.extend(source.iter().map(|(part, _)| (part.salt, part.clone())));
                    index.push(volume, (blocks, source.map(|(part, slot)| (part.salt, slot))))?;
                }
            }
        }
        Ok((Body { index: index.finish(&parts)?, inline: Vec::new() }, changed_bytes))
    }
}
