//! Pages survive the way, and whatever else comes is an error.

use novacron_core::coding::Coding;
use novacron_core::{CHUNK_BYTES, CHUNK_PAGES, PAGE_BYTES};
use novacron_delta::{Anchors, Codec, DecodeError, Decoder, Encoder, Page, Prefix, SimilarPages};
use proptest::prelude::*;

/// A page of words that repeat with `period`; 0 makes them differ.
fn page(seed: u64, period: u64) -> Vec<u8> {
    let mut state = seed | 1;
    let mut words = Vec::new();
    for index in 0..PAGE_BYTES as u64 / 8 {
        state = if period > 0 && index.is_multiple_of(period) { seed | 1 } else {
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407)
        };
        words.extend_from_slice(&(state ^ (state >> 29)).to_le_bytes());
    }
    words
}

fn batch() -> impl Strategy<Value = Vec<u8>> {
    proptest::collection::vec((any::<u64>(), 0_u64..40), 1..40)
        .prop_map(|pages| pages.into_iter().flat_map(|(seed, period)| page(seed, period)).collect())
}

fn codec() -> impl Strategy<Value = Codec> {
    proptest::sample::select(&Codec::ALL[1..])
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn pages_survive_the_way(batches in proptest::collection::vec((batch(), codec()), 1..5)) {
        let (mut encoder, mut decoder) = (Encoder::default(), Decoder::default());
        for (pages, codec) in batches {
            let Some(encoded) = encoder.encode(codec, &pages) else { continue };
            prop_assert!(encoded.len() < pages.len());
            let coding = codec.coding().expect("an encoding");
            let count = pages.len() / PAGE_BYTES;
            let decoded = decoder.decode(coding, encoded, count).map(|found| &*found);
            prop_assert_eq!(decoded, Ok(&pages[..]));
            // The same bytes are no other number of pages.
            for other in [count - 1, count + 1, CHUNK_PAGES] {
                if other != count {
                    prop_assert!(decoder.decode(coding, encoded, other).is_err());
                }
            }
            for cut in [0, 1, encoded.len() / 2, encoded.len() - 1] {
                prop_assert!(decoder.decode(coding, &encoded[..cut], count).is_err());
            }
        }
    }

    #[test]
    fn garbage_is_an_error_or_pages(
        bytes in proptest::collection::vec(any::<u8>(), 0..3000), count in 0_usize..300,
    ) {
        let mut decoder = Decoder::default();
        for coding in Coding::ALL {
            if let Ok(pages) = decoder.decode(coding, &bytes, count) {
                prop_assert_eq!(pages.len(), count * PAGE_BYTES);
            }
        }
    }
}

#[test]
fn every_codec_makes_a_full_chunk_of_text_shorter() {
    let pages: Vec<u8> = (0..CHUNK_PAGES as u64).flat_map(|number| page(number, 16)).collect();
    let mut encoder = Encoder::default();
    for codec in &Codec::ALL[1..] {
        let encoded = encoder.encode(*codec, &pages).expect("text gets shorter").to_vec();
        assert!(encoded.len() < CHUNK_BYTES / 4, "{codec:?}: {}", encoded.len());
        let (coding, mut decoder) = (codec.coding().expect("one"), Decoder::default());
        assert_eq!(decoder.decode(coding, &encoded, CHUNK_PAGES).map(|found| &*found), Ok(&pages[..]));
    }
}

#[test]
fn what_does_not_get_shorter_is_left_alone() {
    let pages: Vec<u8> = (0..64).flat_map(|number| page(number * 7919, 0)).collect();
    let mut encoder = Encoder::default();
    for codec in Codec::ALL {
        assert_eq!(encoder.encode(codec, &pages), None, "{codec:?}");
        assert_eq!(encoder.encode(codec, &[]), None);
        assert_eq!(encoder.encode(codec, &vec![7; CHUNK_BYTES + PAGE_BYTES]), None);
    }
    assert!(encoder.encode(Codec::Zstd1, &vec![7; PAGE_BYTES]).is_some(), "an error leaves no trace");
}

#[test]
fn incompressible_pages_do_not_change_how_the_next_ones_are_encoded() {
    let batch = |period| (0..64).flat_map(|at| page(at * 7919, period)).collect::<Vec<_>>();
    for codec in [Codec::Zstd9Long, Codec::Brotli] {
        let mut encoder = Encoder::default();
        let expected = encoder.encode(codec, &batch(16)).expect("shorter").to_vec();
        assert_eq!(encoder.encode(codec, &batch(0)), None);
        assert_eq!(encoder.encode(codec, &batch(16)), Some(&expected[..]), "{codec:?}");
    }
}

#[test]
fn shifted_bytes_are_found_and_cost_little_after_their_prefix() {
    let old: Vec<u8> = (0..64).flat_map(|number| page(number * 7919, 0)).collect();
    let mut similar = SimilarPages::new(64);
    (0..).zip(&Anchors::of_pages(&old)).for_each(|(number, anchors)| similar.put(number, anchors));
    let pages = &old[10 * PAGE_BYTES + 2000..][..8 * PAGE_BYTES];
    let found = similar.find(&Anchors::of_pages(pages));
    assert_eq!(found, (10..19).collect::<Vec<_>>());
    let read = |number: u64, page: &mut Page| {
        *page = old.as_chunks().0[number as usize];
        true
    };
    let (mut prefix, mut encoder) = (Prefix::default(), Encoder::default());
    assert!(found.into_iter().rev().all(|number| prefix.add(number, |page| read(number, page))));
    for codec in Codec::ALL.into_iter().filter(|codec| codec.takes_prefix()) {
        let (coding, encoded) = encoder.encode_after(&prefix, codec, pages).expect("shorter");
        assert!(encoded.len() < 200, "{codec:?}: {}", encoded.len());
        let mut decoder = Decoder::default();
        assert!(decoder.decode_after(read, coding, encoded, 8).expect("pages") == pages);
        assert_eq!(decoder.decode(coding, encoded, 8), Err(DecodeError::Prefix(18)));
    }
}

#[test]
fn a_prefix_is_bounded() {
    let list = [&[0xff, 0xff, 0x03][..], &vec![0; 0xffff]].concat();
    let found = Decoder::default().decode_after(|_, _| true, Coding::ZstdLong, &list, 1).map(drop);
    assert_eq!(found, Err(DecodeError::Prefix(0)));
}

#[test]
fn a_bomb_fills_one_chunk_at_most() {
    let zeros = vec![0; 64 * CHUNK_BYTES];
    let mut bomb = vec![0; 1 << 20];
    let length = zstd_safe::compress(&mut bomb[..], &zeros, 3).expect("room");
    assert!(length < 16_384, "{length}");
    let mut decoder = Decoder::default();
    for count in [1, CHUNK_PAGES] {
        assert_eq!(
            decoder.decode(Coding::Zstd, &bomb[..length], count), Err(DecodeError::Malformed));
    }
    let counts = [0, CHUNK_PAGES + 1, usize::MAX];
    for count in counts {
        assert_eq!(
            decoder.decode(Coding::Zstd, &bomb[..length], count), Err(DecodeError::PageCount(count)));
    }
}

/// Takes valid encodings, breaks them anywhere, and decodes what is left.
fn break_encodings(seed: u64, mut continues: impl FnMut(u64) -> bool) -> u64 {
    let mut state = seed;
    let mut random = move |below: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) as usize % below
    };
    let (mut encoder, mut decoder, mut count) = (Encoder::default(), Decoder::default(), 0);
    while continues(count) {
        let number_max = if random(8) == 0 { CHUNK_PAGES } else { 8 };
        let number = 1 + random(number_max);
        let pages: Vec<u8> = (0..number)
            .flat_map(|_| page(random(1 << 30) as u64, 1 + random(64) as u64))
            .collect();
        let codec = Codec::ALL[1 + random(Codec::ALL.len() - 1)];
        let Some(encoded) = encoder.encode(codec, &pages) else { continue };
        let encoded = encoded.to_vec();
        for _ in 0..64 {
            let mut broken = encoded.clone();
            for _ in 0..=random(4) {
                let at = random(broken.len());
                match random(4) {
                    0 => broken[at] ^= 1 << random(8),
                    1 => broken[at] = random(256) as u8,
                    2 => broken.truncate(at + 1),
                    _ => broken.extend_from_within(at / 2..at),
                }
            }
            let coding = Coding::ALL[random(Coding::ALL.len())];
            if let Ok(decoded) = decoder.decode(coding, &broken, number) {
                assert_eq!(decoded.len(), number * PAGE_BYTES);
            }
            count += 1;
        }
    }
    count
}

#[test]
fn broken_encodings_are_errors_or_pages() {
    let seed = 20_261_217;
    println!("seed {seed}");
    assert!(break_encodings(seed, |count| count < 20_000) >= 20_000);
}

/// `FUZZ_SECONDS=1800 cargo test --release -p novacron-delta --test pages -- --ignored --nocapture`
#[test]
#[ignore = "as long as FUZZ_SECONDS says, 60 by default"]
fn broken_encodings_for_a_long_time() {
    let seconds = std::env::var("FUZZ_SECONDS").ok().and_then(|text| text.parse().ok()).unwrap_or(60);
    let began = std::time::Instant::now();
    let seed = std::time::SystemTime::UNIX_EPOCH.elapsed().expect("a clock").as_nanos() as u64;
    println!("seed {seed}");
    let count = break_encodings(seed, |_| began.elapsed().as_secs() < seconds);
    println!("{count} broken encodings in {seconds} s");
}

/// Brotli before 9.1.2 panicked if only one byte of such a match lay in the prefix.
#[test]
fn a_match_may_run_from_the_end_of_the_prefix_into_the_pages() {
    let old = page(7919, 0);
    let read = |_: u64, page: &mut Page| {
        page.copy_from_slice(&old);
        true
    };
    let (mut prefix, mut encoder) = (Prefix::default(), Encoder::default());
    assert!(prefix.add(0, |page| read(0, page)));
    for codec in Codec::ALL.into_iter().filter(|codec| codec.takes_prefix()) {
        for (at, beyond) in (1..20).flat_map(|at| (1..=at).map(move |beyond| (at, beyond))) {
            let mut pages = page(104_729, 16);
            let crossing = [&old[PAGE_BYTES - 1..], &pages[..beyond]].concat();
            pages[at..][..crossing.len()].copy_from_slice(&crossing);
            let (coding, encoded) = encoder.encode_after(&prefix, codec, &pages).expect("shorter");
            let mut decoder = Decoder::default();
            assert!(decoder.decode_after(read, coding, encoded, 1).expect("pages") == pages);
        }
    }
}
