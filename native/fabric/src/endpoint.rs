//! A libfabric endpoint with its domain (memory registration), address vector (peers) and
//! completion queue.

use std::ffi::{c_int, c_void};
use std::net::IpAddr;
use std::ptr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::thread;
use std::time::Duration;

use crate::ffi::{self, Av, AvAttr, Cq, CqAttr, CqError, Ep, Fabric, Fid};
use crate::library::{Library, Offer, Provider};
use crate::signals::Signals;
use crate::{ADDRESS_BYTES_MAX, FabricError};

/// Completions taken at once.
const BATCH: usize = 16;
/// Pause between looks into a queue that can't be waited for (shared memory).
const POLL_EVERY: Duration = Duration::from_micros(50);

/// Memory registration domain; it outlives all its registrations.
pub(crate) struct Domain {
    pub(crate) libfabric: &'static Library,
    pub(crate) offer: Offer,
    fabric: *mut Fabric,
    pub(crate) handle: *mut ffi::Domain,
    /// For providers that leave the choice of keys to us.
    pub(crate) next_key: AtomicU64,
}

// SAFETY: the provider was asked for, and has promised, objects that any thread may use.
unsafe impl Send for Domain {}
// SAFETY: as above.
unsafe impl Sync for Domain {}

impl Domain {
    fn open(
        library: &'static Library,
        provider: Provider,
        local: Option<IpAddr>,
    ) -> Result<Self, FabricError> {
        let offer = library.offer(provider, local)?;
        let mut opened = Self {
            libfabric: library,
            offer,
            fabric: ptr::null_mut(),
            handle: ptr::null_mut(),
            next_key: AtomicU64::new(1),
        };
        let info = opened.offer.as_ptr();
        // SAFETY: `info` is libfabric's own; each object is written before the next one needs it.
        unsafe {
            let attributes = (*info).fabric_attr;
            let code = (library.fabric)(attributes, &raw mut opened.fabric, ptr::null_mut());
            library.check("opening the fabric", code.into())?;
            let make = (*(*opened.fabric).ops).domain;
            let code = make(opened.fabric, info, &raw mut opened.handle, ptr::null_mut());
            library.check("opening the domain", code.into())?;
        }
        Ok(opened)
    }

    /// Whether registrations need this (one of `ffi::MR_*`).
    pub(crate) fn needs(&self, mode: c_int) -> bool {
        // SAFETY: the offer has all its parts.
        unsafe { (*(*self.offer.as_ptr()).domain_attr).mr_mode & mode != 0 }
    }
}

impl Drop for Domain {
    fn drop(&mut self) {
        close(self.handle.cast());
        close(self.fabric.cast());
    }
}

/// Closes an open object that is no longer in use.
pub(crate) fn close(object: *mut Fid) {
    if !object.is_null() {
        // SAFETY: every object begins with a `Fid`, and its owner calls this once, when dropped.
        unsafe { ((*(*object).ops).close)(object) };
    }
}

/// One end of a connection.
pub(crate) struct Endpoint {
    pub(crate) domain: Arc<Domain>,
    queue: *mut Cq,
    /// A thread can sleep until something is in the queue.
    can_wait: bool,
    peers: *mut Av,
    handle: *mut Ep,
}

// SAFETY: as for the domain.
unsafe impl Send for Endpoint {}
// SAFETY: as above.
unsafe impl Sync for Endpoint {}

impl Endpoint {
    pub(crate) fn open(provider: Provider, local: Option<IpAddr>) -> Result<Self, FabricError> {
        let library = Library::get()?;
        let _signals = Signals::keep();
        let domain = Arc::new(Domain::open(library, provider, local)?);
        let mut opened = Self {
            domain,
            queue: ptr::null_mut(),
            can_wait: true,
            peers: ptr::null_mut(),
            handle: ptr::null_mut(),
        };
        opened.enable()?;
        Ok(opened)
    }

    fn enable(&mut self) -> Result<(), FabricError> {
        let (library, domain) = (self.domain.libfabric, self.domain.handle);
        let mut queue = CqAttr { format: ffi::CQ_FORMAT_CONTEXT, ..CqAttr::default() };
        let mut peers = AvAttr::default();
        let none = ptr::null_mut();
        // SAFETY: the domain is open; attributes live across the calls that read them, and each
        // object is written before the next one needs it.
        unsafe {
            let ops = (*domain).ops;
            let mut open = |wait_obj| {
                queue.wait_obj = wait_obj;
                ((*ops).cq_open)(domain, &raw mut queue, &raw mut self.queue, none)
            };
            self.can_wait = open(ffi::WAIT_FD) == 0;
            let code = if self.can_wait { 0 } else { open(ffi::WAIT_NONE) };
            library.check("opening the completion queue", code.into())?;
            let code = ((*ops).av_open)(domain, &raw mut peers, &raw mut self.peers, none);
            library.check("opening the table of peers", code.into())?;
            let info = self.domain.offer.as_ptr();
            let code = ((*ops).endpoint)(domain, info, &raw mut self.handle, none);
            library.check("opening the endpoint", code.into())?;
            let fid: *mut Fid = self.handle.cast();
            let ops = (*fid).ops;
            let code = ((*ops).bind)(fid, self.queue.cast(), ffi::TRANSMIT | ffi::RECV);
            library.check("binding the completion queue", code.into())?;
            let code = ((*ops).bind)(fid, self.peers.cast(), 0);
            library.check("binding the table of peers", code.into())?;
            library.check("enabling the endpoint", ((*ops).control)(fid, ffi::ENABLE, none).into())
        }
    }

    /// The address by which a peer reaches this endpoint.
    pub(crate) fn address(&self) -> Result<Vec<u8>, FabricError> {
        let (mut bytes, mut length) = (vec![0; ADDRESS_BYTES_MAX], ADDRESS_BYTES_MAX);
        // SAFETY: the endpoint is enabled; at most `length` bytes are written.
        let code = unsafe {
            let getname = (*(*self.handle).cm).getname;
            getname(self.handle.cast(), bytes.as_mut_ptr().cast(), &raw mut length)
        };
        self.domain.libfabric.check("reading the endpoint's address", code.into())?;
        bytes.truncate(length);
        Ok(bytes)
    }

    /// Adds a peer's address; returns its local number.
    pub(crate) fn add_peer(&self, address: &[u8]) -> Result<u64, FabricError> {
        // Whatever kind of address is expected, it is no longer than this.
        let mut bytes = [0_u8; ADDRESS_BYTES_MAX + 1];
        let room = bytes.get_mut(..address.len()).filter(|room| room.len() <= ADDRESS_BYTES_MAX);
        let invalid = |reason: &str| FabricError::Call {
            what: "adding the peer's address", reason: reason.into(),
        };
        room.ok_or_else(|| invalid("it is too long"))?.copy_from_slice(address);
        let mut peer = 0;
        // SAFETY: the table is open; the address is read from a buffer that is long enough.
        let taken = unsafe {
            let insert = (*(*self.peers).ops).insert;
            insert(self.peers, bytes.as_ptr().cast(), 1, &raw mut peer, 0, ptr::null_mut())
        };
        if taken == 1 { Ok(peer) } else { Err(invalid("it is not one of this provider")) }
    }

    /// Starts a write; returns `false` if the queue is full.
    ///
    /// # Safety
    /// `bytes` must stay mapped, and `notes` reserved for this write, until it completes or this
    /// endpoint is dropped.
    pub(crate) unsafe fn write(
        &self,
        (bytes, length): (*const c_void, usize),
        descriptor: *mut c_void,
        (peer, address, key): (u64, u64, u64),
        notes: *mut c_void,
    ) -> Result<bool, FabricError> {
        // SAFETY: the endpoint is enabled; the caller vouches for the rest.
        let code = unsafe {
            let write = (*(*self.handle).rma).write;
            write(self.handle, bytes, length, descriptor, peer, address, key, notes)
        };
        if code == -ffi::EAGAIN {
            return Ok(false);
        }
        self.domain.libfabric.check("writing", code as i64).map(|()| true)
    }

    /// Drives the provider for at most `timeout`, and calls `each` with the notes of every
    /// delivered write.
    pub(crate) fn progress(
        &self,
        timeout: Duration,
        mut each: impl FnMut(*mut c_void),
    ) -> Result<(), FabricError> {
        let mut done = [ptr::null_mut::<c_void>(); BATCH];
        // SAFETY: the queue is open, and has the format of one pointer an entry.
        let count = unsafe {
            let ops = (*self.queue).ops;
            let entries = done.as_mut_ptr().cast();
            if self.can_wait && !timeout.is_zero() {
                let millis = timeout.as_millis().clamp(1, 1000) as c_int;
                ((*ops).sread)(self.queue, entries, BATCH, ptr::null(), millis)
            } else {
                ((*ops).read)(self.queue, entries, BATCH)
            }
        };
        match count {
            0 => Ok(()),
            count if count == -ffi::EAGAIN || count == -ffi::EINTR => {
                if !self.can_wait {
                    thread::sleep(timeout.min(POLL_EVERY));
                }
                Ok(())
            }
            count if count == -ffi::EAVAIL => Err(self.failed_write()),
            count if count < 0 => {
                Err(self.domain.libfabric.error("waiting for writes", count as i64))
            }
            count => {
                done[..count as usize].iter().for_each(|notes| each(*notes));
                Ok(())
            }
        }
    }

    fn failed_write(&self) -> FabricError {
        let mut error = CqError::default();
        // SAFETY: the queue is open and `error` has the shape of its entries.
        unsafe { ((*(*self.queue).ops).readerr)(self.queue, &raw mut error, 0) };
        self.domain.libfabric.error("a write failed", error.error.into())
    }
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        close(self.handle.cast());
        close(self.peers.cast());
        close(self.queue.cast());
    }
}
