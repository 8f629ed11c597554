//! Adapts a QUIC stream to a lane for blocking threads.
//!
//! Bytes travel in pieces, each after its length (u16, big endian); a length of 0 is the orderly
//! close. The end of the stream cannot serve for that: a lane that is dropped or shut down must
//! deliver what was flushed, as a TCP socket does, and a reset stream does not.

use super::congestion::RateWindow;
use super::{BUFFER_BYTES_MAX, lock};
use crate::tls::LONG_PATH_MIN;
use crate::{Lane, LaneError, PathCounters, PathKind, ReadHalf, WireControl, WriteHalf};
use quinn::{Connection, ConnectionError, ReadError, RecvStream, SendStream, VarInt};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

const HEAD_BYTES: usize = 2;
/// With its head.
const PIECE_BYTES_MAX: usize = 64 * 1024;
/// How long a lane that is over goes on sending what was flushed.
const LINGER: Duration = Duration::from_secs(30);
/// The send buffer, in congestion windows: sending goes on while a packet is lost again and again.
const BUFFER_WINDOWS: u64 = 5;
const NO_REASON: VarInt = VarInt::from_u32(0);

/// Has to be called inside of the runtime.
pub(super) fn lane(connection: Connection, send: SendStream, receive: RecvStream) -> Lane {
    let (send, receive) = (Direction::new(send), Direction::new(receive));
    let stream = Arc::new(Stream { connection, send, receive, runtime: Handle::current() });
    let control = Arc::new(Control { stream: Arc::downgrade(&stream), ..Control::default() });
    let reader = Reader {
        stream: Arc::clone(&stream),
        control: Arc::clone(&control),
        deadline: None,
        place: Place::HEAD,
    };
    let writer = Writer {
        stream,
        control: Arc::clone(&control),
        deadline: None,
        piece: vec![0; HEAD_BYTES],
        waited: Duration::ZERO,
        is_closed: false,
    };
    Lane::new(Box::new(reader), Box::new(writer), control)
}

struct Unparker(Thread);

impl Wake for Unparker {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// One direction of the stream until it is shut down, and who has waited for it last.
struct Direction<Half>(Mutex<Option<(Half, Waker)>>);

impl<Half> Direction<Half> {
    fn new(half: Half) -> Self {
        Self(Mutex::new(Some((half, Waker::noop().clone()))))
    }

    /// Blocks until `poll` is ready; fails with `Closed` or `Deadline`.
    fn wait<T>(
        &self,
        deadline: Option<Instant>,
        mut poll: impl FnMut(&mut Half, &mut Context<'_>) -> Poll<T>,
    ) -> Result<T, LaneError> {
        let waker = Waker::from(Arc::new(Unparker(thread::current())));
        loop {
            let mut open = lock(&self.0);
            let (half, waiting) = open.as_mut().ok_or(LaneError::Closed)?;
            if let Poll::Ready(outcome) = poll(half, &mut Context::from_waker(&waker)) {
                return Ok(outcome);
            }
            waiting.clone_from(&waker);
            drop(open);
            match deadline.map(|deadline| deadline.saturating_duration_since(Instant::now())) {
                None => thread::park(),
                Some(Duration::ZERO) => return Err(LaneError::Deadline),
                Some(left) => thread::park_timeout(left),
            }
        }
    }

    fn close(&self) -> Option<Half> {
        let (half, waiting) = lock(&self.0).take()?;
        waiting.wake();
        Some(half)
    }
}

/// Shared by the halves of a lane; shut down when both are gone.
struct Stream {
    connection: Connection,
    send: Direction<SendStream>,
    receive: Direction<RecvStream>,
    runtime: Handle,
}

impl Stream {
    fn shutdown(&self) {
        // Dropping it tells the peer to stop sending.
        drop(self.receive.close());
        let Some(mut send) = self.send.close() else { return };
        // It may be finished already.
        let _ = send.finish();
        let connection = self.connection.clone();
        self.runtime.spawn(async move {
            // Closing throws away what has not arrived.
            let _ = tokio::time::timeout(LINGER, send.stopped()).await;
            connection.close(NO_REASON, b"");
        });
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.shutdown();
    }
}

/// A reader's position among the pieces.
#[derive(Clone, Copy)]
enum Place {
    Head { bytes: [u8; HEAD_BYTES], filled: usize },
    Piece { left: usize },
    Goodbye,
}

impl Place {
    const HEAD: Self = Self::Head { bytes: [0; HEAD_BYTES], filled: 0 };
}

struct Reader {
    stream: Arc<Stream>,
    control: Arc<Control>,
    deadline: Option<Instant>,
    place: Place,
}

impl Reader {
    /// At least one byte of the stream.
    fn receive(&self, buffer: &mut [u8]) -> Result<usize, LaneError> {
        match self.stream.receive.wait(self.deadline, |half, cx| half.poll_read(cx, buffer))? {
            Ok(0)
            | Err(
                ReadError::Reset(_)
                | ReadError::ConnectionLost(ConnectionError::ApplicationClosed(_)),
            ) => Err(LaneError::Truncated),
            Ok(count) => {
                self.control.received_bytes.fetch_add(count as u64, Ordering::Relaxed);
                Ok(count)
            }
            Err(ReadError::ConnectionLost(cause)) => Err(LaneError::Io(cause.into())),
            Err(cause) => Err(LaneError::Io(cause.into())),
        }
    }
}

impl ReadHalf for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, LaneError> {
        while !buffer.is_empty() {
            self.place = match self.place {
                Place::Goodbye => break,
                Place::Head { bytes, filled: HEAD_BYTES } => match u16::from_be_bytes(bytes) {
                    0 => Place::Goodbye,
                    length => Place::Piece { left: length.into() },
                },
                Place::Head { mut bytes, filled } => {
                    let filled = filled + self.receive(&mut bytes[filled..])?;
                    Place::Head { bytes, filled }
                }
                Place::Piece { left: 0 } => Place::HEAD,
                Place::Piece { left } => {
                    let wanted = left.min(buffer.len());
                    let count = self.receive(&mut buffer[..wanted])?;
                    self.place = Place::Piece { left: left - count };
                    return Ok(count);
                }
            };
        }
        Ok(0)
    }

    fn set_deadline(&mut self, deadline: Option<Instant>) {
        self.deadline = deadline;
    }
}

struct Writer {
    stream: Arc<Stream>,
    control: Arc<Control>,
    deadline: Option<Instant>,
    /// Room for the head, and what was gathered behind it.
    piece: Vec<u8>,
    waited: Duration,
    /// Finished, or failed with part of a piece sent.
    is_closed: bool,
}

impl Writer {
    fn check_open(&self) -> Result<(), LaneError> {
        if self.is_closed { Err(LaneError::Closed) } else { Ok(()) }
    }

    fn send_piece(&mut self) -> Result<(), LaneError> {
        let length = (self.piece.len() - HEAD_BYTES) as u16;
        self.piece[..HEAD_BYTES].copy_from_slice(&length.to_be_bytes());
        let began = Instant::now();
        let sent = self.send(&self.piece);
        self.waited += began.elapsed();
        self.piece.truncate(HEAD_BYTES);
        self.is_closed = sent.is_err();
        sent
    }

    fn send(&self, mut bytes: &[u8]) -> Result<(), LaneError> {
        let Stream { connection, send, .. } = &*self.stream;
        // As the kernel does for TCP: a fixed buffer would hold many seconds of a thin link.
        let buffer_bytes = connection.stats().path.cwnd * BUFFER_WINDOWS;
        connection.set_send_window(buffer_bytes.min(BUFFER_BYTES_MAX.into()));
        while !bytes.is_empty() {
            let count = send
                .wait(self.deadline, |half, cx| Pin::new(half).poll_write(cx, bytes))?
                .map_err(|cause| LaneError::Io(cause.into()))?;
            self.control.sent_bytes.fetch_add(count as u64, Ordering::Relaxed);
            bytes = &bytes[count..];
        }
        Ok(())
    }
}

impl WriteHalf for Writer {
    fn write_all(&mut self, mut bytes: &[u8]) -> Result<(), LaneError> {
        self.check_open()?;
        while let Some((part, rest)) = bytes.split_at_checked(PIECE_BYTES_MAX - self.piece.len()) {
            self.piece.extend_from_slice(part);
            self.send_piece()?;
            bytes = rest;
        }
        self.piece.extend_from_slice(bytes);
        Ok(())
    }

    fn flush(&mut self) -> Result<(), LaneError> {
        self.check_open()?;
        if self.piece.len() > HEAD_BYTES { self.send_piece() } else { Ok(()) }
    }

    fn finish(&mut self) -> Result<(), LaneError> {
        self.flush()?;
        self.send_piece()?;
        self.is_closed = true;
        Ok(())
    }

    fn set_deadline(&mut self, deadline: Option<Instant>) {
        self.deadline = deadline;
    }

    fn waited(&self) -> Duration {
        self.waited
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        if let Some((send, _)) = &mut *lock(&self.stream.send.0) {
            // A stream that has ended already is what we want.
            let _ = send.finish();
        }
    }
}

/// Counts bytes of the stream: as with TCP, without headers of packets and what is sent again.
#[derive(Default)]
struct Control {
    stream: Weak<Stream>,
    sent_bytes: AtomicU64,
    received_bytes: AtomicU64,
}

impl WireControl for Control {
    fn shutdown(&self) {
        if let Some(stream) = self.stream.upgrade() {
            stream.shutdown();
        }
    }

    fn wire_bytes_sent(&self) -> u64 {
        self.sent_bytes.load(Ordering::Relaxed)
    }

    fn wire_bytes_received(&self) -> u64 {
        self.received_bytes.load(Ordering::Relaxed)
    }

    fn path_kind(&self) -> PathKind {
        let is_long = self.path().is_some_and(|path| path.shortest_round_trip >= LONG_PATH_MIN);
        if is_long { PathKind::LongWithBbr } else { PathKind::Short }
    }

    fn path(&self) -> Option<PathCounters> {
        let connection = &self.stream.upgrade()?.connection;
        let path = connection.stats().path;
        let window = connection.congestion_state().into_any().downcast::<RateWindow>().ok()?;
        Some(PathCounters {
            round_trip: path.rtt,
            shortest_round_trip: path.min_rtt,
            arrived_bytes: window.delivered_bytes,
            packets: path.sent_packets as u32,
            packets_again: path.lost_packets as u32,
            is_behind: window.is_behind,
            ..PathCounters::default()
        })
    }

    fn is_over(&self) -> bool {
        self.stream.upgrade().is_none_or(|stream| {
            lock(&stream.send.0).is_none() || stream.connection.close_reason().is_some()
        })
    }
}
