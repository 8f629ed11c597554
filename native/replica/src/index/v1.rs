//! Converts from and to the index of format 1, which is one JSON document.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::builder::IndexBuilder;
use super::layer::Layer;
use super::runs::Source;
use super::{Root, fits_a_part};
use crate::error::{Context, DAMAGED, Result};
use crate::format::keys::KeyId;
use crate::format::part::{Location, Part};
use crate::format::{corrupt, parse_salt, salt_text};
use crate::repository::Repository;

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct JsonPart {
    salt: String,
    /// In the data folder of the index's own branch; `None` if the part follows the index.
    name: Option<String>,
    block_count: u32,
    table_at: u64,
    table_bytes: u64,
}

#[derive(Default, Deserialize, Serialize)]
struct JsonIndex {
    parts: Vec<JsonPart>,
    /// First block, block count and source of each run.
    volumes: BTreeMap<String, Vec<(u64, u64, Source<u32>)>>,
}

impl JsonPart {
    fn of(part: &Part) -> Self {
        let name = part.path().rsplit_once("/data/").map(|(_, name)| name.into());
        Self {
            salt: salt_text(part.salt),
            name,
            block_count: part.block_count,
            table_at: part.table_at,
            table_bytes: part.bytes - part.table_at,
        }
    }

    fn to_part(&self, index_path: &str) -> Option<Part> {
        let (branch, _) = index_path.rsplit_once("/log/")?;
        let location = match &self.name {
            Some(name) => {
                Location::File(format!("{branch}/data/{}", name.strip_suffix(&self.salt)?))
            }
            None => Location::Inline,
        };
        Some(Part {
            salt: parse_salt(&self.salt)?,
            key_id: KeyId::default(),
            location,
            block_count: self.block_count,
            digests_at: self.table_at,
            table_at: self.table_at,
            bytes: self.table_at.checked_add(self.table_bytes)?,
            is_scattered: false,
        })
    }
}

pub(super) fn read(repository: &Repository, path: &str, json: &[u8]) -> Result<Root> {
    let index: JsonIndex = serde_json::from_slice(json).context(DAMAGED, path)?;
    let parts: Option<Vec<_>> = index.parts.iter().map(|part| part.to_part(path)).collect();
    let parts = parts.ok_or_else(|| corrupt(path))?;
    let mut builder = IndexBuilder::in_memory(repository);
    for (volume, runs) in index.volumes {
        let mut end = 0;
        for (start, count, source) in runs {
            end = start.checked_add(count).filter(|_| start >= end).ok_or_else(|| corrupt(path))?;
            let source = source.map(|(part, slot)| match parts.get(part as usize) {
                Some(part) if fits_a_part(slot, count) => Ok((part.salt, slot)),
                _ => Err(corrupt(path)),
            });
            builder.push(&volume, (start..end, source.transpose()?))?;
        }
    }
    builder.into_root(&parts.into_iter().map(|part| (part.salt, Arc::new(part))).collect())
}

/// The root's pages are embedded, and its parts are inline or files of its own branch.
pub(super) fn write(repository: &Repository, root: Root) -> Result<Vec<u8>> {
    let (layer, mut index) = (Layer::in_memory(root), JsonIndex::default());
    index.parts.extend(layer.used_parts(repository)?.iter().map(|used| JsonPart::of(&used.part)));
    for (volume, _) in layer.volumes() {
        let runs = index.volumes.entry(volume.into()).or_default();
        for page in layer.pages(volume, 0..u64::MAX) {
            let page = layer.load_runs(repository, page)?.into_iter();
            runs.extend(page.map(|(run, source)| (run.start, run.end - run.start, source)));
        }
    }
    Ok(serde_json::to_vec(&index).expect("plain data"))
}
