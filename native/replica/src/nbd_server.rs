//! A read-only NBD server for the disks of a point, from which a VM can boot.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::{Arc, Mutex};
use std::thread::{self, sleep};
use std::time::Duration;

use novacron_disk::protocol::{
    CHUNK_BLOCK_STATUS, CHUNK_DONE, CHUNK_ERROR_BIT, CHUNK_OFFSET_DATA, COMMAND_BLOCK_STATUS,
    COMMAND_READ, GREETING_MAGIC, OPTION_BYTES, OPTION_DATA_BYTES_MAX, OPTION_GO, OPTION_MAGIC,
    OPTION_REPLY_MAGIC, OPTION_SET_META_CONTEXT, OPTION_STRUCTURED_REPLY, PAYLOAD_BYTES_MAX,
    REPLY_ACK, REPLY_ERROR_BIT, REPLY_ERROR_UNKNOWN, REPLY_INFO, REPLY_META_CONTEXT, REQUEST_BYTES,
    REQUEST_MAGIC, STRUCTURED_REPLY_MAGIC, be16, be32, be64,
};

use crate::blocks::ReadMode;
use crate::cache::Cache;
use crate::error::{Context, FILES, INVALID, KEY, REFUSED, Result, UNREACHABLE, fail};
use crate::format::BLOCK;
use crate::read_ahead::{Advice, ReadAhead, WINDOW_BYTES};
use crate::reader::Reader;
use crate::threads::lock;

const CACHE_BYTES: usize = 80 << 20;
/// An answer about more of the disk would need pages of the index that no read may ever need.
const STATUS_BYTES_MAX: u64 = 64 << 20;
const OPTION_INFO: u32 = 6;
const ALLOCATION: &[u8] = b"base:allocation";
/// Has flags, read-only, and safe for several connections.
const EXPORT_FLAGS: u16 = 1 | 1 << 1 | 1 << 8;
const HOLE_AND_ZERO: u32 = 3;

pub(crate) struct Server {
    reader: Reader,
    windows: Cache<(&'static str, u64), Vec<u8>>,
    read_ahead: Mutex<ReadAhead>,
}

/// Starts the server, which ends the process once its socket is removed or replaced.
pub(crate) fn serve(reader: Reader, path: String) -> Result<()> {
    let _ = fs::remove_file(&path);
    let listener = UnixListener::bind(&path).context(FILES, &path)?;
    fs::set_permissions(&path, Permissions::from_mode(0o600)).context(FILES, &path)?;
    let inode = fs::metadata(&path).context(FILES, &path)?.ino();
    thread::spawn(move || {
        while fs::metadata(&path).is_ok_and(|meta| meta.ino() == inode) {
            sleep(Duration::from_millis(200));
        }
        std::process::exit(0);
    });
    let server = &*Box::leak(Box::new(Server::new(reader)));
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            thread::spawn(move || server.converse(&client));
        }
    });
    Ok(())
}

/// Waits through an outage of the store, or for a rotated key, because an error would corrupt a
/// running guest.
fn patiently<T>(request: impl Fn() -> Result<T>) -> Result<T> {
    loop {
        match request() {
            Err(error) if [UNREACHABLE, REFUSED, KEY].contains(&error.code) => {
                sleep(Duration::from_millis(500));
            }
            outcome => return outcome,
        }
    }
}

impl Server {
    pub(crate) fn new(reader: Reader) -> Self {
        Self { reader, windows: Cache::new(CACHE_BYTES), read_ahead: Mutex::default() }
    }

    /// Returns the chosen disk and its size. Like QEMU, a client must ask for structured replies.
    fn negotiate(&'static self, mut client: &UnixStream) -> io::Result<(&'static str, u64)> {
        let greeting = [GREETING_MAGIC, OPTION_MAGIC].map(u64::to_be_bytes).concat();
        client.write_all(&[&greeting[..], &[0, 3]].concat())?;
        client.read_exact(&mut [0; 4])?;
        let mut is_structured = false;
        loop {
            let mut header = [0; OPTION_BYTES];
            client.read_exact(&mut header)?;
            let (option, length) = (be32(&header, 8), be32(&header, 12));
            if be64(&header, 0) != OPTION_MAGIC || length > OPTION_DATA_BYTES_MAX {
                return Err(ErrorKind::InvalidData.into());
            }
            let mut data = vec![0; length as usize];
            client.read_exact(&mut data)?;
            let mut reply = |kind: u32, body: &[u8]| {
                let numbers = [option, kind, body.len() as u32].map(u32::to_be_bytes).concat();
                client.write_all(&[&OPTION_REPLY_MAGIC.to_be_bytes(), &*numbers, body].concat())
            };
            let name = data.get(4..).and_then(|rest| rest.get(..be32(&data, 0) as usize));
            let disk = self.reader.manifest.disks.iter().find(|one| Some(one.0.as_bytes()) == name);
            match (option, disk) {
                (OPTION_STRUCTURED_REPLY, _) => is_structured = true,
                (OPTION_SET_META_CONTEXT, Some(_)) if data.ends_with(ALLOCATION) => {
                    reply(REPLY_META_CONTEXT, &[&[0; 4], ALLOCATION].concat())?;
                }
                (OPTION_GO | OPTION_INFO, Some((_, bytes))) if is_structured => {
                    let (size, flags) = (bytes.to_be_bytes(), EXPORT_FLAGS.to_be_bytes());
                    reply(REPLY_INFO, &[&[0, 0], &size[..], &flags].concat())?;
                }
                (OPTION_GO | OPTION_INFO, None) => {
                    reply(REPLY_ERROR_UNKNOWN, b"the point has no such disk")?;
                    continue;
                }
                _ => {
                    reply(REPLY_ERROR_BIT | 1, &[])?;
                    continue;
                }
            }
            reply(REPLY_ACK, &[])?;
            if let (OPTION_GO, Some((name, bytes))) = (option, disk) {
                return Ok((name, *bytes));
            }
        }
    }

    /// Answers requests, sixteen at a time, until one is neither a read nor a block status query.
    pub(crate) fn converse(&'static self, client: &UnixStream) -> io::Result<()> {
        let (disk, disk_bytes) = self.negotiate(client)?;
        let (requests, replies) = (Mutex::new(client), Mutex::new(client));
        let answer_one = || -> io::Result<()> {
            let mut request = [0; REQUEST_BYTES];
            lock(&requests).read_exact(&mut request)?;
            let (offset, length) = (be64(&request, 16), u64::from(be32(&request, 24)));
            let is_valid = length > 0 && offset.saturating_add(length) <= disk_bytes;
            let answer = match (be32(&request, 0), be16(&request, 6)) {
                (REQUEST_MAGIC, COMMAND_READ | COMMAND_BLOCK_STATUS) if !is_valid => {
                    fail(INVALID, "the range is outside the disk")
                }
                (REQUEST_MAGIC, COMMAND_READ) if length <= PAYLOAD_BYTES_MAX.into() => {
                    self.read(disk, offset, length).map(|body| (CHUNK_OFFSET_DATA, body))
                }
                (REQUEST_MAGIC, COMMAND_BLOCK_STATUS) => {
                    self.status(disk, offset, length).map(|body| (CHUNK_BLOCK_STATUS, body))
                }
                _ => return client.shutdown(std::net::Shutdown::Both),
            };
            let (kind, body) = answer.unwrap_or_else(|error| {
                let text = &error.detail.as_bytes()[..error.detail.len().min(1024)];
                let (number, length) = (libc::EIO.to_be_bytes(), (text.len() as u16).to_be_bytes());
                (CHUNK_ERROR_BIT | 1, [&number[..], &length, text].concat())
            });
            let (magic, length) = (STRUCTURED_REPLY_MAGIC, body.len() as u32);
            let flags = [CHUNK_DONE, kind].map(u16::to_be_bytes).concat();
            let head = [&magic.to_be_bytes(), &*flags, &request[8..16], &length.to_be_bytes()];
            let mut replies = lock(&replies);
            replies.write_all(&head.concat())?;
            replies.write_all(&body)
        };
        thread::scope(|scope| {
            for _ in 0..16 {
                scope.spawn(|| while answer_one().is_ok() {});
            }
        });
        Ok(())
    }

    fn window(&self, disk: &'static str, number: u64, mode: ReadMode) -> Result<Arc<Vec<u8>>> {
        let range = number * WINDOW_BYTES..(number + 1) * WINDOW_BYTES;
        let fetch = || patiently(|| self.reader.read_volume(disk, range.clone(), mode));
        self.windows.get_or_load(&(disk, number), WINDOW_BYTES as usize, fetch)
    }

    /// Returns how the window itself should be fetched.
    fn fetch_ahead(&'static self, disk: &'static str, number: u64) -> ReadMode {
        let Advice { mode, ahead, fetchers } =
            lock(&self.read_ahead).advise((disk, number), self.reader.downloaded_bytes());
        let missing = ahead.filter(move |later| !self.windows.contains(&(disk, *later)));
        for fetcher in fetchers.into_iter().take(missing.clone().count()) {
            let mut missing = missing.clone();
            thread::spawn(move || {
                // The guest's own read reports a failure.
                let _ = missing.try_for_each(|later| self.window(disk, later, mode).map(drop));
                drop(fetcher);
            });
        }
        mode
    }

    /// The body of a data chunk.
    fn read(&'static self, disk: &'static str, offset: u64, length: u64) -> Result<Vec<u8>> {
        let mut body = offset.to_be_bytes().to_vec();
        let (mut at, end) = (offset, offset + length);
        while at < end {
            let (number, start) = (at / WINDOW_BYTES, at % WINDOW_BYTES);
            let mode = self.fetch_ahead(disk, number);
            let count = (WINDOW_BYTES - start).min(end - at);
            let window = self.window(disk, number, mode)?;
            body.extend_from_slice(&window[start as usize..(start + count) as usize]);
            at += count;
        }
        Ok(body)
    }

    /// The body of a block status chunk with one extent.
    fn status(&self, disk: &str, offset: u64, length: u64) -> Result<Vec<u8>> {
        let blocks = offset / BLOCK..(offset + length.min(STATUS_BYTES_MAX)).div_ceil(BLOCK);
        let data = patiently(|| self.reader.with_view(|view| view.data(disk, blocks.clone())))?;
        let (end, flags) = match data.chunk_by(|run, next| run.end == next.start).next() {
            None => (blocks.end, HOLE_AND_ZERO),
            Some(runs) if runs[0].start > blocks.start => (runs[0].start, HOLE_AND_ZERO),
            Some(runs) => (runs[runs.len() - 1].end, 0),
        };
        Ok([0, length.min(end * BLOCK - offset) as u32, flags].map(u32::to_be_bytes).concat())
    }
}
