//! The buffer that guest memory is read into.

use std::ops::{Deref, DerefMut};

use novacron_core::{CHUNK_BYTES, PAGE_BYTES};

/// One chunk, aligned to a page. A large `Vec` begins 16 bytes into a page, and on AMD's Zen cores
/// the kernel copies from the page cache to that offset at a third of its usual speed.
pub struct ChunkBuffer {
    bytes: Vec<u8>,
    start: usize,
}

impl Default for ChunkBuffer {
    fn default() -> Self {
        let bytes = vec![0; CHUNK_BYTES + PAGE_BYTES];
        let address = bytes.as_ptr().addr();
        Self { bytes, start: address.next_multiple_of(PAGE_BYTES) - address }
    }
}

impl Deref for ChunkBuffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[self.start..][..CHUNK_BYTES]
    }
}

impl DerefMut for ChunkBuffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.bytes[self.start..][..CHUNK_BYTES]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_holds_a_chunk_and_begins_at_a_page() {
        let buffer = ChunkBuffer::default();
        assert_eq!((buffer.len(), buffer.as_ptr().addr() % PAGE_BYTES), (CHUNK_BYTES, 0));
    }
}
