//! The relay's source end: listens on the socket that the source QEMU migrates to.

use std::fs;
use std::io::{ErrorKind, Write};
use std::net::Shutdown;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use novacron_transport::tls::{Connector, SocketOptions};
use novacron_transport::{Lane, LaneReader, LaneWriter, Link};

use crate::Encoder;
use crate::arguments::{Arguments, SourceOptions};
use crate::channels::{AHEAD, BACK_BYTES_MAX, Channel, Channels, END_OF_ANSWERS, TAKEN, read_next};
use crate::pump::{NO_MEMORY_TO_ENCODE, encode_channel};
use crate::report::{Report, follow};
use crate::window::Window;

const OPEN_MAX: Duration = Duration::from_secs(10);
/// The target's relay may be started later than this one.
const OPEN_AHEAD_MAX: Duration = Duration::from_secs(2);

struct Source {
    connector: Connector,
    channels: Channels,
    window: Window,
}

pub(crate) fn run(arguments: &Arguments, options: &SourceOptions) -> Result<(), String> {
    let credentials = arguments.credentials()?;
    let connector =
        Connector::new(options.address, &credentials, &options.to, SocketOptions::default());
    let connector = connector.map_err(|error| error.to_string())?;
    let window = Window::new(options.bytes_per_second);
    let source = Arc::new(Source { connector, channels: Channels::default(), window });
    let listener = listen(&arguments.socket, options.user)
        .map_err(|error| format!("{}: {error}", arguments.socket.display()))?;
    // QEMU takes its connection here for one with the other QEMU, and so does libvirt: it asks the
    // target at once whether a post-copy goes on again. A handshake begun then comes too late.
    let ahead = source.connector.open(&[AHEAD], OPEN_AHEAD_MAX).ok();
    let accepting = Arc::clone(&source);
    thread::spawn(move || accept(&accepting, &listener, ahead));
    let report = Report::new(arguments.json);
    report.ready(&format!("QEMU may migrate to unix:{}", arguments.socket.display()));
    let ended = follow(&report, &source.channels, Some(&source.window));
    source.window.end();
    // Nobody may connect to a socket that no process serves.
    let _ = fs::remove_file(&arguments.socket);
    ended
}

fn listen(path: &Path, user: Option<u32>) -> std::io::Result<UnixListener> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o600))?;
    chown(path, user, None)?;
    Ok(listener)
}

fn accept(source: &Arc<Source>, listener: &UnixListener, mut ahead: Option<Lane>) {
    for socket in listener.incoming().flatten() {
        // QEMU takes a closed socket for a failed migration.
        let Some(number) = source.channels.begin() else { continue };
        let lane = ahead.take().and_then(|lane| dedicate(lane, number));
        let leading = Arc::clone(source);
        thread::spawn(move || {
            let ended = lead(&leading, number, &socket, lane);
            leading.channels.end(number, ended);
        });
    }
}

/// Gives a lane that was opened ahead its channel; `None` when it has not lasted until now.
fn dedicate(mut lane: Lane, number: usize) -> Option<Lane> {
    if lane.control.is_over() {
        return None;
    }
    lane.writer.write_all(&[number as u8]).and_then(|()| lane.writer.flush()).ok()?;
    Some(lane)
}

/// Carries one channel until QEMU has ended it.
fn lead(
    source: &Source,
    number: usize,
    socket: &UnixStream,
    lane: Option<Lane>,
) -> Result<(), String> {
    let lane = lane.map_or_else(|| source.connector.open(&[number as u8], OPEN_MAX), Ok);
    let Lane { reader, writer, control } = lane.map_err(|error| error.to_string())?;
    source.channels.join(socket, &control)?;
    thread::scope(|scope| {
        let back = scope.spawn(|| inward(source, number, reader, socket));
        let there = outward(source, number, socket, writer);
        if let Err(why) = &there {
            // The other thread must not wait for what never comes.
            source.channels.fail(format!("channel {number}: {why}"));
        }
        let back = back.join().unwrap_or_else(|_| Err("a thread panicked".to_owned()));
        there.and(back)
    })
}

/// What QEMU sends, until it ends.
fn outward(
    source: &Source,
    number: usize,
    socket: &UnixStream,
    mut lane: LaneWriter,
) -> Result<(), String> {
    let mut encoder = Encoder::new().ok_or(NO_MEMORY_TO_ENCODE)?;
    encode_channel(&mut encoder, socket, |frame, encoder| {
        if !source.window.enter(number, frame.len() as u64) {
            return Err("the migration has ended".to_owned());
        }
        let (stats, lost) = (encoder.stats(), encoder.lost());
        source.channels.update(number, Channel { stats, lost });
        lane.write_all(frame).and_then(|()| lane.flush()).map_err(|error| error.to_string())
    })?;
    lane.finish().map_err(|error| error.to_string())
}

/// What the target's QEMU answers, and what it has taken.
fn inward(
    source: &Source,
    number: usize,
    mut lane: LaneReader,
    mut socket: &UnixStream,
) -> Result<(), String> {
    let mut bytes = vec![0; BACK_BYTES_MAX];
    let mut word = [0; 4];
    while read_next(&mut lane, &mut word).map_err(|error| error.to_string())? {
        match u32::from_le_bytes(word) {
            TAKEN if source.window.taken(number) => {}
            END_OF_ANSWERS => {
                // QEMU may have closed it.
                let _ = socket.shutdown(Shutdown::Write);
            }
            count if (1..=BACK_BYTES_MAX as u32).contains(&count) => {
                let bytes = &mut bytes[..count as usize];
                lane.read_exact(bytes).map_err(|error| error.to_string())?;
                // QEMU closes its end when it has heard enough.
                let _ = socket.write_all(bytes);
            }
            _ => return Err("the target's relay broke the protocol".to_owned()),
        }
    }
    Ok(())
}
