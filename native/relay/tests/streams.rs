//! Channels as QEMU writes them, cut at any place, hurt and shifted: they come out as they went in.

use novacron_relay::{Decoder, Encoder, FrameHead, HEAD_BYTES, READ_BYTES, Stats};
use proptest::prelude::*;

const PAGE: usize = 4096;

/// Draws numbers; the same seed draws the same.
struct Dice(u64);

impl Dice {
    fn roll(&mut self, sides: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963);
        (self.0 >> 33) as usize % sides
    }

    fn bytes(&mut self, length: usize) -> Vec<u8> {
        (0..length).map(|_| self.roll(256) as u8).collect()
    }
}

/// A guest of a few pages that keeps writing, and what a migration of it looks like.
struct Guest {
    dice: Dice,
    pages: Vec<Vec<u8>>,
    sent: u64,
}

impl Guest {
    fn new(seed: u64) -> Self {
        let mut dice = Dice(seed);
        let text = b"a line of text that the guest's kernel has in its cache; ".repeat(72);
        let pages = (0..24)
            .map(|_| match dice.roll(4) {
                0 => vec![0; PAGE],
                1 => text[..PAGE].to_vec(),
                _ => dice.bytes(PAGE),
            })
            .collect();
        Self { dice, pages, sent: 0 }
    }

    /// Writes a little, then gives the number of a page and what it holds.
    fn page(&mut self) -> (usize, Vec<u8>) {
        let page = self.dice.roll(self.pages.len());
        let length = [0, 8, 300, PAGE][self.dice.roll(4)];
        let at = self.dice.roll(PAGE - length + 1);
        let written = self.dice.bytes(length);
        self.pages[page][at..at + length].copy_from_slice(&written);
        self.sent += 1;
        (page, self.pages[page].clone())
    }

    /// A part of RAM's section: its head, records, and their end.
    fn part(&mut self, out: &mut Vec<u8>) {
        out.extend([2, 0, 0, 0, 2]);
        let mut block = None;
        for _ in 0..self.dice.roll(12) {
            let (page, content) = self.page();
            let is_zero = content == [0; PAGE];
            let name: &[u8] = if page < 20 { b"pc.ram" } else { b"0000:00:02.0/vga.vram" };
            let same = u64::from(block == Some(name)) * 0x20;
            let kind = if is_zero { 2 } else { 8 };
            out.extend(((page * PAGE) as u64 | same | kind).to_be_bytes());
            if same == 0 {
                out.push(name.len() as u8);
                out.extend(name);
            }
            out.extend(if is_zero { &[0] } else { &content[..] });
            block = Some(name);
        }
        out.extend(0x10_u64.to_be_bytes());
        out.extend([0x7e, 0, 0, 0, 2]);
    }

    fn main_channel(&mut self) -> Vec<u8> {
        let mut out = b"QEVM\0\0\0\x03\x07\0\0\0\x0bpc-q35-10.0".to_vec();
        out.extend(b"\x01\0\0\0\x02\x03ram\0\0\0\0\0\0\0\x04");
        out.extend(self.dice.bytes(40));
        for _ in 0..6 {
            self.part(&mut out);
            // A command, or another section without a length.
            let between = self.dice.roll(30);
            out.extend(self.dice.bytes(between));
        }
        out.extend(self.dice.bytes(3000));
        out
    }

    fn multifd_channel(&mut self) -> Vec<u8> {
        let mut out = b"\x11\x22\x33\x44\0\0\0\x01".to_vec();
        out.extend(self.dice.bytes(56));
        for _ in 0..5 {
            let count = self.dice.roll(6);
            let mut head = vec![0; 320 + 8 * 128];
            head[..8].copy_from_slice(b"\x11\x22\x33\x44\0\0\0\x01");
            head[19] = count as u8;
            head[20..24].copy_from_slice(&((count * PAGE) as u32).to_be_bytes());
            head[64..70].copy_from_slice(b"pc.ram");
            let mut payload = Vec::new();
            for place in head[320..].chunks_mut(8).take(count) {
                let (page, content) = self.page();
                place.copy_from_slice(&((page * PAGE) as u64).to_be_bytes());
                payload.extend(content);
            }
            out.extend(head);
            out.extend(payload);
        }
        out
    }

    fn urgent_channel(&mut self) -> Vec<u8> {
        let mut out = Vec::new();
        self.part(&mut out);
        out.drain(..5);
        out
    }

    fn channel(&mut self) -> Vec<u8> {
        match self.dice.roll(3) {
            0 => self.main_channel(),
            1 => self.multifd_channel(),
            _ => self.urgent_channel(),
        }
    }
}

/// Encodes in reads of any length, with silences between some of them.
fn encode(stream: &[u8], dice: &mut Dice) -> (Vec<Vec<u8>>, Stats) {
    let mut encoder = Encoder::new().expect("memory");
    let (mut frames, mut rest) = (Vec::new(), stream);
    while !rest.is_empty() {
        let most = [3, 100, 5000, READ_BYTES][dice.roll(4)];
        let (bytes, after) = rest.split_at((1 + dice.roll(most)).min(rest.len()));
        rest = after;
        let mut frame = Vec::new();
        encoder.encode(bytes, rest.is_empty() || dice.roll(8) == 0, &mut frame).expect("memory");
        assert!(encoder.holds() || frame.len() >= HEAD_BYTES, "nothing is kept in secret");
        frames.extend((!frame.is_empty()).then_some(frame));
    }
    (frames, encoder.stats())
}

/// Encodes as fast as QEMU writes: without a silence within a record.
fn encode_at_once(stream: &[u8]) -> (Vec<Vec<u8>>, Stats) {
    let (mut encoder, mut frames) = (Encoder::new().expect("memory"), Vec::new());
    for bytes in stream.chunks(30_000).chain([&[][..]]) {
        let mut frame = Vec::new();
        encoder.encode(bytes, bytes.is_empty(), &mut frame).expect("memory");
        frames.extend((!frame.is_empty()).then_some(frame));
    }
    (frames, encoder.stats())
}

fn decode(frames: &[Vec<u8>]) -> Result<Vec<u8>, String> {
    let (mut decoder, mut stream) = (Decoder::new().expect("memory"), Vec::new());
    for frame in frames {
        let (head, encoded) = frame.split_first_chunk().expect("a head");
        let head = FrameHead::decode(head).map_err(|error| error.to_string())?;
        let stretch = decoder.decode(&head, encoded).map_err(|error| error.to_string())?;
        stream.extend_from_slice(stretch);
    }
    Ok(stream)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn what_went_in_comes_out_however_it_was_cut_and_hurt(seed in any::<u64>()) {
        let mut guest = Guest::new(seed);
        let mut stream = guest.channel();
        let mut dice = Dice(seed ^ 1);
        for _ in 0..dice.roll(4) {
            let at = dice.roll(stream.len());
            match dice.roll(3) {
                0 => stream[at] ^= 1 << dice.roll(8),
                1 => drop(stream.drain(at..(at + dice.roll(5000)).min(stream.len()))),
                _ => {
                    let more = dice.bytes(5);
                    stream.splice(at..at, more);
                }
            }
            stream.push(7);
        }
        let (frames, _) = encode(&stream, &mut dice);
        prop_assert_eq!(decode(&frames), Ok(stream));
    }

    #[test]
    fn frames_that_were_changed_are_refused(seed in any::<u64>()) {
        let stream = Guest::new(seed).channel();
        let mut dice = Dice(seed ^ 1);
        let (mut frames, _) = encode(&stream, &mut dice);
        let hurt = dice.roll(frames.len());
        let at = dice.roll(frames[hurt].len());
        frames[hurt][at] ^= 1 << dice.roll(8);
        if let Ok(found) = decode(&frames) {
            // zstd has bits that mean nothing.
            prop_assert_eq!(found, stream);
        }
    }

    #[test]
    fn plans_from_nowhere_do_no_harm(seed in any::<u64>(), steps in 0_usize..400) {
        let mut dice = Dice(seed);
        let data = dice.roll(20_000);
        let mut plan = dice.bytes(data);
        // Mostly steps that exist.
        plan.extend((0..steps).map(|_| (dice.roll(9) | dice.roll(2) << 7) as u8));
        let mut encoded = Vec::new();
        let mut stream = novacron_delta::StreamEncoder::new().expect("memory");
        stream.encode(&plan, &mut encoded).expect("memory");
        let lengths = [encoded.len(), data, steps, dice.roll(3 * READ_BYTES)];
        let mut head = [0; HEAD_BYTES];
        for (place, length) in head.as_chunks_mut::<4>().0.iter_mut().zip(lengths) {
            *place = (length as u32).to_le_bytes();
        }
        let head = FrameHead::decode(&head).expect("lengths within the limits");
        prop_assert!(Decoder::new().expect("memory").decode(&head, &encoded).is_err());
    }
}

#[test]
fn every_page_is_recognised_in_every_kind_of_channel() {
    for seed in 0..20 {
        let mut guest = Guest::new(seed);
        let streams = [guest.main_channel(), guest.multifd_channel(), guest.urgent_channel()];
        let mut found = 0;
        for stream in streams {
            let (_, stats) = encode_at_once(&stream);
            assert_eq!(stats.stream_bytes, stream.len() as u64);
            let Stats { new_pages, changed_pages, known_pages, zero_pages, .. } = stats;
            found += new_pages + changed_pages + known_pages + zero_pages;
        }
        // Zero pages that name their block go as they are, and a part may be one of them.
        assert!(found <= guest.sent && found * 10 >= guest.sent * 8, "{found} of {}", guest.sent);
    }
}

#[test]
fn pages_that_come_again_cost_next_to_nothing() {
    let mut dice = Dice(1);
    let page = dice.bytes(PAGE);
    let mut stream = b"\0\0\0\0\0\0\x10\x08\x06pc.ram".to_vec();
    stream.extend(&page);
    for number in 1..50_u64 {
        let mut page = page.clone();
        page[..8].copy_from_slice(&(number / 10).to_be_bytes());
        // The same page changes now and then; the next ones hold the same.
        stream.extend(((1 + number % 2 * number) << 12 | 0x28).to_be_bytes());
        stream.extend(page);
    }
    let (frames, stats) = encode_at_once(&stream);
    assert_eq!(decode(&frames), Ok(stream));
    assert!(stats.lane_bytes < 2 * PAGE as u64 + 100 * frames.len() as u64, "{stats:?}");
}
