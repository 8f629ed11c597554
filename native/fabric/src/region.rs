//! A mapped range of a memory file, registered for use by the network card.

use std::ffi::{c_int, c_void};
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::ptr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::FabricError;
use crate::endpoint::{Domain, close};
use crate::ffi::{self, Mr};

/// Protection and flags of what a peer writes into.
const TARGET_MAPPING: (c_int, c_int) =
    (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_SHARED | libc::MAP_POPULATE);

/// Use of a region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// This host's writes read it.
    Source,
    /// A peer writes into it.
    Target,
}

pub(crate) struct Region {
    domain: Arc<Domain>,
    start: *mut c_void,
    length: usize,
    /// Bytes of addresses from `start` that are its own: `length`, or an earlier and greater one.
    room: usize,
    registration: *mut Mr,
}

// SAFETY: its memory is used by the card and the kernel alone, never through this process's code.
unsafe impl Send for Region {}

impl Region {
    /// Maps `length` bytes from `offset` of a shared file, both page-aligned. A target's pages are
    /// allocated now, since each is about to be written. A source's are read as they are, and one
    /// that becomes a hole before it is read takes memory again.
    pub(crate) fn new(
        domain: &Arc<Domain>,
        file: BorrowedFd<'_>,
        (offset, length): (u64, usize),
        access: Access,
    ) -> Result<Self, FabricError> {
        // Verbs refuses a source that can only be read (EFAULT), although it writes nothing there.
        let is_pinned = access == Access::Source && domain.needs(ffi::MR_LOCAL);
        let writable = is_pinned.then(|| reopen_writable(file)).transpose()?;
        let file = writable.as_ref().map_or(file, File::as_fd);
        let (protection, flags) = match access {
            Access::Source if is_pinned => (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_SHARED),
            Access::Source => (libc::PROT_READ, libc::MAP_SHARED),
            Access::Target => TARGET_MAPPING,
        };
        // SAFETY: a new mapping at an address that the kernel chooses.
        let start = unsafe {
            libc::mmap(ptr::null_mut(), length, protection, flags, file.as_raw_fd(), offset as i64)
        };
        if start == libc::MAP_FAILED {
            return Err(FabricError::Memory(io::Error::last_os_error()));
        }
        let (domain, registration) = (domain.clone(), ptr::null_mut());
        let mut region = Self { domain, start, length, room: length, registration };
        match access {
            Access::Source if is_pinned => region.register(ffi::WRITE)?,
            Access::Source => {}
            Access::Target => region.register(ffi::REMOTE_WRITE)?,
        }
        Ok(region)
    }

    /// Blocks new writes to the region; its address range stays reserved.
    pub(crate) fn unregister(&mut self) {
        close(std::mem::replace(&mut self.registration, ptr::null_mut()).cast());
    }

    pub(crate) fn has_room_for(&self, length: usize) -> bool {
        length <= self.room
    }

    /// Reuses an unregistered target region for another range, at the same address.
    pub(crate) fn renew(
        &mut self,
        file: BorrowedFd<'_>,
        (offset, length): (u64, usize),
    ) -> Result<(), FabricError> {
        assert!(self.registration.is_null() && self.has_room_for(length));
        let (protection, flags) = (TARGET_MAPPING.0, TARGET_MAPPING.1 | libc::MAP_FIXED);
        // SAFETY: it replaces nothing but this region's own mapping, which nothing here refers to.
        let start = unsafe {
            libc::mmap(self.start, length, protection, flags, file.as_raw_fd(), offset as i64)
        };
        if start == libc::MAP_FAILED {
            return Err(FabricError::Memory(io::Error::last_os_error()));
        }
        self.length = length;
        self.register(ffi::REMOTE_WRITE)
    }

    fn register(&mut self, access: u64) -> Result<(), FabricError> {
        let key = self.domain.next_key.fetch_add(1, Ordering::Relaxed);
        let (domain, made) = (self.domain.handle, &raw mut self.registration);
        // SAFETY: the domain is open, and the mapping lives until the registration is closed.
        let code = unsafe {
            let register = (*(*domain).mr).reg;
            let (start, none) = (self.start.cast_const(), ptr::null_mut());
            register(domain.cast(), start, self.length, access, 0, key, 0, made, none)
        };
        self.domain.libfabric.check("registering memory", code.into())
    }

    pub(crate) fn bytes(&self) -> (*const c_void, usize) {
        (self.start.cast_const(), self.length)
    }

    /// Local descriptor for writes from this region; null where sources need no registration.
    pub(crate) fn descriptor(&self) -> *mut c_void {
        // SAFETY: a registration that was made is open until this is dropped.
        let registration = unsafe { self.registration.as_ref() };
        registration.map_or(ptr::null_mut(), |registration| registration.descriptor)
    }

    /// The (address, key) that a peer writes to.
    pub(crate) fn remote(&self) -> (u64, u64) {
        let address = if self.domain.needs(ffi::MR_VIRT_ADDR) { self.start as u64 } else { 0 };
        // SAFETY: a target's region is registered.
        (address, unsafe { (*self.registration).key })
    }
}

fn reopen_writable(file: BorrowedFd<'_>) -> Result<File, FabricError> {
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    File::options().read(true).write(true).open(path).map_err(FabricError::Memory)
}

impl Drop for Region {
    fn drop(&mut self) {
        self.unregister();
        // SAFETY: the mapping is ours, and nothing is registered there any more.
        unsafe { libc::munmap(self.start, self.room) };
    }
}
