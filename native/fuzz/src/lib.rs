//! Fuzz targets: native code that decodes a peer's bytes, and round trips of the encoders.
//!
//! A target is a plain function, and its seeds are made by the real encoders. `npm run fuzz` drives
//! them with libFuzzer (docs/testing/fuzzing.md); `cargo test` shows that every seed is still
//! taken.

mod codecs;
mod frames;
mod groups;
mod lines;
mod nbd;
mod quic;
mod relay;
mod replies;
mod scratch;
mod switchover;
mod tls;

use novacron_replica::fuzz as repository;

/// One thing to be fuzzed.
pub struct Target {
    pub name: &'static str,
    /// `Some` where the input was taken as valid; panics where a promise is broken.
    pub run: fn(&[u8]) -> Option<()>,
    /// Valid inputs to start from.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

/// The repository's parsers are private, so their harnesses are in that crate and take messages.
macro_rules! of_repository {
    ($name:literal, $run:ident, $seeds:ident) => {
        Target {
            name: $name,
            run: |input| repository::$run(&messages(input).collect::<Vec<_>>()),
            seeds: || repository::$seeds().into_iter().map(input_of).collect(),
        }
    };
}

/// Every target.
pub const TARGETS: &[Target] = &[
    Target { name: "frame", run: frames::frame, seeds: frames::frame_seeds },
    Target { name: "hello", run: frames::hello, seeds: frames::hello_seeds },
    Target { name: "session", run: frames::session, seeds: frames::session_seeds },
    Target { name: "pages", run: codecs::pages, seeds: codecs::pages_seeds },
    Target { name: "pages-round-trip", run: codecs::round_trip, seeds: codecs::round_trip_seeds },
    Target { name: "stream", run: codecs::stream, seeds: codecs::stream_seeds },
    Target { name: "packed-disk", run: codecs::packed_disk, seeds: codecs::packed_disk_seeds },
    Target { name: "nbd-gate", run: nbd::gate, seeds: nbd::seeds },
    Target { name: "tls-lane", run: tls::lane, seeds: tls::seeds },
    Target { name: "relay-frames", run: relay::frames, seeds: relay::frames_seeds },
    Target { name: "relay-round-trip", run: relay::round_trip, seeds: relay::channels },
    Target { name: "raft", run: groups::raft, seeds: groups::raft_seeds },
    Target { name: "raft-records", run: groups::records, seeds: groups::records_seeds },
    Target { name: "gossip", run: groups::gossip, seeds: groups::gossip_seeds },
    Target { name: "volume-lines", run: lines::volume, seeds: lines::volume_seeds },
    Target { name: "guard-command", run: lines::guard, seeds: lines::guard_seeds },
    Target { name: "identity", run: lines::identity, seeds: lines::identity_seeds },
    Target { name: "quic-lane", run: quic::lane, seeds: quic::seeds },
    Target { name: "target-replies", run: replies::source, seeds: replies::seeds },
    Target { name: "post-copy", run: switchover::post_copy, seeds: switchover::post_copy_seeds },
    Target { name: "device-state", run: switchover::device, seeds: switchover::device_seeds },
    of_repository!("repository-object", object, object_seeds),
    of_repository!("repository-index", index, index_seeds),
    of_repository!("repository-part", part, part_seeds),
    of_repository!("repository-keys", key_ring, key_ring_seeds),
    of_repository!("repository-names", names, names_seeds),
    of_repository!("repository-nbd", nbd, nbd_seeds),
    of_repository!("store-answers", answer, answer_seeds),
];

/// Between the messages of an input. Unlike a length it survives bytes that are put in or left out.
const SEPARATOR: &[u8; 4] = b"\xfe|\xfd|";
/// Of one input: more would only make it slow.
const MESSAGES_MAX: usize = 32;

/// The messages of an input: a first byte, whose meaning is the target's, and the rest.
fn messages(mut input: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    std::iter::from_fn(move || {
        let (tag, rest) = input.split_first()?;
        let end = rest.array_windows().position(|four| four == SEPARATOR).unwrap_or(rest.len());
        input = rest.get(end + SEPARATOR.len()..).unwrap_or_default();
        Some((*tag, &rest[..end]))
    })
    .take(MESSAGES_MAX)
}

/// Inverse of `messages`.
fn input_of(messages: impl IntoIterator<Item = (u8, Vec<u8>)>) -> Vec<u8> {
    messages.into_iter().flat_map(|(tag, bytes)| [&[tag], &bytes[..], SEPARATOR].concat()).collect()
}

/// Bytes with both literals and matches for a compressor.
fn text(length: usize) -> Vec<u8> {
    (0..)
        .flat_map(|line| format!("line {}; ", line * line % 97).into_bytes())
        .take(length)
        .collect()
}
