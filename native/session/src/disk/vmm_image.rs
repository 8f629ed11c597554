//! The images of a VM's disks, as its VMM serves them.

use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use novacron_disk::{GateError, HELD_BLOCK_BYTES, Image, Marks};

use crate::failure::Failure;
use crate::link::tunnel::connect_with_retries;

/// How long a VMM may take to serve its images, and for each answer: a disk that needs longer is
/// broken, and whoever reads may hold up a VM that stands.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(10);
const POLL_PAUSE: Duration = Duration::from_millis(10);

/// One disk of the incoming VMM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskEndpoint {
    pub nbd_socket: PathBuf,
    pub export_name: String,
}

pub(crate) type VmmImage = Image<UnixStream>;

/// Waits for server and export, which a VMM makes one after the other, no longer than until the
/// session has `ended`.
pub(crate) fn open_image(
    disk: &DiskEndpoint,
    marks: Marks<'_>,
    ended: impl Fn() -> bool,
) -> Result<VmmImage, Failure> {
    let began = Instant::now();
    loop {
        let server = connect_with_retries(&disk.nbd_socket, ANSWER_WAIT_MAX, &ended)?;
        let limited = server.set_read_timeout(Some(ANSWER_WAIT_MAX));
        limited.and_then(|()| server.set_write_timeout(Some(ANSWER_WAIT_MAX)))
            .map_err(GateError::from)?;
        match Image::open(server, &disk.export_name, marks) {
            Err(GateError::NoExport) if !ended() && began.elapsed() < ANSWER_WAIT_MAX => {
                thread::sleep(POLL_PAUSE);
            }
            opened => return Ok(opened?),
        }
    }
}

/// With the last one, which may be short.
pub(crate) fn block_count(image: &VmmImage) -> u64 {
    image.bytes().div_ceil(HELD_BLOCK_BYTES as u64)
}
