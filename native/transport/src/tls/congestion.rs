//! Default choice of a connection's congestion control.
//!
//! Most systems ship with CUBIC, which treats every loss as congestion: at 100 ms and 0.1 % loss
//! one connection carries about 7 Mbit/s, whatever the link's capacity. BBR follows the delivery
//! rate and fills the link. Inside a datacenter a lane starts with the system's default, and tries
//! the other algorithm when the path is the bottleneck (`bundle/tuner.rs`).

use super::tcp_info::TcpStats;
use crate::PathKind;
use socket2::SockRef;
use std::net::TcpStream;
use std::os::fd::AsRawFd;
use std::time::Duration;

/// Paths from this round trip on are long: there CUBIC pays for loss with most of the link.
pub(crate) const LONG_PATH_MIN: Duration = Duration::from_millis(1);

/// The two that lanes choose between.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Control {
    Bbr,
    Cubic,
}

impl Control {
    fn name(self) -> &'static [u8] {
        match self {
            Self::Bbr => b"bbr",
            Self::Cubic => b"cubic",
        }
    }

    /// Returns `None` for any other algorithm, such as DCTCP, which an administrator chose on
    /// purpose.
    pub(super) fn of(stream: &TcpStream) -> Option<Self> {
        let name = SockRef::from(stream).tcp_congestion().ok()?;
        [Self::Bbr, Self::Cubic].into_iter().find(|control| name.starts_with(control.name()))
    }

    /// Also in the middle of a connection. A kernel that lacks it, or denies it, keeps what it has.
    pub(super) fn apply(self, stream: &TcpStream) {
        let _ = SockRef::from(stream).set_tcp_congestion(self.name());
    }
}

/// Takes BBR on a long path.
pub(super) fn choose(stream: &TcpStream) {
    let stats = TcpStats::of(stream.as_raw_fd());
    if stats.is_ok_and(|found| found.round_trip >= LONG_PATH_MIN) {
        Control::Bbr.apply(stream);
    }
}

/// Classifies the connection's path by how many connections are needed to fill it.
pub(super) fn path_kind(stream: &TcpStream) -> PathKind {
    let stats = TcpStats::of(stream.as_raw_fd());
    if !stats.is_ok_and(|found| found.round_trip >= LONG_PATH_MIN) {
        return PathKind::Short;
    }
    let has_bbr = Control::of(stream) == Some(Control::Bbr);
    if has_bbr { PathKind::LongWithBbr } else { PathKind::LongWithoutBbr }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    fn a_short_path_keeps_the_default() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a listener");
        let stream = TcpStream::connect(listener.local_addr().expect("bound")).expect("connected");
        let control = || SockRef::from(&stream).tcp_congestion().expect("its name");
        let before = control();
        let time = TcpStats::of(stream.as_raw_fd()).expect("measured").round_trip;
        assert!(time < LONG_PATH_MIN, "loopback took {time:?}");
        choose(&stream);
        assert_eq!(control(), before);
    }
}
