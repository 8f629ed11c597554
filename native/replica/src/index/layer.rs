//! An opened log object: its head, and access to the pages of its index.

use std::ops::Range;
use std::sync::Arc;

use serde::de::DeserializeOwned;

use super::runs::Run;
use super::{Content, PAGE_BYTES_MAX, PAGE_PARTS, PAGE_RUNS, Page, Root, RunColumns, UsedPart, v1};
use crate::cache::Cache;
use crate::error::{DAMAGED, Result, fail};
use crate::format::keys::{expand, vm_of};
use crate::format::part::{Location, Part};
use crate::format::{BLOCK, Format, Head, Salt, VOLUME_BYTES_MAX, corrupt, decode, random_salt};
use crate::repository::{Repository, Sections};
use crate::threads::{REQUESTS, parallel};

/// A decoded part with its path.
const PART_MEMORY_BYTES: usize = 256;

/// Decoded pages by the salt of their object and their number.
pub(crate) struct PageCache {
    runs: Cache<(Salt, u32), Vec<Run<u32>>>,
    parts: Cache<(Salt, u32), Vec<Arc<Part>>>,
}

impl Default for PageCache {
    fn default() -> Self {
        Self { runs: Cache::new(40 << 20), parts: Cache::new(24 << 20) }
    }
}

pub(crate) struct Layer {
    pub(crate) path: String,
    pub(crate) head: Head,
    pub(crate) salt: Salt,
    inline_at: u64,
    root: Root,
}

impl Layer {
    pub(crate) fn open(repository: &Repository, path: &str) -> Result<Self> {
        let (header, bytes) = repository.sections(path, Sections::HeadAndIndex)?;
        let head = header.head(path, &bytes)?;
        let index = header.index(path, &bytes)?;
        let root = match header.key_id.format() {
            Format::V1 => v1::read(repository, path, &index)?,
            Format::V2 if index.is_empty() => Root::default(),
            Format::V2 => decode(path, &index)?,
        };
        if root.volumes.values().flatten().any(|(span, _)| span.end > VOLUME_BYTES_MAX / BLOCK) {
            return fail(DAMAGED, format!("{path} has blocks beyond {VOLUME_BYTES_MAX} bytes"));
        }
        let inline_at = header.inline_at as u64;
        Ok(Self { path: path.into(), head, salt: header.salt, inline_at, root })
    }

    pub(crate) fn in_memory(root: Root) -> Self {
        Self { path: String::new(), head: Head::default(), salt: random_salt(), inline_at: 0, root }
    }

    /// Each with the end of its last run.
    pub(crate) fn volumes(&self) -> impl Iterator<Item = (&str, u64)> {
        let volumes = self.root.volumes.iter();
        volumes.filter_map(|(name, pages)| Some((name.as_str(), pages.last()?.0.end)))
    }

    pub(crate) fn has_parts(&self) -> bool {
        !self.root.parts.is_empty()
    }

    /// The objects that hold its pages.
    pub(crate) fn files(&self) -> impl Iterator<Item = &String> {
        self.root.files.iter().map(|(path, _)| path)
    }

    /// The pages of runs that overlap `blocks`.
    pub(crate) fn pages(&self, volume: &str, blocks: Range<u64>) -> impl Iterator<Item = &Page> {
        let pages = self.root.volumes.get(volume).map_or(&[][..], Vec::as_slice);
        let first = pages.partition_point(|(span, _)| span.end <= blocks.start);
        let found = pages[first..].iter().take_while(move |(span, _)| span.start < blocks.end);
        found.map(|(_, page)| page)
    }

    /// Maintenance has all keys, and would move what a host names into reach of that host's key.
    pub(crate) fn require_own(&self, vm: &str) -> Result<()> {
        if self.path.is_empty() || vm_of(&self.path) == vm {
            return Ok(());
        }
        fail(DAMAGED, format!("{} names data of another VM", self.path))
    }

    fn load<T: DeserializeOwned>(&self, repository: &Repository, page: &Page) -> Result<T> {
        match page.content {
            Content::Embedded(ref plain) if plain.len() <= PAGE_BYTES_MAX => {
                decode(&self.path, plain)
            }
            Content::Stored { file, offset, bytes } if bytes as usize <= PAGE_BYTES_MAX => {
                let file = self.root.files.get(file as usize);
                let (path, salt) = file.ok_or_else(|| corrupt(&self.path))?;
                self.require_own(vm_of(path))?;
                let start = u64::from(offset);
                let sealed = repository.read(path, start..start + u64::from(bytes))?;
                let cipher = repository.keys.cipher(self.head.key_id, path, *salt)?;
                let packed = cipher.decrypt(page.number.into(), "", &sealed);
                decode(path, &expand(path, &packed.ok_or_else(|| corrupt(path))?, PAGE_BYTES_MAX)?)
            }
            _ => fail(DAMAGED, format!("{} has a page above {PAGE_BYTES_MAX} bytes", self.path)),
        }
    }

    pub(super) fn load_runs(&self, repository: &Repository, page: &Page) -> Result<Vec<Run<u32>>> {
        let columns: RunColumns = self.load(repository, page)?;
        let has_page = |part: &u32| *part as usize / PAGE_PARTS < self.root.parts.len();
        let is_valid = columns.gaps.len() <= PAGE_RUNS && columns.parts.iter().all(has_page);
        let runs = if is_valid { columns.runs() } else { None };
        // The cache counts a page by the size that the root states.
        let runs = runs.filter(|runs| runs.len() == page.item_count as usize);
        runs.ok_or_else(|| corrupt(&self.path))
    }

    fn load_parts(&self, repository: &Repository, page: &Page) -> Result<Vec<UsedPart>> {
        let mut parts: Vec<UsedPart> = self.load(repository, page)?;
        let is_counted = parts.len() <= PAGE_PARTS && parts.len() == page.item_count as usize;
        if !is_counted || !parts.iter().all(|used| used.part.is_valid()) {
            return Err(corrupt(&self.path));
        }
        for UsedPart { part, .. } in &mut parts {
            if part.location == Location::Inline {
                part.location = Location::InLog { path: self.path.clone(), offset: self.inline_at };
            }
            self.require_own(vm_of(&part.path()))?;
        }
        Ok(parts)
    }

    /// Whether reading the page would wait for the store.
    pub(crate) fn is_remote(&self, repository: &Repository, page: &Page) -> bool {
        let (PageCache { runs, parts }, key) = (&repository.pages, (self.salt, page.number));
        matches!(page.content, Content::Stored { .. })
            && !(runs.contains(&key) || parts.contains(&key))
    }

    pub(crate) fn runs(&self, repository: &Repository, page: &Page) -> Result<Arc<Vec<Run<u32>>>> {
        let bytes = page.item_count as usize * size_of::<Run<u32>>();
        let load = || self.load_runs(repository, page);
        repository.pages.runs.get_or_load(&(self.salt, page.number), bytes, load)
    }

    pub(crate) fn page_of_part(&self, number: u32) -> &Page {
        &self.root.parts[number as usize / PAGE_PARTS]
    }

    pub(crate) fn part(&self, repository: &Repository, number: u32) -> Result<Arc<Part>> {
        let page = self.page_of_part(number);
        let bytes = page.item_count as usize * PART_MEMORY_BYTES;
        let parts = repository.pages.parts.get_or_load(&(self.salt, page.number), bytes, || {
            let parts = self.load_parts(repository, page)?;
            Ok(parts.into_iter().map(|used| Arc::new(used.part)).collect())
        })?;
        parts.get(number as usize % PAGE_PARTS).cloned().ok_or_else(|| corrupt(&self.path))
    }

    /// Every part that the index names, read from the store.
    pub(crate) fn used_parts(&self, repository: &Repository) -> Result<Vec<UsedPart>> {
        let pages = parallel(&self.root.parts, REQUESTS, |page| self.load_parts(repository, page))?;
        Ok(pages.into_iter().flatten().collect())
    }

    /// Reads every page of runs from the store.
    pub(crate) fn verify_runs(&self, repository: &Repository) -> Result<()> {
        let pages: Vec<_> = self.root.volumes.values().flatten().collect();
        parallel(&pages, REQUESTS, |(_, page)| self.load_runs(repository, page).map(drop)).map(drop)
    }
}
