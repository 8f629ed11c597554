//! Preserves the process's signal handlers, some of which libfabric's providers replace.

use std::ffi::c_int;
use std::ptr;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Two threads that kept and restored at once would leave what they saw of each other.
static KEEPING: Mutex<()> = Mutex::new(());

/// Saved signal handlers of the process; dropping it restores them.
pub(crate) struct Signals {
    kept: Vec<(c_int, libc::sigaction)>,
    _alone: MutexGuard<'static, ()>,
}

impl Signals {
    pub(crate) fn keep() -> Self {
        let alone = KEEPING.lock().unwrap_or_else(PoisonError::into_inner);
        let kept = (1..32).filter_map(|signal| {
            // SAFETY: a structure of numbers and pointers may be all zeros; it is only written.
            unsafe {
                let mut action: libc::sigaction = std::mem::zeroed();
                let asked = libc::sigaction(signal, ptr::null(), &raw mut action);
                (asked == 0).then_some((signal, action))
            }
        });
        Self { kept: kept.collect(), _alone: alone }
    }
}

impl Drop for Signals {
    fn drop(&mut self) {
        for (signal, action) in &self.kept {
            // SAFETY: the kernel gave this action; SIGKILL and SIGSTOP refuse it and keep theirs.
            unsafe { libc::sigaction(*signal, action, ptr::null_mut()) };
        }
    }
}
