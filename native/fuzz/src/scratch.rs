//! A folder in memory for the files of one input.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fs, process};

pub(crate) struct Scratch(PathBuf);

impl Scratch {
    /// Each has its own name, because the threads of the last input may still be ending.
    pub(crate) fn new() -> Self {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let path = format!("/dev/shm/novacron-fuzz-{}-{number}", process::id());
        fs::create_dir_all(&path).expect("a folder");
        Self(path.into())
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}
