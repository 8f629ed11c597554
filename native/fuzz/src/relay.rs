//! The stream engine: what recognises pages in QEMU's channels, and what makes channels of frames.

use novacron_core::PAGE_BYTES;
use novacron_delta::{StreamDecoder, StreamEncoder};
use novacron_relay::{Decoder, Encoder, FrameHead, HEAD_BYTES};

use crate::{input_of, messages, text};

/// Messages: whether QEMU is silent afterwards, what it wrote.
fn encode(input: &[u8]) -> impl Iterator<Item = ([u8; HEAD_BYTES], Vec<u8>)> {
    let mut encoder = Encoder::new().expect("memory");
    messages(input).chain([(1, &[][..])]).filter_map(move |(is_idle, bytes)| {
        let mut frame = Vec::new();
        encoder.encode(bytes, is_idle % 2 == 1, &mut frame).expect("memory");
        frame.split_first_chunk().map(|(head, encoded)| (*head, encoded.to_vec()))
    })
}

/// Whatever goes in comes out bit for bit.
pub(crate) fn round_trip(input: &[u8]) -> Option<()> {
    let (mut decoder, mut channel) = (Decoder::new()?, Vec::new());
    for (head, encoded) in encode(input) {
        let head = FrameHead::decode(&head).expect("our own head");
        channel.extend_from_slice(decoder.decode(&head, &encoded).expect("our own frame"));
    }
    assert!(channel == messages(input).map(|(_, bytes)| bytes).collect::<Vec<_>>().concat());
    Some(())
}

/// A main channel, one of urgent pages and one of multifd.
pub(crate) fn channels() -> Vec<Vec<u8>> {
    let page = text(PAGE_BYTES);
    let changed = [b"other", &page[5..]].concat();
    let record = |word: u64, rest: &[u8]| [&word.to_be_bytes(), rest].concat();
    let first = [record(0x1008, b"\x06pc.ram"), page.clone()].concat();
    let more = [record(0x2028, &page), record(0x1028, &changed), record(0x3022, &[0])].concat();
    let end = record(0x10, b"\x7e\0\0\0\x02");
    let opening = b"QEVM\0\0\0\x03\x01\0\0\0\x02\x03ram\0\0\0\0\0\0\0\x04\x02\0\0\0\x02".to_vec();
    let mut packet = b"\x11\x22\x33\x44\0\0\0\x01".to_vec();
    packet.resize(320 + 8 * 128, 0);
    let greeting = packet[..64].to_vec();
    packet[16..24].copy_from_slice(&[0, 0, 0, 1, 0, 0, 0x10, 0]);
    packet[64..70].copy_from_slice(b"pc.ram");
    packet.extend(page);
    [
        vec![opening, first.clone(), more, end.clone()],
        vec![first, end],
        vec![greeting, packet.clone(), packet],
    ]
    .map(|reads| input_of(reads.into_iter().map(|bytes| (0, bytes))))
    .into()
}

/// Messages: a frame whose plan is not compressed yet, so that the fuzzer gets at its steps.
pub(crate) fn frames(input: &[u8]) -> Option<()> {
    let (mut stream, mut decoder) = (StreamEncoder::new()?, Decoder::new()?);
    messages(input).try_for_each(|(_, frame)| {
        let (head, plan) = frame.split_first_chunk()?;
        let (head, mut encoded) = (FrameHead::decode(head).ok()?, Vec::new());
        stream.encode(plan, &mut encoded)?;
        decoder.decode(&head, &encoded).ok().map(drop)
    })
}

pub(crate) fn frames_seeds() -> Vec<Vec<u8>> {
    let seed = |channel: &Vec<u8>| {
        let mut stream = StreamDecoder::new().expect("memory");
        input_of(encode(channel).map(|(head, encoded)| {
            let [data, steps] = [1, 2].map(|at| u32::from_le_bytes(head.as_chunks().0[at]));
            let mut plan = vec![0; (data + steps) as usize];
            stream.decode(&encoded, &mut plan).expect("our own frame");
            (0, [&head[..], &plan].concat())
        }))
    };
    channels().iter().map(seed).collect()
}
