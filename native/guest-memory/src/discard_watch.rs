//! Tells whether a balloon has discarded any guest memory, without reading that memory.

use std::ffi::CString;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// An inotify watch on a memory file. It sees hole punching, and no write through a mapping.
#[derive(Debug)]
pub struct DiscardWatch(Option<OwnedFd>);

impl DiscardWatch {
    pub fn start(path: &Path) -> Self {
        Self(watch(path))
    }

    /// Whether pages may have been discarded since the start: always, if inotify was refused.
    pub fn may_have_discarded(&self) -> bool {
        self.0.as_ref().is_none_or(|inotify| {
            let mut poll =
                libc::pollfd { fd: inotify.as_raw_fd(), events: libc::POLLIN, revents: 0 };
            // SAFETY: one pollfd that lives across the call.
            unsafe { libc::poll(&raw mut poll, 1, 0) != 0 }
        })
    }
}

fn watch(path: &Path) -> Option<OwnedFd> {
    let path = CString::new(path.as_os_str().as_bytes()).ok()?;
    // SAFETY: the new descriptor belongs to nobody else, and `path` lives across the call.
    unsafe {
        let number = libc::inotify_init1(libc::IN_CLOEXEC);
        let inotify = (number >= 0).then(|| OwnedFd::from_raw_fd(number))?;
        (libc::inotify_add_watch(number, path.as_ptr(), libc::IN_MODIFY) >= 0).then_some(inotify)
    }
}
