//! The source's ends of the tunnels: QEMU's device state and the mirrors' connections.

use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Instant;

use novacron_core::hello::LaneRole;
use novacron_delta::Codec;
use novacron_disk::HeldBlocks;
use novacron_transport::{Lane, PathKind};

use crate::REOPEN_PAUSE_MIN;
use crate::completion::lock;
use crate::failure::Failure;
use crate::link::renewable_lane::{LaneName, RENEWAL_WAIT_MAX, renewable};
use crate::link::tunnel::{self, LONG_PATH_MIN, Ways};
use crate::random_key::fresh_key;
use crate::source::disk::digest_list::ask_list;
use crate::source::disk::prefixes::DiskPrefixes;
use crate::source::disk::writer::DiskWriter;
use crate::source::orders::Phase;
use crate::source::{Shared, stream};
use crate::threads::start;

/// Holds a lane open for QEMU's device state, and relays it when QEMU connects.
pub(crate) fn device_tunnel(shared: &Arc<Shared>, listener: &tunnel::SocketListener) {
    if shared.is_stream() {
        return stream::carry(shared, listener);
    }
    let mut told = false;
    while let Some(mut lane) = shared.open_lane(LaneRole::Device) {
        let ticket = shared.wire.add(lane.control.clone());
        if !std::mem::replace(&mut told, true) {
            shared.one_ready();
        }
        // BBR remembers a path however long it lies idle, and now nothing else fills it.
        if lane.control.path_kind() == PathKind::LongWithBbr && shared.target_knows().padding {
            shared.request_warm_up();
        }
        let is_asked = || shared.opens_up.load(Ordering::Relaxed);
        let mut ways = Ways::default();
        // One that dies while it lies idle is opened again now, and not missed in the blackout.
        let control = lane.control.clone();
        let is_over = || shared.ended() || control.is_over();
        let client = listener.accept(|| is_over() || is_asked());
        if client.is_none() && !is_over() {
            // A broken lane is detected by the writes after the padding.
            let is_long = tunnel::warm_up(&mut lane).unwrap_or(false);
            ways.packs = is_long || shared.encoding.codec() != Codec::None;
        }
        // A client that came before that was asked for has the path as it is, and may stay long.
        if client.is_some() || is_asked() {
            shared.opened_up.give(Ok(()));
        }
        let client = client.or_else(|| listener.accept(is_over));
        let relayed = client.map(|client| tunnel::relay(client, lane, &shared.device, ways));
        shared.wire.remove(ticket);
        match relayed {
            Some(Err(failure)) => return shared.note_device_failure(failure),
            Some(Ok(())) => return,
            None => shared.note_break("the device lane broke"),
        }
        thread::sleep(REOPEN_PAUSE_MIN);
    }
}

/// Asks the target which blocks it holds from an earlier mirror, then relays each connection of the
/// mirror job over its own lane.
pub(crate) fn disk_tunnel(shared: &Arc<Shared>, listener: &tunnel::SocketListener, index: u16) {
    let held = ask_list(shared, LaneRole::HeldDisk { index }, HeldBlocks::put);
    let Some((mut held, is_complete)) = held else { return };
    if is_complete {
        held.complete();
    }
    shared.disks.skip_held_blocks(usize::from(index), held);
    shared.one_ready();
    while let Some(client) = listener.accept(|| shared.ended()) {
        let shared = shared.clone();
        let relay = move || relay_mirror(&shared, client, index);
        if start(&format!("disk-{index}-relay"), relay).is_err() {
            return;
        }
    }
}

fn relay_mirror(shared: &Arc<Shared>, client: UnixStream, index: u16) {
    let knows = shared.target_knows();
    let packs = knows.packed_disks.then(|| shared.encoding.wanted());
    let is_renewable = knows.packed_disks && knows.renewable_disks;
    let role = match packs {
        Some(_) if is_renewable => LaneRole::RenewableDisk { index },
        Some(_) => LaneRole::PackedDisk { index },
        None => LaneRole::Disk { index },
    };
    let Some(lane) = shared.open_lane(role) else { return };
    let ticket = Arc::new(AtomicU64::new(shared.wire.add(lane.control.clone())));
    let lane = if is_renewable { make_renewable(shared, lane, ticket.clone()) } else { lane };
    shared.disks.relay_out(usize::from(index), client, lane, |writer, control| {
        DiskWriter::new(writer, control, shared.pacer.clone(), packs)
            .with(DiskPrefixes::new(shared.clone(), index))
    });
    shared.wire.remove(ticket.load(Ordering::Relaxed));
}

/// `ticket` is kept that of the present connection. Each next one is tried once: a target that does
/// not answer at once is away, and that takes a fresh attempt.
fn make_renewable(shared: &Arc<Shared>, mut lane: Lane, ticket: Arc<AtomicU64>) -> Lane {
    let (name, shared) = (fresh_key().0, shared.clone());
    // A connection that is broken already is noticed by who reads it.
    let _ = lane.writer.write_all(&name).and_then(|()| lane.writer.flush());
    let next = move || {
        let hello = (!shared.ended()).then(|| shared.hello(LaneRole::Renewal))?;
        let mut lane = shared.options.link.open(&hello, RENEWAL_WAIT_MAX).ok()?;
        shared.wire.remove(ticket.swap(shared.wire.add(lane.control.clone()), Ordering::Relaxed));
        let mut answer = LaneName::default();
        lane.writer.write_all(&name).and_then(|()| lane.writer.flush()).ok()?;
        lane.reader.set_deadline(Some(Instant::now() + RENEWAL_WAIT_MAX));
        lane.reader.read_exact(&mut answer).ok().filter(|()| answer == name)?;
        shared.note_break("the lane of a mirror broke");
        Some(lane)
    };
    renewable(lane, Box::new(next))
}

impl Shared {
    /// Asks the device tunnel to warm up. The tunnel polls for the request, so none is made where
    /// no warm-up is needed.
    pub(crate) fn request_warm_up(&self) {
        let is_short = self.wire.shortest_round_trip() < LONG_PATH_MIN;
        if is_short && self.encoding.codec() == Codec::None {
            self.opened_up.give(Ok(()));
        } else {
            self.opens_up.store(true, Ordering::Relaxed);
        }
    }

    /// A device tunnel that breaks midway ends the try: QEMU can't send its state a second time.
    fn note_device_failure(&self, failure: Failure) {
        if self.orders.phase() != Phase::Push && self.whole.peek().is_none() {
            lock(&self.view).device_failure = Some(failure);
        }
    }
}
