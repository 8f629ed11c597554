//! The runner's lane listener: routes the lanes of all incoming migrations to their sessions.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use novacron_core::frame::Refusal;
use novacron_core::hello::{Hello, LaneRole};
use novacron_transport::{Incoming, LinkError, Listener};

use crate::completion::lock;
use crate::failure::{Failure, FailureCode};
use crate::link::control_tunnel::take_control;
use crate::link::frames::refuse;
use crate::link::probe::serve_probe;
use crate::target::{self, HostPages, Shared, TargetOptions, TargetSession};
use crate::threads::start;

/// How often the accepting thread looks up although nobody came.
const ACCEPT_WAIT: Duration = Duration::from_secs(1);

/// Weak, so that a memory file is let go of with its session and not with the next move.
type Expected = Mutex<HashMap<(String, u64), Weak<Shared>>>;

/// Hands authenticated lanes to the sessions that expect them. Dropping it stops listening.
pub struct LaneListener {
    listener: Arc<dyn Listener>,
    expected: Arc<Expected>,
    host_pages: Arc<HostPages>,
}

impl LaneListener {
    /// Starts to accept.
    pub fn open(listener: Arc<dyn Listener>) -> Result<Self, Failure> {
        Self::with_control(listener, None)
    }

    /// Like `open`, and forwards tunnelled control connections to this unix socket.
    pub fn with_control(
        listener: Arc<dyn Listener>,
        control: Option<PathBuf>,
    ) -> Result<Self, Failure> {
        let expected = Arc::new(Expected::default());
        let (accepting, table) = (listener.clone(), expected.clone());
        start("accept", move || accept(accepting.as_ref(), &table, control.as_ref()))?;
        Ok(Self { listener, expected, host_pages: Arc::default() })
    }

    /// Registers a migration; its lanes are accepted from now on.
    pub fn expect(&self, options: TargetOptions) -> Result<TargetSession, Failure> {
        self.register(options, TargetSession::open)
    }

    /// Registers a migration whose post-copy an earlier runner process left unfinished.
    pub fn resume(&self, options: TargetOptions) -> Result<TargetSession, Failure> {
        self.register(options, TargetSession::resume)
    }

    fn register(
        &self,
        options: TargetOptions,
        open: impl FnOnce(TargetOptions, Arc<HostPages>) -> Result<TargetSession, Failure>,
    ) -> Result<TargetSession, Failure> {
        let key = (options.migration.clone(), options.epoch);
        let mut expected = lock(&self.expected);
        expected.retain(|_, shared| shared.upgrade().is_some_and(|shared| !shared.ended()));
        if expected.contains_key(&key) {
            return Err(Failure::new(FailureCode::InputInvalid, "the migration is known already"));
        }
        let session = open(options, self.host_pages.clone())?;
        expected.insert(key, Arc::downgrade(session.shared()));
        Ok(session)
    }

    /// Stops accepting; sessions continue.
    pub fn close(&self) {
        self.listener.close();
    }
}

impl Drop for LaneListener {
    fn drop(&mut self) {
        self.close();
    }
}

fn accept(listener: &dyn Listener, expected: &Arc<Expected>, control: Option<&PathBuf>) {
    loop {
        match listener.accept(ACCEPT_WAIT) {
            Ok(incoming) => {
                let (expected, control) = (expected.clone(), control.cloned());
                // A lane that finds no thread is dropped; its source opens it again.
                let _ = start("lane", move || take(&expected, control, incoming));
            }
            Err(LinkError::Closed) => return,
            Err(_) => {}
        }
    }
}

fn take(expected: &Expected, control: Option<PathBuf>, incoming: Incoming) {
    let Some(hello) = Hello::decode(&incoming.hello) else {
        return refuse(incoming.lane, Refusal::Unknown);
    };
    if let (LaneRole::Control, Some(socket)) = (hello.role, control) {
        return take_control(incoming.lane, &socket);
    }
    let key = (hello.migration.clone(), hello.epoch);
    let named = lock(expected).get(&key).and_then(Weak::upgrade);
    let own = named.filter(|shared| shared.options.source == incoming.identity);
    if hello.role == LaneRole::Probe && incoming.identity.role() == "host" {
        let is_live = |shared: &Weak<Shared>| shared.upgrade().is_some_and(|one| !one.ended());
        // The source of a migration may measure beside it; that does not keep the session alive.
        let is_source = own.is_some();
        drop(own);
        return serve_probe(incoming.lane, || !is_source && lock(expected).values().any(is_live));
    }
    match own.filter(|own| own.options.memory_bytes == hello.memory_bytes && !own.ended()) {
        Some(shared) => target::take_lane(&shared, &hello, incoming.lane),
        None => refuse(incoming.lane, Refusal::Unknown),
    }
}
