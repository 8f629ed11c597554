//! The stream engine's target: rebuilds QEMU's own migration stream and feeds it to the VMM.

use std::io::Write;
use std::sync::atomic::Ordering;

use novacron_core::frame::Refusal;
use novacron_relay::{Decoder, NO_MEMORY_TO_DECODE, decode_channel};
use novacron_transport::Lane;

use crate::failure::Failure;
use crate::link::frames::refuse;
use crate::link::tunnel;
use crate::take_ordinary_priority;
use crate::target::{DEVICE_SOCKET_WAIT_MAX, MemoryRecord, Shared, TargetSession};

impl TargetSession {
    /// Selects the stream engine: the whole VM arrives as one QEMU stream, and memory is complete
    /// when that ends.
    pub fn expect_stream(&self) {
        self.shared.expects_stream.store(true, Ordering::Release);
    }
}

/// A VMM loads one stream in its life: a second lane is refused.
pub(super) fn serve_lane(shared: &Shared, mut lane: Lane) {
    if !shared.expects_stream.swap(false, Ordering::AcqRel) {
        return refuse(lane, Refusal::Unknown);
    }
    take_ordinary_priority();
    shared.fabric.close();
    let path = &shared.options.device_state_socket;
    let connect = |_| tunnel::connect_with_retries(path, DEVICE_SOCKET_WAIT_MAX, || shared.ended());
    // Open until a failure is known: the VMM ends with it, and that would be taken for the cause.
    let mut vmm = match shared.wait_prepared().and_then(connect) {
        Ok(socket) => socket,
        Err(failure) => return shared.fail(failure),
    };
    let Some(mut decoder) = Decoder::new() else {
        return shared.fail(Failure::stream_broke(NO_MEMORY_TO_DECODE));
    };
    let mut taken = 0_u64;
    let decoded = decode_channel(&mut decoder, &mut lane.reader, |stretch, _| {
        vmm.write_all(stretch).map_err(|error| format!("the VMM stopped reading: {error}"))?;
        shared.device.add(stretch.len());
        taken += 1;
        let said = lane.writer.write_all(&taken.to_le_bytes()).and_then(|()| lane.writer.flush());
        said.map_err(|error| error.to_string())
    });
    match decoded {
        Ok(digest) => {
            let (missing_digest, io_sequence) = (String::new(), shared.disks.io_sequence());
            let record = MemoryRecord { digest, missing_digest, missing_pages: 0, io_sequence };
            shared.memory_in.give(Ok(record));
            shared.whole.give(Ok(digest));
            // Everything has arrived; a goodbye that fails changes nothing.
            let _ = lane.writer.finish();
        }
        Err(why) => shared.fail(Failure::stream_broke(&why)),
    }
}
