//! The blocks of an object that is being written. Full parts wait in the spool, already compressed
//! and encrypted; the last part stays in memory and becomes the object's inline part.

use std::collections::BTreeMap;
use std::fs::File;
use std::mem;
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use crate::branch::Branch;
use crate::error::{Context, FILES, Result, SPOOL_FULL, fail};
use crate::format::{BLOCK_BYTES, Cipher, FRAME_BLOCKS, Index, Part, TABLE, random_name};
use crate::runs::Runs;
use crate::threads::parallel;

const PART_BYTES: usize = 8 << 20;
/// Bounds the table of a part that compresses well.
const PART_BLOCKS: usize = 8192;
const UPLOADS: usize = 4;

struct OpenPart {
    salt: String,
    cipher: Cipher,
    bytes: Vec<u8>,
    frame: Vec<u8>,
    frame_ends: Vec<u32>,
    digests: Vec<u64>,
}

impl OpenPart {
    fn end_frame(&mut self) {
        if !self.frame.is_empty() {
            self.bytes.extend(self.cipher.seal(self.frame_ends.len() as u64, "", &self.frame));
            self.frame_ends.push(self.bytes.len() as u32);
            self.frame.clear();
        }
    }
}

pub(crate) struct Draft {
    branch: Branch,
    /// Starts the names of its parts: `point` or `merge`.
    kind: &'static str,
    volumes: BTreeMap<String, Runs>,
    parts: Vec<Part>,
    open: Option<OpenPart>,
    /// The bytes of the last of `parts`, until they are spooled.
    closed: Option<Vec<u8>>,
    spool: File,
    spool_bytes_max: u64,
    /// Name and place in the spool of each part that is not uploaded yet.
    spooled: Vec<(String, Range<u64>)>,
}

impl Draft {
    pub(crate) fn new(
        branch: Branch,
        kind: &'static str,
        directory: &Path,
        spool_bytes_max: u64,
    ) -> Result<Self> {
        let path = directory.join(format!("spool-{}", random_name()));
        let spool = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path);
        let spool = spool.context(FILES, directory.display())?;
        std::fs::remove_file(&path).context(FILES, path.display())?;
        let (volumes, parts, open, closed, spooled) = Default::default();
        Ok(Self { branch, kind, volumes, parts, open, closed, spool, spool_bytes_max, spooled })
    }

    fn runs(&mut self, volume: &str) -> &mut Runs {
        self.volumes.entry(volume.into()).or_default()
    }

    pub(crate) fn zero(&mut self, volume: &str, blocks: Range<u64>) {
        self.runs(volume).set(blocks, None);
    }

    /// Adds the block with number `at`. With `upload`, it empties the spool as it fills.
    pub(crate) fn add(&mut self, volume: &str, at: u64, bytes: &[u8], upload: bool) -> Result<()> {
        let keys = &self.branch.repository.keys;
        let digest = keys.digest(bytes);
        if digest == 0 {
            self.zero(volume, at..at + 1);
            return Ok(());
        }
        self.spool_closed(upload)?;
        let open = self.open.get_or_insert_with(|| {
            let salt = random_name();
            let (bytes, frame, frame_ends, digests) = Default::default();
            let cipher = keys.cipher(salt.as_bytes());
            OpenPart { salt, cipher, bytes, frame, frame_ends, digests }
        });
        let source = (self.parts.len() as u32, open.digests.len() as u32);
        open.digests.push(digest);
        open.frame.extend_from_slice(bytes);
        if open.frame.len() == FRAME_BLOCKS * BLOCK_BYTES {
            open.end_frame();
        }
        if open.bytes.len() >= PART_BYTES || open.digests.len() >= PART_BLOCKS {
            self.close_part();
        }
        self.runs(volume).set(at..at + 1, Some(source));
        Ok(())
    }

    fn close_part(&mut self) {
        let Some(mut open) = self.open.take() else { return };
        open.end_frame();
        let mut table: Vec<u8> = open.digests.iter().flat_map(|one| one.to_be_bytes()).collect();
        table.extend(open.frame_ends.iter().flat_map(|end| end.to_be_bytes()));
        let table = open.cipher.seal(TABLE, "", &table);
        self.parts.push(Part {
            salt: open.salt,
            name: None,
            block_count: open.digests.len() as u32,
            table_at: open.bytes.len() as u64,
            table_bytes: table.len() as u64,
        });
        open.bytes.extend(table);
        self.closed = Some(open.bytes);
    }

    fn spool_closed(&mut self, upload: bool) -> Result<()> {
        let Some(bytes) = &self.closed else { return Ok(()) };
        let name = format!("{}-{}", self.kind, self.parts[self.parts.len() - 1].salt);
        let start = self.spooled.last().map_or(0, |(_, place)| place.end);
        let end = start + bytes.len() as u64;
        let spooled = if end > self.spool_bytes_max {
            fail(SPOOL_FULL, format!("its limit is {} bytes", self.spool_bytes_max))
        } else {
            self.spool.write_all_at(bytes, start).context(SPOOL_FULL, "its disk")
        };
        match spooled {
            Ok(()) => self.spooled.push((name.clone(), start..end)),
            Err(_) if upload => self.put(&name, bytes.clone())?,
            Err(error) => return Err(error),
        }
        let last = self.parts.len() - 1;
        (self.parts[last].name, self.closed) = (Some(name), None);
        if upload && self.spooled.len() >= UPLOADS { self.upload_spool() } else { Ok(()) }
    }

    fn put(&self, name: &str, bytes: Vec<u8>) -> Result<()> {
        self.branch.repository.store.put(&format!("{}/{name}", self.branch.folder("data")), bytes)
    }

    pub(crate) fn upload_spool(&mut self) -> Result<()> {
        while !self.spooled.is_empty() {
            let kept = self.spooled.len().saturating_sub(UPLOADS);
            parallel(&self.spooled[kept..], UPLOADS, |(name, place)| {
                let mut bytes = vec![0; (place.end - place.start) as usize];
                self.spool.read_exact_at(&mut bytes, place.start).context(FILES, "the spool")?;
                self.put(name, bytes)
            })?;
            self.spooled.truncate(kept);
        }
        self.spool.set_len(0).context(FILES, "the spool")
    }

    /// Uploads every part, so that a view can read the draft.
    pub(crate) fn upload_all(&mut self) -> Result<()> {
        self.close_part();
        self.spool_closed(true)?;
        self.upload_spool()
    }

    pub(crate) fn index(&self) -> Index {
        let list = |runs: &Runs| {
            runs.all().map(|(run, source)| (run.start, run.end - run.start, source)).collect()
        };
        let volumes = self.volumes.iter().map(|(volume, runs)| (volume.clone(), list(runs)));
        Index { parts: self.parts.clone(), volumes: volumes.collect() }
    }

    /// Uploads the spool, and returns the index and the inline part. Success empties the draft.
    pub(crate) fn finish(&mut self) -> Result<(Index, Vec<u8>)> {
        self.upload_spool()?;
        self.close_part();
        let index = self.index();
        (self.volumes, self.parts) = Default::default();
        Ok((index, mem::take(&mut self.closed).unwrap_or_default()))
    }
}
