//! This host's copy of the base image that a disk was created from. It is not trusted: the two
//! hosts compare block digests and use only equal blocks.

use std::fs;
use std::os::fd::{AsFd, AsRawFd};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use novacron_core::PAGE_BYTES;
use novacron_delta::Page;
use novacron_disk::HELD_BLOCK_BYTES;
use novacron_guest_memory::MemoryFile;

const BLOCK: u64 = HELD_BLOCK_BYTES as u64;
/// 16 GiB of data: an index of similar pages has room for no more.
const BLOCKS_MAX: usize = 1 << 18;

pub(crate) struct BaseImage(MemoryFile);

/// The base images of a VM's disks, kept open during the migration so that replacing a file has no
/// effect.
pub(crate) struct BaseImages(Vec<Option<Arc<BaseImage>>>);

impl BaseImages {
    /// Opens the images, omitting those that are unreadable or reached through a symbolic link.
    pub(crate) fn open(paths: &[Option<PathBuf>]) -> Self {
        let open = |path: &Path| {
            let length = fs::metadata(path).ok().filter(fs::Metadata::is_file)?.len();
            let file = MemoryFile::open_source(path, length).ok()?;
            let real = fs::read_link(format!("/proc/self/fd/{}", file.as_fd().as_raw_fd())).ok()?;
            (real == path).then(|| Arc::new(BaseImage(file)))
        };
        Self(paths.iter().map(|path| open(path.as_ref()?)).collect())
    }

    pub(crate) fn of_disk(&self, index: u16) -> Option<Arc<BaseImage>> {
        self.0.get(usize::from(index))?.clone()
    }
}

impl BaseImage {
    /// Numbers of the blocks that are no holes, ascending.
    pub(crate) fn blocks(&self) -> Vec<u64> {
        let mut blocks: Vec<u64> = Vec::new();
        // What is not listed is sent.
        let _ = self.0.data_extents(|offset, length| {
            let first = blocks.last().map_or(0, |last| last + 1).max(offset / BLOCK);
            let room = BLOCKS_MAX - blocks.len();
            blocks.extend((first..(offset + length).div_ceil(BLOCK)).take(room));
        });
        blocks
    }

    /// Returns `None` if the block is not completely inside the file.
    pub(crate) fn read_block(&self, number: u64) -> Option<Vec<u8>> {
        let mut block = vec![0; HELD_BLOCK_BYTES];
        self.0.read(&mut block, number.checked_mul(BLOCK)?).ok().map(|()| block)
    }

    pub(crate) fn read_page(&self, number: u64, page: &mut Page) -> bool {
        number.checked_mul(PAGE_BYTES as u64).is_some_and(|at| self.0.read(page, at).is_ok())
    }
}
