//! Page compression: encoders, decoders and codec selection.
//!
//! The input is a batch of non-zero pages of one chunk; the output is shorter, or absent. A decoder
//! knows the page count beforehand, so false lengths and decompression bombs are errors. Codec
//! selection uses the caller's measurements: nothing here reads a clock. An encoder needs 1 MiB for
//! output, 3 MiB for a prefix and about 20 MiB while its heaviest codec runs; a decoder needs as
//! much at worst.
//!
//! Sent pages are cached within a limit that the caller sets, so that a resent page costs only its
//! changes. Identical pages on a host are indexed by digest, similar ones by anchors. Other data
//! uses a stream codec, whose pieces share their history.

mod choice;
mod decoder;
mod encoder;
mod pace;
mod places;
mod prefix;
mod sent_pages;
mod similar;
mod stream;

pub use choice::{Choice, Reason, Sent};
pub use decoder::{DecodeError, Decoder};
pub use encoder::Encoder;
pub use novacron_core::codec::Codec;
pub use pace::{TRIED_MAX, Trial, memory_rate};
pub use places::{FILES_MAX, Place, Places};
pub use prefix::Prefix;
pub use sent_pages::{SentPages, differ};
pub use similar::{Anchors, SimilarPages};
pub use stream::{StreamDecoder, StreamEncoder};

/// The bytes of one page.
pub type Page = [u8; novacron_core::PAGE_BYTES];
