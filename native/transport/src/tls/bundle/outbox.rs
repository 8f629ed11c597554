//! Client side of a bundle: queues blocks until a connection has room.

use super::writer::BundleWriter;
use super::{
    BEGINS, BEGINS_UNFRAMED, CONNECTIONS_MAX, Framing, GREETING_BYTES, JOINS, Token, Wires, lock,
};
use crate::lane::{Lane, PathCounters, WireControl, WriteHalf};
use crate::path_watch::PEER_PART_MAX;
use crate::tls::congestion::Control;
use crate::tls::connector::{Connector, greet};
use crate::tls::stream::{TlsReader, TlsStream, TlsWriter};
use crate::{LaneError, LinkError, PathKind, wait_before};
use novacron_core::path_mode::Rules;
use std::collections::VecDeque;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// Longest wait for a further connection.
const JOIN_WAIT_MAX: Duration = Duration::from_secs(5);
/// And for the answer to its hello beyond that: the peer may have taken it into the lane already,
/// which ends when it is given up.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(30);
/// It takes three round trips, and some CPU beside many others.
const CROWDED_MIN: Duration = Duration::from_millis(500);
const CROWDED_TRIPS: u32 = 8;
/// What waits in a connection: enough for its next turn, and soon gone if it is slow, for all that
/// comes after it waits at the target.
const UNSENT_SECONDS: f64 = 0.01;
const UNSENT_BYTES_MIN: u32 = 32 * 1024;
const UNSENT_BYTES_MAX: u32 = 4 << 20;
/// Round trips that are so much longer than the shortest have waited in a queue.
const QUEUED_FACTOR_MIN: f64 = 1.1;
/// A lane that carries less between two looks is there for a few words.
const BUSY_BYTES_MIN: u64 = 32 * 1024;
/// Waiting threads recheck their condition at least this often.
const LOOK_AROUND: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum End {
    #[default]
    Open,
    /// Dropped without an orderly close: the peer must read `Truncated`.
    Dropped,
    Finished,
}

#[derive(Debug, Default)]
struct Queue {
    blocks: VecDeque<Vec<u8>>,
    /// Blocks that a connection is writing.
    in_hand: usize,
    /// Connections that may carry; those beyond it rest.
    width: usize,
    /// Connections that were begun, and those of them that are not open yet.
    begun: usize,
    joining: usize,
    /// The lane has more to send than the link takes, or once had.
    has_waited: bool,
    /// Limit of what waits in each connection; `None` while the lane does without blocks.
    unsent_bytes: Option<u32>,
    /// As of the last sample.
    counters: PathCounters,
    /// What was measured of the path.
    finding: Option<PathKind>,
    end: End,
    is_broken: bool,
    error: Option<LaneError>,
}

/// A lane's progress since the last sample.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Progress {
    pub(super) arrived_bytes: u64,
    /// It has more to send than the path takes, and the peer would take more.
    pub(super) is_waiting: bool,
    /// Its packets wait on the path.
    pub(super) has_queue: bool,
    pub(super) round_trip: Duration,
}

#[derive(Debug)]
pub(super) struct Outbox {
    connector: Connector,
    token: Token,
    pub(super) framing: Framing,
    /// The lane's initial congestion control; `None` if it must not be changed.
    pub(super) control: Option<Control>,
    queue: Mutex<Queue>,
    /// For the writer, for connections that carry, and for those that rest: with one for all,
    /// every block would wake hundreds of threads.
    taken: Condvar,
    queued: Condvar,
    widened: Condvar,
    pub(super) wires: Wires,
}

/// Creates a lane from its first connection and sends the hello on it.
pub(in crate::tls) fn open(
    connector: &Connector,
    mut first: TlsStream,
    framing: Framing,
    hello: &[u8],
    deadline: Instant,
) -> Result<Lane, LinkError> {
    let width = connector.fixed_connections().unwrap_or(1).min(CONNECTIONS_MAX);
    let may_choose = framing == Framing::OnDemand && !connector.has_fixed_control();
    let outbox = Arc::new(Outbox {
        connector: connector.clone(),
        token: connector.random()?,
        framing,
        control: first.reader.socket().control().filter(|_| may_choose),
        queue: Mutex::new(Queue { width, begun: width, ..Queue::default() }),
        taken: Condvar::new(),
        queued: Condvar::new(),
        widened: Condvar::new(),
        wires: Wires::default(),
    });
    let kind = if outbox.wants_blocks() { BEGINS } else { BEGINS_UNFRAMED };
    greet(&mut first, &outbox.greeting(kind, hello), deadline).map_err(LinkError::from_lane)?;
    outbox.wires.add(first.reader.socket());
    let TlsStream { reader, writer } = first;
    let writer = BundleWriter::new(Arc::clone(&outbox), writer).map_err(LinkError::Unreachable)?;
    for index in 1..width {
        let (joined, outbox) = (outbox.join(deadline, Duration::ZERO)?, Arc::clone(&outbox));
        start("lane-n", move || outbox.carry_joined(index, joined))
            .map_err(LinkError::Unreachable)?;
    }
    if connector.fixed_connections().is_none() {
        connector.spread().add(&outbox);
    }
    Ok(Lane::new(Box::new(reader), Box::new(writer), outbox))
}

pub(super) fn start(name: &str, body: impl FnOnce() + Send + 'static) -> io::Result<()> {
    thread::Builder::new().name(name.to_owned()).spawn(body).map(drop)
}

impl Outbox {
    fn greeting(&self, kind: u8, hello: &[u8]) -> Vec<u8> {
        let mut words = Vec::with_capacity(GREETING_BYTES + hello.len());
        words.push(kind);
        words.extend_from_slice(&self.token);
        words.extend_from_slice(hello);
        words
    }

    fn join(&self, deadline: Instant, grace: Duration) -> Result<TlsStream, LinkError> {
        let mut stream = self.connector.connect_bundled(deadline)?;
        let greeting = self.greeting(JOINS, b"");
        greet(&mut stream, &greeting, deadline + grace).map_err(LinkError::from_lane)?;
        stream.reader.socket().limit_unsent(UNSENT_BYTES_MIN);
        self.wires.add(stream.reader.socket());
        Ok(stream)
    }

    pub(super) fn wants_blocks(&self) -> bool {
        self.framing == Framing::Always || lock(&self.queue).width > 1
    }

    /// The writer has begun to cut blocks, or has ceased to.
    pub(super) fn set_framed(&self, is_framed: bool) {
        self.limit_unsent(&mut lock(&self.queue), is_framed.then_some(UNSENT_BYTES_MIN));
    }

    fn limit_unsent(&self, queue: &mut Queue, bytes: Option<u32>) {
        queue.unsent_bytes = bytes;
        self.wires.each(|socket| socket.limit_unsent(bytes.unwrap_or(0)));
    }

    /// Whether there is still something to come.
    pub(super) fn is_open(&self) -> bool {
        let queue = lock(&self.queue);
        queue.end == End::Open && !queue.is_broken
    }

    pub(super) fn has_waited(&self) -> bool {
        lock(&self.queue).has_waited
    }

    /// Samples the last `period`, and sizes each connection's queue to its rate.
    pub(super) fn sample(&self, period: Duration) -> Progress {
        let Some(now) = self.wires.path() else { return Progress::default() };
        let mut queue = lock(&self.queue);
        let before = std::mem::replace(&mut queue.counters, now);
        let arrived_bytes = now.arrived_bytes.saturating_sub(before.arrived_bytes);
        let is_behind = if queue.unsent_bytes.is_some() {
            let rate = arrived_bytes as f64 / period.as_secs_f64() / queue.width as f64;
            let bytes = ((rate * UNSENT_SECONDS) as u32).clamp(UNSENT_BYTES_MIN, UNSENT_BYTES_MAX);
            self.limit_unsent(&mut queue, Some(bytes));
            !queue.blocks.is_empty()
        } else {
            now.is_behind && arrived_bytes >= BUSY_BYTES_MIN
        };
        let for_peer = now.peer_was_full.saturating_sub(before.peer_was_full);
        let is_waiting = is_behind && for_peer < period.mul_f64(PEER_PART_MAX);
        queue.has_waited |= is_waiting;
        let round_trip = now.shortest_round_trip;
        let has_queue = now.round_trip > round_trip.mul_f64(QUEUED_FACTOR_MIN);
        Progress { arrived_bytes, is_waiting, has_queue, round_trip }
    }

    /// Sets this congestion control on all connections; returns true if the kernel accepted it.
    pub(super) fn set_control(&self, control: Control) -> bool {
        self.wires.each(|socket| socket.set_control(control));
        self.wires.first().and_then(|socket| socket.control()) == Some(control)
    }

    pub(super) fn set_finding(&self, finding: Option<PathKind>) {
        lock(&self.queue).finding = finding;
    }

    /// Sets the number of active connections, growing by at most `step` and at most doubling,
    /// because other lanes may need some by the next sample. Returns true if all are open. A
    /// connection that fails to open is left out.
    pub(super) fn set_width(self: &Arc<Self>, wanted: usize, step: usize) -> bool {
        let mut queue = lock(&self.queue);
        let width = wanted.min(queue.width + step.min(queue.width));
        self.resize(&mut queue, width);
        let missing = queue.begun..width.max(queue.begun);
        queue.begun = missing.end;
        queue.joining += missing.len();
        let is_reached = width == wanted && queue.joining == 0;
        drop(queue);
        for index in missing {
            let outbox = Arc::clone(self);
            let started = start("lane-n", move || {
                let began = Instant::now();
                let joined = outbox.join(began + JOIN_WAIT_MAX, ANSWER_WAIT_MAX);
                lock(&outbox.queue).joining -= 1;
                if let Ok(joined) = joined {
                    let rests = outbox.is_crowded(began.elapsed());
                    outbox.carry_joined(if rests { usize::MAX } else { index }, joined);
                }
            });
            if started.is_err() {
                lock(&self.queue).joining -= 1;
            }
        }
        is_reached
    }

    /// True if a connection that took this long to open shares a congested route. It would add
    /// little, and everything after its block would wait at the target.
    fn is_crowded(&self, took: Duration) -> bool {
        let round_trip = lock(&self.queue).counters.shortest_round_trip;
        self.framing == Framing::OnDemand && took > CROWDED_MIN + round_trip * CROWDED_TRIPS
    }

    fn resize(&self, queue: &mut Queue, width: usize) {
        if std::mem::replace(&mut queue.width, width) != width {
            self.wake_all();
        }
    }

    fn wake_all(&self) {
        for waiters in [&self.taken, &self.queued, &self.widened] {
            waiters.notify_all();
        }
    }

    /// Its reader hears nothing, but has to live as long: the peer may not see half a connection.
    fn carry_joined(&self, index: usize, joined: TlsStream) {
        let TlsStream { reader, writer } = joined;
        self.carry(index, &Mutex::new(writer));
        drop::<TlsReader>(reader);
    }

    /// Writes blocks to one connection until nothing comes any more.
    pub(super) fn carry(&self, index: usize, writer: &Mutex<TlsWriter>) {
        while let Some(block) = self.next(index) {
            let mut writer = lock(writer);
            let written = writer.write_all(&block).and_then(|()| writer.flush());
            drop(writer);
            let mut queue = lock(&self.queue);
            queue.in_hand -= 1;
            if let Err(error) = written {
                queue.is_broken = true;
                queue.error.get_or_insert(error);
                drop(queue);
                self.wake_all();
                self.wires.sever(std::net::Shutdown::Both);
                return;
            }
            drop(queue);
            self.taken.notify_one();
        }
        if lock(&self.queue).end == End::Finished {
            // The last block has said so already.
            let _ = lock(writer).finish();
        }
    }

    fn next(&self, index: usize) -> Option<Vec<u8>> {
        let mut queue = lock(&self.queue);
        loop {
            if queue.is_broken || (queue.end != End::Open && queue.blocks.is_empty()) {
                return None;
            }
            if index < queue.width
                && let Some(block) = queue.blocks.pop_front()
            {
                queue.in_hand += 1;
                self.taken.notify_one();
                if queue.end != End::Open && queue.blocks.is_empty() {
                    self.wake_all();
                }
                return Some(block);
            }
            let turn = if index < queue.width { &self.queued } else { &self.widened };
            queue = turn.wait(queue).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Queues a block when there is room; adds how long that took to `waited`.
    pub(super) fn put(
        &self,
        block: Vec<u8>,
        deadline: Option<Instant>,
        waited: &mut Duration,
    ) -> Result<(), LaneError> {
        let has_room = |queue: &Queue| queue.blocks.len() <= queue.width;
        self.wait(deadline, waited, has_room)?.blocks.push_back(block);
        self.queued.notify_one();
        Ok(())
    }

    /// Waits until the kernel has every block.
    pub(super) fn drain(
        &self,
        deadline: Option<Instant>,
        waited: &mut Duration,
    ) -> Result<(), LaneError> {
        self.wait(deadline, waited, |queue| queue.blocks.is_empty() && queue.in_hand == 0).map(drop)
    }

    /// Waits until `is_ready`, until the deadline at most.
    fn wait(
        &self,
        deadline: Option<Instant>,
        waited: &mut Duration,
        is_ready: impl Fn(&Queue) -> bool,
    ) -> Result<MutexGuard<'_, Queue>, LaneError> {
        let mut queue = lock(&self.queue);
        loop {
            if queue.is_broken {
                return Err(queue.error.take().unwrap_or(LaneError::Closed));
            }
            if is_ready(&queue) {
                return Ok(queue);
            }
            let began = Instant::now();
            queue.has_waited = true;
            queue = wait_before(&self.taken, queue, deadline, LOOK_AROUND)
                .ok_or(LaneError::Deadline)?;
            *waited += began.elapsed();
        }
    }

    pub(super) fn end(&self, end: End) {
        let mut queue = lock(&self.queue);
        if queue.end == End::Open {
            queue.end = end;
        }
        drop(queue);
        self.wake_all();
    }
}

impl WireControl for Outbox {
    fn shutdown(&self) {
        self.wires.shutdown();
        let mut queue = lock(&self.queue);
        queue.is_broken = true;
        queue.error = None;
        drop(queue);
        self.wake_all();
    }

    fn wire_bytes_sent(&self) -> u64 {
        self.wires.sent_bytes()
    }

    fn wire_bytes_received(&self) -> u64 {
        self.wires.received_bytes()
    }

    fn connections(&self) -> usize {
        self.wires.count().min(lock(&self.queue).width)
    }

    fn path_kind(&self) -> PathKind {
        if self.framing == Framing::Always {
            return PathKind::LongWithoutBbr;
        }
        let finding = lock(&self.queue).finding;
        finding.or_else(|| Some(self.wires.first()?.path_kind())).unwrap_or(PathKind::Short)
    }

    fn path(&self) -> Option<PathCounters> {
        let mut counters = self.wires.path()?;
        let queue = lock(&self.queue);
        if queue.unsent_bytes.is_some() {
            // A slow connection is behind while others have room.
            counters.is_behind = !queue.blocks.is_empty();
        }
        Some(counters)
    }

    fn follow(&self, rules: Rules) {
        if rules.by_rate && self.framing == Framing::OnDemand {
            self.wires.each(|socket| socket.go_by_rate());
        }
        match self.connector.fixed_connections() {
            Some(count) => self.resize(&mut lock(&self.queue), count.min(rules.connections_max)),
            None => self.connector.spread().follow(rules),
        }
    }

    /// Blocks have a lower limit already.
    fn limit_backlog(&self, bytes: u32) {
        if lock(&self.queue).unsent_bytes.is_none()
            && let Some(socket) = self.wires.first()
        {
            socket.limit_unsent(bytes);
        }
    }

    fn local_address(&self) -> Option<IpAddr> {
        self.wires.first()?.local_address()
    }

    fn is_over(&self) -> bool {
        self.wires.first().is_none_or(|socket| socket.is_over())
    }
}
