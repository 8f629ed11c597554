//! Server side of a bundle: reorders the blocks.

use super::{
    BEGINS, BEGINS_UNFRAMED, BLOCK_BYTES_MAX, CONNECTIONS_MAX, GREETING_BYTES, HEAD_BYTES, JOINS,
    TOKEN_BYTES, Token, UNFRAMED, Wires, lock,
};
use crate::lane::{Incoming, Lane, PathCounters, ReadHalf, WireControl};
use crate::tls::acceptor::answer;
use crate::tls::stream::{TlsReader, TlsStream, TlsWriter};
use crate::{LaneError, PeerIdentity, wait_before};
use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Shutdown};
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, Weak};
use std::thread;
use std::time::{Duration, Instant};

/// Bytes that wait for an earlier block, or for the reader; beyond it one block of each connection.
const WAITING_BYTES_MAX: usize = 16 << 20;
/// What a lane still waits for after one of its connections broke: the others may bring it.
const GRACE: Duration = Duration::from_secs(1);
const LOOK_AROUND: Duration = Duration::from_millis(200);

/// Content of one block number.
enum Block {
    Bytes(Vec<u8>),
    /// The lane goes on without blocks, on this connection.
    Unframed(Box<TlsReader>),
}

impl Block {
    /// Memory that it takes while it waits: an empty one takes some, too.
    fn cost(&self) -> usize {
        2 * size_of::<(u64, Self)>() + if let Self::Bytes(bytes) = self { bytes.len() } else { 0 }
    }
}

#[derive(Default)]
struct Arrived {
    /// A connection that found no room goes on when its sender is dropped. One condition for all
    /// would wake hundreds of threads for every block.
    blocks: BTreeMap<u64, (Block, Option<Sender<()>>)>,
    bytes: usize,
    next: u64,
    /// Connections that may bring blocks.
    open: usize,
    /// Threads that read the first connection. One may start just before the last has ended.
    first_readers: usize,
    broken_at: Option<Instant>,
    error: Option<LaneError>,
    /// Nobody reads any more.
    is_left: bool,
}

pub(super) struct Inbox {
    identity: PeerIdentity,
    arrived: Mutex<Arrived>,
    changed: Condvar,
    wires: Wires,
}

/// The bundles of a listener, by the names that their sources gave them.
#[derive(Debug, Default)]
pub(in crate::tls) struct Bundles(HashMap<Token, Weak<Inbox>>);

impl Bundles {
    /// Adds a connection; returns the lane if it is the bundle's first, or the reason for refusing
    /// it.
    pub(in crate::tls) fn take(
        &mut self,
        stream: TlsStream,
        identity: PeerIdentity,
        hello: &[u8],
    ) -> Result<Option<Incoming>, &'static str> {
        let Some((greeting, hello)) = hello.split_first_chunk::<GREETING_BYTES>() else {
            return Err("a bundle without a name");
        };
        let mut token = [0; TOKEN_BYTES];
        token.copy_from_slice(&greeting[1..]);
        let known = self.0.get(&token).and_then(Weak::upgrade);
        match (greeting[0], known) {
            (kind @ (BEGINS | BEGINS_UNFRAMED), None) => {
                self.0.retain(|_, inbox| inbox.strong_count() > 0);
                let inbox = Arc::new(Inbox {
                    identity: identity.clone(),
                    arrived: Mutex::default(),
                    changed: Condvar::new(),
                    wires: Wires::default(),
                });
                self.0.insert(token, Arc::downgrade(&inbox));
                let TlsStream { reader: first, writer } = inbox.welcome(stream)?;
                let mut reader = BundleReader::new(Arc::clone(&inbox));
                if kind == BEGINS {
                    inbox.listen(first, None)?;
                } else {
                    inbox.leave(Ok(()));
                    reader.read_unframed(first);
                }
                let lane = Lane::new(Box::new(reader), Box::new(writer), inbox);
                Ok(Some(Incoming { lane, identity, hello: hello.to_vec() }))
            }
            (JOINS, Some(inbox)) if inbox.identity == identity && inbox.has_room() => {
                let TlsStream { reader, writer } = inbox.welcome(stream)?;
                // The source may not see half a connection.
                inbox.listen(reader, Some(writer))?;
                Ok(None)
            }
            _ => Err("no such bundle"),
        }
    }
}

impl Inbox {
    fn has_room(&self) -> bool {
        self.wires.count() < CONNECTIONS_MAX && !lock(&self.arrived).is_left
    }

    /// Answers a connection once it belongs to the bundle: from then on it may be the one that
    /// brings the next block.
    fn welcome(&self, mut stream: TlsStream) -> Result<TlsStream, &'static str> {
        self.wires.add(stream.reader.socket());
        lock(&self.arrived).open += 1;
        if let Err(error) = answer(&mut stream.writer) {
            self.leave(Err(error));
            return Err("the connection closed before it was accepted");
        }
        Ok(stream)
    }

    /// Takes blocks from a connection in a thread. `joined`: the other half of any but the first.
    fn listen(
        self: &Arc<Self>,
        reader: TlsReader,
        joined: Option<TlsWriter>,
    ) -> Result<(), &'static str> {
        let is_first = joined.is_none();
        lock(&self.arrived).first_readers += usize::from(is_first);
        let end = move |inbox: &Self, ended| {
            lock(&inbox.arrived).first_readers -= usize::from(is_first);
            inbox.leave(ended);
        };
        let inbox = Arc::clone(self);
        let begun = thread::Builder::new().name("lane-in".to_owned()).spawn(move || {
            end(&inbox, inbox.gather(reader, is_first));
            drop(joined);
        });
        begun.map(drop).map_err(|error| {
            end(self, Err(LaneError::Io(error)));
            "no thread for a connection"
        })
    }

    /// Until the connection ends, or goes on without blocks.
    fn gather(&self, mut reader: TlsReader, is_first: bool) -> Result<(), LaneError> {
        while let Some((number, length)) = read_head(&mut reader)? {
            if is_first && length == UNFRAMED {
                return self.put(number, Block::Unframed(Box::new(reader)));
            }
            self.put(number, read_block(&mut reader, length as usize)?)?;
        }
        Ok(())
    }

    fn put(&self, number: u64, block: Block) -> Result<(), LaneError> {
        let mut arrived = lock(&self.arrived);
        if arrived.is_left {
            return Err(LaneError::Closed);
        }
        if number < arrived.next || arrived.blocks.contains_key(&number) {
            return Err(LaneError::Protocol("a block came twice"));
        }
        arrived.bytes += block.cost();
        let (taken, waiter) = (arrived.bytes > WAITING_BYTES_MAX).then(mpsc::channel).unzip();
        arrived.blocks.insert(number, (block, taken));
        let is_awaited = number == arrived.next;
        drop(arrived);
        if is_awaited {
            self.changed.notify_all();
        }
        // Nothing is ever sent: it ends when the block is read, or nobody reads any more.
        let _ = waiter.map(|waiter| waiter.recv());
        Ok(())
    }

    /// A connection brings no more blocks.
    fn leave(&self, ended: Result<(), LaneError>) {
        let mut arrived = lock(&self.arrived);
        arrived.open -= 1;
        if let Err(error) = ended {
            arrived.broken_at.get_or_insert_with(Instant::now);
            arrived.error.get_or_insert(error);
        }
        drop(arrived);
        self.changed.notify_all();
    }

    /// Waits for the next block.
    fn take(&self, deadline: Option<Instant>) -> Result<Block, LaneError> {
        let mut arrived = lock(&self.arrived);
        loop {
            if self.wires.is_closed() {
                return Err(LaneError::Closed);
            }
            let next = arrived.next;
            if let Some((block, _)) = arrived.blocks.remove(&next) {
                arrived.next += 1;
                arrived.bytes -= block.cost();
                return Ok(block);
            }
            let is_hopeless = arrived.broken_at.is_some_and(|at| at.elapsed() >= GRACE);
            if arrived.open == 0 || is_hopeless {
                return Err(arrived.error.take().unwrap_or(LaneError::Truncated));
            }
            arrived = self.wait(arrived, deadline)?;
        }
    }

    /// Waits for the `close_notify` that follows the last block on the first connection. Left
    /// unread, it makes the kernel reset that connection and discard the unsent answer.
    fn await_close(&self, deadline: Option<Instant>) -> Result<(), LaneError> {
        let mut arrived = lock(&self.arrived);
        while !self.wires.is_closed() {
            if arrived.first_readers == 0 {
                return Ok(());
            }
            arrived = self.wait(arrived, deadline)?;
        }
        Err(LaneError::Closed)
    }

    fn wait<'a>(
        &self,
        arrived: MutexGuard<'a, Arrived>,
        deadline: Option<Instant>,
    ) -> Result<MutexGuard<'a, Arrived>, LaneError> {
        wait_before(&self.changed, arrived, deadline, LOOK_AROUND).ok_or(LaneError::Deadline)
    }
}

impl WireControl for Inbox {
    fn shutdown(&self) {
        self.wires.shutdown();
        self.changed.notify_all();
    }

    fn wire_bytes_sent(&self) -> u64 {
        self.wires.sent_bytes()
    }

    fn wire_bytes_received(&self) -> u64 {
        self.wires.received_bytes()
    }

    fn connections(&self) -> usize {
        self.wires.count()
    }

    fn path(&self) -> Option<PathCounters> {
        self.wires.first()?.path()
    }

    fn local_address(&self) -> Option<IpAddr> {
        self.wires.first()?.local_address()
    }

    fn is_over(&self) -> bool {
        self.wires.first().is_none_or(|socket| socket.is_over())
    }
}

/// Number and length of the next block; `None` after the peer's goodbye.
fn read_head(reader: &mut TlsReader) -> Result<Option<(u64, u32)>, LaneError> {
    let mut head = [0; HEAD_BYTES];
    match fill(reader, &mut head)? {
        0 => return Ok(None),
        HEAD_BYTES => {}
        _ => return Err(LaneError::Truncated),
    }
    let (mut number, mut length) = ([0; 8], [0; 4]);
    number.copy_from_slice(&head[..8]);
    length.copy_from_slice(&head[8..]);
    Ok(Some((u64::from_le_bytes(number), u32::from_le_bytes(length))))
}

fn read_block(reader: &mut TlsReader, length: usize) -> Result<Block, LaneError> {
    if length > BLOCK_BYTES_MAX {
        return Err(LaneError::Protocol("a block that is too long"));
    }
    let mut block = vec![0; length];
    if fill(reader, &mut block)? < length {
        return Err(LaneError::Truncated);
    }
    Ok(Block::Bytes(block))
}

/// Reads until the buffer is full or the peer's bytes end; returns how much that was.
fn fill(reader: &mut TlsReader, buffer: &mut [u8]) -> Result<usize, LaneError> {
    let mut filled = 0;
    while filled < buffer.len() {
        match reader.read(&mut buffer[filled..])? {
            0 => break,
            count => filled += count,
        }
    }
    Ok(filled)
}

/// Reading half of a bundle.
struct BundleReader {
    inbox: Arc<Inbox>,
    /// The first connection, while it brings the bytes without blocks.
    unframed: Option<TlsReader>,
    /// From `at` on not read yet.
    block: Vec<u8>,
    at: usize,
    deadline: Option<Instant>,
    ended: bool,
}

impl BundleReader {
    fn new(inbox: Arc<Inbox>) -> Self {
        Self { inbox, unframed: None, block: Vec::new(), at: 0, deadline: None, ended: false }
    }

    fn read_unframed(&mut self, mut first: TlsReader) {
        first.await_mark();
        self.unframed = Some(first);
    }

    /// The bytes without blocks are over: blocks follow, or that was the peer's goodbye.
    fn end_unframed(&mut self) -> Result<(), LaneError> {
        let Some(mut first) = self.unframed.take_if(TlsReader::pass_mark) else {
            self.ended = true;
            return Ok(());
        };
        first.set_deadline(None);
        lock(&self.inbox.arrived).open += 1;
        self.inbox.listen(first, None).map_err(|why| LaneError::Io(std::io::Error::other(why)))
    }
}

impl ReadHalf for BundleReader {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, LaneError> {
        if self.inbox.wires.is_closed() {
            return Err(LaneError::Closed);
        }
        while self.at == self.block.len() && !self.ended && !buffer.is_empty() {
            if let Some(first) = &mut self.unframed {
                first.set_deadline(self.deadline);
                match first.read(buffer)? {
                    0 => self.end_unframed()?,
                    count => return Ok(count),
                }
                continue;
            }
            match self.inbox.take(self.deadline)? {
                Block::Unframed(first) => self.read_unframed(*first),
                Block::Bytes(bytes) => {
                    // An empty block is the goodbye.
                    self.ended = bytes.is_empty();
                    (self.block, self.at) = (bytes, 0);
                }
            }
        }
        if self.ended && !buffer.is_empty() {
            self.inbox.await_close(self.deadline)?;
        }
        let rest = &self.block[self.at..];
        let count = rest.len().min(buffer.len());
        buffer[..count].copy_from_slice(&rest[..count]);
        self.at += count;
        Ok(count)
    }

    fn set_deadline(&mut self, deadline: Option<Instant>) {
        self.deadline = deadline;
    }
}

impl Drop for BundleReader {
    /// Lets the threads of the connections go; what is written back goes on.
    fn drop(&mut self) {
        let mut arrived = lock(&self.inbox.arrived);
        arrived.is_left = true;
        arrived.blocks.clear();
        let has_threads = arrived.open > 0;
        drop(arrived);
        if has_threads {
            self.inbox.wires.sever(Shutdown::Read);
        }
    }
}
