//! The kernel's statistics of a TCP connection (`TCP_INFO`).

use super::congestion::LONG_PATH_MIN;
use std::io;
use std::mem::size_of;
use std::os::fd::RawFd;
use std::time::Duration;

/// A path on which packets wait this long is full.
const QUEUED_MIN: Duration = Duration::from_millis(5);

/// One sample of a connection's statistics.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TcpStats {
    /// Shortest round trip so far: the path without queueing.
    pub(super) round_trip: Duration,
    /// Recent round trip, including queueing.
    pub(super) smooth_round_trip: Duration,
    /// Bytes that the peer has acknowledged.
    pub(super) arrived_bytes: u64,
    pub(super) packets: u32,
    pub(super) packets_again: u32,
    /// Bytes that were never sent yet.
    pub(super) unsent_bytes: u32,
    /// Since the connection began, in steps of the kernel's clock (4 ms on most): how long
    /// something was to be sent, or on its way.
    pub(super) busy: Duration,
    /// Part of it: how long sending has stood because the peer took nothing.
    peer_was_full: Duration,
}

/// Time during which only the peer blocked sending. The kernel blames the peer whenever a whole
/// window is in flight, even if a long path or a queue is the cause.
#[derive(Debug, Default)]
pub(super) struct PeerTime {
    blamed: Duration,
    guilty: Duration,
}

impl PeerTime {
    /// Adds a sample; returns the total since the connection began.
    pub(super) fn after(&mut self, found: &TcpStats) -> Duration {
        let since = found.peer_was_full.saturating_sub(self.blamed);
        let queued = found.smooth_round_trip.saturating_sub(found.round_trip);
        self.blamed += since;
        if found.round_trip < LONG_PATH_MIN && queued < QUEUED_MIN {
            self.guilty += since;
        }
        self.guilty
    }
}

impl TcpStats {
    pub(super) fn of(socket: RawFd) -> io::Result<Self> {
        // SAFETY: the structure is plain numbers, for which zeros are valid. An older kernel fills
        // less of it.
        let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
        let mut length = size_of::<libc::tcp_info>() as libc::socklen_t;
        // SAFETY: both pointers are valid for the call, and `length` is the size of `info`.
        let done = unsafe {
            libc::getsockopt(
                socket, libc::IPPROTO_TCP, libc::TCP_INFO, (&raw mut info).cast(), &raw mut length,
            )
        };
        if done != 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(Self {
            round_trip: Duration::from_micros(u64::from(info.tcpi_min_rtt)),
            smooth_round_trip: Duration::from_micros(u64::from(info.tcpi_rtt)),
            arrived_bytes: info.tcpi_bytes_acked,
            packets: info.tcpi_data_segs_out,
            packets_again: info.tcpi_total_retrans,
            unsent_bytes: info.tcpi_notsent_bytes,
            busy: Duration::from_micros(info.tcpi_busy_time),
            peer_was_full: Duration::from_micros(info.tcpi_rwnd_limited),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::AsRawFd;

    #[test]
    fn the_peer_is_not_blamed_for_a_queue() {
        let mut time = PeerTime::default();
        for (queued_ms, blamed_ms, expected_ms) in [(0, 10, 10), (40, 50, 10), (1, 60, 20)] {
            let found = TcpStats {
                smooth_round_trip: Duration::from_millis(queued_ms),
                peer_was_full: Duration::from_millis(blamed_ms),
                ..TcpStats::default()
            };
            assert_eq!(time.after(&found), Duration::from_millis(expected_ms));
        }
    }

    #[test]
    fn a_peer_that_takes_nothing_is_told_from_a_link() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a listener");
        let mut near = TcpStream::connect(listener.local_addr().expect("bound")).expect("up");
        let (_far, _) = listener.accept().expect("accepted");
        let before = TcpStats::of(near.as_raw_fd()).expect("figures");
        assert!(before.round_trip > Duration::ZERO, "{before:?}");
        assert_eq!(before.peer_was_full, Duration::ZERO);
        near.set_nonblocking(true).expect("set");
        let bytes = vec![7; 1 << 20];
        while near.write(&bytes).is_ok() {}
        let mut after = before;
        for _ in 0..1000 {
            after = TcpStats::of(near.as_raw_fd()).expect("figures");
            if after.peer_was_full > Duration::from_millis(20) {
                return;
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        panic!("the kernel does not say so: {after:?}");
    }
}
