//! The disks of a migration: one NBD gate each, between a local unix socket and a lane.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Once};
use std::time::{Duration, Instant};

use novacron_disk::{GateError, GateOptions, HeldBlocks, NbdGate, Stream};
use novacron_transport::{Lane, LaneControl, LaneWriter};

use crate::disk::base_image::BaseImage;
use crate::disk::packed::Unpacker;
use crate::failure::{Failure, FailureCode};

/// Longest flush: beyond it a disk is broken, not slow, and the migration is better given up.
const FLUSH_WAIT_MAX: Duration = Duration::from_secs(30);

/// How long a VMM may take for the writes that it has of a mirror that is no more.
const RESTART_WAIT_MAX: Duration = Duration::from_secs(10);

/// Counts the mirrors' writes, and at the target also flushes and fences them.
pub(crate) struct Disks {
    gates: Vec<NbdGate>,
    /// Of the streams: a gate that was raised above it lets none of them pass.
    epoch: u64,
    held_bytes: AtomicU64,
    blank: Vec<AtomicBool>,
    has_lost_lane: Arc<AtomicBool>,
}

impl Disks {
    pub(crate) fn new(count: usize, epoch: u64, options: GateOptions) -> Self {
        let gates = (0..count).map(|_| NbdGate::new(epoch, options)).collect();
        let blank = (0..count).map(|_| AtomicBool::new(false)).collect();
        Self { gates, epoch, held_bytes: AtomicU64::new(0), blank, has_lost_lane: Arc::default() }
    }

    /// Whether the lane of a mirror has ended before the mirror did.
    pub(crate) fn has_lost_lane(&self) -> bool {
        self.has_lost_lane.load(Ordering::Relaxed)
    }

    /// Relays a local mirror connection into a lane through the writer that `writer_to` builds. The
    /// gate comes first, so that writes it answers itself are neither paced nor compressed.
    pub(crate) fn relay_out<W: Write + Send + 'static>(
        &self,
        index: usize,
        client: UnixStream,
        lane: Lane,
        writer_to: impl FnOnce(LaneWriter, LaneControl) -> W,
    ) {
        if let (Some(gate), Ok(client)) = (self.gates.get(index), Stream::from_unix(client)) {
            let Lane { reader, writer, control } = lane;
            let writer = writer_to(writer, control.clone());
            let (has_lost_lane, first) = (self.has_lost_lane.clone(), Once::new());
            let mut server = lane_stream(reader, writer, control.clone());
            server.cut = Box::new(move || {
                first.call_once(|| {
                    has_lost_lane.fetch_or(control.is_over(), Ordering::Relaxed);
                    control.shutdown();
                });
            });
            // The mirror job sees its connection end and reports that itself.
            let _ = gate.serve(self.epoch, client, server);
        }
    }

    /// Relays a mirror's connection from a lane into the VMM's NBD server.
    pub(crate) fn relay_in(
        &self,
        index: usize,
        lane: Lane,
        (is_packed, image): (bool, Option<Arc<BaseImage>>),
        server: UnixStream,
    ) {
        if let (Some(gate), Ok(server)) = (self.gates.get(index), Stream::from_unix(server)) {
            let Lane { reader, writer, control } = lane;
            let client = if is_packed {
                let unpacker = Unpacker::new(reader, move |number, page| {
                    image.as_ref().is_some_and(|image| image.read_page(number, page))
                });
                lane_stream(unpacker, writer, control)
            } else {
                lane_stream(reader, writer, control)
            };
            // As above: the lane ends, and the mirror job with it.
            let _ = gate.serve(self.epoch, client, server);
        }
    }

    /// Ends the connections of a dead mirror and resets its counters; returns true if it wrote
    /// anything.
    pub(crate) fn restart(&self, index: usize) -> Result<bool, Failure> {
        let Some(gate) = self.gates.get(index) else { return Ok(false) };
        gate.restart(RESTART_WAIT_MAX).map_err(|error| {
            let detail = format!("disk {index}: ending the previous mirror: {error}");
            Failure::new(FailureCode::DiskMirror, detail)
        })
    }

    /// From now on only what the target's image does not hold is sent.
    pub(crate) fn skip_held_blocks(&self, index: usize, held: HeldBlocks) {
        if let Some(gate) = self.gates.get(index) {
            self.held_bytes.fetch_add(held.bytes(), Ordering::Relaxed);
            self.blank[index].store(held.is_blank(), Ordering::Relaxed);
            gate.skip_held_blocks(held);
        }
    }

    /// For each disk, whether the target's image read as zeros when this session began.
    pub(crate) fn blank(&self) -> Vec<bool> {
        self.blank.iter().map(|is_blank| is_blank.load(Ordering::Relaxed)).collect()
    }

    /// Whether a mirror has a request without an answer.
    pub(crate) fn await_target(&self) -> bool {
        self.gates.iter().any(|gate| gate.counts().awaits_server)
    }

    /// Bytes that the target's images held when this session began, all disks together.
    pub(crate) fn held_bytes(&self) -> u64 {
        self.held_bytes.load(Ordering::Relaxed)
    }

    /// Successful writes, per disk.
    pub(crate) fn io_sequence(&self) -> Vec<u64> {
        self.gates.iter().map(|gate| gate.counts().writes_completed).collect()
    }

    /// Digest of those writes, per disk: equal on both sides once the mirrors are drained.
    pub(crate) fn digests(&self) -> Vec<u128> {
        self.gates.iter().map(|gate| gate.counts().writes_digest).collect()
    }

    /// Bytes of data in writes, all disks together.
    pub(crate) fn write_bytes(&self) -> u64 {
        self.gates.iter().map(|gate| gate.counts().write_bytes).sum()
    }

    /// Bytes that were left out of mirrors' writes, because the images held them, all disks
    /// together.
    pub(crate) fn spared_bytes(&self) -> u64 {
        self.gates.iter().map(|gate| gate.counts().spared_bytes).sum()
    }

    /// Flushes every disk that a mirror has written to.
    pub(crate) fn flush(&self) -> Result<(), Failure> {
        for (index, gate) in self.gates.iter().enumerate() {
            match gate.flush(FLUSH_WAIT_MAX) {
                Ok(flushed) if flushed.complete => {}
                Ok(_) => {
                    let detail = format!("disk {index}: writes were in flight during the flush");
                    return Err(Failure::new(FailureCode::DiskMirror, detail));
                }
                // No mirror ever connected: nothing of ours is in that server.
                Err(GateError::NotConnected) if gate.counts().writes_sent == 0 => {}
                Err(error) => {
                    let detail = format!("flushing disk {index}: {error}");
                    return Err(Failure::new(FailureCode::DiskMirror, detail));
                }
            }
        }
        Ok(())
    }

    /// Fences this session's streams if `epoch` is above theirs, and returns once none of their
    /// writes can reach a disk. The VMM's exports are gone by then, so an unanswered write is
    /// harmless. All gates are raised before any is waited for, and stay raised if this fails.
    pub(crate) fn raise(&self, epoch: u64, timeout: Duration) -> Result<(), Failure> {
        let until = Instant::now() + timeout;
        let mut outcome = Ok(());
        // First without waiting: one disk that hangs must not leave another one open.
        for wait in [false, true] {
            for (index, gate) in self.gates.iter().enumerate() {
                let until = if wait { until } else { Instant::now() };
                let left = until.saturating_duration_since(Instant::now());
                let raised = gate.raise(epoch, left);
                if wait && outcome.is_ok() {
                    outcome = raised.or_else(|error| settled(gate, index, &error));
                }
            }
        }
        outcome
    }

    pub(crate) fn close(&self) {
        self.gates.iter().for_each(NbdGate::close);
    }
}

/// What of a raise that did not succeed is a failure.
fn settled(gate: &NbdGate, index: usize, error: &GateError) -> Result<(), Failure> {
    let code = match error {
        GateError::NotConnected => {
            gate.settle_lost();
            return Ok(());
        }
        GateError::Fenced { .. } => FailureCode::OwnershipRefused,
        GateError::Deadline => FailureCode::VmmTimeout,
        _ => FailureCode::DiskMirror,
    };
    Err(Failure::new(code, format!("raising the gate of disk {index}: {error}")))
}

fn lane_stream(
    reader: impl Read + Send + 'static,
    writer: impl Write + Send + 'static,
    control: LaneControl,
) -> Stream {
    Stream {
        reader: Box::new(reader),
        writer: Box::new(writer),
        cut: Box::new(move || control.shutdown()),
    }
}
