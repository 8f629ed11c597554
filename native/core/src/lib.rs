//! Pure rules of a migration: frames, convergence, pacing, progress and the guest memory digest.
//!
//! Nothing here reads a clock, opens a file or starts a thread. Times, bytes and measurements come
//! in as arguments; decisions and bytes are returned, and `session` acts on them.

pub mod codec;
pub mod coding;
pub mod convergence;
pub mod digest;
pub mod dirtying;
pub mod estimate;
pub mod frame;
pub mod hello;
pub mod pacing;
pub mod pages;
pub mod path_mode;
pub mod prefetch;
pub mod progress;
pub mod push_limit;
pub mod share_limit;
pub mod stalls;

/// Bytes of a guest page. Both sides track 4 KiB pages, whatever backs them.
pub const PAGE_BYTES: usize = 4096;
/// Pages of a chunk: the unit that is bound to a lane and read, hashed and written at once (1 MiB).
pub const CHUNK_PAGES: usize = 256;
/// Bytes of a chunk.
pub const CHUNK_BYTES: usize = PAGE_BYTES * CHUNK_PAGES;
/// Largest guest: the digest table takes 16 bytes a page, so 4 GiB of it for 1 TiB.
pub const MEMORY_BYTES_MAX: u64 = 1 << 40;
/// Most lanes of one migration: on one machine the cores limit throughput, not the links.
pub const LANE_COUNT_MAX: u16 = 16;
