//! The target's ends of the tunnels: QEMU's device state and the mirrors' connections.

use std::sync::Arc;

use novacron_core::frame::Refusal;
use novacron_transport::Lane;

use crate::completion::lock;
use crate::failure::FailureCode;
use crate::link::frames::refuse;
use crate::link::tunnel::{self, Ways};
use crate::target::{DEVICE_SOCKET_WAIT_MAX, Shared};

/// Connects to the VMM at the first byte, and holds the bytes back until memory is complete. A VMM
/// exits if it loses this connection, so it is made late: until then lanes and runners may restart.
pub(super) fn device_tunnel(shared: &Arc<Shared>, mut lane: Lane) {
    if let Some(before) = lock(&shared.device_lane).replace(lane.control.clone()) {
        before.shutdown();
    }
    let relayed = tunnel::first_length(&mut lane).and_then(|first| {
        let path = &shared.options.device_state_socket;
        let ended = || shared.ended();
        let local = tunnel::connect_with_retries(path, DEVICE_SOCKET_WAIT_MAX, ended)?;
        shared.wait_memory_in()?;
        tunnel::relay(local, lane, &shared.device, Ways { first: Some(first), ..Ways::default() })
    });
    if let Err(failure) = relayed
        && !matches!(shared.memory_in.peek(), Some(Ok(_)))
        && failure.code != FailureCode::LinkLost
    {
        shared.fail(failure);
    }
}

pub(super) fn disk_tunnel(shared: &Arc<Shared>, lane: Lane, index: u16, is_packed: bool) {
    let Some(disk) = shared.options.disks.get(usize::from(index)) else {
        return refuse(lane, Refusal::Unknown);
    };
    let ended = || shared.ended();
    let connected = tunnel::connect_with_retries(&disk.nbd_socket, DEVICE_SOCKET_WAIT_MAX, ended);
    if let Ok(server) = connected {
        let image = shared.images.of_disk(index);
        shared.disks.relay_in(usize::from(index), lane, (is_packed, image), server);
    }
}
