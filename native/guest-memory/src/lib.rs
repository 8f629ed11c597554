//! Guest RAM of a VMM process: its mapping, dirty tracking and userfaultfd.
//!
//! Guest RAM is a shared file. The source reads it only by `pread`, because a mapping of its own
//! would fill holes and would not be tracked. Dirty pages come from asynchronous userfaultfd write
//! protection, collected by `PAGEMAP_SCAN`. A post-copy target learns of missing pages from minor
//! and missing faults of the same userfaultfd. The VMM need not cooperate: the userfaultfd is
//! created inside it by `ptrace` (`inject`), which also works for VMMs that another program
//! started. A preloaded library would need control over each VMM's start, which adopted VMs rule
//! out. `session` decides what to do with pages and faults. Requires Linux 6.7 on x86-64.

mod allocator;
mod chunk_buffer;
mod discard_watch;
mod error;
mod file;
mod huge_pages;
mod inject;
mod mapping;
mod pagemap;
mod tracking;
mod userfault;
mod zero;

pub use allocator::HugePageAllocator;
pub use chunk_buffer::ChunkBuffer;
pub use discard_watch::DiscardWatch;
pub use error::MemoryError;
pub use file::{MemoryFile, discard_range};
pub use inject::{SyscallCall, run_in_process};
pub use mapping::{GuestMapping, MappedRange};
pub use pagemap::pages_mapped_by;
pub use tracking::{DirtyTracker, ScanTotals, WriteMarks};
pub use userfault::{Fault, FaultMode, Marks, Resolution, Userfault};
pub use zero::is_zero_page;
