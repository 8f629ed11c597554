//! A tmpfs with huge pages for one test, and what the kernel does to a guest on it.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::{COLLAPSE, GuestProcess, PAGE, pipe};

/// Bytes of a huge page.
pub const HUGE_PAGE: u64 = 2 << 20;

/// A /dev/shm for the calling thread alone, and for the threads and processes that it starts.
pub struct PrivateTmpfs(());

impl PrivateTmpfs {
    /// Mounts it with this `huge=` option. Without the privilege it says so and returns `None`.
    pub fn mount(huge: &str) -> Option<Self> {
        // SAFETY: takes no pointers.
        if unsafe { libc::unshare(libc::CLONE_NEWNS) } != 0 {
            // The test harness would hide `eprintln!`.
            let _ = io::stderr().write_all(b"skipped: only root may mount a tmpfs\n");
            return None;
        }
        mount(&["--make-rprivate", "/"]);
        mount(&["-t", "tmpfs", "-o", &format!("huge={huge}"), "test", "/dev/shm"]);
        Some(Self(()))
    }

    /// Changes the option for new pages. With `never`, khugepaged leaves the files alone.
    pub fn remount(&self, huge: &str) {
        mount(&["-o", &format!("remount,huge={huge}"), "/dev/shm"]);
    }
}

fn mount(arguments: &[&str]) {
    let status = Command::new("mount").arg("--no-mtab").args(arguments).status();
    assert!(status.expect("mount runs").success(), "mount {arguments:?}");
}

impl GuestProcess {
    /// Tries to make one huge page of the 2 MiB with this number, by khugepaged's own code.
    pub fn collapse(&self, huge_page: u64) {
        self.call(COLLAPSE, huge_page, 0, 0);
    }

    /// Keeps a page in a pipe, so that the kernel cannot split its huge page.
    pub fn pin(&self, page: u64) -> File {
        let (file, (reader, writer)) = (File::open(&self.path).expect("the memory file"), pipe());
        let (from, to, mut offset) = (file.as_raw_fd(), writer.as_raw_fd(), (page * PAGE) as i64);
        // SAFETY: `offset` lives across the call.
        let moved = unsafe { libc::splice(from, &raw mut offset, to, std::ptr::null_mut(), 1, 0) };
        assert_eq!(moved, 1, "splice");
        reader
    }

    /// Bytes that the memory file takes.
    pub fn allocated_bytes(&self) -> u64 {
        fs::metadata(&self.path).expect("the memory file").blocks() * 512
    }

    /// The number of huge pages that the process maps as such.
    pub fn huge_mappings(&self) -> u64 {
        let text = fs::read_to_string(format!("/proc/{}/smaps_rollup", self.pid)).expect("smaps");
        let mut words = text.split_whitespace().skip_while(|word| *word != "ShmemPmdMapped:");
        words.nth(1).and_then(|kib| kib.parse::<u64>().ok()).expect("a size") * 1024 / HUGE_PAGE
    }

    /// Waits until there are `count` huge mappings.
    #[track_caller]
    pub fn expect_huge_mappings(&self, count: u64) {
        let began = Instant::now();
        while self.huge_mappings() != count && began.elapsed() < Duration::from_secs(10) {
            std::thread::sleep(Duration::from_millis(2));
        }
        assert_eq!(self.huge_mappings(), count, "huge mappings");
    }
}
