//! Thread helpers: every session thread has a name, and a failure to start one is always reported.

use std::io;
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use crate::completion::lock;
use crate::failure::{Failure, FailureCode};

pub(crate) fn start(
    name: &str,
    body: impl FnOnce() + Send + 'static,
) -> Result<JoinHandle<()>, Failure> {
    thread::Builder::new().name(name.to_owned()).spawn(body).map_err(|error| no_thread(&error))
}

fn no_thread(error: &io::Error) -> Failure {
    Failure::new(FailureCode::EngineFailed, format!("cannot start a thread: {error}"))
}

/// Runs `work` on its own thread and passes `done` the result, or the failure to start the thread.
pub(crate) fn in_thread<T>(
    name: &str,
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
    done: impl FnOnce(Result<T, Failure>) + Send + 'static,
) {
    let done = Arc::new(Mutex::new(Some(done)));
    let on_ready = done.clone();
    let started = start(name, move || {
        let outcome = work();
        if let Some(done) = lock(&on_ready).take() {
            done(outcome);
        }
    });
    if let Err(failure) = started && let Some(done) = lock(&done).take() {
        done(Err(failure));
    }
}

/// Runs two functions concurrently and returns when both are done; `other` runs on a thread called
/// `name`.
pub(crate) fn beside<Own, Other: Send>(
    name: &str,
    own: impl FnOnce() -> Own,
    other: impl FnOnce() -> Other + Send,
) -> Result<(Own, Other), Failure> {
    thread::scope(|scope| {
        let other = thread::Builder::new().name(name.to_owned()).spawn_scoped(scope, other);
        let other = other.map_err(|error| no_thread(&error))?;
        Ok((own(), other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))))
    })
}
