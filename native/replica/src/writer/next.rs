//! The point that a writer is collecting: its blocks, its disks and its side files.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::draft::Draft;
use crate::error::{Context, FILES, INVALID, Result};
use crate::format::{
    BLOCK, BLOCK_BYTES, FILE_BYTES_MAX, Head, VOLUME_BYTES_MAX, check_size, file_volume,
};
use crate::repository::checked;

/// Smaller side files are hashed at every commit, whatever their timestamps say.
const ALWAYS_HASHED_BYTES: u64 = 1 << 20;

pub(super) struct Next {
    pub(super) draft: Draft,
    pub(super) disks: BTreeMap<String, u64>,
    pub(super) files: BTreeMap<String, (u64, String)>,
    /// Inode and change time of each side file when it was last hashed.
    stamps: BTreeMap<String, (u64, i64, i64)>,
    /// Disks whose last capture failed, and whether that was a comparison.
    pub(super) incomplete: BTreeMap<String, bool>,
    /// For each disk that was compared, the last report of damage that the comparison knew.
    pub(super) repaired_until_ms: BTreeMap<String, u64>,
    /// Blocks of a first copy that are in the log already.
    pub(super) checkpointed_bytes: u64,
}

impl Next {
    pub(super) fn after(head: &Head, mut draft: Draft) -> Self {
        let (mut disks, mut files) = Default::default();
        if let Some(point) = &head.point {
            (disks, files) = (point.disks.clone(), point.files.clone());
            draft.follows_point = point.sequence;
        }
        let (stamps, incomplete, repaired_until_ms, checkpointed_bytes) = Default::default();
        Self { draft, disks, files, stamps, incomplete, repaired_until_ms, checkpointed_bytes }
    }

    pub(super) fn resize(&mut self, disk: &str, bytes: u64) -> Result<()> {
        check_size(INVALID, disk, bytes, VOLUME_BYTES_MAX)?;
        let before = self.disks.insert(checked(disk)?.into(), bytes).unwrap_or(0);
        self.draft.zero(disk, bytes.div_ceil(BLOCK)..before.div_ceil(BLOCK));
        Ok(())
    }

    fn forget_file(&mut self, name: &str) {
        if let Some((bytes, _)) = self.files.remove(name) {
            self.draft.zero(&file_volume(name), 0..bytes.div_ceil(BLOCK));
        }
    }

    fn take_file(&mut self, name: &str, path: &Path) -> Result<()> {
        let meta = path.metadata().context(FILES, path.display())?;
        check_size(INVALID, path.display(), meta.len(), FILE_BYTES_MAX)?;
        let stamp = (meta.ino(), meta.ctime(), meta.ctime_nsec());
        let is_known = self.files.contains_key(name) && self.stamps.get(name) == Some(&stamp);
        if is_known && meta.len() > ALWAYS_HASHED_BYTES {
            return Ok(());
        }
        let mut bytes = std::fs::read(path).context(FILES, path.display())?;
        let file = (bytes.len() as u64, blake3::hash(&bytes).to_string());
        if self.files.get(name) != Some(&file) {
            self.forget_file(name);
            bytes.resize(bytes.len().next_multiple_of(BLOCK_BYTES), 0);
            for (block, content) in (0..).zip(bytes.chunks(BLOCK_BYTES)) {
                self.draft.add(&file_volume(name), block, content, true)?;
            }
            self.files.insert(name.into(), file);
        }
        self.stamps.insert(name.into(), stamp);
        Ok(())
    }

    /// Makes these the point's only side files.
    pub(super) fn take_files(&mut self, files: &BTreeMap<String, PathBuf>) -> Result<()> {
        for name in self.files.keys().cloned().collect::<Vec<_>>() {
            if !files.contains_key(&name) {
                self.forget_file(&name);
            }
        }
        files.iter().try_for_each(|(name, path)| self.take_file(name, path))
    }
}
