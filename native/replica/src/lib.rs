//! `novacron-replica`: the recovery repository's data path, driven by lib/repository.
//!
//! Each message on standard input and output is a JSON frame followed by a frame of bytes. The
//! first names the repository; each later one is a request that runs on a thread of its own. The
//! process exits when its input ends, unless it serves a point. It may be killed at any time.

mod blocks;
mod branch;
mod cache;
mod clock;
mod copy;
mod error;
mod format;
pub mod fuzz;
mod index;
mod local_disk;
mod locks;
mod log;
mod maintenance;
mod nbd_server;
mod pins;
mod read_ahead;
mod reader;
mod records;
mod repository;
mod requests;
mod rewrite;
mod spool;
mod store;
mod threads;
mod uploads;
mod view;
mod writer;

use std::io::{self, Read, Write};
use std::sync::atomic::Ordering::Relaxed;
use std::thread;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::requests::{IS_SERVING, handle};
use crate::store::Access;

const FRAME_BYTES_MAX: usize = 64 << 20;

fn answer(access: &Access, request: &Value, mut data: Vec<u8>) -> io::Result<()> {
    let op = request["op"].as_str().unwrap_or_default();
    if matches!(op, "open-writer" | "capture" | "commit") {
        threads::run_as_batch();
    }
    let reply = match handle(access, op, &request["input"], &mut data) {
        Ok(result) => json!({ "id": request["id"], "result": result }),
        Err(mut error) => {
            error.detail = access.hide_secrets(&error.detail);
            data.clear();
            json!({ "id": request["id"], "error": error })
        }
    };
    let mut output = io::stdout().lock();
    for frame in [reply.to_string().into_bytes(), data] {
        output.write_all(&(frame.len() as u32).to_be_bytes())?;
        output.write_all(&frame)?;
    }
    output.flush()
}

fn receive<T: DeserializeOwned>() -> io::Result<(T, Vec<u8>)> {
    let frame = || -> io::Result<Vec<u8>> {
        let mut length = [0; 4];
        io::stdin().read_exact(&mut length)?;
        let length = u32::from_be_bytes(length) as usize;
        if length > FRAME_BYTES_MAX {
            return Err(io::Error::other(format!("a frame of {length} bytes is too long")));
        }
        let mut body = vec![0; length];
        io::stdin().read_exact(&mut body).map(|()| body)
    };
    // The parser's message could quote a secret.
    let message = serde_json::from_slice(&frame()?).map_err(|_| io::ErrorKind::InvalidData)?;
    Ok((message, frame()?))
}

/// Answers the requests on standard input.
pub fn run() -> io::Result<()> {
    // A request whose thread has died would never be answered.
    std::panic::set_hook(Box::new(|panic| {
        let _ = writeln!(io::stderr(), "{panic}");
        std::process::exit(70);
    }));
    threads::drop_raised_priority();
    let access: &Access = Box::leak(Box::new(receive()?.0));
    loop {
        match receive() {
            Ok((request, data)) => drop(thread::spawn(move || answer(access, &request, data))),
            Err(_) if IS_SERVING.load(Relaxed) => loop {
                thread::park();
            },
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
            Err(error) => return Err(error),
        }
    }
}
