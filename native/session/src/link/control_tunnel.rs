//! Tunnels the runners' control connection through a lane, for paths where it has no direct route.
//!
//! The tunnel carries only bytes: the runners use TLS inside it, as they do over TCP.

use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use novacron_core::PAGE_BYTES;
use novacron_core::hello::{Hello, LaneRole};
use novacron_transport::{Lane, Link};

use crate::OPEN_WAIT_MAX;
use crate::failure::{Failure, FailureCode};
use crate::link::tunnel::{self, TunnelStats, Ways};
use crate::threads::{in_thread, start};

/// Passes `done` a socket that leads to the target's runner; closing it ends the tunnel. Failures:
/// link/lost, link/refused.
pub fn open_control_tunnel(
    link: Arc<dyn Link>,
    done: impl FnOnce(Result<UnixStream, Failure>) + Send + 'static,
) {
    let open = move || {
        let hello = Hello {
            migration: "control".into(),
            epoch: 0,
            memory_bytes: PAGE_BYTES as u64,
            role: LaneRole::Control,
        };
        let lane = link.open(&hello.encode(), OPEN_WAIT_MAX)?;
        let (ours, theirs) = UnixStream::pair()
            .map_err(|error| Failure::new(FailureCode::EngineFailed, error.to_string()))?;
        start("control", move || relay(ours, lane, None))?;
        Ok(theirs)
    };
    in_thread("control", open, done);
}

/// Serves the target's end. A source that only tests reachability causes no connection to the
/// runner.
pub(crate) fn take_control(mut lane: Lane, runner_socket: &Path) {
    lane.reader.set_deadline(Some(Instant::now() + OPEN_WAIT_MAX));
    if let Ok(first @ 1..) = tunnel::first_length(&mut lane)
        && let Ok(runner) = UnixStream::connect(runner_socket)
    {
        lane.reader.set_deadline(None);
        relay(runner, lane, Some(first));
    }
}

fn relay(runner: UnixStream, lane: Lane, first: Option<u32>) {
    // The runner learns of a failure by the end of its socket.
    let _ = tunnel::relay(runner, lane, &TunnelStats::default(), Ways { first, packs: false });
}
