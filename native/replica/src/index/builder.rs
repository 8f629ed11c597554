//! Writes an index page by page, so that its runs need not fit in memory.

use std::collections::HashMap;
use std::mem;
use std::ops::Range;
use std::sync::Arc;

use super::runs::{Run, Source, advanced};
use super::{Content, PAGE_PARTS, PAGE_RUNS, Page, Root, RunColumns, UsedPart, v1};
use crate::error::Result;
use crate::format::part::Part;
use crate::format::{Format, Salt, encode, random_salt, salt_text};
use crate::repository::Repository;

/// Opening a point downloads the embedded pages of its whole chain.
const EMBEDDED_BYTES_MAX: usize = 32 << 10;
const FILE_BYTES: usize = 4 << 20;

pub(crate) type Parts = HashMap<Salt, Arc<Part>>;

pub(crate) struct IndexBuilder<'a> {
    repository: &'a Repository,
    /// Starts the paths of the files of pages; `None` embeds every page.
    file_prefix: Option<String>,
    root: Root,
    page_count: u32,
    embedded_bytes: usize,
    /// The last of the root's files, until it is uploaded.
    open_file: Vec<u8>,
    volume: String,
    open_page: Vec<Run<u32>>,
    part_numbers: HashMap<Salt, u32>,
    /// By part number.
    used_blocks: Vec<(Salt, u32)>,
}

impl<'a> IndexBuilder<'a> {
    pub(crate) fn in_memory(repository: &'a Repository) -> Self {
        Self {
            repository,
            file_prefix: None,
            root: Root::default(),
            page_count: 0,
            embedded_bytes: 0,
            open_file: Vec::new(),
            volume: String::new(),
            open_page: Vec::new(),
            part_numbers: HashMap::new(),
            used_blocks: Vec::new(),
        }
    }

    pub(crate) fn new(repository: &'a Repository, file_prefix: String) -> Self {
        let file_prefix = (repository.format() == Format::V2).then_some(file_prefix);
        Self { file_prefix, ..Self::in_memory(repository) }
    }

    /// The runs of a volume come together, in ascending order.
    pub(crate) fn push(&mut self, volume: &str, (blocks, source): Run<Salt>) -> Result<()> {
        if volume != self.volume || self.open_page.len() == PAGE_RUNS {
            self.end_page()?;
            self.volume = volume.into();
        }
        let source = self.numbered(&blocks, source);
        match self.open_page.last_mut() {
            Some((last, from))
                if last.end == blocks.start && advanced(*from, last.end - last.start) == source =>
            {
                last.end = blocks.end;
            }
            _ => self.open_page.push((blocks, source)),
        }
        Ok(())
    }

    fn numbered(&mut self, blocks: &Range<u64>, source: Source<Salt>) -> Source<u32> {
        let (salt, slot) = source?;
        let number = *self.part_numbers.entry(salt).or_insert_with(|| {
            self.used_blocks.push((salt, 0));
            self.used_blocks.len() as u32 - 1
        });
        let (_, used) = &mut self.used_blocks[number as usize];
        *used = used.saturating_add((blocks.end - blocks.start) as u32);
        Some((number, slot))
    }

    fn end_page(&mut self) -> Result<()> {
        let runs = mem::take(&mut self.open_page);
        if let (Some((first, _)), Some((last, _))) = (runs.first(), runs.last()) {
            let page = self.place(runs.len(), encode(&RunColumns::of(&runs)))?;
            let pages = self.root.volumes.entry(self.volume.clone()).or_default();
            pages.push((first.start..last.end, page));
        }
        Ok(())
    }

    fn place(&mut self, item_count: usize, plain: Vec<u8>) -> Result<Page> {
        let (number, item_count) = (self.page_count, item_count as u32);
        self.page_count += 1;
        let is_root_full = self.embedded_bytes + plain.len() > EMBEDDED_BYTES_MAX;
        let Some(prefix) = self.file_prefix.as_ref().filter(|_| is_root_full) else {
            self.embedded_bytes += plain.len();
            return Ok(Page { number, item_count, content: Content::Embedded(plain.into()) });
        };
        if self.open_file.is_empty() {
            let salt = random_salt();
            self.root.files.push((format!("{prefix}{}", salt_text(salt)), salt));
        }
        let file = self.root.files.len() - 1;
        let (path, salt) = &self.root.files[file];
        let cipher = self.repository.keys.current_cipher(path, *salt);
        let sealed = cipher.seal(number.into(), "", &plain);
        let (offset, bytes) = (self.open_file.len() as u32, sealed.len() as u32);
        self.open_file.extend(sealed);
        if self.open_file.len() >= FILE_BYTES {
            self.upload_file()?;
        }
        let content = Content::Stored { file: file as u32, offset, bytes };
        Ok(Page { number, item_count, content })
    }

    fn upload_file(&mut self) -> Result<()> {
        match self.root.files.last().filter(|_| !self.open_file.is_empty()) {
            Some((path, _)) => self.repository.store.put(path, mem::take(&mut self.open_file)),
            None => Ok(()),
        }
    }

    /// `parts` has every part that a run names.
    pub(crate) fn into_root(mut self, parts: &Parts) -> Result<Root> {
        self.end_page()?;
        let described =
            |&(salt, used_blocks)| UsedPart { part: Part::clone(&parts[&salt]), used_blocks };
        for used in mem::take(&mut self.used_blocks).chunks(PAGE_PARTS) {
            let items: Vec<_> = used.iter().map(described).collect();
            let page = self.place(items.len(), encode(&items))?;
            self.root.parts.push(page);
        }
        self.upload_file()?;
        Ok(self.root)
    }

    /// Uploads the last pages, and returns the index section of the object.
    pub(crate) fn finish(self, parts: &Parts) -> Result<Vec<u8>> {
        let repository = self.repository;
        let root = self.into_root(parts)?;
        match repository.format() {
            Format::V1 => v1::write(repository, root),
            Format::V2 => Ok(encode(&root)),
        }
    }
}
