//! Concurrency for blocking code: parallel requests, locks and CPU priority.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{mem, thread};

use crate::error::Result;

/// Small requests in flight; they wait for round trips, not for bandwidth.
pub(crate) const REQUESTS: usize = 64;

/// A panic ends the process, so no lock stays poisoned.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Drops the raised priority of the runner that started this process, which is meant for lease
/// renewals and switchovers. Threads that start later inherit the result.
pub(crate) fn drop_raised_priority() {
    // SAFETY: neither call takes a pointer; 0 is the calling thread.
    unsafe {
        if libc::getpriority(libc::PRIO_PROCESS, 0) < 0 {
            libc::setpriority(libc::PRIO_PROCESS, 0, 0);
        }
    }
}

/// Keeps this thread and those that it starts from preempting a vCPU whenever they wake up. Their
/// share of the CPU stays the same.
pub(crate) fn run_as_batch() {
    let priority = libc::sched_param { sched_priority: 0 };
    // SAFETY: `priority` lives across the call. A refusal only costs latency.
    unsafe { libc::sched_setscheduler(0, libc::SCHED_BATCH, &raw const priority) };
}

/// Maps `items` in order on up to `width` threads, and starts no further item after an error.
pub(crate) fn parallel<T: Sync, U: Send>(
    items: &[T],
    width: usize,
    each: impl Fn(&T) -> Result<U> + Sync,
) -> Result<Vec<U>> {
    let (next, results) = (AtomicUsize::new(0), Mutex::new(Vec::new()));
    let work = || {
        loop {
            let at = next.fetch_add(1, Relaxed);
            let Some(result) = items.get(at).map(&each) else { return };
            if result.is_err() {
                next.store(items.len(), Relaxed);
            }
            lock(&results).push((at, result));
        }
    };
    thread::scope(|scope| {
        for _ in (1..width.min(items.len())).take_while(|_| next.load(Relaxed) < items.len()) {
            scope.spawn(work);
        }
        work();
    });
    let mut results = mem::take(&mut *lock(&results));
    results.sort_by_key(|(at, _)| *at);
    results.into_iter().map(|(_, result)| result).collect()
}
