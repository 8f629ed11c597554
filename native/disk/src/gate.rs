//! The NBD gate's public interface: serves connections, flushes and fences.
//!
//! Each connection has one thread per direction (`requests`, `replies`); both update the state in
//! `shared`.

use crate::GateError;
use crate::held::HeldBlocks;
use crate::options::GateOptions;
use crate::replies::pass_replies;
use crate::requests::{Leave, pass_requests};
use crate::shared::Shared;
use crate::state::{Flushed, GateCounts};
use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// How long a server may take for writes that it has, once their client is gone or fenced.
const DRAIN_MAX: Duration = Duration::from_secs(10);

/// One end of a connection: a unix socket, or a lane in whatever framing.
pub struct Stream {
    pub reader: Box<dyn Read + Send>,
    /// Flushed after each piece.
    pub writer: Box<dyn Write + Send>,
    /// Ends both directions at once, from any thread; a blocked read or write returns.
    pub cut: Box<dyn Fn() + Send + Sync>,
}

impl Stream {
    pub fn from_unix(stream: UnixStream) -> std::io::Result<Self> {
        let (writer, handle) = (stream.try_clone()?, stream.try_clone()?);
        Ok(Self {
            reader: Box::new(stream),
            writer: Box::new(writer),
            // A socket that is gone already is what we want.
            cut: Box::new(move || drop(handle.shutdown(Shutdown::Both))),
        })
    }
}

/// The gate of one disk; clones are the same gate.
#[derive(Clone)]
pub struct NbdGate(Arc<Shared>);

impl NbdGate {
    /// A gate that lets writers of `epoch` and later pass.
    pub fn new(epoch: u64, options: GateOptions) -> Self {
        Self(Arc::new(Shared::new(epoch, options)))
    }

    /// Like `new`, in front of a server that has other exports, which clients must not reach.
    pub fn for_export(export: &str, epoch: u64, options: GateOptions) -> Self {
        let mut shared = Shared::new(epoch, options);
        shared.export = Some(export.to_owned());
        Self(Arc::new(shared))
    }

    /// Serves one client, on this thread and one more, until it leaves or either side fails.
    /// `epoch` is the one that the client authenticated with; if it is below the gate's, the call
    /// fails with `Fenced` before any byte passes.
    pub fn serve(&self, epoch: u64, client: Stream, server: Stream) -> Result<(), GateError> {
        self.carry(epoch, client, server)
    }

    /// Like `serve`, for a read-only client. A write or a raise of the gate ends the connection.
    pub fn serve_reader(&self, client: Stream, server: Stream) -> Result<(), GateError> {
        self.carry(None, client, server)
    }

    fn carry(
        &self,
        epoch: impl Into<Option<u64>>,
        client: Stream,
        server: Stream,
    ) -> Result<(), GateError> {
        let epoch = epoch.into();
        let (shared, keeps_server) = (&self.0, self.0.options.keeps_server);
        let cut_client: Arc<dyn Fn() + Send + Sync> = client.cut.into();
        let cut_server: Arc<dyn Fn() + Send + Sync> = server.cut.into();
        let opened = shared.open(epoch, server.writer, &cut_server, &cut_client);
        let id = opened.inspect_err(|_| {
            cut_client();
            cut_server();
        })?;
        // The client's end leaves when this call does, though its reply thread may stay.
        let to_client = Arc::new(Mutex::new(Some(client.writer)));
        let replies = thread::Builder::new().name("nbd-replies".to_owned()).spawn({
            let (shared, to_client) = (Arc::clone(shared), Arc::clone(&to_client));
            let (cut_client, mut reader) = (Arc::clone(&cut_client), server.reader);
            move || {
                let ended = pass_replies(&shared, id, &mut reader, &to_client);
                shared.lose_server(id);
                cut_client();
                ended
            }
        });
        let replies = match replies {
            Ok(replies) => replies,
            Err(cause) => {
                shared.forget(id);
                return Err(cause.into());
            }
        };
        let ended = pass_requests(shared, id, &mut { client.reader }, &to_client);
        drop(to_client.lock().unwrap_or_else(PoisonError::into_inner).take());
        let stays = keeps_server && shared.leave_to_flush(id);
        cut_client();
        if !stays {
            // Only answers prove what became of writes; a tap asks nobody for that proof.
            if keeps_server {
                shared.drain(id, Instant::now() + DRAIN_MAX);
            }
            // What the reply thread says after our own cut, or after a disconnect that left nothing
            // open, is no news; before it, it is the cause.
            let parted = matches!(ended, Ok(Leave::Disconnected)) && !shared.has_open_writes(id);
            let server_was_first = replies.is_finished() && !parted;
            cut_server();
            let replied = replies.join().unwrap_or(Err(GateError::Closed));
            shared.forget(id);
            return if server_was_first && replied.is_err() { replied } else { ended.map(drop) };
        }
        ended.map(drop)
    }

    /// Asks the server to flush and waits for its answer. Works while a client writes and after it
    /// left. Fails with `NotConnected`, `FlushFailed`, `Deadline`.
    pub fn flush(&self, timeout: Duration) -> Result<Flushed, GateError> {
        self.0.flush(Instant::now() + timeout)
    }

    /// Refuses every writer below `epoch`, and returns once none of their writes is in flight or
    /// queued. Make the epoch durable first. The gate is raised even if this fails with `Deadline`
    /// (repeat the call), or with `NotConnected` because the server left writes unanswered (remove
    /// its export, then call `settle_lost`). A tap disconnects its writers without waiting: the
    /// target's gate accounts for their writes.
    pub fn raise(&self, epoch: u64, timeout: Duration) -> Result<(), GateError> {
        self.0.raise(epoch, Instant::now() + timeout)
    }

    /// Ends every connection and resets the write counters for a restarted client. Returns once no
    /// write is in flight, with true if any was ever sent. Fails like `raise`.
    pub fn restart(&self, timeout: Duration) -> Result<bool, GateError> {
        self.0.restart(Instant::now() + timeout)
    }

    /// From now on, forwards only those parts of writes that the image does not already hold.
    pub fn skip_held_blocks(&self, held: HeldBlocks) {
        *self.0.held() = held;
    }

    pub fn counts(&self) -> GateCounts {
        self.0.counts()
    }

    /// Declares that the server can no longer apply the lost writes, because its export is gone or
    /// it has restarted.
    pub fn settle_lost(&self) {
        self.0.lock().counts.writes_lost = 0;
    }

    /// Cuts all connections and refuses new ones.
    pub fn close(&self) {
        self.0.close();
    }
}
