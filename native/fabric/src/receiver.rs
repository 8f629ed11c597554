//! RDMA target: opens ranges of its memory file for a peer to write.

use std::collections::HashMap;
use std::net::IpAddr;
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::FabricError;
use crate::endpoint::Endpoint;
use crate::library::Provider;
use crate::region::{Access, Region};

/// How long the thread may sleep after the receiver was dropped.
const POLL_EVERY: Duration = Duration::from_millis(10);

/// A range of the target's memory that the source may write. Any holder of it can write, so send it
/// only over an encrypted lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    pub key: u64,
    pub address: u64,
    /// Bytes.
    pub length: u64,
}

/// Dropping it ends every write to it before its memory is unmapped.
pub struct Receiver {
    endpoint: Arc<Endpoint>,
    windows: HashMap<u64, Region>,
    /// Windows that were taken back. A provider without a card checks the key when a write begins,
    /// and goes on for as long as the peer draws it out: into whatever is at that address then. So
    /// these addresses are given to nobody but later windows.
    spare: Vec<Region>,
    ended: Arc<AtomicBool>,
    /// Providers without a card write when the target asks for news.
    worker: Option<JoinHandle<()>>,
}

impl Receiver {
    /// `local` is the address of this host that the source reaches.
    pub fn open(provider: Provider, local: Option<IpAddr>) -> Result<Self, FabricError> {
        let endpoint = Arc::new(Endpoint::open(provider, local)?);
        let ended = Arc::new(AtomicBool::new(false));
        let (working, over) = (endpoint.clone(), ended.clone());
        let work = move || {
            while !over.load(Ordering::Acquire) {
                // The source sees its own errors; a peer that went leaves some here, too.
                if working.progress(POLL_EVERY, |_| {}).is_err() {
                    thread::sleep(POLL_EVERY);
                }
            }
        };
        let worker = thread::Builder::new().name("fabric".into()).spawn(work)
            .map_err(FabricError::Memory)?;
        let (windows, spare) = (HashMap::new(), Vec::new());
        Ok(Self { endpoint, windows, spare, ended, worker: Some(worker) })
    }

    /// The address that the source's `Writer` needs, `ADDRESS_BYTES_MAX` at most.
    pub fn address(&self) -> Result<Vec<u8>, FabricError> {
        self.endpoint.address()
    }

    /// Lets the source write `length` bytes from `offset` of a shared memory file, both whole
    /// pages. Every page of it takes memory from now on.
    pub fn grant(
        &mut self,
        file: BorrowedFd<'_>,
        offset: u64,
        length: u64,
    ) -> Result<Window, FabricError> {
        let part = (offset, length as usize);
        let region = match self.spare.iter().position(|spare| spare.has_room_for(part.1)) {
            Some(at) => {
                self.spare[at].renew(file, part)?;
                self.spare.swap_remove(at)
            }
            None => Region::new(&self.endpoint.domain, file, part, Access::Target)?,
        };
        let (address, key) = region.remote();
        self.windows.insert(key, region);
        Ok(Window { key, address, length })
    }

    /// Closes a window after the source has reported its writes complete. If that report was false,
    /// the rest of its write may reach earlier or later windows until the receiver is dropped.
    pub fn take_back(&mut self, window: &Window) {
        if let Some(mut region) = self.windows.remove(&window.key) {
            region.unregister();
            self.spare.push(region);
        }
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        self.ended.store(true, Ordering::Release);
        if let Some(worker) = self.worker.take() {
            // It does not panic, and what it does is over in any case.
            let _ = worker.join();
        }
        // The endpoint goes before the memory that its peer may still write to: it is the first
        // field, and the worker's share of it is gone.
    }
}
