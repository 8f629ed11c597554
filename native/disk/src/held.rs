//! What the target's image already holds, so that a mirror need not send it: the digests of its
//! blocks, and the ranges that read as zeros. The target reports them to the source's tap.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::LazyLock;

/// Size of a compared block; QEMU's mirrors copy aligned multiples of it.
pub const HELD_BLOCK_BYTES: usize = 64 * 1024;
const BLOCK: u64 = HELD_BLOCK_BYTES as u64;
/// Blocks whose digests are stored together, which takes 256 MiB for a TiB of data.
const GROUP: u64 = 256;

/// Returns the first half of the block's BLAKE3 hash; 0 means unknown.
pub fn block_digest(block: &[u8]) -> u128 {
    let mut half = [0; 16];
    half.copy_from_slice(&blake3::hash(block).as_bytes()[..16]);
    u128::from_le_bytes(half)
}

/// Returns the digest of a block of zeros.
pub fn zeros_digest() -> u128 {
    static DIGEST: LazyLock<u128> = LazyLock::new(|| block_digest(&[0; HELD_BLOCK_BYTES]));
    *DIGEST
}

/// The known content of an image; a block that is not known must be sent.
#[derive(Debug, Default)]
pub struct HeldBlocks {
    digests: BTreeMap<u64, Box<[u128; GROUP as usize]>>,
    /// By group, a bit for each block that may hold something other than zeros.
    used: BTreeMap<u64, [u64; GROUP as usize / 64]>,
    /// Every block that is not used reads as zeros.
    is_complete: bool,
}

/// The blocks that a range of bytes touches.
fn blocks_of(offset: u64, length: u64) -> Range<u64> {
    offset / BLOCK..offset.saturating_add(length).div_ceil(BLOCK)
}

fn groups_of(blocks: &Range<u64>) -> Range<u64> {
    blocks.start / GROUP..blocks.end.div_ceil(GROUP)
}

/// Positions within a group of those blocks that belong to it.
fn places_in(group: u64, blocks: &Range<u64>) -> Range<usize> {
    let first = group * GROUP;
    blocks.start.saturating_sub(first) as usize..(blocks.end - first).min(GROUP) as usize
}

impl HeldBlocks {
    /// Records a block with data, and its digest; 0 if that is unknown.
    pub fn put(&mut self, block: u64, digest: u128) {
        self.mark_used(block);
        let group = self.digests.entry(block / GROUP).or_insert_with(|| Box::new([0; _]));
        group[(block % GROUP) as usize] = digest;
    }

    /// Declares that every block that was not `put` reads as zeros.
    pub fn complete(&mut self) {
        self.is_complete = true;
    }

    /// Bytes of the image with a known digest.
    pub fn bytes(&self) -> u64 {
        let digests = self.digests.values().flat_map(|group| group.iter());
        digests.filter(|digest| **digest != 0).count() as u64 * BLOCK
    }

    /// Whether the whole image is known to read as zeros.
    pub fn is_blank(&self) -> bool {
        self.is_complete && self.used.is_empty()
    }

    pub(crate) fn has_digests(&self) -> bool {
        !self.digests.is_empty()
    }

    /// Whether the range is known to read as zeros.
    pub(crate) fn is_zero(&self, offset: u64, length: u64) -> bool {
        let blocks = blocks_of(offset, length);
        self.is_complete && self.used.range(groups_of(&blocks)).all(|(group, bits)| {
            places_in(*group, &blocks).all(|place| bits[place / 64] & (1 << (place % 64)) == 0)
        })
    }

    /// Drops all knowledge of a range that is being written.
    pub(crate) fn forget(&mut self, offset: u64, length: u32) {
        let blocks = blocks_of(offset, length.into());
        for (group, digests) in self.digests.range_mut(groups_of(&blocks)) {
            digests[places_in(*group, &blocks)].fill(0);
        }
        if self.is_complete {
            blocks.for_each(|block| self.mark_used(block));
        }
    }

    fn mark_used(&mut self, block: u64) {
        let place = (block % GROUP) as usize;
        self.used.entry(block / GROUP).or_default()[place / 64] |= 1 << (place % 64);
    }

    /// The part of a write of `data` at `offset` that the image does not hold, in whole blocks;
    /// empty when it holds all of it.
    pub(crate) fn differing(&self, offset: u64, data: &[u8]) -> Range<usize> {
        let size = HELD_BLOCK_BYTES;
        if !offset.is_multiple_of(BLOCK) {
            return 0..data.len();
        }
        let is_held = |(number, block): (usize, &[u8])| {
            let number = offset / BLOCK + number as u64;
            let group = self.digests.get(&(number / GROUP));
            let known = group.map_or(0, |group| group[(number % GROUP) as usize]);
            block.len() == size && known != 0 && known == block_digest(block)
        };
        let Some(from) = data.chunks(size).enumerate().position(|one| !is_held(one)) else {
            return 0..0;
        };
        let count = data.len().div_ceil(size);
        let behind = data.chunks(size).enumerate().skip(from).rev();
        let held_behind = behind.take_while(|one| is_held(*one)).count();
        from * size..((count - held_behind) * size).min(data.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: usize = HELD_BLOCK_BYTES;

    fn blocks(contents: &[u8]) -> Vec<u8> {
        contents.iter().flat_map(|byte| vec![*byte; SIZE]).collect()
    }

    fn held(first: u64, contents: &[u8]) -> HeldBlocks {
        let mut held = HeldBlocks::default();
        for (number, byte) in contents.iter().enumerate() {
            held.put(first + number as u64, block_digest(&vec![*byte; SIZE]));
        }
        held
    }

    #[test]
    fn only_what_lies_between_the_first_and_the_last_new_block_is_left() {
        let held = held(4, &[1, 2, 3, 4, 5]);
        let at = 4 * SIZE as u64;
        assert_eq!(held.differing(at, &blocks(&[1, 2, 3, 4, 5])), 0..0);
        assert_eq!(held.differing(at, &blocks(&[1, 9, 3, 8, 5])), SIZE..4 * SIZE);
        assert_eq!(held.differing(at, &blocks(&[9])), 0..SIZE);
        // Past its end nothing is known, and a part of a block is never known.
        assert_eq!(held.differing(at + SIZE as u64, &blocks(&[2, 3, 4, 5, 6])), 4 * SIZE..5 * SIZE);
        assert_eq!(held.differing(at, &blocks(&[1, 2])[..SIZE + 512]), SIZE..SIZE + 512);
        assert_eq!(held.differing(at + 512, &blocks(&[1])), 0..SIZE);
    }

    #[test]
    fn a_block_that_is_written_is_not_known_any_more() {
        let mut held = held(0, &[1, 2, 3]);
        held.forget(SIZE as u64 + 10, 1);
        assert_eq!(held.differing(0, &blocks(&[1, 2, 3])), SIZE..2 * SIZE);
        held.forget(0, u32::MAX);
        assert_eq!(held.differing(0, &blocks(&[1, 2, 3])), 0..3 * SIZE);
    }

    #[test]
    fn only_unlisted_and_unwritten_blocks_of_a_complete_list_are_zero() {
        let mut held = held(255, &[1, 2]);
        assert!(!held.is_zero(0, BLOCK), "an older target lists nothing of a new image");
        held.complete();
        held.forget(1000 * BLOCK + 5, 1);
        let is_zero = |blocks: Range<u64>| {
            held.is_zero(blocks.start * BLOCK, (blocks.end - blocks.start) * BLOCK)
        };
        assert!(is_zero(0..255) && is_zero(257..1000) && is_zero(1001..1 << 30));
        assert!(!is_zero(0..256) && !is_zero(256..257) && !is_zero(257..1001));
        assert!(!held.is_zero(255 * BLOCK - 1, 2) && !held.is_blank());
    }
}
