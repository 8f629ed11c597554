//! The tap and the disk writer together, between a scripted mirror and NBD server.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use novacron_delta::Codec;
use novacron_disk::{GateOptions, HELD_BLOCK_BYTES, HeldBlocks, block_digest};

use crate::completion::lock;
use crate::disk::gates::Disks;
use crate::disk::packed::Unpacker;
use crate::link::pacer::{Flow, Pacer};
use crate::source::Encoding;
use crate::source::disk::writer::DiskWriter;

const TIMEOUT: Duration = Duration::from_secs(20);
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
        socket.set_read_timeout(Some(TIMEOUT)).expect("a time-out");
        let mut mirror = Self(socket, Arc::clone(pacer));
        mirror.hear(18);
        mirror.0.write_all(&[0, 0, 0, 3]).expect("flags");
        let option = [b"IHAVEOPT", &[0, 0, 0, OPTION_GO as u8, 0, 0, 0, 6][..], &[0; 6]];
        mirror.0.write_all(&option.concat()).expect("an option");
        mirror.hear(20 + 12 + 20);
        mirror
    }

    /// Asks for a block to be filled with a byte; returns what the reply will be.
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
        disks.skip_held_blocks(0, held);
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
                assert!(began.elapsed() < TIMEOUT, "nobody waits for the limit");
                thread::sleep(Duration::from_millis(1));
            }
            assert_eq!(*lock(&places), [0_u64; 0]);
            let_go(&pacer);
            assert_eq!(mirror.hear(16), reply);
        });
        assert_eq!(*lock(&places), [5 * HELD_BLOCK_BYTES as u64]);
    }
}
