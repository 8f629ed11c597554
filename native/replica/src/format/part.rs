//! A part: blocks in frames, then the blocks' digests, then a table of the frames.

use std::ops::Range;

use novacron_disk::protocol::{be32, be64};
use serde::{Deserialize, Serialize};

use super::keys::{Cipher, KeyId, Keys, expand};
use super::{BLOCK_BYTES, Format, Salt, corrupt, decode, encode, random_salt, salt_text};
use crate::error::Result;

/// Small, so that a read of one block fetches few others.
const FRAME_BLOCKS: u32 = 16;
const PART_BYTES: usize = 8 << 20;
/// Bounds the table of a part that compresses well.
pub(crate) const PART_BLOCKS: usize = 8192;
/// Of a frame, the digests or the table, sealed or not. None has much more than 64 KiB.
const SECTION_BYTES_MAX: usize = 128 << 10;
/// An inline part follows two sections whose lengths have 32 bits.
const OFFSET_MAX: u64 = 1 << 34;
/// Blocks within one aligned range of this length tend to be read together.
pub(crate) const NEIGHBOUR_BLOCKS: u64 = 128;
/// Frames are the sections from 0 on.
pub(super) const TABLE_SECTION: u64 = u64::MAX - 2;
pub(super) const DIGEST_SECTION: u64 = u64::MAX - 3;

#[derive(Clone, Deserialize, Serialize, PartialEq)]
pub(crate) enum Location {
    /// After the index that names it. Reading that index turns this into `InLog`.
    Inline,
    InLog { path: String, offset: u64 },
    /// An object of its own, whose path is this prefix and the salt.
    File(String),
}

#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Part {
    pub(crate) salt: Salt,
    pub(crate) key_id: KeyId,
    pub(crate) location: Location,
    pub(crate) block_count: u32,
    /// Equal to `table_at` in format 1, whose table begins with the digests.
    pub(crate) digests_at: u64,
    pub(crate) table_at: u64,
    pub(crate) bytes: u64,
    /// Most of its blocks are far from each other on the disk.
    pub(crate) is_scattered: bool,
}

/// The first slot and the offset of each frame, and of the end of the last.
pub(crate) struct Table(Vec<(u32, u32)>);

impl Table {
    fn of(frames: impl IntoIterator<Item = (u32, u32)>) -> Self {
        let ends = frames.into_iter().scan((0, 0), |end, (block_count, bytes)| {
            *end = (end.0 + block_count, end.1 + bytes);
            Some(*end)
        });
        let mut bounds: Vec<_> = [(0, 0)].into_iter().chain(ends).collect();
        bounds.shrink_to_fit();
        Self(bounds)
    }

    pub(crate) fn block_count(&self) -> u32 {
        self.0[self.0.len() - 1].0
    }

    /// The frame of a slot below `block_count`, and the block's bytes in the opened frame.
    pub(crate) fn locate(&self, slot: u32) -> (usize, Range<usize>) {
        let frame = self.0.partition_point(|(first, _)| *first <= slot) - 1;
        let start = (slot - self.0[frame].0) as usize * BLOCK_BYTES;
        (frame, start..start + BLOCK_BYTES)
    }

    pub(crate) fn range(&self, frames: Range<usize>) -> Range<u64> {
        self.0[frames.start].1.into()..self.0[frames.end].1.into()
    }
}

impl Part {
    /// Whether a builder could have made it. Its other methods rely on that.
    pub(crate) fn is_valid(&self) -> bool {
        (1..=PART_BLOCKS).contains(&(self.block_count as usize))
            && [self.digests_at, self.table_at, self.bytes, 2 * PART_BYTES as u64].is_sorted()
            && self.offset() <= OFFSET_MAX
    }

    pub(crate) fn path(&self) -> String {
        match &self.location {
            Location::Inline => String::new(),
            Location::InLog { path, .. } => path.clone(),
            Location::File(prefix) => format!("{prefix}{}", salt_text(self.salt)),
        }
    }

    /// Where the part begins in its object.
    pub(crate) fn offset(&self) -> u64 {
        if let Location::InLog { offset, .. } = self.location { offset } else { 0 }
    }

    pub(crate) fn file_prefix(&self) -> Option<&str> {
        if let Location::File(prefix) = &self.location { Some(prefix) } else { None }
    }

    pub(crate) fn is_in_log(&self) -> bool {
        self.file_prefix().is_none()
    }

    pub(crate) fn open(&self, keys: &Keys, section: u64, sealed: &[u8]) -> Result<Vec<u8>> {
        let path = self.path();
        let packed = keys.cipher(self.key_id, &path, self.salt)?.decrypt(section, "", sealed);
        expand(&path, &packed.ok_or_else(|| corrupt(&path))?, SECTION_BYTES_MAX)
    }

    /// The block count and length of each frame, from the frames' ends in a table of format 1.
    fn frames_of_format_1(&self, table: &[u8]) -> Option<Vec<(u32, u32)>> {
        let (mut blocks_left, mut start) = (self.block_count, 0);
        let frames = table.get(self.block_count as usize * 8..)?.chunks_exact(4).map(|end| {
            let frame = (blocks_left.min(FRAME_BLOCKS), be32(end, 0).checked_sub(start)?);
            (blocks_left, start) = (blocks_left - frame.0, start + frame.1);
            Some(frame)
        });
        frames.collect()
    }

    fn consists_of(&self, frames: &[(u32, u32)]) -> bool {
        let is_valid = |&(blocks, bytes): &(u32, u32)| {
            (1..=FRAME_BLOCKS).contains(&blocks) && bytes as usize <= SECTION_BYTES_MAX
        };
        frames.iter().all(is_valid)
            && frames.iter().map(|frame| frame.0).sum::<u32>() == self.block_count
            && frames.iter().map(|frame| u64::from(frame.1)).sum::<u64>() == self.digests_at
    }

    /// `read` fetches a range of the part.
    pub(crate) fn table(
        &self,
        keys: &Keys,
        read: impl Fn(Range<u64>) -> Result<Vec<u8>>,
    ) -> Result<Table> {
        let plain = self.open(keys, TABLE_SECTION, &read(self.table_at..self.bytes)?)?;
        let frames = match self.key_id.format() {
            Format::V1 => self.frames_of_format_1(&plain),
            Format::V2 => Some(decode(&self.path(), &plain)?),
        };
        let frames = frames.filter(|frames| self.consists_of(frames));
        frames.map(Table::of).ok_or_else(|| corrupt(&self.path()))
    }

    pub(crate) fn digests(
        &self,
        keys: &Keys,
        read: impl Fn(Range<u64>) -> Result<Vec<u8>>,
    ) -> Result<Vec<u64>> {
        let (section, end) = match self.key_id.format() {
            Format::V1 => (TABLE_SECTION, self.bytes),
            Format::V2 => (DIGEST_SECTION, self.table_at),
        };
        let plain = self.open(keys, section, &read(self.digests_at..end)?)?;
        let all = plain.get(..self.block_count as usize * 8).ok_or_else(|| corrupt(&self.path()))?;
        Ok(all.chunks(8).map(|one| be64(one, 0)).collect())
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Framing {
    /// Full frames compress best. Format 1 has no others.
    Full,
    /// A frame holds only neighbours, so that a read fetches no distant blocks.
    Neighbours,
}

pub(crate) struct PartBuilder {
    salt: Salt,
    key_id: KeyId,
    cipher: Cipher,
    framing: Framing,
    bytes: Vec<u8>,
    open_frame: Vec<u8>,
    /// Block count and length of each.
    frames: Vec<(u32, u32)>,
    digests: Vec<u64>,
    last_block: u64,
    jump_count: u32,
}

impl PartBuilder {
    /// `folder` is any path of the VM.
    pub(crate) fn new(keys: &Keys, folder: &str, framing: Framing) -> Self {
        let (salt, key_id) = (random_salt(), keys.current);
        Self {
            salt,
            key_id,
            cipher: keys.current_cipher(folder, salt),
            framing: if key_id.format() == Format::V1 { Framing::Full } else { framing },
            bytes: Vec::new(),
            open_frame: Vec::new(),
            frames: Vec::new(),
            digests: Vec::new(),
            last_block: 0,
            jump_count: 0,
        }
    }

    fn end_frame(&mut self) {
        if !self.open_frame.is_empty() {
            let sealed = self.cipher.seal(self.frames.len() as u64, "", &self.open_frame);
            self.frames.push(((self.open_frame.len() / BLOCK_BYTES) as u32, sealed.len() as u32));
            self.bytes.extend(sealed);
            self.open_frame.clear();
        }
    }

    /// Returns the part and the slot of the block.
    pub(crate) fn add(&mut self, block: u64, content: &[u8], digest: u64) -> (Salt, u32) {
        if block / NEIGHBOUR_BLOCKS != self.last_block / NEIGHBOUR_BLOCKS {
            self.jump_count += 1;
            if self.framing == Framing::Neighbours {
                self.end_frame();
            }
        }
        self.last_block = block;
        self.digests.push(digest);
        self.open_frame.extend_from_slice(content);
        if self.open_frame.len() == FRAME_BLOCKS as usize * BLOCK_BYTES {
            self.end_frame();
        }
        (self.salt, self.digests.len() as u32 - 1)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes.len() >= PART_BYTES || self.digests.len() >= PART_BLOCKS
    }

    pub(crate) fn finish(mut self, location: Location) -> (Part, Vec<u8>) {
        self.end_frame();
        let Self { salt, key_id, cipher, mut bytes, frames, digests, jump_count, .. } = self;
        let (block_count, digests_at) = (digests.len() as u32, bytes.len() as u64);
        let digests = digests.into_iter().flat_map(u64::to_be_bytes);
        let table = match key_id.format() {
            Format::V1 => {
                let ends = Table::of(frames).0.into_iter().skip(1).map(|(_, end)| end);
                digests.chain(ends.flat_map(u32::to_be_bytes)).collect()
            }
            Format::V2 => {
                bytes.extend(cipher.seal(DIGEST_SECTION, "", &digests.collect::<Vec<_>>()));
                encode(&frames)
            }
        };
        let table_at = bytes.len() as u64;
        bytes.extend(cipher.seal(TABLE_SECTION, "", &table));
        let part = Part {
            salt,
            key_id,
            location,
            block_count,
            digests_at,
            table_at,
            bytes: bytes.len() as u64,
            is_scattered: jump_count * FRAME_BLOCKS > block_count,
        };
        (part, bytes)
    }
}
