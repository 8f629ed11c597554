//! Access to a VM's disk images through its VMM's NBD server.

use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use novacron_disk::{GateError, HELD_BLOCK_BYTES, Image, Marks};

use crate::failure::Failure;
use crate::link::tunnel::connect_with_retries;

/// Timeout for the VMM to export its images, and for each reply. A slower disk is broken, and the
/// reader may be prolonging the VM's pause.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(10);
const POLL_PAUSE: Duration = Duration::from_millis(10);

/// NBD address of one of a VMM's disks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskEndpoint {
    pub nbd_socket: PathBuf,
    pub export_name: String,
}

pub(crate) type VmmImage = Image<UnixStream>;

/// Waits for the server and then the export, which the VMM creates in that order, unless `ended`
/// returns true first.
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

/// Counts blocks, including a short last one.
pub(crate) fn block_count(image: &VmmImage) -> u64 {
    image.bytes().div_ceil(HELD_BLOCK_BYTES as u64)
}
