//! A lane that survives a broken connection, for data that cannot be resent otherwise: a mirror's.
//!
//! Each end buffers its most recent output. After a break the ends reconnect, exchange how much
//! they have read (u64, little endian) and resend the rest. Readers and writers see only a pause.
//! If renewal fails, the lane ends like any other.

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use novacron_transport::{
    Lane, LaneControl, LaneError, LaneReader, LaneWriter, PathCounters, ReadHalf, WireControl,
    WriteHalf,
};

use crate::completion::lock;

/// What a mirror has on its way at most.
const KEPT_BYTES_MAX: usize = 16 << 20;
/// Timeout for a new connection and its first message. The runners detect each other's loss in
/// about the same time.
pub(crate) const RENEWAL_WAIT_MAX: Duration = Duration::from_secs(2);

/// Identifier of a lane across all its connections.
pub(crate) type LaneName = [u8; 16];

/// Gets the next connection within `RENEWAL_WAIT_MAX`; `None` when there is none.
pub(crate) type NextConnection = Box<dyn FnMut() -> Option<Lane> + Send>;

/// Wraps a first connection in a renewable lane. Renewal happens in the reader, so the lane must be
/// read, and the peer must keep reading while its writes are blocked.
pub(crate) fn renewable(first: Lane, next: NextConnection) -> Lane {
    let Lane { reader, writer, control } = first;
    let shared = Arc::new(Shared {
        written: Mutex::new(Written { writer, control: control.clone(), kept: Kept::default() }),
        state: Mutex::new(State { control, renewals: 0, is_ended: false }),
        changed: Condvar::new(),
    });
    let reader = Reader { shared: shared.clone(), half: reader, count: 0, deadline: None, next };
    Lane::new(Box::new(reader), Box::new(Writer(shared.clone())), shared)
}

/// The last of all bytes that were written.
#[derive(Default)]
struct Kept {
    bytes: VecDeque<u8>,
    count: u64,
}

impl Kept {
    fn add(&mut self, bytes: &[u8]) {
        let last = &bytes[bytes.len().saturating_sub(KEPT_BYTES_MAX)..];
        self.bytes.drain(..(self.bytes.len() + last.len()).saturating_sub(KEPT_BYTES_MAX));
        self.bytes.extend(last);
        self.count += bytes.len() as u64;
    }

    /// What follows the first `read` bytes; `None` where that is not known, or never was.
    fn after(&mut self, read: u64) -> Option<&[u8]> {
        let missing = usize::try_from(self.count.checked_sub(read)?).ok()?;
        let from = self.bytes.len().checked_sub(missing)?;
        Some(&self.bytes.make_contiguous()[from..])
    }
}

struct Written {
    writer: LaneWriter,
    /// Of the writer's connection.
    control: LaneControl,
    kept: Kept,
}

struct State {
    /// Of the present connection.
    control: LaneControl,
    renewals: u64,
    /// It was closed on this side, or could not be renewed.
    is_ended: bool,
}

struct Shared {
    written: Mutex<Written>,
    state: Mutex<State>,
    changed: Condvar,
}

impl Shared {
    fn control(&self) -> LaneControl {
        lock(&self.state).control.clone()
    }

    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let outcome = change(&mut lock(&self.state));
        self.changed.notify_all();
        outcome
    }
}

impl WireControl for Shared {
    fn shutdown(&self) {
        self.change(|state| state.is_ended = true);
        self.control().shutdown();
    }

    fn wire_bytes_sent(&self) -> u64 {
        self.control().wire_bytes_sent()
    }

    fn wire_bytes_received(&self) -> u64 {
        self.control().wire_bytes_received()
    }

    fn path(&self) -> Option<PathCounters> {
        self.control().path()
    }

    fn is_over(&self) -> bool {
        let state = lock(&self.state);
        state.is_ended || state.control.is_over()
    }
}

struct Reader {
    shared: Arc<Shared>,
    half: LaneReader,
    count: u64,
    deadline: Option<Instant>,
    next: NextConnection,
}

impl Reader {
    /// `None` when the lane is over. A connection that breaks once the two have agreed is the
    /// matter of the next read.
    fn renew(&mut self) -> Option<()> {
        self.shared.control().shutdown();
        (!lock(&self.shared.state).is_ended).then_some(())?;
        let Lane { mut reader, mut writer, control } = (self.next)()?;
        // From here on `shutdown` reaches it.
        self.shared.change(|state| {
            state.control = control.clone();
            (!state.is_ended).then_some(())
        })?;
        let mut read = [0; 8];
        writer.write_all(&self.count.to_le_bytes()).and_then(|()| writer.flush()).ok()?;
        reader.set_deadline(Some(Instant::now() + RENEWAL_WAIT_MAX));
        reader.read_exact(&mut read).ok()?;
        let mut written = lock(&self.shared.written);
        let missing = written.kept.after(u64::from_le_bytes(read))?;
        if writer.write_all(missing).and_then(|()| writer.flush()).is_err() {
            control.shutdown();
        }
        (written.writer, written.control, self.half) = (writer, control, reader);
        self.shared.change(|state| state.renewals += 1);
        Some(())
    }
}

impl ReadHalf for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, LaneError> {
        loop {
            self.half.set_deadline(self.deadline);
            match self.half.read(buffer) {
                Ok(count) => {
                    self.count += count as u64;
                    return Ok(count);
                }
                Err(LaneError::Deadline) => return Err(LaneError::Deadline),
                Err(error) if self.renew().is_none() => {
                    self.shared.shutdown();
                    return Err(error);
                }
                Err(_) => {}
            }
        }
    }

    fn set_deadline(&mut self, deadline: Option<Instant>) {
        self.deadline = deadline;
    }
}

impl Drop for Reader {
    /// Nobody would renew it any more.
    fn drop(&mut self) {
        self.shared.change(|state| state.is_ended = true);
    }
}

struct Writer(Arc<Shared>);

impl Writer {
    /// What fails is kept, and has been written again when the lane is renewed.
    fn act(
        &self,
        act: impl FnOnce(&mut Written) -> Result<(), LaneError>,
    ) -> Result<(), LaneError> {
        let mut written = lock(&self.0.written);
        let Err(error) = act(&mut written) else { return Ok(()) };
        let renewals = lock(&self.0.state).renewals;
        written.control.shutdown();
        drop(written);
        let waits = |state: &mut State| state.renewals == renewals && !state.is_ended;
        let waited = self.0.changed.wait_while(lock(&self.0.state), waits);
        let is_renewed = waited.unwrap_or_else(PoisonError::into_inner).renewals > renewals;
        if is_renewed { Ok(()) } else { Err(error) }
    }
}

impl WriteHalf for Writer {
    fn write_all(&mut self, bytes: &[u8]) -> Result<(), LaneError> {
        self.act(|written| {
            written.kept.add(bytes);
            written.writer.write_all(bytes)
        })
    }

    fn flush(&mut self) -> Result<(), LaneError> {
        self.act(|written| written.writer.flush())
    }

    fn finish(&mut self) -> Result<(), LaneError> {
        lock(&self.0.written).writer.finish()
    }

    /// Of the present connection alone.
    fn set_deadline(&mut self, deadline: Option<Instant>) {
        lock(&self.0.written).writer.set_deadline(deadline);
    }

    fn waited(&self) -> Duration {
        lock(&self.0.written).writer.waited()
    }

    fn link_was_busy(&self) -> Option<Duration> {
        lock(&self.0.written).writer.link_was_busy()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::thread;

    use novacron_transport::memory::lane_pair;

    use super::*;

    /// Both ends, which are renewed so many times, and the connections that they have had.
    fn ends(mut renewals: usize) -> (Lane, Lane, Arc<Mutex<Vec<LaneControl>>>) {
        let (near, far) = lane_pair();
        let connections = Arc::new(Mutex::new(vec![near.control.clone()]));
        let ((dial, answer), noted) = (mpsc::channel(), connections.clone());
        let open = move || {
            renewals = renewals.checked_sub(1)?;
            let (near, far) = lane_pair();
            dial.send(far).ok()?;
            lock(&noted).push(near.control.clone());
            Some(near)
        };
        let take = move || answer.recv_timeout(RENEWAL_WAIT_MAX).ok();
        (renewable(near, Box::new(open)), renewable(far, Box::new(take)), connections)
    }

    #[test]
    fn every_byte_arrives_once_and_in_order_however_often_it_breaks() {
        const PIECES: usize = 400;
        let piece = |number: usize| vec![number as u8; 70_001];
        let (near, mut far, connections) = ends(usize::MAX);
        let Lane { mut reader, mut writer, .. } = near;
        let (answer, answers) = mpsc::channel();
        thread::scope(|scope| {
            scope.spawn(|| for number in 0..PIECES {
                writer.write_all(&piece(number)).and_then(|()| writer.flush()).expect("taken");
            });
            scope.spawn(|| for number in 0..PIECES {
                let mut reply = [0];
                reader.read_exact(&mut reply).expect("a reply");
                assert_eq!(reply, [number as u8]);
            });
            scope.spawn(|| for reply in answers {
                far.writer.write_all(&[reply]).and_then(|()| far.writer.flush()).expect("taken");
            });
            for number in 0..PIECES {
                let mut found = piece(0);
                far.reader.read_exact(&mut found).expect("a piece");
                assert!(found == piece(number), "piece {number}");
                answer.send(number as u8).expect("heard");
                if number % 40 == 7 && number < PIECES / 2 {
                    lock(&connections).last().expect("one").shutdown();
                }
            }
            drop(answer);
        });
        assert_eq!(lock(&connections).len(), 6);
    }

    #[test]
    fn one_that_is_not_renewed_is_over_for_both_halves() {
        let (mut near, _far, connections) = ends(0);
        lock(&connections)[0].shutdown();
        thread::scope(|scope| {
            scope.spawn(|| near.reader.read(&mut [0]).expect_err("it is lost"));
            near.writer.write_all(b"x").and_then(|()| near.writer.flush()).expect_err("it is lost");
        });
        assert!(near.control.is_over());
    }

    #[test]
    fn one_that_was_shut_down_is_not_renewed() {
        let (mut near, _far, connections) = ends(1);
        near.control.shutdown();
        near.reader.read(&mut [0]).expect_err("it is closed");
        assert_eq!(lock(&connections).len(), 1);
    }

    #[test]
    fn a_peer_gets_nothing_that_is_forgotten_or_never_was() {
        let mut kept = Kept::default();
        kept.add(&vec![1; KEPT_BYTES_MAX]);
        kept.add(b"abc");
        let count = kept.count;
        assert_eq!(kept.after(count - 4), Some(&b"\x01abc"[..]));
        assert_eq!(kept.after(3).map(<[u8]>::len), Some(KEPT_BYTES_MAX));
        for read in [0, 2, count + 1, u64::MAX] {
            assert_eq!(kept.after(read), None, "after {read}");
        }
    }
}
