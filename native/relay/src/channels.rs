//! The channels of one end, with their statistics and a common shutdown. Losing one channel ends
//! them all; QEMU decides what that means for the VM.

use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use novacron_transport::{LaneControl, LaneError, LaneReader};

use crate::{CHANNELS_MAX, Stats};

/// The target's messages on a lane, each a little-endian u32: a frame was accepted, QEMU has closed
/// its side, or this many return-path bytes follow.
pub(crate) const TAKEN: u32 = 0;
pub(crate) const END_OF_ANSWERS: u32 = u32::MAX;
/// A lane's hello is the number of its channel, or this: it is opened before QEMU has connected,
/// and its first byte will be the number.
pub(crate) const AHEAD: u8 = u8::MAX;
/// Longest piece of the return path.
pub(crate) const BACK_BYTES_MAX: usize = 64 * 1024;

/// State of a channel.
#[derive(Clone, Copy, Default)]
pub(crate) struct Channel {
    pub(crate) stats: Stats,
    pub(crate) lost: Option<&'static str>,
}

#[derive(Default)]
struct State {
    /// One of each channel that was begun.
    channels: Vec<Channel>,
    open: usize,
    cuts: Vec<(UnixStream, LaneControl)>,
    failure: Option<String>,
}

#[derive(Default)]
pub(crate) struct Channels {
    state: Mutex<State>,
    changed: Condvar,
}

impl Channels {
    /// Counts a new channel and gives its number; `None` for one too many.
    pub(crate) fn begin(&self) -> Option<usize> {
        let mut state = self.lock();
        let number = state.channels.len();
        (number < CHANNELS_MAX).then(|| {
            state.channels.push(Channel::default());
            state.open += 1;
            number
        })
    }

    /// Registers both sides of a channel; they are closed at once if the migration has failed.
    pub(crate) fn join(&self, socket: &UnixStream, lane: &LaneControl) -> Result<(), String> {
        let socket = socket.try_clone().map_err(|error| error.to_string())?;
        let mut state = self.lock();
        state.cuts.push((socket, lane.clone()));
        if state.failure.is_some() {
            state.cut();
        }
        Ok(())
    }

    pub(crate) fn update(&self, number: usize, channel: Channel) {
        self.lock().channels[number] = channel;
    }

    /// Ends a channel; any end but QEMU's own close ends all channels.
    pub(crate) fn end(&self, number: usize, ended: Result<(), String>) {
        if let Err(why) = ended {
            self.fail(format!("channel {number}: {why}"));
        }
        self.lock().open -= 1;
        self.changed.notify_all();
    }

    /// Cuts everything; the first reason counts.
    pub(crate) fn fail(&self, why: String) {
        let mut state = self.lock();
        state.failure.get_or_insert(why);
        state.cut();
        drop(state);
        self.changed.notify_all();
    }

    /// Waits up to the timeout; returns the result once all channels have ended.
    pub(crate) fn wait(&self, time: Duration) -> Option<Result<(), String>> {
        let is_busy = |state: &mut State| {
            state.failure.is_none() && (state.open > 0 || state.channels.is_empty())
        };
        let waited = self.changed.wait_timeout_while(self.lock(), time, is_busy);
        let (mut state, timeout) = waited.unwrap_or_else(PoisonError::into_inner);
        (!timeout.timed_out()).then(|| state.failure.take().map_or(Ok(()), Err))
    }

    pub(crate) fn all(&self) -> Vec<Channel> {
        self.lock().channels.clone()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn cut(&self) {
        for (socket, lane) in &self.cuts {
            // One that QEMU has closed is what we want.
            let _ = socket.shutdown(Shutdown::Both);
            lane.shutdown();
        }
    }
}

/// Fills the buffer; returns `false` if the peer has closed the lane instead.
pub(crate) fn read_next(lane: &mut LaneReader, buffer: &mut [u8]) -> Result<bool, LaneError> {
    let count = lane.read(buffer)?;
    if count > 0 {
        lane.read_exact(&mut buffer[count..])?;
    }
    Ok(count > 0)
}
