//! Concurrency for blocking code: parallel requests, locks and a shared cache.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{mem, thread};

use crate::error::Result;

/// Small requests in flight; they wait for round trips, not for bandwidth.
pub(crate) const REQUESTS: usize = 32;

/// A panic ends the process, so no lock stays poisoned.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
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
        for _ in 1..width.min(items.len()) {
            scope.spawn(work);
        }
        work();
    });
    let mut results = mem::take(&mut *lock(&results));
    results.sort_by_key(|(at, _)| *at);
    results.into_iter().map(|(_, result)| result).collect()
}

/// Keeps the latest entries in two generations, each of half the budget.
pub(crate) struct Cache<K, V> {
    bytes_max: usize,
    state: Mutex<(usize, [HashMap<K, V>; 2])>,
}

impl<K: Eq + Hash, V: Clone> Cache<K, V> {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, state: Mutex::default() }
    }

    pub(crate) fn get(&self, key: &K) -> Option<V> {
        lock(&self.state).1.iter().find_map(|generation| generation.get(key)).cloned()
    }

    /// Returns the value that the key has afterwards, which may be an earlier one.
    pub(crate) fn insert(&self, key: K, value: V, bytes: usize) -> V {
        let (used, [young, old]) = &mut *lock(&self.state);
        if let Some(known) = young.get(&key).or_else(|| old.get(&key)) {
            return known.clone();
        }
        if *used > self.bytes_max / 2 {
            (*old, *used) = (mem::take(young), 0);
        }
        *used += bytes;
        young.insert(key, value.clone());
        value
    }
}
