//! Packed disk stream: a mirror's bytes in optionally compressed pieces, for a target that agreed
//! to it.
//!
//! A piece begins with its plain length (u32, little endian, with the coding's number in the
//! highest byte, 0 for none) and its encoded length (u32). The encoded part covers the piece's
//! whole pages; the remainder follows uncompressed.

use std::io::{self, ErrorKind, Read};

use novacron_core::coding::Coding;
use novacron_core::{CHUNK_BYTES, PAGE_BYTES};
use novacron_delta::{Decoder, Page};

/// Longest piece, plain.
pub(crate) const PIECE_BYTES_MAX: usize = CHUNK_BYTES;
const HEAD_BYTES: usize = 8;

/// Builds the head of a piece whose whole pages take `encoded` bytes.
pub(crate) fn piece_head(plain: usize, encoded: Option<(Coding, usize)>) -> [u8; HEAD_BYTES] {
    let whole = plain / PAGE_BYTES * PAGE_BYTES;
    let (number, length) = encoded.map_or((0, whole), |(coding, length)| (coding as u8, length));
    let mut head = [0; HEAD_BYTES];
    head[..4].copy_from_slice(&(plain as u32 | u32::from(number) << 24).to_le_bytes());
    head[4..].copy_from_slice(&(length as u32).to_le_bytes());
    head
}

/// Reader that restores the original bytes. Takes 2 MiB beside its decoder.
pub(crate) struct Unpacker<R, P> {
    reader: R,
    /// Gives the pages that prefixes name.
    read_page: P,
    decoder: Decoder,
    encoded: Vec<u8>,
    /// The last piece, and how much of it was read.
    piece: Vec<u8>,
    taken: usize,
}

impl<R: Read, P: Fn(u64, &mut Page) -> bool> Unpacker<R, P> {
    pub(crate) fn new(reader: R, read_page: P) -> Self {
        let (encoded, piece) = (Vec::new(), Vec::new());
        Self { reader, read_page, decoder: Decoder::default(), encoded, piece, taken: 0 }
    }

    /// False where the stream ended instead.
    fn next_piece(&mut self) -> io::Result<bool> {
        let mut head = [0; HEAD_BYTES];
        let first = self.reader.read(&mut head)?;
        if first == 0 {
            return Ok(false);
        }
        self.reader.read_exact(&mut head[first..])?;
        let [a, b, c, number, length @ ..] = head;
        let plain = u32::from_le_bytes([a, b, c, 0]) as usize;
        let length = u32::from_le_bytes(length) as usize;
        let whole = plain / PAGE_BYTES * PAGE_BYTES;
        let coding = Coding::from_number(number);
        let fits = if coding.is_some() { length < whole } else { number == 0 && length == whole };
        if plain == 0 || plain > PIECE_BYTES_MAX || !fits {
            return Err(io::Error::new(ErrorKind::InvalidData, "malformed packed disk data"));
        }
        self.piece.resize(plain, 0);
        // Nothing of it is read unless all of it has come.
        self.taken = plain;
        let from = if let Some(coding) = coding {
            self.encoded.resize(length, 0);
            self.reader.read_exact(&mut self.encoded)?;
            let count = whole / PAGE_BYTES;
            let pages = self.decoder.decode_after(&self.read_page, coding, &self.encoded, count);
            let pages = pages.map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?;
            self.piece[..whole].copy_from_slice(pages);
            whole
        } else {
            0
        };
        self.reader.read_exact(&mut self.piece[from..])?;
        self.taken = 0;
        Ok(true)
    }
}

impl<R: Read, P: Fn(u64, &mut Page) -> bool> Read for Unpacker<R, P> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.taken == self.piece.len() && !self.next_piece()? {
            return Ok(0);
        }
        let count = buffer.len().min(self.piece.len() - self.taken);
        buffer[..count].copy_from_slice(&self.piece[self.taken..self.taken + count]);
        self.taken += count;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use novacron_delta::{Codec, Encoder};
    use proptest::prelude::*;

    use super::*;

    fn pack(plain: &[u8], codec: Codec, out: &mut Vec<u8>) {
        let (pages, rest) = plain.split_at(plain.len() / PAGE_BYTES * PAGE_BYTES);
        let mut encoder = Encoder::default();
        let encoded = codec.coding().zip(encoder.encode(codec, pages));
        let length = encoded.map(|(coding, bytes)| (coding, bytes.len()));
        out.extend_from_slice(&piece_head(plain.len(), length));
        out.extend_from_slice(encoded.map_or(pages, |(_, bytes)| bytes));
        out.extend_from_slice(rest);
    }

    fn unpack(packed: &[u8]) -> io::Result<Vec<u8>> {
        let mut plain = Vec::new();
        Unpacker::new(packed, |_, _| false).read_to_end(&mut plain).map(|_| plain)
    }

    proptest! {
        #[test]
        fn pieces_come_out_as_they_went_in(
            pieces in proptest::collection::vec((1_usize..40_000, 0_usize..7, any::<u8>()), 1..8),
            cut in any::<prop::sample::Index>(),
        ) {
            let (mut plain, mut packed) = (Vec::new(), Vec::new());
            for (length, codec, byte) in pieces {
                let piece: Vec<u8> = (0..length).map(|at| (at / 300) as u8 ^ byte).collect();
                pack(&piece, Codec::ALL[codec], &mut packed);
                plain.extend_from_slice(&piece);
            }
            prop_assert_eq!(&unpack(&packed).expect("whole"), &plain);
            // Of a stream that ends early comes its beginning, or an error.
            if let Ok(begun) = unpack(&packed[..cut.index(packed.len())]) {
                prop_assert!(plain.starts_with(&begun) && begun.len() < plain.len());
            }
        }

        #[test]
        fn garbage_is_an_error_or_garbage(bytes in proptest::collection::vec(any::<u8>(), 0..400)) {
            let _ = unpack(&bytes);
            let head = piece_head(PIECE_BYTES_MAX, Some((Coding::Zstd, bytes.len())));
            let _ = unpack(&[&head[..], &bytes[..]].concat());
        }
    }

    #[test]
    fn nothing_comes_of_a_piece_that_broke_off() {
        let mut packed = Vec::new();
        pack(&[7; 3 * PAGE_BYTES], Codec::None, &mut packed);
        let mut unpacker = Unpacker::new(&packed[..2 * PAGE_BYTES], |_, _| false);
        let mut buffer = [0; PAGE_BYTES];
        assert!(unpacker.read(&mut buffer).is_err());
        assert_eq!(unpacker.read(&mut buffer).expect("the end"), 0);
    }

    #[test]
    fn a_piece_is_bounded() {
        assert!(unpack(&piece_head(PIECE_BYTES_MAX + 1, None)).is_err());
        assert!(unpack(&piece_head(0, None)).is_err());
        assert!(unpack(&piece_head(PAGE_BYTES, Some((Coding::Lz4, PAGE_BYTES)))).is_err());
    }
}
