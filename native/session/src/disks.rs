//! The disks of a move: a gate each, between a unix socket here and a lane.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Once};
use std::time::{Duration, Instant};

use novacron_disk::{GateError, GateOptions, HeldBlocks, NbdGate, Stream};
use novacron_transport::{Lane, LaneControl, LaneWriter};

use crate::base_image::BaseImage;
use crate::failure::{Failure, FailureCode};
use crate::packed::Unpacker;

/// Longest flush: beyond it a disk is broken, not slow, and the move is better given up.
const FLUSH_WAIT_MAX: Duration = Duration::from_secs(30);

/// How long a VMM may take for the writes that it has of a mirror that is no more.
const RESTART_WAIT_MAX: Duration = Duration::from_secs(10);

/// Counts, and at the target flushes and fences, what the mirrors write.
pub(crate) struct Disks {
    gates: Vec<NbdGate>,
    /// Of the streams: a gate that was raised above it lets none of them pass.
    epoch: u64,
    held_bytes: AtomicU64,
    has_lost_lane: Arc<AtomicBool>,
}

impl Disks {
    pub(crate) fn new(count: usize, epoch: u64, options: GateOptions) -> Self {
        let gates = (0..count).map(|_| NbdGate::new(epoch, options)).collect();
        Self { gates, epoch, held_bytes: AtomicU64::new(0), has_lost_lane: Arc::default() }
    }

    /// Whether the lane of a mirror has ended before the mirror did.
    pub(crate) fn has_lost_lane(&self) -> bool {
        self.has_lost_lane.load(Ordering::Relaxed)
    }

    /// Relays a mirror's connection from here into a lane, by way of `writer_to` it: the gate comes
    /// first, so that what it answers itself is neither paced nor packed.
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

    /// Ends the streams of a mirror that is no more and counts anew; says whether it wrote at all.
    pub(crate) fn restart(&self, index: usize) -> Result<bool, Failure> {
        let Some(gate) = self.gates.get(index) else { return Ok(false) };
        gate.restart(RESTART_WAIT_MAX).map_err(|error| {
            let detail = format!("disk {index}: ending the mirror of before: {error}");
            Failure::new(FailureCode::DiskMirror, detail)
        })
    }

    /// From now on only what the target's image does not hold is sent.
    pub(crate) fn pass_only_news(&self, index: usize, held: HeldBlocks) {
        if let Some(gate) = self.gates.get(index) {
            self.held_bytes.fetch_add(held.bytes(), Ordering::Relaxed);
            gate.pass_only_news(held);
        }
    }

    /// What the target's images held when this session began, all disks together.
    pub(crate) fn held_bytes(&self) -> u64 {
        self.held_bytes.load(Ordering::Relaxed)
    }

    /// Writes that were answered with success, a disk each.
    pub(crate) fn io_sequence(&self) -> Vec<u64> {
        self.gates.iter().map(|gate| gate.counts().writes_completed).collect()
    }

    /// What those writes were, a disk each: equal on both sides once the mirrors are drained.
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

    /// Refuses the streams of this session from now on if `epoch` is above theirs, and returns once
    /// none of their writes can reach a disk. The VMM's exports are gone by then, so a write that
    /// it never answered is no danger. All gates are raised before any is waited for; all are up
    /// even when this fails.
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

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};
    use std::thread;

    use novacron_delta::Codec;
    use novacron_disk::{HELD_BLOCK_BYTES, block_digest};

    use super::*;
    use crate::completion::lock;
    use crate::pacer::{Flow, Pacer};
    use crate::source::{DiskWriter, Encoding};

    const PATIENCE: Duration = Duration::from_secs(20);
    const OPTION_GO: u32 = 7;

    fn number(bytes: &[u8]) -> u64 {
        bytes.iter().fold(0, |all, byte| all << 8 | u64::from(*byte))
    }

    /// An NBD server that takes every write and notes its place, until its client is gone.
    fn serve(mut reader: impl Read, mut writer: impl Write, places: &Mutex<Vec<u64>>) {
        let mut say = |bytes: &[u8]| {
            writer.write_all(bytes).and_then(|()| writer.flush()).expect("the client listens");
        };
        let mut hear = |length: u64| {
            let mut bytes = vec![0; length as usize];
            reader.read_exact(&mut bytes).map(|()| bytes)
        };
        say(b"NBDMAGICIHAVEOPT\0\x03");
        hear(4).expect("flags");
        let option = hear(16).expect("an option");
        hear(number(&option[12..])).expect("its data");
        let answer = |kind: u32, data: &[u8]| {
            let head = [0x0003_e889, 0x0455_65a9, OPTION_GO, kind, data.len() as u32];
            [&head.map(u32::to_be_bytes).concat(), data].concat()
        };
        say(&answer(3, &[0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 1]));
        say(&answer(1, &[]));
        while let Ok(request) = hear(28) {
            hear(number(&request[24..])).expect("its data");
            lock(places).push(number(&request[16..24]));
            say(&reply_to(&request));
        }
    }

    fn reply_to(request: &[u8]) -> Vec<u8> {
        [&[0x67, 0x44, 0x66, 0x98, 0, 0, 0, 0], &request[8..16]].concat()
    }

    /// A mirror job's end of its connection. The wait for the limit ends with it: a test that has
    /// failed must end, too.
    struct Mirror(UnixStream, Arc<Pacer>);

    impl Drop for Mirror {
        fn drop(&mut self) {
            self.1.end();
        }
    }

    impl Mirror {
        fn hear(&mut self, length: usize) -> Vec<u8> {
            let mut bytes = vec![0; length];
            self.0.read_exact(&mut bytes).expect("an answer");
            bytes
        }

        fn connect(socket: UnixStream, pacer: &Arc<Pacer>) -> Self {
            socket.set_read_timeout(Some(PATIENCE)).expect("a time-out");
            let mut mirror = Self(socket, Arc::clone(pacer));
            mirror.hear(18);
            mirror.0.write_all(&[0, 0, 0, 3]).expect("flags");
            let option = [b"IHAVEOPT", &[0, 0, 0, OPTION_GO as u8, 0, 0, 0, 6][..], &[0; 6]];
            mirror.0.write_all(&option.concat()).expect("an option");
            mirror.hear(20 + 12 + 20);
            mirror
        }

        /// Asks for a block to be filled with a byte; answers what the reply will be.
        fn write(&mut self, block: u64, byte: u8) -> Vec<u8> {
            let mut request = vec![0x25, 0x60, 0x95, 0x13, 0, 0, 0, 1];
            for field in [block + 1, block * HELD_BLOCK_BYTES as u64] {
                request.extend_from_slice(&field.to_be_bytes());
            }
            request.extend_from_slice(&(HELD_BLOCK_BYTES as u32).to_be_bytes());
            let reply = reply_to(&request);
            request.resize(request.len() + HELD_BLOCK_BYTES, byte);
            self.0.write_all(&request).expect("a write");
            reply
        }
    }

    #[test]
    fn the_limit_is_for_what_leaves_and_not_for_what_the_target_holds() {
        let ways_out: [fn(&Pacer); 2] =
            [|pacer| pacer.set_rate(0), |pacer| pacer.set_disks_free(true)];
        let packs = [None, Some(Encoding::Always(Codec::Zstd1))];
        for (let_go, packs) in ways_out.into_iter().zip(packs) {
            let disks = Disks::new(1, 1, GateOptions::TAP);
            let mut held = HeldBlocks::default();
            let known = block_digest(&vec![7; HELD_BLOCK_BYTES]);
            (0..64).for_each(|block| held.put(block, known));
            disks.pass_only_news(0, held);
            assert_eq!(disks.held_bytes(), 64 * HELD_BLOCK_BYTES as u64);
            let (pacer, places) = (Arc::new(Pacer::new(0)), Mutex::default());
            let (near, far) = novacron_transport::memory::lane_pair();
            let (client, kept) = UnixStream::pair().expect("a pair");
            thread::scope(|scope| {
                scope.spawn(|| disks.relay_out(0, kept, near, |writer, control| {
                    DiskWriter::new(writer, control, Arc::clone(&pacer), packs)
                }));
                scope.spawn(|| match packs {
                    Some(_) => serve(Unpacker::new(far.reader, |_, _| false), far.writer, &places),
                    None => serve(far.reader, far.writer, &places),
                });
                let mut mirror = Mirror::connect(client, &pacer);
                // From now on nothing may leave for a long time.
                pacer.set_rate(1);
                pacer.spend(1 << 30);
                for block in 0..64 {
                    let reply = mirror.write(block, 7);
                    assert_eq!(mirror.hear(16), reply, "block {block} is held");
                }
                let reply = mirror.write(5, 9);
                let began = Instant::now();
                while !pacer.is_asked(Flow::Disks) {
                    assert!(began.elapsed() < PATIENCE, "nobody waits for the limit");
                    thread::sleep(Duration::from_millis(1));
                }
                assert_eq!(*lock(&places), [0_u64; 0]);
                let_go(&pacer);
                assert_eq!(mirror.hear(16), reply);
            });
            assert_eq!(*lock(&places), [5 * HELD_BLOCK_BYTES as u64]);
        }
    }
}
