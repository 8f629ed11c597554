//! A write-once result that any number of callers can wait for, before or after it is set.

use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::failure::Failure;

type Waiter<T> = Box<dyn FnOnce(Result<T, Failure>) + Send>;

/// A write-once result cell.
pub struct Answer<T> {
    state: Mutex<State<T>>,
}

struct State<T> {
    value: Option<Result<T, Failure>>,
    waiters: Vec<Waiter<T>>,
}

impl<T: Clone> Default for Answer<T> {
    fn default() -> Self {
        Self { state: Mutex::new(State { value: None, waiters: Vec::new() }) }
    }
}

impl<T: Clone> Answer<T> {
    /// Calls `waiter` with the result: now if it is set, else from the thread that sets it.
    pub fn on_ready(&self, waiter: impl FnOnce(Result<T, Failure>) + Send + 'static) {
        let value = {
            let mut state = self.lock();
            match &state.value {
                Some(value) => value.clone(),
                None => return state.waiters.push(Box::new(waiter)),
            }
        };
        waiter(value);
    }

    /// Sets the result; later ones are dropped.
    pub(crate) fn give(&self, value: Result<T, Failure>) {
        let waiters = {
            let mut state = self.lock();
            if state.value.is_some() {
                return;
            }
            state.value = Some(value.clone());
            std::mem::take(&mut state.waiters)
        };
        let copies = std::iter::repeat_n(value, waiters.len());
        for (waiter, value) in waiters.into_iter().zip(copies) {
            waiter(value);
        }
    }

    /// Returns the result if it is set.
    pub fn peek(&self) -> Option<Result<T, Failure>> {
        self.lock().value.clone()
    }

    /// Blocks until the result is set; for tests and the session's own threads.
    pub fn wait(&self) -> Result<T, Failure>
    where
        T: Send + 'static,
    {
        let (sender, receiver) = std::sync::mpsc::channel();
        self.on_ready(move |value| {
            // The receiver is gone only when this thread is.
            let _ = sender.send(value);
        });
        receiver.recv().unwrap_or_else(|_| Err(Failure::cancelled()))
    }

    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Locks a mutex whose data stays usable when a holder panicked: plain values only.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
