//! Restores a VMM's huge mappings, which tracking and post-copy replace with small ones.
//!
//! khugepaged would do it too, but by default at 16 MiB in ten seconds. Nothing waits for the
//! result, because on a fragmented host the kernel compacts and copies memory. A migration may
//! begin meanwhile: the kernel collapses no mapping that is registered for write protection.

use std::io;
use std::ops::Range;
use std::os::fd::{AsRawFd, OwnedFd};
use std::thread;

use novacron_core::PAGE_BYTES;

use crate::file::{HUGE_PAGE_BYTES, MemoryFile};
use crate::mapping::{GuestMapping, SLICE_BYTES};

/// Starts the thread that restores them; it ends early when the process does.
pub(crate) fn restore(
    pidfd: &OwnedFd,
    mapping: &GuestMapping,
    file: &MemoryFile,
) -> io::Result<()> {
    let (pidfd, mapping, file) = (pidfd.try_clone()?, mapping.clone(), file.try_clone()?);
    let work = move || -> io::Result<()> {
        let (mut ranges, page) = (Vec::new(), PAGE_BYTES as u64);
        file.data_extents(|offset, length| {
            ranges.extend(mapping.spans(offset / page, length / page).filter_map(whole_huge_pages));
        }).map_err(io::Error::other)?;
        // The memory of a killed VMM is freed only when its file is closed.
        drop(file);
        ranges.into_iter().try_for_each(|range| collapse(&pidfd, range, SLICE_BYTES))
    };
    thread::Builder::new().name("collapse".into()).spawn(work).map(drop)
}

/// Addresses of the huge pages inside a span of data. Collapsing others would fill their holes.
fn whole_huge_pages((first_page, address, length): (u64, u64, u64)) -> Option<Range<u64>> {
    let is_aligned = address % HUGE_PAGE_BYTES == first_page * PAGE_BYTES as u64 % HUGE_PAGE_BYTES;
    let start = address.next_multiple_of(HUGE_PAGE_BYTES);
    let end = (address + length) / HUGE_PAGE_BYTES * HUGE_PAGE_BYTES;
    (is_aligned && start < end).then_some(start..end)
}

/// Collapses `step` bytes a call. Fails if the process is gone, or without `CAP_SYS_NICE`.
fn collapse(pidfd: &OwnedFd, range: Range<u64>, step: u64) -> io::Result<()> {
    for start in range.clone().step_by(step as usize) {
        let end = range.end.min(start + step);
        let (process, iovec) = (pidfd.as_raw_fd(), [start, end - start]);
        // SAFETY: `iovec` has the kernel's layout and lives across the call.
        let done = unsafe {
            let advice = libc::MADV_COLLAPSE;
            libc::syscall(libc::SYS_process_madvise, process, iovec.as_ptr(), 1_usize, advice, 0)
        };
        if done >= 0 {
            continue;
        }
        let error = io::Error::last_os_error();
        match error.raw_os_error() {
            Some(libc::ESRCH | libc::EPERM) => return Err(error),
            // A page was busy, or the call ended at the first one that it could not allocate.
            Some(libc::EAGAIN | libc::ENOMEM | libc::EBUSY) if step > HUGE_PAGE_BYTES => {
                collapse(pidfd, start..end, HUGE_PAGE_BYTES)?;
            }
            _ => {}
        }
    }
    Ok(())
}
