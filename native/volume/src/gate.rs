//! The volume gate process: accepts lanes from hosts and forwards them to the local NBD server.
//!
//! A raise is first made durable, then enforced. It is acknowledged once the server has answered
//! every write of a lower epoch, or the server that received it has died.

use crate::access::{Access, Admitted, Rule};
use crate::config::{GateConfig, Revoked, VolumeConfig, credentials};
use crate::epoch::{EpochFile, NotKept};
use crate::permit::Permit;
use crate::protocol::{Answer, Operation, Request, send_answer};
use novacron_disk::{GateError, GateOptions, NbdGate, Stream};
use novacron_transport::tls::{Acceptor, AcceptorOptions, Credentials};
use novacron_transport::{Incoming, Lane, LaneControl, LinkError, Listener, PeerIdentity};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// How long writes in flight may take before a raise is answered `failed`; it is asked again.
const DRAIN_MAX: Duration = Duration::from_secs(8);
/// How often the revocation list is read again.
const POLL_EVERY: Duration = Duration::from_secs(1);

struct Volume {
    config: VolumeConfig,
    epochs: EpochFile,
    /// Locked while the epoch is stored, so that no raise overtakes a permit that forbids it.
    access: Mutex<Access>,
    gate: NbdGate,
    /// NBD servers that were given writes: while one lives, it may still apply what it has.
    servers: Mutex<BTreeSet<i32>>,
}

/// Lanes that are open, by a number of their own.
type OpenLanes = Mutex<HashMap<u64, (PeerIdentity, LaneControl)>>;

/// Serves until the process is ended. Prints a line with msg "ready" once hosts may connect.
pub fn run(config: &GateConfig) -> Result<(), String> {
    let volumes = Arc::new(open_volumes(config)?);
    let lanes = Arc::new(OpenLanes::default());
    let credentials = credentials(&config.tls).map_err(|error| error.to_string())?;
    // The program beside the gate delivers permits with the volume server's certificate.
    let roles = vec!["host".to_owned(), "volume".to_owned()];
    let options = AcceptorOptions { roles, ..AcceptorOptions::default() };
    let acceptor = Acceptor::bind(config.listen.socket(), &credentials, options)
        .map_err(|error| error.to_string())?;
    println!("{{\"level\":\"info\",\"msg\":\"ready\",\"port\":{}}}", acceptor.address().port());
    let mut watcher = RevocationWatcher::new(config, credentials.clone());
    for number in 0.. {
        // However many come: whose certificate is stolen may be the one that comes so often.
        watcher.poll(&lanes);
        match acceptor.accept(POLL_EVERY) {
            // It may have been let in before the list was read; its host opens it again.
            Ok(incoming) if watcher.just_revoked.contains(&incoming.identity) => {}
            Ok(incoming) => {
                let volumes = Arc::clone(&volumes);
                let credentials = credentials.clone();
                let entry = (incoming.identity.clone(), incoming.lane.control.clone());
                locked(&lanes).insert(number, entry);
                let all = Arc::clone(&lanes);
                let begun = thread::Builder::new().name("volume-lane".to_owned()).spawn(move || {
                    serve_lane(&volumes, &credentials, number, incoming);
                    locked(&all).remove(&number);
                });
                // A lane that finds no thread is dropped; its host opens it again.
                if begun.is_err() {
                    locked(&lanes).remove(&number);
                }
            }
            Err(LinkError::Deadline) => {}
            Err(error) => return Err(error.to_string()),
        }
        for refusal in acceptor.take_refusals() {
            log(&format!("refused {}: {}", refusal.from, refusal.reason));
        }
    }
    Ok(())
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Keeps to the authority's list of revoked certificates as it changes.
struct RevocationWatcher<'a> {
    config: &'a GateConfig,
    credentials: Credentials,
    known: Revoked,
    polled_at: Instant,
    /// Whose certificates the last sample has found in the list for the first time.
    just_revoked: HashSet<PeerIdentity>,
}

impl<'a> RevocationWatcher<'a> {
    fn new(config: &'a GateConfig, credentials: Credentials) -> Self {
        let known = Revoked::read(&config.tls).unwrap_or_default();
        Self { config, credentials, known, polled_at: Instant::now(), just_revoked: HashSet::new() }
    }

    /// A list that can't be read leaves the last one in force.
    fn poll(&mut self, lanes: &OpenLanes) {
        if self.polled_at.elapsed() < POLL_EVERY {
            return;
        }
        self.polled_at = Instant::now();
        self.just_revoked.clear();
        let read = Revoked::read(&self.config.tls)
            .and_then(|list| list.apply_to(&self.credentials).map(|()| list));
        match read {
            Ok(list) => {
                self.just_revoked = list.since(&self.known);
                self.known = list;
            }
            Err(error) => log(&format!("keeping the previous revocation list: {error}")),
        }
        for (identity, control) in locked(lanes).values() {
            if self.just_revoked.contains(identity) {
                log(&format!("{identity} is cut off: its certificate is revoked"));
                control.shutdown();
            }
        }
    }
}

fn open_volumes(config: &GateConfig) -> Result<HashMap<String, Volume>, String> {
    let mut volumes = HashMap::new();
    for one in &config.volumes {
        // The name becomes a file's.
        if PeerIdentity::new("volume", &one.name).is_none() {
            return Err(format!("{:?} is not a valid volume name", one.name));
        }
        let path = config.state_dir.join(format!("{}.epoch", one.name));
        let epochs = EpochFile::open(&path).map_err(|error| error.to_string())?;
        let initial = if config.require_permits { Rule::NoHost } else { Rule::AnyHost };
        let access = Access::open(path.with_extension("permit"), &one.vm, epochs.epoch(), initial)?;
        if access.admits_any_host() {
            log(&format!("{} admits any host until its first permit arrives", one.name));
        }
        let access = Mutex::new(access);
        let gate = NbdGate::for_export(&one.name, epochs.epoch(), GateOptions::VOLUME);
        let servers = Mutex::default();
        let volume = Volume { config: one.clone(), epochs, access, gate, servers };
        if volumes.insert(one.name.clone(), volume).is_some() {
            return Err(format!("two volumes are called {}", one.name));
        }
    }
    Ok(volumes)
}

fn serve_lane(
    volumes: &HashMap<String, Volume>,
    credentials: &Credentials,
    number: u64,
    incoming: Incoming,
) {
    let Incoming { mut lane, identity, hello } = incoming;
    let Some((request, permit)) = Request::decode_with_permit(&hello) else {
        log(&format!("{identity} sent an invalid request"));
        return lane.control.shutdown();
    };
    let volume = volumes.get(&request.volume).filter(|one| one.config.vm == request.vm);
    let taken = match (volume, permit) {
        (Some(volume), Some(permit)) => volume.take_permit(permit, &identity, credentials),
        _ => Ok(()),
    };
    let answer = match (volume, request.operation) {
        (None, _) => refused(0, format!("{} of {} is not served here", request.volume, request.vm)),
        (Some(volume), Operation::Look) => match taken {
            Ok(()) => Answer::Ok { epoch: volume.epochs.epoch() },
            Err(why) => Answer::Failed { epoch: volume.epochs.epoch(), why },
        },
        // The stored permit may admit the raise. If not, the new one's fault is the better reason.
        (Some(volume), Operation::Raise) => match (volume.raise(&identity, &request), taken) {
            (Answer::Failed { epoch, .. }, Err(why)) => Answer::Failed { epoch, why },
            (answer, _) => answer,
        },
        (Some(volume), Operation::Open | Operation::View) => {
            let control = lane.control.clone();
            let admitted = Admitted { host: identity.clone(), request: request.clone(), control };
            match volume.connect(number, admitted) {
                Ok(server) => {
                    log_request(&identity, &request, "connected");
                    let ended = volume.serve(&request, lane, server);
                    locked(&volume.access).leave(number);
                    let how = ended.map_or_else(|error| error.to_string(), |()| "left".to_owned());
                    return log_request(&identity, &request, &how);
                }
                Err(answer) => answer,
            }
        }
    };
    if request.operation != Operation::Look || !matches!(answer, Answer::Ok { .. }) {
        log_request(&identity, &request, &format!("{answer:?}"));
    }
    // Who does not wait for the answer asks again.
    let _ = send_answer(&mut lane.writer, &answer).and_then(|()| lane.writer.finish());
}

fn refused(epoch: u64, why: String) -> Answer {
    Answer::Refused { epoch, why }
}

impl Volume {
    fn take_permit(
        &self,
        text: &str,
        from: &PeerIdentity,
        credentials: &Credentials,
    ) -> Result<(), String> {
        let permit = Permit::verify(text, &self.config.vm, &self.config.name, credentials)?;
        let news = format!("{} is under {}", self.config.name, permit.statement);
        let mut access = locked(&self.access);
        if access.take(permit, from, self.epochs.epoch())? {
            log(&news);
        }
        Ok(())
    }

    fn raise(&self, host: &PeerIdentity, request: &Request) -> Answer {
        let epoch = request.epoch;
        let access = locked(&self.access);
        if let Err(answer) = access.check(host, request, self.epochs.epoch()) {
            return answer;
        }
        match self.epochs.raise(epoch) {
            Ok(()) => {}
            Err(NotKept::Lower(kept)) => {
                return refused(kept, format!("epoch {epoch} at a gate of {kept}"));
            }
            Err(NotKept::Io(error)) => {
                let why = format!("the epoch could not be stored: {error}");
                return Answer::Failed { epoch: self.epochs.epoch(), why };
            }
        }
        drop(access);
        match self.gate.raise(epoch, DRAIN_MAX) {
            Ok(()) => Answer::Ok { epoch },
            Err(GateError::NotConnected) if self.servers_are_gone() => {
                self.gate.settle_lost();
                Answer::Ok { epoch }
            }
            Err(GateError::Fenced { gate, .. }) => {
                refused(gate, format!("epoch {epoch} at a gate of {gate}"))
            }
            Err(error) => {
                let why = format!("writes of a lower epoch may still come: {error}");
                Answer::Failed { epoch, why }
            }
        }
    }

    /// A server that lost its connection may still apply what it has; a dead one does not.
    fn servers_are_gone(&self) -> bool {
        let mut servers = locked(&self.servers);
        servers.retain(|pid| Path::new(&format!("/proc/{pid}")).exists());
        servers.is_empty()
    }

    fn connect(&self, number: u64, lane: Admitted) -> Result<UnixStream, Answer> {
        let request = &lane.request;
        let (kept, epoch) = (self.epochs.epoch(), request.epoch);
        if request.operation == Operation::Open && epoch != kept {
            let why = format!("epoch {epoch} at a gate of {kept}");
            // A raise to it may be on its way.
            let is_early = epoch > kept;
            let early = Answer::Failed { epoch: kept, why: why.clone() };
            return Err(if is_early { early } else { refused(kept, why) });
        }
        locked(&self.access).enter(number, lane, kept)?;
        let connected = UnixStream::connect(&self.config.socket)
            .and_then(|server| Ok((peer_pid(&server)?, server)));
        let (pid, server) = connected.map_err(|error| {
            locked(&self.access).leave(number);
            let why = format!("the NBD server of {}: {error}", self.config.name);
            Answer::Failed { epoch: kept, why }
        })?;
        locked(&self.servers).insert(pid);
        Ok(server)
    }

    fn serve(
        &self,
        request: &Request,
        mut lane: Lane,
        server: UnixStream,
    ) -> Result<(), GateError> {
        let answer = Answer::Ok { epoch: self.epochs.epoch() };
        send_answer(&mut lane.writer, &answer).map_err(io::Error::from)?;
        let Lane { reader, writer, control } = lane;
        let client = Stream {
            reader: Box::new(reader),
            writer: Box::new(writer),
            cut: Box::new(move || control.shutdown()),
        };
        let server = Stream::from_unix(server)?;
        match request.operation {
            Operation::Open => self.gate.serve(request.epoch, client, server),
            _ => self.gate.serve_reader(client, server),
        }
    }
}

/// Process at the other end of a unix socket.
fn peer_pid(stream: &UnixStream) -> io::Result<i32> {
    let mut peer = libc::ucred { pid: 0, uid: 0, gid: 0 };
    let mut length = size_of::<libc::ucred>() as libc::socklen_t;
    // SAFETY: both pointers are to locals that live across the call, and the length is theirs.
    let code = unsafe {
        libc::getsockopt(
            stream.as_raw_fd(),
            libc::SOL_SOCKET,
            libc::SO_PEERCRED,
            (&raw mut peer).cast(),
            &raw mut length,
        )
    };
    if code == 0 { Ok(peer.pid) } else { Err(io::Error::last_os_error()) }
}

fn log_request(identity: &PeerIdentity, request: &Request, what: &str) {
    let Request { operation, vm, volume, epoch } = request;
    log(&format!("{identity} {operation:?} {vm} {volume} epoch {epoch}: {what}"));
}

fn log(text: &str) {
    eprintln!("{text}");
}
