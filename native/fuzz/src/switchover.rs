//! What a real target session reads after the final marker.

use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::mpsc;
use std::{io, thread};

use novacron_core::frame::{Checked, Frame};
use novacron_core::hello::LaneRole;
use novacron_delta::StreamEncoder;
use novacron_guest_process::GuestProcess;
use novacron_session::{TargetOptions, VerificationMode};

use crate::codecs::encodings;
use crate::frames::{
    MEMORY, MEMORY_BYTES, NONE, bytes_of, send, start_target, target_options, two_pages,
};
use crate::scratch::Scratch;
use crate::{input_of, messages, text};

const ROLES: [LaneRole; 3] = [MEMORY, LaneRole::Fault, LaneRole::Check];
const FINAL: Frame<'_> = Frame::Final { digest: 0 };

/// Messages: a lane's role, and all that is sent on it. Two pages of each chunk are missing, and a
/// process with a userfaultfd maps the memory in place of QEMU.
pub(crate) fn post_copy(input: &[u8]) -> Option<()> {
    let scratch = Scratch::new();
    let guest = GuestProcess::start(&scratch.path("memory"), MEMORY_BYTES);
    let target = start_target(TargetOptions {
        memory_path: guest.path().into(),
        vmm_pid: guest.pid(),
        post_copy_allowed: true,
        page_group: None,
        verification: VerificationMode::AfterResume,
        ..target_options()
    });
    let missing = |chunk| Frame::Missing { chunk, pages: two_pages() };
    send(MEMORY, &bytes_of(1, &[missing(0), missing(1), FINAL]));
    target.memory_in().wait().expect("post-copy begins; it needs root");
    target.begin_check();
    for (role, bytes) in messages(input) {
        send(ROLES[usize::from(role) % ROLES.len()], bytes);
    }
    let (done, repaired) = mpsc::channel();
    target.repair(move |outcome| drop(done.send(outcome)));
    let repaired = repaired.recv().expect("an outcome");
    let bytes = guest.path().metadata().expect("its size").len();
    assert_eq!(bytes, MEMORY_BYTES, "written beyond memory");
    target.whole().peek()?.and(repaired).ok().map(drop)
}

pub(crate) fn post_copy_seeds() -> Vec<Vec<u8>> {
    let (coding, bytes) = encodings().next().expect("a codec");
    let (pages, held) = (two_pages(), NONE);
    let data = Frame::Encoded { chunk: 1, coding, data: pages, zero: NONE, held, bytes: &bytes };
    let zeros = Frame::Pages { chunk: 0, data: NONE, zero: pages, bytes: &[] };
    let checked = Frame::Checked(Checked { wrong: 2, ..Checked::default() });
    let seed = |(pushed, requested)| {
        input_of([
            (0, bytes_of(4, &[pushed])),
            (1, bytes_of(0, &[requested])),
            (2, bytes_of(0, &[pushed, checked])),
        ])
    };
    [(data, zeros), (zeros, data)].map(seed).into()
}

/// All that is sent on the device lane. Valid where bytes reach the VMM's socket.
pub(crate) fn device(input: &[u8]) -> Option<()> {
    let scratch = Scratch::new();
    let path = scratch.path("device");
    let vmm = UnixListener::bind(&path).expect("a socket");
    let options = TargetOptions { device_state_socket: path.clone(), ..target_options() };
    let target = start_target(options);
    send(MEMORY, &bytes_of(1, &[FINAL]));
    let received = thread::spawn(move || {
        let (mut socket, _) = vmm.accept()?;
        socket.shutdown(Shutdown::Write)?;
        io::copy(&mut socket, &mut io::sink())
    });
    send(LaneRole::Device, input);
    // Ends the wait for a target that has not connected.
    drop(UnixStream::connect(path));
    let bytes = received.join().expect("no panic").ok()?;
    assert_eq!(bytes, target.snapshot().device_bytes);
    (bytes > 0).then_some(())
}

/// Padding, a plain or a compressed piece, and the end.
pub(crate) fn device_seeds() -> Vec<Vec<u8>> {
    let (state, mut packed) = (text(200), Vec::new());
    StreamEncoder::new().and_then(|mut zstd| zstd.encode(&state, &mut packed)).expect("memory");
    let [padding, plain_length, packed_length, end] =
        [(1 << 31) + 3, 200, (1 << 30) + packed.len() as u32, 0].map(u32::to_le_bytes);
    vec![
        [&padding[..], &[0; 3], &plain_length, &state, &end].concat(),
        [&packed_length[..], &plain_length, &packed, &end].concat(),
    ]
}
