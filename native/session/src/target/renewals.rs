//! Routes a replacement connection to its renewable disk lane.

use std::collections::HashMap;
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use novacron_transport::{Lane, LaneControl};

use crate::OPEN_WAIT_MAX;
use crate::completion::lock;
use crate::link::renewable_lane::{LaneName, RENEWAL_WAIT_MAX, renewable};
use crate::target::Shared;
use crate::target::tunnels::disk_tunnel;

/// The lanes that may be renewed now.
#[derive(Default)]
pub(super) struct Renewals(Mutex<HashMap<LaneName, Door>>);

struct Door {
    way_in: Sender<Lane>,
    /// Of the last connection, which may not know yet that it is broken.
    present: LaneControl,
    /// The thread that took that connection ends it when this is dropped.
    _in_use: Option<Sender<()>>,
}

fn read_name(lane: &mut Lane) -> Option<LaneName> {
    let mut name = LaneName::default();
    lane.reader.set_deadline(Some(Instant::now() + OPEN_WAIT_MAX));
    lane.reader.read_exact(&mut name).ok().map(|()| name)
}

/// Serves a mirror's lane until it ends.
pub(super) fn serve_disk(shared: &Arc<Shared>, mut lane: Lane, index: u16) {
    let Some(name) = read_name(&mut lane) else { return };
    let (way_in, arrivals) = mpsc::channel();
    let door = Door { way_in, present: lane.control.clone(), _in_use: None };
    lock(&shared.renewals.0).insert(name, door);
    let next = move || arrivals.recv_timeout(RENEWAL_WAIT_MAX).ok();
    disk_tunnel(shared, renewable(lane, Box::new(next)), index, true);
    lock(&shared.renewals.0).remove(&name);
}

/// Hands a connection to its lane, and returns when that needs it no more.
pub(super) fn serve_renewal(shared: &Shared, mut lane: Lane) {
    let Some(name) = read_name(&mut lane) else { return };
    let (in_use, unused) = mpsc::channel();
    {
        let mut doors = lock(&shared.renewals.0);
        let Some(door) = doors.get_mut(&name) else { return };
        if lane.writer.write_all(&name).and_then(|()| lane.writer.flush()).is_err() {
            return;
        }
        door.present.shutdown();
        let (way_in, present) = (door.way_in.clone(), lane.control.clone());
        *door = Door { way_in, present, _in_use: Some(in_use) };
        // A lane that has just ended takes none, and its door goes next.
        let _ = door.way_in.send(lane);
    }
    // Nothing is ever sent.
    let _ = unused.recv();
}
