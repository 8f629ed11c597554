//! Tries one-sided writes between two hosts with cards, by the code that moves use:
//!
//! ```text
//! two_hosts target PROVIDER ADDRESS:PORT     on the host with that address, first
//! two_hosts source PROVIDER ADDRESS:PORT     on the other one
//! ```
//! Extents with holes between them are written, the later ones while the target's process is
//! stopped; then a window that was taken back has to refuse a write. Each end says what it found.
//! Keys go over plain TCP here: it is for a trusted network, and writes nothing but test data.

use std::env;
use std::error::Error;
use std::fs::File;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::process::Command;

use novacron_fabric::{Provider, Receiver, Window, Writer};

const EXTENT_BYTES: u64 = 256 << 10;
const EXTENTS: u64 = 32;
/// Each extent is followed by a hole as long.
const STRIDE: u64 = 2 * EXTENT_BYTES;
/// Stops the process that runs it, says so, and lets it go on when it is answered.
const STAND_STILL: &str = "kill -STOP $PPID
while grep -h ^State /proc/$PPID/task/*/status | grep -qv stopped; do :; done
echo; read answer; kill -CONT $PPID";

type Outcome<T> = Result<T, Box<dyn Error>>;

fn main() -> Outcome<()> {
    let words: Vec<String> = env::args().skip(1).collect();
    let [end, provider, address] = &words[..] else {
        return Err("usage: two_hosts source|target PROVIDER ADDRESS:PORT".into());
    };
    let provider = Provider::from_name(provider).ok_or("no such provider")?;
    let run = if end == "target" { target } else { source };
    run(provider, address.parse()?)
}

/// A memory file in which so many extents hold their own offsets, word by word.
fn memory(extents: u64) -> Outcome<File> {
    // SAFETY: the name ends with a zero; the descriptor that comes back is nobody else's.
    let file = unsafe { File::from_raw_fd(libc::memfd_create(c"guest".as_ptr(), 0)) };
    file.set_len(EXTENTS * STRIDE)?;
    for offset in (0..extents).map(|extent| extent * STRIDE) {
        let words = (offset..offset + EXTENT_BYTES).step_by(8);
        let bytes: Vec<u8> = words.flat_map(|word| (!word).to_le_bytes()).collect();
        file.write_all_at(&bytes, offset)?;
    }
    Ok(file)
}

/// Says whether a file is as it should be, and takes no memory for its holes.
fn judge(mut file: &File) -> Outcome<()> {
    let (mut found, mut expected) = (Vec::new(), Vec::new());
    file.read_to_end(&mut found)?;
    memory(EXTENTS)?.read_to_end(&mut expected)?;
    let wrong = found.iter().zip(&expected).filter(|(found, expected)| found != expected).count();
    println!("wrong_bytes {wrong}\nallocated_bytes {}", file.metadata()?.blocks() * 512);
    Ok(())
}

fn target(provider: Provider, address: SocketAddr) -> Outcome<()> {
    let (file, mut receiver) = (memory(0)?, Receiver::open(provider, Some(address.ip()))?);
    let (mut peer, _) = TcpListener::bind(address)?.accept()?;
    let name = receiver.address()?;
    peer.write_all(&[&[name.len() as u8], &name[..]].concat())?;
    let mut windows = Vec::new();
    for extent in 0..EXTENTS {
        let window = receiver.grant(file.as_fd(), extent * STRIDE, EXTENT_BYTES)?;
        peer.write_all([window.key, window.address].map(u64::to_le_bytes).as_flattened())?;
        windows.push(window);
    }
    peer.read_exact(&mut [0])?;
    let end = || peer.try_clone().map(OwnedFd::from);
    Command::new("sh").args(["-c", STAND_STILL]).stdin(end()?).stdout(end()?).status()?;
    for window in &windows {
        receiver.take_back(window);
    }
    peer.write_all(b"\n")?;
    peer.read_exact(&mut [0])?;
    judge(&file)
}

fn source(provider: Provider, address: SocketAddr) -> Outcome<()> {
    let (mut peer, mut length) = (TcpStream::connect(address)?, [0]);
    peer.read_exact(&mut length)?;
    let (mut name, mut granted) = (vec![0; length[0].into()], [[[0; 8]; 2]; EXTENTS as usize]);
    peer.read_exact(&mut name)?;
    peer.read_exact(granted.as_flattened_mut().as_flattened_mut())?;
    let (file, local) = (memory(EXTENTS)?, peer.local_addr()?.ip());
    // As a move has it: for reading only.
    let file = File::open(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
    let mut writer = Writer::open(provider, Some(local), &name, || true)?;
    let write = |writer: &mut Writer, from: u64, into: u64| {
        let [key, address] = granted[into as usize].map(u64::from_le_bytes);
        writer.write(file.as_fd(), from * STRIDE, &Window { key, address, length: EXTENT_BYTES })
    };
    // A connection is only made with a target that runs.
    for (state, extents) in [("running", 0..EXTENTS / 2), ("stopped", EXTENTS / 2..EXTENTS)] {
        let mut ticket = 0;
        for extent in extents {
            ticket = write(&mut writer, extent, extent)?;
        }
        writer.wait(ticket)?;
        println!("bytes_to_{state}_target {}", EXTENTS / 2 * EXTENT_BYTES);
        peer.write_all(b"\n")?;
        peer.read_exact(&mut [0])?;
    }
    let late = write(&mut writer, 1, 0).and_then(|ticket| writer.wait(ticket));
    println!("late_writes_refused {}", u8::from(late.is_err()));
    peer.write_all(b"\n")?;
    judge(&file)
}
