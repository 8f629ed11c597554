//! Encoded pages, streams and packed disks.

#[path = "../../session/src/disk/packed.rs"]
mod packed;

use std::io;

use novacron_core::PAGE_BYTES;
use novacron_core::coding::Coding;
use novacron_delta::{Codec, Decoder, Encoder, Page, Prefix, StreamDecoder, StreamEncoder};

use crate::{input_of, messages, text};

/// What prefixes may name.
fn held_page(number: u64, page: &mut Page) -> bool {
    page.fill(0);
    number < 4
}

/// Two pages by every codec.
pub(crate) fn encodings() -> impl Iterator<Item = (Coding, Vec<u8>)> {
    Codec::ALL.into_iter().filter_map(|codec| {
        let (mut encoder, mut prefix) = (Encoder::default(), Prefix::default());
        prefix.add(1, |page| held_page(1, page));
        let (coding, bytes) = encoder.encode_after(&prefix, codec, &text(2 * PAGE_BYTES))?;
        Some((coding, bytes.to_vec()))
    })
}

/// Messages: coding, count of pages less one, their encoding.
pub(crate) fn pages(input: &[u8]) -> Option<()> {
    let mut decoder = Decoder::default();
    messages(input).try_for_each(|(coding, rest)| {
        let (count, encoded) = rest.split_first()?;
        let count = usize::from(*count) + 1;
        let coding = Coding::from_number(coding)?;
        let pages = decoder.decode_after(held_page, coding, encoded, count).ok()?;
        assert_eq!(pages.len(), count * PAGE_BYTES);
        Some(())
    })
}

pub(crate) fn pages_seeds() -> Vec<Vec<u8>> {
    encodings().map(|(coding, bytes)| [vec![coding as u8, 1], bytes].concat()).collect()
}

/// Messages: codec, and bytes that are filled up to whole pages. The first page of each is in
/// the prefix of those that follow.
pub(crate) fn round_trip(input: &[u8]) -> Option<()> {
    let (mut encoder, mut decoder) = (Encoder::default(), Decoder::default());
    let (mut prefix, mut held) = (Prefix::default(), Vec::<Page>::new());
    for (codec, bytes) in messages(input) {
        let (codec, count) = (*Codec::ALL.get(usize::from(codec))?, bytes.len() / PAGE_BYTES + 1);
        let mut pages = bytes.to_vec();
        pages.resize(count * PAGE_BYTES, 0);
        held.push(*pages.first_chunk()?);
        let read = |number: u64, page: &mut Page| {
            *page = held[number as usize];
            true
        };
        if let Some((coding, encoded)) = encoder.encode_after(&prefix, codec, &pages) {
            assert!(encoded.len() < pages.len());
            assert!(decoder.decode_after(read, coding, encoded, count).expect("our own") == pages);
        }
        let last = held.len() as u64 - 1;
        prefix.add(last, |page| read(last, page));
    }
    Some(())
}

pub(crate) fn round_trip_seeds() -> Vec<Vec<u8>> {
    let seed = |codec| input_of([(2, text(4096)), (codec, text(5000))]);
    (0..Codec::ALL.len() as u8).map(seed).collect()
}

/// Messages: length of a piece in KiB, its encoding.
pub(crate) fn stream(input: &[u8]) -> Option<()> {
    let mut decoder = StreamDecoder::new()?;
    messages(input).try_for_each(|(length, encoded)| {
        decoder.decode(encoded, &mut vec![0; usize::from(length) << 10]).ok()
    })
}

pub(crate) fn stream_seeds() -> Vec<Vec<u8>> {
    let mut encoder = StreamEncoder::new().expect("memory");
    vec![input_of([1, 4, 2].map(|length| {
        let mut encoded = Vec::new();
        encoder.encode(&text(usize::from(length) << 10), &mut encoded).expect("memory");
        (length, encoded)
    }))]
}

pub(crate) fn packed_disk(input: &[u8]) -> Option<()> {
    io::copy(&mut packed::Unpacker::new(input, held_page), &mut io::sink()).ok().map(drop)
}

pub(crate) fn packed_disk_seeds() -> Vec<Vec<u8>> {
    let seed = |(coding, bytes): (Coding, Vec<u8>)| {
        let head = packed::piece_head(2 * PAGE_BYTES + 4, Some((coding, bytes.len())));
        [&head[..], &bytes, b"rest", &packed::piece_head(5, None), b"plain"].concat()
    };
    encodings().map(seed).collect()
}
