//! Page decoder. Any input from a peer yields the announced pages or an error.

use brotli::enc::StandardAlloc;
use brotli::{BrotliDecompressStream, BrotliResult, BrotliState};
use lz4_flex::block::decompress_into;
use novacron_core::coding::Coding;
use novacron_core::{CHUNK_PAGES, PAGE_BYTES};
use zstd_safe::DCtx;

use crate::{Page, Prefix};

/// Reason why bytes do not decode to the announced pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecodeError {
    /// More pages than a chunk has, or none.
    PageCount(usize),
    /// The bytes are not of this format, or hold more than they should.
    Malformed,
    /// The bytes decode to fewer pages than announced.
    Short { expected: usize, found: usize },
    /// The prefix names an unavailable page, or too many pages.
    Prefix(u64),
    /// There was no memory for the decoder.
    Memory,
}

impl core::fmt::Display for DecodeError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::PageCount(count) => write!(f, "invalid count of encoded pages: {count}"),
            Self::Malformed => write!(f, "malformed encoded pages"),
            Self::Short { expected, found } => {
                write!(f, "encoded pages of {found} bytes, not {expected}")
            }
            Self::Prefix(page) => write!(f, "prefix page {page} is not available"),
            Self::Memory => write!(f, "no memory to decode pages"),
        }
    }
}

impl core::error::Error for DecodeError {}

/// Decodes one batch after the other into a buffer that grows to one chunk at most.
#[derive(Default)]
pub struct Decoder {
    zstd: Option<DCtx<'static>>,
    prefix: Prefix,
    pages: Vec<u8>,
}

impl Decoder {
    /// Decodes `page_count` pages and returns them back to back, for the caller to apply deltas.
    pub fn decode(
        &mut self,
        coding: Coding,
        encoded: &[u8],
        page_count: usize,
    ) -> Result<&mut [u8], DecodeError> {
        self.decode_after(|_, _| false, coding, encoded, page_count)
    }

    /// Like `decode`, for input that may name a prefix. `read` fetches a page by its number, which
    /// is untrusted, and returns false if there is none.
    pub fn decode_after(
        &mut self,
        read: impl Fn(u64, &mut Page) -> bool,
        coding: Coding,
        encoded: &[u8],
        page_count: usize,
    ) -> Result<&mut [u8], DecodeError> {
        if page_count == 0 || page_count > CHUNK_PAGES {
            return Err(DecodeError::PageCount(page_count));
        }
        let expected = page_count * PAGE_BYTES;
        if self.pages.len() < expected {
            self.pages.resize(expected, 0);
        }
        let pages = &mut self.pages[..expected];
        let found = match coding {
            Coding::Lz4 => decompress_into(encoded, pages).map_err(|_| DecodeError::Malformed)?,
            Coding::Zstd => {
                if self.zstd.is_none() {
                    self.zstd = DCtx::try_create();
                }
                let context = self.zstd.as_mut().ok_or(DecodeError::Memory)?;
                context.decompress(pages, encoded).map_err(|_| DecodeError::Malformed)?
            }
            Coding::ZstdLong => {
                let frame = self.prefix.read_list(encoded, read)?;
                let mut context = DCtx::try_create().ok_or(DecodeError::Memory)?;
                context.ref_prefix(self.prefix.bytes()).map_err(|_| DecodeError::Memory)?;
                context.decompress(pages, frame).map_err(|_| DecodeError::Malformed)?
            }
            Coding::Brotli => {
                let stream = self.prefix.read_list(encoded, read)?;
                brotli_after(&self.prefix, stream, pages).ok_or(DecodeError::Malformed)?
            }
        };
        if found == expected { Ok(pages) } else { Err(DecodeError::Short { expected, found }) }
    }
}

/// Returns how many bytes came out.
fn brotli_after(prefix: &Prefix, stream: &[u8], pages: &mut [u8]) -> Option<usize> {
    let (heap, prefix) = (StandardAlloc::default(), prefix.bytes().to_vec().into());
    let mut state = BrotliState::new_with_custom_dictionary(heap, heap, heap, prefix);
    // With it a stream may ask for a window of 1 GiB, without it for 16 MiB.
    state.large_window = false;
    let (mut left, mut room, mut found) = (stream.len(), pages.len(), 0);
    let end = BrotliDecompressStream(
        &mut left, &mut 0, stream, &mut room, &mut found, pages, &mut 0, &mut state,
    );
    (matches!(end, BrotliResult::ResultSuccess) && left == 0).then_some(found)
}
