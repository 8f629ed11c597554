//! Allocates a memory file's huge pages ahead of their first write.
//!
//! A write to a tmpfs allocates and clears its page under the file's lock, while all other writers
//! spin. A page fault takes no such lock.

use std::os::fd::{AsFd, AsRawFd};
use std::ptr;

use novacron_core::PAGE_BYTES;

use crate::file::{HUGE_PAGE_BYTES, MemoryFile};

/// A mapping that only the kernel touches, so that a full tmpfs causes no SIGBUS.
#[derive(Debug)]
pub struct HugePageAllocator {
    address: usize,
    length: usize,
}

impl HugePageAllocator {
    /// `None` where a fault would not give a huge page; writes then allocate by themselves.
    pub fn of(file: &MemoryFile) -> Option<Self> {
        // SAFETY: this prctl takes no pointers.
        let disabled = unsafe { libc::prctl(libc::PR_GET_THP_DISABLE, 0_u64, 0_u64, 0_u64, 0_u64) };
        if disabled != 0 || !file.has_huge_pages() {
            return None;
        }
        let (length, fd) = (file.length() as usize, file.as_fd().as_raw_fd());
        // SAFETY: a new mapping at an address of the kernel's choice.
        let address = unsafe {
            libc::mmap(ptr::null_mut(), length, libc::PROT_READ, libc::MAP_SHARED, fd, 0)
        };
        if address == libc::MAP_FAILED {
            return None;
        }
        let mapped = Self { address: address as usize, length };
        // A guest's memory belongs neither in a child process nor in a core dump.
        mapped.advise(0, length, libc::MADV_DONTFORK);
        mapped.advise(0, length, libc::MADV_DONTDUMP);
        mapped.address.is_multiple_of(HUGE_PAGE_BYTES as usize).then_some(mapped)
    }

    /// Allocates the huge page around `page`, and changes no data. Its write reports a failure.
    pub fn allocate(&self, page: u64) {
        let (offset, huge) = (page as usize * PAGE_BYTES, HUGE_PAGE_BYTES as usize);
        self.advise(offset, PAGE_BYTES, libc::MADV_POPULATE_READ);
        // Unmapped again, or the OOM killer would count the guest's memory as the runner's.
        self.advise(offset / huge * huge, huge, libc::MADV_DONTNEED);
    }

    fn advise(&self, offset: usize, length: usize, advice: i32) {
        let length = length.min(self.length.saturating_sub(offset));
        // SAFETY: the range is empty or inside our shared mapping, to which no reference exists.
        unsafe { libc::madvise((self.address + offset) as *mut libc::c_void, length, advice) };
    }
}

impl Drop for HugePageAllocator {
    fn drop(&mut self) {
        // SAFETY: the mapping is ours, and nothing uses it any more.
        unsafe { libc::munmap(self.address as *mut libc::c_void, self.length) };
    }
}
