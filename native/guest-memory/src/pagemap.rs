//! `PAGEMAP_SCAN`: lists pages of another process by their state, and write-protects them.

use std::fs::File;
use std::os::fd::AsRawFd;

use novacron_core::PAGE_BYTES;

use crate::MemoryError;
use crate::mapping::GuestMapping;

/// `_IOWR('f', 16, struct pm_scan_arg)`
const PAGEMAP_SCAN: u64 = 0xC060_6610;
const WP_MATCHING: u64 = 1;
const CHECK_WPASYNC: u64 = 2;
const PAGE_IS_WRITTEN: u64 = 2;
const PAGE_IS_PRESENT: u64 = 8;
/// The size of the kernel's own buffer, so that each call is a single walk.
const REGIONS_MAX: usize = 512;

#[repr(C)]
#[derive(Clone, Copy, Default)]
struct Region {
    start: u64,
    end: u64,
    categories: u64,
}

#[repr(C)]
#[derive(Default)]
struct ScanArgument {
    size: u64,
    flags: u64,
    start: u64,
    end: u64,
    walk_end: u64,
    regions: u64,
    regions_max: u64,
    pages_max: u64,
    category_inverted: u64,
    category_mask: u64,
    category_anyof_mask: u64,
    return_mask: u64,
}

/// The pages that a scan reports.
#[derive(Clone, Copy)]
pub(crate) enum Scan {
    /// Written pages, which stay so. KVM does not notice this scan.
    Written,
    /// Written pages, each protected again atomically. KVM drops its mappings of the whole scanned
    /// range, whatever was written, and vCPUs that touch the range wait for the scan.
    Protect,
    Mapped,
    Unmapped,
}

impl Scan {
    fn argument(self) -> ScanArgument {
        let (flags, category, category_inverted) = match self {
            Self::Written => (CHECK_WPASYNC, PAGE_IS_WRITTEN, 0),
            Self::Protect => (CHECK_WPASYNC | WP_MATCHING, PAGE_IS_WRITTEN, 0),
            Self::Mapped => (0, PAGE_IS_PRESENT, 0),
            Self::Unmapped => (0, PAGE_IS_PRESENT, PAGE_IS_PRESENT),
        };
        ScanArgument {
            size: size_of::<ScanArgument>() as u64,
            flags,
            category_inverted,
            category_mask: category,
            return_mask: category,
            ..ScanArgument::default()
        }
    }
}

/// A process's page tables for guest memory.
#[derive(Debug)]
pub(crate) struct Pagemap {
    file: File,
    pub(crate) mapping: GuestMapping,
}

impl Pagemap {
    pub(crate) fn open(pid: i32, mapping: GuestMapping) -> Result<Self, MemoryError> {
        let file = File::open(format!("/proc/{pid}/pagemap"))
            .map_err(MemoryError::system("opening the pagemap of the VMM"))?;
        Ok(Self { file, mapping })
    }

    /// Reports matching pages of `first..first + count` as ascending runs (first page, count).
    pub(crate) fn scan(
        &self,
        scan: Scan,
        (first, count): (u64, u64),
        mut each: impl FnMut(u64, u64),
    ) -> Result<(), MemoryError> {
        let (mut regions, size) = ([Region::default(); REGIONS_MAX], PAGE_BYTES as u64);
        for (page, address, length) in self.mapping.spans(first, count) {
            let (mut start, end) = (address, address + length);
            while start < end {
                let argument = ScanArgument { start, end, ..scan.argument() };
                let (found, walk_end) = self.walk(argument, &mut regions)?;
                for Region { start, end, .. } in &regions[..found] {
                    each(page + (start - address) / size, (end - start) / size);
                }
                if walk_end <= start {
                    return Err(MemoryError::TrackingLost);
                }
                start = walk_end;
            }
        }
        Ok(())
    }

    /// Returns the number of regions filled, and the address that the walk reached.
    fn walk(
        &self,
        mut argument: ScanArgument,
        regions: &mut [Region],
    ) -> Result<(usize, u64), MemoryError> {
        argument.regions = regions.as_mut_ptr() as u64;
        argument.regions_max = regions.len() as u64;
        // SAFETY: the argument has the size it names; `regions` has `regions_max` elements of the
        // kernel's layout; both live across the call.
        let found = unsafe { libc::ioctl(self.file.as_raw_fd(), PAGEMAP_SCAN, &raw mut argument) };
        if found >= 0 {
            return Ok((found as usize, argument.walk_end));
        }
        let error = std::io::Error::last_os_error();
        Err(match error.raw_os_error() {
            Some(libc::EPERM) => MemoryError::TrackingLost,
            Some(libc::ENOTTY) => {
                MemoryError::Unsupported("the kernel has no PAGEMAP_SCAN (Linux 6.7)".into())
            }
            _ => MemoryError::System { what: "scanning guest memory", source: error },
        })
    }
}

/// Pages of the guest that a process has mapped already, as (first page, count).
pub fn pages_mapped_by(
    pid: i32,
    mapping: &GuestMapping,
    each: impl FnMut(u64, u64),
) -> Result<(), MemoryError> {
    Pagemap::open(pid, mapping.clone())?.scan(Scan::Mapped, (0, mapping.page_count()), each)
}
