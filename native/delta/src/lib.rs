//! Pages in fewer bytes: encoders, decoders, and the choice between them.
//!
//! What comes in is a batch of pages of one chunk that are not all zero, what goes out is shorter
//! or nothing. A decoder knows beforehand how many pages come out, so lengths that lie and bombs
//! are errors. Which codec pays is decided from measurements that somebody else takes: nothing
//! here reads a clock. Memory: an encoder takes 1 MiB for what comes out, 3 MiB for a prefix and
//! about 20 MiB while its heaviest codec works; a decoder as much at worst. What was sent is
//! remembered in as much as its owner allows, so that a page which comes again costs what has
//! changed in it. Where else on a host the same page lies is remembered by its digest, where a
//! similar one lies by its anchors. Bytes that are no batch of pages have a stream, whose pieces
//! share what came before them.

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
