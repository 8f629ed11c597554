//! The relay's target end: connects to the socket on which the target QEMU listens.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use novacron_transport::tls::{Acceptor, AcceptorOptions};
use novacron_transport::{Incoming, Lane, LaneError, LaneReader, LaneWriter, LinkError, Listener};

use crate::arguments::{Arguments, TargetOptions};
use crate::channels::{AHEAD, BACK_BYTES_MAX, Channel, Channels, END_OF_ANSWERS, TAKEN};
use crate::report::{Report, follow};
use crate::{CHANNELS_MAX, Decoder, NO_MEMORY_TO_DECODE, decode_channel};

const POLL_EVERY: Duration = Duration::from_secs(1);
/// QEMU listens a moment after it was told to.
const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_EVERY: Duration = Duration::from_millis(20);

pub(crate) fn run(arguments: &Arguments, options: &TargetOptions) -> Result<(), String> {
    let credentials = arguments.credentials()?;
    let acceptor = Acceptor::bind(options.listen, &credentials, AcceptorOptions::default())
        .map_err(|error| format!("{}: {error}", options.listen))?;
    let channels = Arc::new(Channels::default());
    let report = Report::new(arguments.json);
    report.ready(&format!("{} may connect to {}", options.from.name(), acceptor.address()));
    let (numbered, lanes) = mpsc::channel();
    let (accepting, options) = (Arc::clone(&channels), options.clone());
    thread::spawn(move || accept(&accepting, &acceptor, &options, &numbered));
    let (beginning, path) = (Arc::clone(&channels), arguments.socket.clone());
    thread::spawn(move || begin_in_order(&beginning, &path, &lanes));
    follow(&report, &channels, None)
}

/// Passes the source's lanes on, each once the number of its channel is known.
fn accept(
    channels: &Channels,
    acceptor: &Acceptor,
    options: &TargetOptions,
    numbered: &Sender<(usize, Lane)>,
) {
    let mut ahead: Option<JoinHandle<()>> = None;
    loop {
        let incoming = match acceptor.accept(POLL_EVERY) {
            Ok(incoming) => incoming,
            Err(LinkError::Deadline) => {
                for refusal in acceptor.take_refusals() {
                    eprintln!("refused {}: {}", refusal.from, refusal.reason);
                }
                continue;
            }
            Err(error) => return channels.fail(error.to_string()),
        };
        let Incoming { mut lane, identity, hello } = incoming;
        match hello[..] {
            [AHEAD] if identity == options.from => {
                // One waits at most; the source of another opens its lane when it needs it.
                if ahead.as_ref().is_some_and(|waiting| !waiting.is_finished()) {
                    lane.control.shutdown();
                    continue;
                }
                let (numbered, mut number) = (numbered.clone(), [0]);
                ahead = Some(thread::spawn(move || {
                    // That it ends unused is no failure: no migration has begun.
                    if lane.reader.read_exact(&mut number).is_ok() {
                        drop(numbered.send((number[0].into(), lane)));
                    }
                }));
            }
            [number] if identity == options.from => drop(numbered.send((number.into(), lane))),
            _ => {
                eprintln!("refused {identity}: it is not expected");
                lane.control.shutdown();
            }
        }
    }
}

/// QEMU tells its channels apart by the order in which they come, so that is the source's.
fn begin_in_order(channels: &Arc<Channels>, path: &Path, lanes: &Receiver<(usize, Lane)>) {
    let (mut early, mut next) = (BTreeMap::new(), 0);
    for (number, lane) in lanes {
        if (next..CHANNELS_MAX).contains(&number) {
            early.insert(number, lane);
        } else {
            eprintln!("refused channel {number}: a migration is under way");
            lane.control.shutdown();
        }
        while let Some(lane) = early.remove(&next) {
            next += 1;
            if let Some(number) = channels.begin() {
                begin(channels, number, path, lane);
            }
        }
    }
}

fn begin(channels: &Arc<Channels>, number: usize, path: &Path, lane: Lane) {
    let socket = match connect(path) {
        Ok(socket) => socket,
        Err(why) => return channels.end(number, Err(why)),
    };
    let channels = Arc::clone(channels);
    thread::spawn(move || {
        let ended = lead(&channels, number, &socket, lane);
        channels.end(number, ended);
    });
}

fn connect(path: &Path) -> Result<UnixStream, String> {
    let until = Instant::now() + TIMEOUT;
    loop {
        match UnixStream::connect(path) {
            Ok(socket) => return Ok(socket),
            Err(_) if Instant::now() < until => thread::sleep(RETRY_EVERY),
            Err(error) => return Err(format!("QEMU at {}: {error}", path.display())),
        }
    }
}

/// Carries one channel until both QEMUs have ended it.
fn lead(channels: &Channels, number: usize, socket: &UnixStream, lane: Lane) -> Result<(), String> {
    let Lane { reader, writer, control } = lane;
    channels.join(socket, &control)?;
    let writer = Mutex::new(writer);
    thread::scope(|scope| {
        let back = scope.spawn(|| outward(socket, &writer));
        let there = inward(channels, number, reader, socket, &writer);
        if let Err(why) = &there {
            // The other thread must not wait for what never comes.
            channels.fail(format!("channel {number}: {why}"));
        }
        let back = back.join().unwrap_or_else(|_| Err("a thread panicked".to_owned()));
        there.and(back)
    })?;
    let mut writer = writer.into_inner().unwrap_or_else(PoisonError::into_inner);
    // Everything has arrived; a goodbye that fails changes nothing.
    let _ = writer.finish();
    Ok(())
}

/// What the source's QEMU sends, until it ends.
fn inward(
    channels: &Channels,
    number: usize,
    mut lane: LaneReader,
    mut socket: &UnixStream,
    answers: &Mutex<LaneWriter>,
) -> Result<(), String> {
    let mut decoder = Decoder::new().ok_or(NO_MEMORY_TO_DECODE)?;
    decode_channel(&mut decoder, &mut lane, |stretch, stats| {
        socket.write_all(stretch).map_err(|error| format!("QEMU stopped reading: {error}"))?;
        channels.update(number, Channel { stats, lost: None });
        send_answer(answers, TAKEN, &[]).map_err(|error| error.to_string())
    })?;
    // QEMU may have closed it.
    let _ = socket.shutdown(Shutdown::Write);
    Ok(())
}

/// What the target's QEMU answers, until it ends.
fn outward(mut socket: &UnixStream, answers: &Mutex<LaneWriter>) -> Result<(), String> {
    let mut bytes = vec![0; BACK_BYTES_MAX];
    loop {
        let count = match socket.read(&mut bytes) {
            Ok(count) => count,
            Err(error) if error.kind() == std::io::ErrorKind::Interrupted => continue,
            Err(_) => 0,
        };
        let word = if count == 0 { END_OF_ANSWERS } else { count as u32 };
        send_answer(answers, word, &bytes[..count]).map_err(|error| error.to_string())?;
        if count == 0 {
            return Ok(());
        }
    }
}

fn send_answer(answers: &Mutex<LaneWriter>, word: u32, bytes: &[u8]) -> Result<(), LaneError> {
    let mut lane = answers.lock().unwrap_or_else(PoisonError::into_inner);
    lane.write_all(&word.to_le_bytes())?;
    lane.write_all(bytes)?;
    lane.flush()
}
