//! For `crate::fuzz`: a point's head and index, through to the reading of its blocks.

use std::mem;

use serde_json::{Value, json};

use super::{Content, Root};
use crate::blocks::{ReadMode, verify_part};
use crate::branch::Branch;
use crate::error::Result;
use crate::format::fuzz::{BLOCK_DATA, FORMATS, LOG_PATH, empty_repository, format_of};
use crate::format::object::Body;
use crate::format::{BLOCK, Format, Head, PointId, decode, encode};
use crate::fuzz::{Message, Seed};
use crate::reader::Reader;
use crate::repository::Repository;
use crate::view::{View, volumes};
use crate::writer::draft::Draft;

const PAGES_PATH: &str = "vms/db/branches/main/data/pages";
/// Read at each end of a volume.
const READ_BLOCKS: u64 = 32;

/// The only object of a log, before its head and index are sealed.
pub(crate) struct Point {
    format: Format,
    pub(super) head: Value,
    pub(super) body: Body,
    /// Page 0, in a file of its own.
    page: Vec<u8>,
}

fn read_ends(view: &View) -> Result<()> {
    for (volume, end) in volumes(&view.layers).into_iter().take(4) {
        for start in [0, end.saturating_sub(READ_BLOCKS)] {
            let blocks = start..start + READ_BLOCKS;
            let read = view.read(volume, &blocks.clone().collect::<Vec<_>>(), ReadMode::Verified);
            view.digests(volume, blocks).and(read)?;
        }
    }
    Ok(())
}

/// As maintenance does.
fn verify(view: &View) -> Result<()> {
    let (repository, layer) = (view.repository, &view.layers[0]);
    layer.used_parts(repository)?.iter().try_for_each(|used| verify_part(repository, &used.part))?;
    layer.verify_runs(repository)
}

impl Point {
    pub(crate) fn valid(format: Format) -> Self {
        let write = || {
            let branch = Branch::new(empty_repository(format), "db", "main")?;
            let mut draft = Draft::new(branch, &std::env::temp_dir(), 0)?;
            draft.zero("root", 20..24);
            (0..18).chain([30]).try_for_each(|block| draft.add("root", block, BLOCK_DATA, true))?;
            draft.body()
        };
        let mut head = json!(Head::default());
        head["parent"] = json!({ "vm": "db", "branch": "main", "sequence": 1 });
        head["point"] = json!({
            "sequence": 1, "epoch": 1, "description": {}, "changedBytes": 0,
            "disks": { "root": 130 * BLOCK }, "files": { "kernel": [5, ""] },
        });
        Self { format, head, body: write().expect("a draft"), page: Vec::new() }
    }

    pub(super) fn with_stored_page() -> Self {
        let mut point = Self::valid(Format::V2);
        let mut root: Root = decode(LOG_PATH, &point.body.index).expect("a root");
        let content = &mut root.volumes.get_mut("root").expect("the disk")[0].1.content;
        if let Content::Embedded(plain) = content {
            point.page = mem::take(plain).into();
        }
        let bytes = point.sealed_page(empty_repository(Format::V2)).len() as u32;
        *content = Content::Stored { file: 0, offset: 0, bytes };
        root.files.push((PAGES_PATH.into(), 0));
        point.body.index = encode(&root);
        point
    }

    fn sealed_page(&self, repository: &Repository) -> Vec<u8> {
        repository.keys.current_cipher(PAGES_PATH, 0).seal(0, "", &self.page)
    }

    pub(crate) fn open(&self, repository: &'static Repository) -> Result<Reader> {
        repository.store.put(PAGES_PATH, self.sealed_page(repository))?;
        repository.store.put(LOG_PATH, repository.sealed(LOG_PATH, &self.head, &self.body)?)?;
        Reader::open(repository, &PointId { vm: "db".into(), branch: "main".into(), sequence: 1 })
    }

    pub(super) fn read(&self) -> Result<()> {
        let reader = self.open(empty_repository(self.format))?;
        // The outer `Ok` keeps the reader from trying the same object three more times.
        reader.with_view(|view| Ok(read_ends(view).and(verify(view))))?
    }
}

/// Messages: the format and the head; the index; the sealed inline part; a stored page.
pub fn index(messages: &[Message]) -> Option<()> {
    let &[(format, head), (_, index), (_, inline), (_, page)] = messages.first_chunk()?;
    let head = serde_json::from_slice(head).ok()?;
    let body = Body { index: index.into(), inline: inline.into() };
    Point { format: format_of(format), head, body, page: page.into() }.read().ok()
}

pub fn index_seeds() -> Vec<Seed> {
    let points = FORMATS.into_iter().map(Point::valid).chain([Point::with_stored_page()]);
    let seed = |Point { format, head, body, page }| {
        vec![(format as u8, head.to_string().into()), (0, body.index), (0, body.inline), (0, page)]
    };
    points.map(seed).collect()
}
