//! The TCP socket below a lane: options, waits with deadlines, byte counters and shutdown from any
//! thread.

use super::congestion::{self, Control, LONG_PATH_MIN};
use super::tcp_info::{PeerTime, TcpStats};
use crate::{LaneError, PathCounters, PathKind, lock};
use socket2::{Domain, Protocol, SockRef, Socket as RawSocket, TcpKeepalive, Type};
use std::io;
use std::net::{IpAddr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsRawFd, RawFd};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Settings of the TCP socket under each lane.
#[derive(Clone, Debug)]
pub struct SocketOptions {
    /// Fixed buffer sizes; `None` leaves them to the kernel, which grows them with the path.
    pub send_buffer_bytes: Option<usize>,
    pub receive_buffer_bytes: Option<usize>,
    /// Idle time before the first keepalive probe, and between probes.
    pub keepalive: Duration,
    /// Longest time that sent bytes may stay unacknowledged, or the peer's window shut, before the
    /// kernel gives the connection up; `None` means its default of about a quarter of an hour.
    pub user_timeout: Option<Duration>,
    /// Congestion control by name (bbr, cubic); `None` leaves it to the path (congestion.rs).
    pub congestion_control: Option<String>,
    /// Connections of each lane that is opened, 1 to 512; `None`: as many as carry more
    /// (bundle.rs).
    pub connections: Option<usize>,
}

/// Half-open connections are noticed by keep-alive after this and three lost answers.
const KEEPALIVE: Duration = Duration::from_secs(3);
const KEEPALIVE_RETRIES: u32 = 3;
/// A target that takes nothing for this long is lost, not slow: its disk time-outs are shorter.
const USER_TIMEOUT: Duration = Duration::from_secs(30);

impl Default for SocketOptions {
    fn default() -> Self {
        Self {
            send_buffer_bytes: None,
            receive_buffer_bytes: None,
            keepalive: KEEPALIVE,
            user_timeout: Some(USER_TIMEOUT),
            congestion_control: None,
            connections: None,
        }
    }
}

impl SocketOptions {
    /// Buffer sizes and congestion control belong before connect and listen: they set the window
    /// scale and are inherited by accepted sockets.
    fn apply_before(&self, socket: &SockRef<'_>) -> io::Result<()> {
        if let Some(bytes) = self.send_buffer_bytes {
            socket.set_send_buffer_size(bytes)?;
        }
        if let Some(bytes) = self.receive_buffer_bytes {
            socket.set_recv_buffer_size(bytes)?;
        }
        if let Some(name) = &self.congestion_control {
            socket.set_tcp_congestion(name.as_bytes())?;
        }
        Ok(())
    }

    pub(crate) fn apply(&self, stream: &TcpStream) -> io::Result<()> {
        let socket = SockRef::from(stream);
        stream.set_nodelay(true)?;
        let keepalive = TcpKeepalive::new()
            .with_time(self.keepalive)
            .with_interval(self.keepalive)
            .with_retries(KEEPALIVE_RETRIES);
        socket.set_tcp_keepalive(&keepalive)?;
        socket.set_tcp_user_timeout(self.user_timeout)
    }
}

/// Connects within the time-out, options set.
pub(crate) fn connect(
    address: SocketAddr,
    options: &SocketOptions,
    timeout: Duration,
) -> io::Result<TcpStream> {
    let socket = RawSocket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    options.apply_before(&SockRef::from(&socket))?;
    socket.connect_timeout(&address.into(), timeout)?;
    let stream = TcpStream::from(socket);
    options.apply(&stream)?;
    if options.congestion_control.is_none() {
        congestion::choose(&stream);
    }
    Ok(stream)
}

/// Connections that the kernel completes before we look at them.
const LISTEN_BACKLOG: i32 = 128;

pub(crate) fn listen(address: SocketAddr, options: &SocketOptions) -> io::Result<TcpListener> {
    let socket = RawSocket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    options.apply_before(&SockRef::from(&socket))?;
    socket.bind(&address.into())?;
    socket.listen(LISTEN_BACKLOG)?;
    let listener = TcpListener::from(socket);
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Counters and state of a lane that outlive its socket.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    pub(crate) sent_bytes: AtomicU64,
    pub(crate) received_bytes: AtomicU64,
    closed: AtomicBool,
}

/// A non-blocking TCP socket shared by the halves of a lane.
#[derive(Debug)]
pub(crate) struct Socket {
    stream: TcpStream,
    pub(crate) meter: Arc<Meter>,
    peer_time: Mutex<PeerTime>,
}

impl Socket {
    pub(crate) fn new(stream: TcpStream) -> io::Result<Self> {
        stream.set_nonblocking(true)?;
        Ok(Self { stream, meter: Arc::default(), peer_time: Mutex::default() })
    }

    pub(crate) fn fd(&self) -> RawFd {
        self.stream.as_raw_fd()
    }

    /// Takes what has arrived: `None` when nothing has, 0 at the end of the peer's bytes.
    pub(crate) fn receive(&self, buffer: &mut [u8]) -> Result<Option<usize>, LaneError> {
        let taken = SockRef::from(&self.stream).recv_with_flags(as_uninit(buffer), 0);
        match self.outcome(taken)? {
            Some(count) => {
                self.meter.received_bytes.fetch_add(count as u64, Ordering::Relaxed);
                Ok(Some(count))
            }
            None => Ok(None),
        }
    }

    /// Hands over as much as the kernel takes now; `None` when it takes nothing.
    pub(crate) fn send(&self, bytes: &[u8]) -> Result<Option<usize>, LaneError> {
        let given = SockRef::from(&self.stream).send_with_flags(bytes, libc::MSG_NOSIGNAL);
        match self.outcome(given)? {
            Some(count) => {
                self.meter.sent_bytes.fetch_add(count as u64, Ordering::Relaxed);
                Ok(Some(count))
            }
            None => Ok(None),
        }
    }

    /// Sends all of it, waiting for room until the deadline; adds how long to `waited`.
    pub(crate) fn send_all(
        &self,
        mut bytes: &[u8],
        deadline: Option<Instant>,
        waited: &mut Duration,
    ) -> Result<(), LaneError> {
        while !bytes.is_empty() {
            if let Some(count) = self.send(bytes)? {
                bytes = &bytes[count..];
            } else {
                let began = Instant::now();
                let ready = self.wait(libc::POLLOUT, deadline);
                *waited += began.elapsed();
                ready?;
            }
            // A peer that takes a few bytes now and then must not outwit the deadline.
            if !bytes.is_empty() && deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                return Err(LaneError::Deadline);
            }
        }
        Ok(())
    }

    fn outcome(&self, result: io::Result<usize>) -> Result<Option<usize>, LaneError> {
        match result {
            _ if self.is_closed() => Err(LaneError::Closed),
            Ok(count) => Ok(Some(count)),
            Err(e) if matches!(e.kind(), io::ErrorKind::WouldBlock) => Ok(None),
            Err(e) if matches!(e.kind(), io::ErrorKind::Interrupted) => Ok(None),
            Err(e) => Err(LaneError::Io(e)),
        }
    }

    /// Waits until the socket is ready for `events`, was shut down, or the deadline passed.
    pub(crate) fn wait(
        &self,
        events: libc::c_short,
        deadline: Option<Instant>,
    ) -> Result<(), LaneError> {
        loop {
            if self.is_closed() {
                return Err(LaneError::Closed);
            }
            let timeout_ms = match deadline {
                None => -1,
                Some(deadline) => millis_until(deadline).ok_or(LaneError::Deadline)?,
            };
            let mut entry = libc::pollfd { fd: self.fd(), events, revents: 0 };
            // SAFETY: one valid pollfd, whose descriptor this socket keeps open.
            match unsafe { libc::poll(&raw mut entry, 1, timeout_ms) } {
                0 => {}
                count if count > 0 => return Ok(()),
                _ => {
                    let cause = io::Error::last_os_error();
                    if cause.kind() != io::ErrorKind::Interrupted {
                        return Err(LaneError::Io(cause));
                    }
                }
            }
        }
    }

    /// See [`crate::lane::WriteHalf::link_was_busy`].
    pub(crate) fn link_was_busy(&self) -> Option<Duration> {
        let found = TcpStats::of(self.fd()).ok()?;
        Some(found.busy.saturating_sub(lock(&self.peer_time).after(&found)))
    }

    /// See [`crate::lane::WireControl::path`].
    pub(crate) fn path(&self) -> Option<PathCounters> {
        let found = TcpStats::of(self.fd()).ok()?;
        Some(PathCounters {
            round_trip: found.smooth_round_trip,
            shortest_round_trip: found.round_trip,
            arrived_bytes: found.arrived_bytes,
            packets: found.packets,
            packets_again: found.packets_again,
            is_behind: found.unsent_bytes > 0,
            unsent_bytes: found.unsent_bytes.into(),
            peer_was_full: lock(&self.peer_time).after(&found),
        })
    }

    /// Switches to BBR, unless the connection began on a long path and has already chosen.
    pub(crate) fn go_by_rate(&self) {
        if TcpStats::of(self.fd()).is_ok_and(|found| found.round_trip < LONG_PATH_MIN) {
            self.set_control(Control::Bbr);
        }
    }

    pub(super) fn control(&self) -> Option<Control> {
        Control::of(&self.stream)
    }

    pub(super) fn set_control(&self, control: Control) {
        control.apply(&self.stream);
    }

    pub(crate) fn local_address(&self) -> Option<IpAddr> {
        self.stream.local_addr().ok().map(|address| address.ip().to_canonical())
    }

    /// See [`crate::lane::WireControl::is_over`].
    pub(crate) fn is_over(&self) -> bool {
        let mut entry = libc::pollfd { fd: self.fd(), events: libc::POLLRDHUP, revents: 0 };
        // SAFETY: one valid pollfd, whose descriptor this socket keeps open.
        self.is_closed() || unsafe { libc::poll(&raw mut entry, 1, 0) } > 0
    }

    pub(crate) fn path_kind(&self) -> PathKind {
        congestion::path_kind(&self.stream)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.meter.closed.load(Ordering::SeqCst)
    }

    /// Ends both directions; threads in `wait` come back with `Closed`.
    pub(crate) fn shutdown(&self) {
        self.meter.closed.store(true, Ordering::SeqCst);
        // A socket that is not connected any more is what we want.
        let _ = self.stream.shutdown(Shutdown::Both);
    }

    /// Limits the unsent bytes in the kernel, which would otherwise queue seconds of data while
    /// other connections have room. 0 lifts the limit.
    pub(crate) fn limit_unsent(&self, bytes: u32) {
        // Without it everything arrives just so, only later.
        let _ = SockRef::from(&self.stream).set_tcp_notsent_lowat(bytes);
    }

    /// Cuts the connection like a broken link, without marking it as closed by this side.
    pub(crate) fn sever(&self, how: Shutdown) {
        let _ = self.stream.shutdown(how);
    }

    /// Shuts down the sending direction; sent data still arrives.
    pub(crate) fn end_sending(&self) {
        let _ = self.stream.shutdown(Shutdown::Write);
    }
}

/// Whole milliseconds until then, rounded up so that a poll never spins; `None` when it is over.
pub(crate) fn millis_until(deadline: Instant) -> Option<i32> {
    let left = deadline.checked_duration_since(Instant::now()).filter(|left| !left.is_zero())?;
    let millis = left.as_micros().div_ceil(1000);
    Some(i32::try_from(millis).unwrap_or(i32::MAX))
}

fn as_uninit(buffer: &mut [u8]) -> &mut [std::mem::MaybeUninit<u8>] {
    // SAFETY: same size and layout; recv only ever writes initialised bytes into it.
    unsafe { &mut *(std::ptr::from_mut(buffer) as *mut [std::mem::MaybeUninit<u8>]) }
}
