//! Byte tunnel between a local unix socket and one at the peer, for device state.
//!
//! The tunnel has its own framing (u32 length, little endian, then bytes; 0 ends the direction), so
//! that one direction can end while the other continues on any kind of lane. For a peer that agreed
//! to it, a length may carry a flag. `PADDING` marks bytes before the first piece that the peer
//! discards; they take the connection through slow start, which costs several round trips. `PACKED`
//! means that the plain length (u32) follows, then the piece as part of one zstd stream.

use std::fs;
use std::io::{self, ErrorKind, Read, Write};
use std::net::Shutdown;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use novacron_delta::{StreamDecoder, StreamEncoder};
use novacron_transport::{Lane, LaneReader, LaneWriter};

use crate::failure::{Failure, FailureCode};

/// Longest piece: QEMU writes 32 KiB buffers.
const PIECE_BYTES_MAX: usize = 256 * 1024;
const PADDING: u32 = 1 << 31;
const PACKED: u32 = 1 << 30;
/// What a new connection may send before the first answer; each flight after it twice as much.
const FIRST_FLIGHT_BYTES: usize = 14 * 1024;
/// QEMU's state of a small machine, firmware included, has not much more.
const LAST_FLIGHT_BYTES: usize = 512 * 1024;
/// On a shorter path, slow start is too brief to matter.
pub(crate) const LONG_PATH_MIN: Duration = Duration::from_millis(2);
/// A flight that takes more round trips fills the path: it is open.
const FULL_ROUND_TRIPS: f64 = 2.5;
/// How often a waiting tunnel checks whether its session has ended, or a warm-up is requested.
const POLL_EVERY: Duration = Duration::from_millis(20);

/// Byte counters of a tunnel.
#[derive(Default)]
pub(crate) struct TunnelStats {
    bytes: AtomicU64,
}

impl TunnelStats {
    pub(crate) fn add(&self, bytes: usize) {
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }
}

/// A listening unix socket. Dropping it removes its path, unless the VM's next session has already
/// bound its own socket there.
pub(crate) struct SocketListener {
    listener: UnixListener,
    path: PathBuf,
    /// Device and inode of our socket.
    made: Option<(u64, u64)>,
}

fn inode_at(path: &Path) -> Option<(u64, u64)> {
    fs::symlink_metadata(path).ok().map(|seen| (seen.dev(), seen.ino()))
}

/// Makes a unix socket that only `uid` (or this process) may connect to.
pub(crate) fn listen(path: &Path, uid: Option<u32>) -> Result<SocketListener, Failure> {
    let failed = |what: &str, error: io::Error| {
        Failure::new(FailureCode::InputInvalid, format!("{what} {}: {error}", path.display()))
    };
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            return Err(failed("removing the old socket", error));
        }
        _ => {}
    }
    let listener = UnixListener::bind(path).map_err(|error| failed("making the socket", error))?;
    listener.set_nonblocking(true).map_err(|error| failed("setting up the socket", error))?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o600))
        .map_err(|error| failed("protecting the socket", error))?;
    if let Some(uid) = uid {
        std::os::unix::fs::chown(path, Some(uid), None)
            .map_err(|error| failed("changing the socket's owner", error))?;
    }
    Ok(SocketListener { listener, path: path.to_owned(), made: inode_at(path) })
}

impl SocketListener {
    /// Waits for a client; returns `None` once `ended` returns true.
    pub(crate) fn accept(&self, ended: impl Fn() -> bool) -> Option<UnixStream> {
        while !ended() {
            if !self.readable(POLL_EVERY) {
                continue;
            }
            if let Ok((client, _)) = self.listener.accept()
                && client.set_nonblocking(false).is_ok()
            {
                return Some(client);
            }
        }
        None
    }

    fn readable(&self, timeout: Duration) -> bool {
        let mut poll =
            libc::pollfd { fd: self.listener.as_raw_fd(), events: libc::POLLIN, revents: 0 };
        // SAFETY: one pollfd that lives across the call.
        unsafe { libc::poll(&raw mut poll, 1, timeout.as_millis() as i32) > 0 }
    }
}

impl Drop for SocketListener {
    fn drop(&mut self) {
        if self.made.is_some() && inode_at(&self.path) == self.made {
            // It may be gone already, together with its directory.
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Connects to a unix socket that may not be there yet.
pub(crate) fn connect_with_retries(
    path: &Path,
    timeout: Duration,
    ended: impl Fn() -> bool,
) -> Result<UnixStream, Failure> {
    let began = Instant::now();
    loop {
        let error = match UnixStream::connect(path) {
            Ok(stream) => return Ok(stream),
            Err(error) => error,
        };
        if ended() || began.elapsed() > timeout {
            let detail = format!("connecting to {}: {error}", path.display());
            return Err(Failure::new(FailureCode::EngineFailed, detail));
        }
        thread::sleep(Duration::from_millis(10));
    }
}

/// Sends padding until the connection's window fits the device state or the path's capacity. It
/// must be the first data sent. Returns true if the path is long.
pub(crate) fn warm_up(lane: &mut Lane) -> Result<bool, Failure> {
    let control = lane.control.clone();
    let path = control.path().unwrap_or_default();
    if path.shortest_round_trip < LONG_PATH_MIN {
        return Ok(false);
    }
    let full = path.shortest_round_trip.mul_f64(FULL_ROUND_TRIPS);
    let mut bytes = FIRST_FLIGHT_BYTES;
    while bytes <= LAST_FLIGHT_BYTES {
        let arrived = || control.path().map_or(u64::MAX, |path| path.arrived_bytes);
        let (began, goal) = (Instant::now(), arrived().saturating_add(bytes as u64));
        send_padding(lane, bytes)?;
        while arrived() < goal {
            if began.elapsed() > full {
                return Ok(true);
            }
            thread::sleep(Duration::from_millis(1));
        }
        bytes *= 2;
    }
    Ok(true)
}

fn read_length(reader: &mut LaneReader) -> Result<u32, Failure> {
    let mut length = [0; 4];
    reader.read_exact(&mut length)?;
    Ok(u32::from_le_bytes(length))
}

fn send_padding(lane: &mut Lane, bytes: usize) -> Result<(), Failure> {
    let mut piece = vec![0; 4 + bytes];
    piece[..4].copy_from_slice(&(PADDING | bytes as u32).to_le_bytes());
    lane.writer.write_all(&piece)?;
    lane.writer.flush()?;
    Ok(())
}

/// Waits for the first piece, discarding padding, and returns its length without reading it.
pub(crate) fn first_length(lane: &mut Lane) -> Result<u32, Failure> {
    let mut dropped = [0; 4096];
    loop {
        let length = read_length(&mut lane.reader)?;
        if length & PADDING == 0 {
            return Ok(length);
        }
        let mut left = (length & !PADDING) as usize;
        while left > 0 {
            let count = left.min(dropped.len());
            lane.reader.read_exact(&mut dropped[..count])?;
            left -= count;
        }
    }
}

/// Settings of one end of a tunnel.
#[derive(Default)]
pub(crate) struct Ways {
    /// The length of the first piece from the peer, where it was read before.
    pub(crate) first: Option<u32>,
    /// Compress pieces sent to the peer.
    pub(crate) packs: bool,
}

/// Relays both directions of a client here until both have ended.
pub(crate) fn relay(
    local: UnixStream,
    lane: Lane,
    stats: &TunnelStats,
    Ways { first, packs }: Ways,
) -> Result<(), Failure> {
    let lost = |error: io::Error| Failure::new(FailureCode::EngineFailed, error.to_string());
    let mut outward = local.try_clone().map_err(lost)?;
    let mut inward = local;
    let Lane { reader, mut writer, control } = lane;
    thread::scope(|scope| {
        let control = &control;
        let down = scope.spawn(move || {
            let ended = pump_in(reader, &mut inward, stats, first);
            if ended.is_err() {
                // Both ways: the other thread must not wait for a socket that nobody serves.
                let _ = inward.shutdown(Shutdown::Both);
                control.shutdown();
            }
            ended
        });
        let packer = if packs { StreamEncoder::new() } else { None };
        let up = pump_out(&mut outward, &mut writer, stats, packer);
        if up.is_err() {
            let _ = outward.shutdown(Shutdown::Both);
            control.shutdown();
        }
        let down = down.join().unwrap_or_else(|_| {
            Err(Failure::new(FailureCode::Internal, "a tunnel thread panicked"))
        });
        up.and(down)?;
        // Both directions have ended in their own framing; a goodbye that fails changes nothing.
        let _ = writer.finish();
        Ok(())
    })
}

/// From the socket to the lane, until the socket ends.
fn pump_out(
    socket: &mut UnixStream,
    writer: &mut LaneWriter,
    stats: &TunnelStats,
    mut packer: Option<StreamEncoder>,
) -> Result<(), Failure> {
    let mut buffer = vec![0; 4 + PIECE_BYTES_MAX];
    let mut packed = Vec::new();
    loop {
        let count = match socket.read(&mut buffer[4..]) {
            Ok(count) => count,
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            // A VMM that dies resets its socket: the peer learns that no more comes.
            Err(_) => 0,
        };
        buffer[..4].copy_from_slice(&(count as u32).to_le_bytes());
        if let Some(packer) = packer.as_mut().filter(|_| count > 0) {
            packed.clear();
            packed.extend_from_slice(&[0; 4]);
            packed.extend_from_slice(&buffer[..4]);
            packer.encode(&buffer[4..4 + count], &mut packed)
                .ok_or_else(|| Failure::new(FailureCode::EngineFailed, "no memory to pack with"))?;
            let length = PACKED | (packed.len() - 8) as u32;
            packed[..4].copy_from_slice(&length.to_le_bytes());
            writer.write_all(&packed)?;
        } else {
            writer.write_all(&buffer[..4 + count])?;
        }
        writer.flush()?;
        stats.add(count);
        if count == 0 {
            return Ok(());
        }
    }
}

/// From the lane to the socket, until the peer's socket ended.
fn pump_in(
    mut reader: LaneReader,
    socket: &mut UnixStream,
    stats: &TunnelStats,
    mut first: Option<u32>,
) -> Result<(), Failure> {
    let refused = |why: &str| Failure::new(FailureCode::LinkRefused, why);
    let mut buffer = vec![0; PIECE_BYTES_MAX];
    let (mut packed, mut unpacker) = (Vec::new(), None);
    loop {
        let said = match first.take() {
            Some(known) => known,
            None => read_length(&mut reader)?,
        };
        let is_packed = said & PACKED != 0;
        let length = if is_packed { read_length(&mut reader)? } else { said } as usize;
        if length > PIECE_BYTES_MAX {
            return Err(refused("a tunnel piece is too long"));
        }
        if length == 0 {
            // The VMM may have closed its side already.
            let _ = socket.shutdown(Shutdown::Write);
            return Ok(());
        }
        if is_packed {
            let packed_length = (said & !PACKED) as usize;
            if packed_length > 2 * PIECE_BYTES_MAX {
                return Err(refused("a packed tunnel piece is too long"));
            }
            packed.resize(packed_length, 0);
            reader.read_exact(&mut packed)?;
            if unpacker.is_none() {
                unpacker = StreamDecoder::new();
            }
            let unpacker = unpacker.as_mut().ok_or_else(|| refused("no memory to unpack with"))?;
            unpacker.decode(&packed, &mut buffer[..length])
                .map_err(|error| refused(&format!("a tunnel piece: {error}")))?;
        } else {
            reader.read_exact(&mut buffer[..length])?;
        }
        stats.add(length);
        socket.write_all(&buffer[..length]).map_err(|error| {
            let detail = format!("the VMM refused tunnel bytes: {error}");
            Failure::new(FailureCode::EngineFailed, detail)
        })?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use novacron_transport::memory::lane_pair;

    #[test]
    fn filler_before_the_first_piece_is_dropped() {
        let (mut near, mut far) = lane_pair();
        for bytes in [1, 4096, FIRST_FLIGHT_BYTES] {
            send_padding(&mut near, bytes).expect("sent");
        }
        near.writer.write_all(&5_u32.to_le_bytes()).expect("sent");
        assert_eq!(first_length(&mut far).expect("a piece"), 5);
        // Of a path that nobody knows to be long nothing is filled.
        let before = near.control.wire_bytes_sent();
        assert!(!warm_up(&mut near).expect("nothing to do"));
        assert_eq!(near.control.wire_bytes_sent(), before);
    }

    #[test]
    fn packed_pieces_come_out_as_they_went_in() {
        let state: Vec<u8> = (0..700_000_u32).map(|at| (at / 700) as u8).collect();
        for packs in [false, true] {
            let (near, mut far) = lane_pair();
            let control = near.control.clone();
            let (mut vmm, source) = UnixStream::pair().expect("a pair");
            let (target, mut other_vmm) = UnixStream::pair().expect("a pair");
            let (sent, received) = (TunnelStats::default(), TunnelStats::default());
            let arrived = thread::scope(|scope| {
                scope.spawn(|| {
                    relay(source, near, &sent, Ways { packs, ..Ways::default() }).expect("sent");
                });
                scope.spawn(|| {
                    let first = Some(first_length(&mut far).expect("a piece"));
                    relay(target, far, &received, Ways { first, ..Ways::default() }).expect("in");
                });
                scope.spawn(|| {
                    vmm.write_all(&state).expect("taken");
                    vmm.shutdown(Shutdown::Write).expect("ended");
                });
                let mut arrived = Vec::new();
                other_vmm.read_to_end(&mut arrived).expect("whole");
                other_vmm.shutdown(Shutdown::Write).expect("ended");
                arrived
            });
            assert!(arrived == state);
            assert_eq!((sent.bytes(), received.bytes()), (700_000, 700_000));
            assert_eq!(control.wire_bytes_sent() < 100_000, packs);
        }
    }
}
