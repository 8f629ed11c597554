//! RDMA source: writes ranges of its memory file into the target's windows.

use std::cell::UnsafeCell;
use std::ffi::c_void;
use std::net::IpAddr;
use std::os::fd::BorrowedFd;
use std::time::{Duration, Instant};

use crate::FabricError;
use crate::endpoint::Endpoint;
use crate::library::Provider;
use crate::receiver::Window;
use crate::region::{Access, Region};

/// Writes that may be on their way: what they read is mapped, and pinned where a card reads it.
const FLYING_MAX: usize = 32;
/// Nothing is delivered for so long: the path or the target is gone, not slow.
const DELIVERY_WAIT_MAX: Duration = Duration::from_secs(5);
/// One wait of the provider's: it may miss what another thread would wake it for.
const WAIT: Duration = Duration::from_millis(10);

/// Room for the provider's notes on one write (`struct fi_context2`).
type Notes = UnsafeCell<[usize; 8]>;

/// A write that is on its way, and what it reads.
struct Flying {
    ticket: u64,
    /// Mapped until the write is over.
    _region: Region,
}

/// After an error it can only be dropped, which aborts all writes in flight.
pub struct Writer {
    /// The first field: it goes before memory and notes that it uses.
    endpoint: Endpoint,
    peer: u64,
    notes: Box<[Notes]>,
    flying: Vec<Option<Flying>>,
    ticket: u64,
    is_wanted: Box<dyn Fn() -> bool + Send>,
}

// SAFETY: notes are touched by the provider alone, from whichever thread calls it.
unsafe impl Send for Writer {}

impl Writer {
    /// `address` comes from the target's receiver of the same provider; `local` is this host's
    /// address as the target reaches it. Waits end soon after `is_wanted` returns false.
    pub fn open(
        provider: Provider,
        local: Option<IpAddr>,
        address: &[u8],
        is_wanted: impl Fn() -> bool + Send + 'static,
    ) -> Result<Self, FabricError> {
        let endpoint = Endpoint::open(provider, local)?;
        let peer = endpoint.add_peer(address)?;
        let notes = (0..FLYING_MAX).map(|_| Notes::default()).collect();
        let flying = (0..FLYING_MAX).map(|_| None).collect();
        Ok(Self { endpoint, peer, notes, flying, ticket: 0, is_wanted: Box::new(is_wanted) })
    }

    /// Starts filling a window from `offset` of a shared memory file; waits if too much is in
    /// flight. Pages that change meanwhile arrive old, new or mixed. Returns a ticket for `wait`;
    /// tickets increase.
    pub fn write(
        &mut self,
        file: BorrowedFd<'_>,
        offset: u64,
        window: &Window,
    ) -> Result<u64, FabricError> {
        let part = (offset, window.length as usize);
        let region = Region::new(&self.endpoint.domain, file, part, Access::Source)?;
        let slot = self.wait_until(|writer| writer.flying.iter().position(Option::is_none))?;
        let (bytes, descriptor) = (region.bytes(), region.descriptor());
        let notes: *mut c_void = self.notes[slot].get().cast();
        self.ticket += 1;
        // Kept from now on, whatever comes of the write.
        self.flying[slot] = Some(Flying { ticket: self.ticket, _region: region });
        let place = (self.peer, window.address, window.key);
        let mut began = Ok(false);
        self.wait_until(|writer| {
            // SAFETY: region and notes stay until the write is delivered or the endpoint is gone.
            began = unsafe { writer.endpoint.write(bytes, descriptor, place, notes) };
            (!matches!(began, Ok(false))).then_some(())
        })?;
        began.map(|_| self.ticket)
    }

    /// Waits until everything up to a ticket is in the target's memory.
    pub fn wait(&mut self, ticket: u64) -> Result<(), FabricError> {
        let is_flying = |flying: &Option<Flying>| {
            flying.as_ref().is_some_and(|flying| flying.ticket <= ticket)
        };
        self.wait_until(|writer| (!writer.flying.iter().any(is_flying)).then_some(()))
    }

    /// Takes deliveries until `inspect` finds what it looks for.
    fn wait_until<T>(
        &mut self,
        mut inspect: impl FnMut(&Self) -> Option<T>,
    ) -> Result<T, FabricError> {
        let (mut heard_at, mut timeout) = (Instant::now(), Duration::ZERO);
        loop {
            if let Some(found) = inspect(self) {
                return Ok(found);
            }
            let (notes, flying) = (self.notes.as_ptr(), &mut self.flying);
            let mut delivered = false;
            self.endpoint.progress(timeout, |done| {
                let slot = (done as usize - notes as usize) / size_of::<Notes>();
                flying[slot] = None;
                delivered = true;
            })?;
            if delivered {
                heard_at = Instant::now();
            } else if heard_at.elapsed() > DELIVERY_WAIT_MAX {
                return Err(FabricError::TimedOut);
            } else if !(self.is_wanted)() {
                return Err(FabricError::Unwanted);
            }
            timeout = if delivered { Duration::ZERO } else { WAIT };
        }
    }
}
