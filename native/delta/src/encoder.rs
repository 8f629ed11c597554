//! Encodes batches of pages, with tables that are kept from one to the next.

use std::io::{Error, ErrorKind};

use brotli::enc::{BrotliEncoderParams, StandardAlloc};
use brotli::{BrotliCompressCustomIoCustomDict, IoReaderWrapper, IoWriterWrapper};
use lz4_flex::block::{CompressTable, compress_into_with_table, get_maximum_output_size};
use novacron_core::CHUNK_BYTES;
use novacron_core::coding::Coding;
use zstd_safe::{CCtx, CParameter, ResetDirective};

use crate::prefix::WINDOW_LOG;
use crate::{Codec, Prefix};

/// An encoding has to save at least one byte in so many: less is not worth the target's decoding.
const SAVED_PART_MIN: usize = 32;
/// The table of level 3 would forget most of a full prefix.
const HASH_LOG: u32 = 19;
const BROTLI_QUALITY: i32 = 6;

/// Encodes batches independently of each other, so any batch may be lost or repeated.
#[derive(Default)]
pub struct Encoder {
    zstd: Option<CCtx<'static>>,
    lz4: CompressTable,
    encoded: Vec<u8>,
    /// Of the last batch.
    was_incompressible: bool,
}

impl Encoder {
    /// Encodes contiguous pages, at most one chunk, in `codec.coding()`. Returns `None` if the
    /// result would not be shorter; the caller then sends them uncompressed.
    pub fn encode(&mut self, codec: Codec, pages: &[u8]) -> Option<&[u8]> {
        self.encode_after(&Prefix::default(), codec, pages).map(|(_, bytes)| bytes)
    }

    /// Like `encode`, with a prefix of pages that the decoder has, for the codecs that use one.
    pub fn encode_after(
        &mut self,
        prefix: &Prefix,
        codec: Codec,
        pages: &[u8],
    ) -> Option<(Coding, &[u8])> {
        let coding = codec.coding().filter(|_| (1..=CHUNK_BYTES).contains(&pages.len()))?;
        // The heaviest codecs are slow on random data too, so a lighter one looks for its end.
        if self.was_incompressible && codec > Codec::Zstd3Long {
            self.compress(prefix, Codec::Zstd3Long, pages)?;
        }
        let length = self.compress(prefix, codec, pages);
        self.was_incompressible = length.is_none();
        Some((coding, &self.encoded[..length?]))
    }

    fn compress(&mut self, prefix: &Prefix, codec: Codec, pages: &[u8]) -> Option<usize> {
        if codec.takes_prefix() {
            self.encoded.clear();
            prefix.write_list(&mut self.encoded);
        }
        let length = match codec {
            Codec::None => return None,
            Codec::Lz4 => {
                self.make_room(0, pages);
                compress_into_with_table(pages, &mut self.encoded, &mut self.lz4).ok()?
            }
            Codec::Zstd1 => self.zstd(1, None, pages)?,
            Codec::Zstd3 => self.zstd(3, None, pages)?,
            Codec::Zstd3Long => self.zstd(3, Some(prefix), pages)?,
            Codec::Zstd9Long => self.zstd(9, Some(prefix), pages)?,
            Codec::Brotli => self.brotli_after(prefix, pages)?,
        };
        let length_max = pages.len() - pages.len().div_ceil(SAVED_PART_MIN);
        (length <= length_max).then_some(length)
    }

    fn make_room(&mut self, from: usize, pages: &[u8]) {
        let room = from + get_maximum_output_size(pages.len());
        self.encoded.resize(room.max(self.encoded.len()), 0);
    }

    fn zstd(&mut self, level: i32, prefix: Option<&Prefix>, pages: &[u8]) -> Option<usize> {
        let list = prefix.map_or(0, |_| self.encoded.len());
        self.make_room(list, pages);
        let mut context = self.zstd.take().or_else(CCtx::try_create)?;
        context.set_parameter(CParameter::CompressionLevel(level)).ok()?;
        if let Some(prefix) = prefix {
            context.set_parameter(CParameter::WindowLog(WINDOW_LOG)).ok()?;
            context.set_parameter(CParameter::HashLog(HASH_LOG)).ok()?;
            // SAFETY: the context is dropped, or made to forget the prefix, before this returns.
            // One for each batch would spend a third of its time on fresh memory for its tables.
            context.ref_prefix(unsafe { &*std::ptr::from_ref(prefix.bytes()) }).ok()?;
        }
        let length = context.compress2(&mut self.encoded[list..], pages).ok()?;
        context.reset(ResetDirective::SessionAndParameters).ok()?;
        self.zstd = Some(context);
        Some(list + length)
    }

    /// Into a vector: brotli spins on a writer that is full.
    fn brotli_after(&mut self, prefix: &Prefix, mut pages: &[u8]) -> Option<usize> {
        let parameters = BrotliEncoderParams {
            quality: BROTLI_QUALITY,
            lgwin: WINDOW_LOG as i32,
            size_hint: prefix.bytes().len() + pages.len(),
            ..BrotliEncoderParams::default()
        };
        BrotliCompressCustomIoCustomDict(
            &mut IoReaderWrapper(&mut pages),
            &mut IoWriterWrapper(&mut self.encoded),
            &mut [0; 4096],
            &mut [0; 4096],
            &parameters,
            StandardAlloc::default(),
            &mut |_, _, _, _| {},
            prefix.bytes(),
            Error::from(ErrorKind::UnexpectedEof),
        ).ok()?;
        Some(self.encoded.len())
    }
}
