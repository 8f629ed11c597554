//! Copy loops between a QEMU socket and a lane, shared by the relay program and the runners' stream
//! engine. The caller owns the encoder or decoder and drops it after it has signalled the end: the
//! guest is paused then, and freeing a full page cache takes about 15 ms.

use std::io::{ErrorKind, Read};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use novacron_transport::LaneReader;

use crate::channels::read_next;
use crate::{Decoder, Encoder, FrameHead, HEAD_BYTES, READ_BYTES, Stats};

/// Longest that bytes are held back because the rest of a page may follow.
const HOLD_MAX: Duration = Duration::from_millis(1);

pub const NO_MEMORY_TO_ENCODE: &str = "there is no memory to encode it";
pub const NO_MEMORY_TO_DECODE: &str = "there is no memory to decode it";

/// Encodes what QEMU writes and passes each frame to `send`, until QEMU closes the socket. Returns
/// the channel's digest; fails if `send` or an allocation does.
pub fn encode_channel(
    encoder: &mut Encoder,
    mut socket: &UnixStream,
    mut send: impl FnMut(&[u8], &Encoder) -> Result<(), String>,
) -> Result<u128, String> {
    let (mut bytes, mut frame) = (vec![0; READ_BYTES], Vec::new());
    let (mut is_over, mut digest) = (false, 0);
    while !is_over {
        let timeout = encoder.holds().then_some(HOLD_MAX);
        socket.set_read_timeout(timeout).map_err(|error| error.to_string())?;
        let count = match socket.read(&mut bytes) {
            Ok(count) => count,
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            // It is idle, or has died and reset its socket.
            Err(_) => 0,
        };
        is_over = count == 0 && !encoder.holds();
        frame.clear();
        encoder.encode(&bytes[..count], count == 0, &mut frame).ok_or(NO_MEMORY_TO_ENCODE)?;
        if let Some(head) = frame.first_chunk() {
            digest = with_frame(digest, &FrameHead::decode(head).map_err(|why| why.to_string())?);
            send(&frame, encoder)?;
        }
    }
    Ok(digest)
}

/// Passes each verified segment to `take`, with the byte count so far, until the peer closes the
/// lane. Returns the channel's digest; fails if `take` or the lane does, or on a malformed frame.
pub fn decode_channel(
    decoder: &mut Decoder,
    lane: &mut LaneReader,
    mut take: impl FnMut(&[u8], Stats) -> Result<(), String>,
) -> Result<u128, String> {
    let (mut head, mut encoded) = ([0; HEAD_BYTES], Vec::new());
    let (mut stats, mut digest) = (Stats::default(), 0);
    while read_next(lane, &mut head).map_err(|error| error.to_string())? {
        let head = FrameHead::decode(&head).map_err(|error| error.to_string())?;
        encoded.resize(head.encoded, 0);
        lane.read_exact(&mut encoded).map_err(|error| error.to_string())?;
        let stretch = decoder.decode(&head, &encoded).map_err(|error| error.to_string())?;
        stats.stream_bytes += stretch.len() as u64;
        stats.lane_bytes += (HEAD_BYTES + encoded.len()) as u64;
        digest = with_frame(digest, &head);
        take(stretch, stats)?;
    }
    Ok(digest)
}

/// A channel's digest sums the checks of its stretches, which depend on their order, and lengths.
fn with_frame(digest: u128, head: &FrameHead) -> u128 {
    digest.wrapping_add(u128::from(head.check) << 64 | head.stretch as u128)
}
