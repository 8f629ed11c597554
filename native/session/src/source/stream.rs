//! The stream engine's source: sends QEMU's own migration stream, memory included, over one lane.
//!
//! QEMU runs the rounds and tracks dirty pages. A broken stream cannot be resumed: the session
//! fails and the migration restarts.

use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::thread;

use novacron_core::hello::LaneRole;
use novacron_relay::{Encoder, NO_MEMORY_TO_ENCODE, Window, encode_channel};
use novacron_transport::{Lane, LaneReader, LaneWriter};

use crate::completion::lock;
use crate::failure::Failure;
use crate::link::pacer::Flow;
use crate::link::tunnel::SocketListener;
use crate::source::{FinishedMemory, Shared, SourceSession};
use crate::take_ordinary_priority;

/// The only one: multifd and post-copy are off.
const CHANNEL: usize = 0;

/// Statistics of QEMU's stream so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamView {
    /// As QEMU wrote it.
    pub stream_bytes: u64,
    pub encoded_bytes: u64,
    /// Reason why pages were not recognised in a part of the stream, which passed unchanged.
    pub opaque: Option<&'static str>,
}

impl SourceSession {
    /// Selects the stream engine; call it before `connect`. QEMU then writes the whole VM into the
    /// device-state socket. There is no pre-copy to start, and `finish_memory` completes when QEMU
    /// closes the socket.
    pub fn carry_stream(&self) {
        lock(&self.shared.stream).get_or_insert_default();
    }

    /// `None` without `carry_stream`.
    pub fn stream_view(&self) -> Option<StreamView> {
        *lock(&self.shared.stream)
    }
}

impl Shared {
    pub(super) fn is_stream(&self) -> bool {
        lock(&self.stream).is_some()
    }

    /// Memory lanes that are opened.
    pub(super) fn memory_lanes(&self) -> usize {
        if self.is_stream() { 0 } else { self.lane_count }
    }
}

/// Carries the first connection of QEMU to its end.
pub(super) fn carry(shared: &Shared, listener: &SocketListener) {
    take_ordinary_priority();
    shared.one_ready();
    shared.opened_up.give(Ok(()));
    let Some(socket) = listener.accept(|| shared.ended()) else { return };
    let Some(Lane { reader, mut writer, control }) = shared.open_lane(LaneRole::Stream) else {
        return;
    };
    let ticket = shared.wire.add(control);
    let window = Window::new(0);
    thread::scope(|scope| {
        scope.spawn(|| {
            let why = take_acknowledgements(reader, &window);
            if shared.finished.peek().is_none() {
                shared.fail(Failure::stream_broke(&why));
            }
            window.end();
            // QEMU answers nobody while it waits to write its last bytes. It may have closed it.
            let _ = socket.shutdown(Shutdown::Both);
        });
        if let Err(why) = send(shared, &socket, &mut writer, &window) {
            shared.fail(Failure::stream_broke(&why));
        }
    });
    shared.wire.remove(ticket);
}

fn send(
    shared: &Shared,
    socket: &UnixStream,
    lane: &mut LaneWriter,
    window: &Window,
) -> Result<(), String> {
    let mut encoder = Encoder::new().ok_or(NO_MEMORY_TO_ENCODE)?;
    let digest = encode_channel(&mut encoder, socket, |frame, encoder| {
        let (bytes, stats) = (frame.len() as u64, encoder.stats());
        if !shared.pacer.acquire(Flow::Memory, bytes) || !window.enter(CHANNEL, bytes) {
            return Err("the session has ended".to_owned());
        }
        *lock(&shared.stream) = Some(StreamView {
            stream_bytes: stats.stream_bytes,
            encoded_bytes: stats.lane_bytes,
            opaque: encoder.lost(),
        });
        lane.write_all(frame).and_then(|()| lane.flush()).map_err(|error| error.to_string())
    })?;
    // Else it was not QEMU that closed the socket.
    if !shared.ended() {
        let io_sequence = shared.disks.io_sequence();
        let record = FinishedMemory { digest, io_sequence, ..FinishedMemory::default() };
        shared.finished.give(Ok(record));
    }
    lane.finish().map_err(|error| error.to_string())
}

/// The target counts the frames that its QEMU has taken (u64, little endian). Answers why no more
/// come.
fn take_acknowledgements(mut lane: LaneReader, window: &Window) -> String {
    let (mut said, mut taken) = ([0; 8], 0);
    loop {
        if let Err(error) = lane.read_exact(&mut said) {
            return error.to_string();
        }
        taken += 1;
        if u64::from_le_bytes(said) != taken || !window.taken(CHANNEL) {
            return "the target does not expect it".to_owned();
        }
    }
}
