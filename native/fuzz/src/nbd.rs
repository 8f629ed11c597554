//! The gate of a disk between a client and a server that both say anything.

use std::collections::VecDeque;
use std::io::{self, Read};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use novacron_disk::{GateOptions, NbdGate, Stream};

use crate::{input_of, messages};

const CLIENT: u8 = 0;
const SERVER: u8 = 1;
/// A side whose turn does not come hangs up.
const TURN_WAIT_MAX: Duration = Duration::from_secs(1);

/// Who says what, in which order: a side's turn ends when the gate asks it for more.
type Script = Arc<(Mutex<VecDeque<(u8, VecDeque<u8>)>>, Condvar)>;

struct Speaker {
    side: u8,
    script: Script,
}

impl Read for Speaker {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let (turns, changed) = &*self.script;
        let mut turns = turns.lock().expect("no panic");
        while let Some((side, bytes)) = turns.front_mut() {
            if *side != self.side {
                let waited;
                (turns, waited) = changed.wait_timeout(turns, TURN_WAIT_MAX).expect("no panic");
                if waited.timed_out() {
                    break;
                }
            } else if bytes.is_empty() {
                turns.pop_front();
                changed.notify_all();
            } else {
                return bytes.read(buffer);
            }
        }
        Ok(0)
    }
}

fn stream(side: u8, script: Script) -> Stream {
    Stream {
        reader: Box::new(Speaker { side, script: script.clone() }),
        writer: Box::new(io::sink()),
        cut: Box::new(move || {
            script.0.lock().expect("no panic").clear();
            script.1.notify_all();
        }),
    }
}

/// Messages: who speaks, what. Valid where a write was counted.
pub(crate) fn gate(input: &[u8]) -> Option<()> {
    let turns = messages(input).map(|(side, bytes)| (side % 2, bytes.to_vec().into())).collect();
    let script = Arc::new((Mutex::new(turns), Condvar::new()));
    let gate = NbdGate::new(0, GateOptions { flush_every_bytes: Some(12), ..GateOptions::TARGET });
    let _ = gate.serve(0, stream(CLIENT, script.clone()), stream(SERVER, script));
    gate.close();
    (gate.counts().writes_completed > 0).then_some(())
}

/// Numbers of so many bytes each, big-endian.
fn fields(parts: &[(u64, usize)]) -> Vec<u8> {
    parts.iter().flat_map(|&(value, width)| value.to_be_bytes()[8 - width..].to_vec()).collect()
}

/// With simple and with structured replies: write, zeros, trim, flush, read, goodbye.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let agreed = |option| {
        [
            (CLIENT, fields(&[(0x4948_4156_454f_5054, 8), (option, 4), (0, 4)])),
            (SERVER, fields(&[(0x0003_e889_0455_65a9, 8), (option, 4), (1, 4), (0, 4)])),
        ]
    };
    let request =
        |kind| (CLIENT, fields(&[(0x2560_9513, 4), (kind, 4), (kind, 8), (0, 8), (8, 4)]));
    let simple = |cookie| (SERVER, fields(&[(0x6744_6698, 4), (0, 4), (cookie, 8)]));
    let chunk = (SERVER, fields(&[(0x668e_33ef, 4), (1, 2), (1, 2), (0, 8), (16, 4), (0, 8)]));
    let seed = |options: &[u64], read| {
        let mut turns =
            vec![(SERVER, b"NBDMAGICIHAVEOPT\0\x03".to_vec()), (CLIENT, vec![0, 0, 0, 3])];
        turns.extend(options.iter().copied().flat_map(agreed));
        turns.extend([request(1), (CLIENT, vec![7; 8]), simple(1)]);
        turns.extend([6, 4, 3].into_iter().flat_map(|kind| [request(kind), simple(kind)]));
        turns.extend([request(0), read, (SERVER, vec![7; 8]), request(2)]);
        input_of(turns)
    };
    vec![seed(&[7], simple(0)), seed(&[8, 7], chunk)]
}
