//! Fetches the target's block digests of a disk image or a base image.

use std::thread;
use std::time::{Duration, Instant};

use novacron_core::CHUNK_PAGES;
use novacron_core::frame::Frame;
use novacron_core::hello::LaneRole;

use crate::REFUSED_PAUSE;
use crate::disk::block_list::COMPLETE;
use crate::link::frames::FrameReader;
use crate::source::Shared;

/// Between two pieces of the list: the target reads and hashes its image meanwhile.
const LIST_WAIT_MAX: Duration = Duration::from_secs(30);

/// Requests block digests until the target replies, and passes each to `put`. Also returns whether
/// all other blocks are zeros; `None` if the session ended.
pub(crate) fn ask_list<T: Default>(
    shared: &Shared,
    role: LaneRole,
    put: impl Fn(&mut T, u64, u128),
) -> Option<(T, bool)> {
    loop {
        let lane = shared.open_lane(role)?;
        let ticket = shared.wire.add(lane.control.clone());
        let listed = read_list(FrameReader::new(lane.reader), &put);
        shared.wire.remove(ticket);
        if let Some(held) = listed {
            return Some(held);
        }
        shared.note_break("the lane for a disk's block digests broke");
        thread::sleep(REFUSED_PAUSE);
    }
}

/// `None` when the lane broke. A target that can't say holds nothing that may be relied on.
fn read_list<T: Default>(
    mut frames: FrameReader,
    put: impl Fn(&mut T, u64, u128),
) -> Option<(T, bool)> {
    let mut held = T::default();
    loop {
        frames.wait_until(Instant::now() + LIST_WAIT_MAX);
        match frames.next() {
            Ok((_, Frame::Held { chunk, values })) => {
                for (number, value) in values.as_chunks::<16>().0.iter().enumerate() {
                    let block = chunk * CHUNK_PAGES as u64 + number as u64;
                    if *value != [0; 16] {
                        put(&mut held, block, u128::from_le_bytes(*value));
                    }
                }
            }
            Ok((end, Frame::ListEnd)) => return Some((held, end == COMPLETE)),
            Ok(_) => return Some((T::default(), false)),
            Err(_) => return None,
        }
    }
}
