//! Minimal NBD client that reads an exported image (its allocated ranges, its dirty ranges and its
//! block digests) and writes to it.

use std::collections::VecDeque;
use std::io::{Error, Read, Write};
use std::iter;
use std::ops::Range;
use std::time::{Duration, Instant};

use crate::GateError;
use crate::held::{HELD_BLOCK_BYTES, block_digest};
use crate::negotiation::check_greeting;
use crate::protocol::{
    CHUNK_BLOCK_STATUS, CHUNK_DONE, CHUNK_ERROR_BIT, CHUNK_HEADER_BYTES, CHUNK_OFFSET_DATA,
    COMMAND_BLOCK_STATUS, COMMAND_FLUSH, COMMAND_READ, COMMAND_WRITE, COMMAND_WRITE_ZEROES,
    GREETING_BYTES, INFO_EXPORT, OPTION_DATA_BYTES_MAX, SIMPLE_REPLY_BYTES, SIMPLE_REPLY_MAGIC,
    OPTION_GO, OPTION_MAGIC, OPTION_REPLY_BYTES, OPTION_REPLY_MAGIC, OPTION_SET_META_CONTEXT,
    OPTION_STRUCTURED_REPLY, PAYLOAD_BYTES_MAX, REPLY_ACK, REPLY_ERROR_UNKNOWN, REPLY_INFO,
    REPLY_META_CONTEXT, REQUEST_BYTES, REQUEST_MAGIC, STATUS_DIRTY, STATUS_ZERO,
    STRUCTURED_REPLY_MAGIC, be16, be32, be64,
};

const BLOCK: u64 = HELD_BLOCK_BYTES as u64;
/// Read at once.
const READ_BYTES: u64 = 16 * BLOCK;
/// Parts of an image that one question is about; lengths have 32 bits.
const STATUS_BYTES: u64 = 1 << 31;

/// Selects the ranges of an image that count as marked.
#[derive(Clone, Copy, Debug)]
pub enum Marks<'a> {
    /// Those with data: neither holes nor known to be zeros.
    Data,
    /// Ranges in the dirty bitmap of this name, which the export must expose.
    Written(&'a str),
}

/// An image behind its export.
pub struct Image<S> {
    server: S,
    bytes: u64,
    /// What a part's flags have to be to be marked.
    mark: (u32, u32),
    /// The latest answer: parts in their order, and whether they are marked.
    parts: Vec<(Range<u64>, bool)>,
}

impl<S: Read + Write> Image<S> {
    pub fn open(mut server: S, export: &str, marks: Marks<'_>) -> Result<Self, GateError> {
        let (context, mark) = match marks {
            Marks::Data => ("base:allocation".to_owned(), (STATUS_ZERO, 0)),
            Marks::Written(bitmap) => {
                (format!("qemu:dirty-bitmap:{bitmap}"), (STATUS_DIRTY, STATUS_DIRTY))
            }
        };
        let bytes = agree(&mut server, export, &context)?;
        Ok(Self { server, bytes, mark, parts: Vec::new() })
    }

    /// Returns the first marked range at or after `from`, clipped to it; `None` if there is none.
    pub fn next_marked(&mut self, from: u64) -> Result<Option<Range<u64>>, GateError> {
        let mut at = from;
        while at < self.bytes {
            let next = self.parts.partition_point(|(part, _)| part.end <= at);
            match self.parts.get(next) {
                Some((part, true)) if part.contains(&at) => return Ok(Some(at..part.end)),
                Some((part, false)) if part.contains(&at) => at = part.end,
                _ => self.ask(at)?,
            }
        }
        Ok(None)
    }

    /// Size of the image.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Total size of the marked ranges.
    pub fn marked_bytes(&mut self) -> Result<u64, GateError> {
        let (mut at, mut sum) = (0, 0);
        while let Some(part) = self.next_marked(at)? {
            sum += part.end - part.start;
            at = part.end;
        }
        Ok(sum)
    }

    /// Yields number and digest of every block with marked bytes, ascending, until the first error.
    /// A short last block is padded with zeros. `pause` is called after each read (1 MiB at most)
    /// with its size and duration.
    pub fn blocks(
        &mut self,
        mut pause: impl FnMut(u64, Duration),
    ) -> impl Iterator<Item = Result<(u64, u128), GateError>> {
        let (mut next, mut read) = (0, VecDeque::new());
        iter::from_fn(move || {
            if read.is_empty() {
                let began = Instant::now();
                match self.read_blocks(next) {
                    Ok(blocks) => read = blocks,
                    Err(error) => return Some(Err(error)),
                }
                pause(read.len() as u64 * BLOCK, began.elapsed());
            }
            let (number, digest) = read.pop_front()?;
            next = number + 1;
            Some(Ok((number, digest)))
        })
    }

    /// The next blocks from `block` on, a MiB at most.
    fn read_blocks(&mut self, block: u64) -> Result<VecDeque<(u64, u128)>, GateError> {
        let Some(part) = self.next_marked(block * BLOCK)? else { return Ok(VecDeque::new()) };
        let first = part.start / BLOCK;
        let length = (part.end.next_multiple_of(BLOCK) - first * BLOCK).min(READ_BYTES);
        let bytes = self.read(first * BLOCK, length as usize)?;
        let blocks = bytes.chunks_exact(HELD_BLOCK_BYTES);
        Ok((first..).zip(blocks.map(block_digest)).collect())
    }

    /// `length` bytes; those behind the end of the image are zeros.
    pub fn read(&mut self, offset: u64, length: usize) -> Result<Vec<u8>, GateError> {
        let mut bytes = vec![0; length];
        let there = self.bytes.saturating_sub(offset).min(length as u64) as usize;
        request(&mut self.server, COMMAND_READ, offset, there as u32)?;
        let server = &mut self.server;
        replies(server, |kind, data| {
            if kind == CHUNK_OFFSET_DATA && data.len() >= 8 {
                let from = be64(data, 0).wrapping_sub(offset) as usize;
                let part = bytes.get_mut(from..from.saturating_add(data.len() - 8));
                part.ok_or(GateError::Protocol("read reply for another offset"))?
                    .copy_from_slice(&data[8..]);
            }
            Ok(())
        })?;
        Ok(bytes)
    }

    /// Writes up to 32 MiB; bytes behind the end of the image are dropped.
    pub fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<(), GateError> {
        let there = &bytes[..bytes.len().min(self.bytes.saturating_sub(offset) as usize)];
        if there.iter().all(|byte| *byte == 0) {
            request(&mut self.server, COMMAND_WRITE_ZEROES, offset, there.len() as u32)?;
        } else {
            request(&mut self.server, COMMAND_WRITE, offset, there.len() as u32)?;
            self.server.write_all(there)?;
        }
        acknowledgement(&mut self.server)
    }

    pub fn flush(&mut self) -> Result<(), GateError> {
        request(&mut self.server, COMMAND_FLUSH, 0, 0)?;
        acknowledgement(&mut self.server)
    }

    /// Asks for the parts from `at` on.
    fn ask(&mut self, at: u64) -> Result<(), GateError> {
        let length = (self.bytes - at).min(STATUS_BYTES) as u32;
        request(&mut self.server, COMMAND_BLOCK_STATUS, at, length)?;
        let (mut parts, mut end, (mask, marked)) = (Vec::new(), at, self.mark);
        replies(&mut self.server, |kind, data| {
            // Behind the number of the context: a length and its flags each.
            for part in data.get(4..).unwrap_or_default().chunks_exact(8) {
                if kind == CHUNK_BLOCK_STATUS {
                    let next = end + u64::from(be32(part, 0));
                    parts.push((end..next, be32(part, 4) & mask == marked));
                    end = next;
                }
            }
            Ok(())
        })?;
        if end == at {
            return Err(GateError::Protocol("empty block status reply"));
        }
        self.parts = parts;
        Ok(())
    }
}

/// Negotiates; returns the size of the image.
fn agree(
    server: &mut (impl Read + Write),
    export: &str,
    context: &str,
) -> Result<u64, GateError> {
    let mut greeting = [0; GREETING_BYTES];
    server.read_exact(&mut greeting)?;
    check_greeting(&greeting)?;
    // Fixed newstyle, no zeroes.
    server.write_all(&3_u32.to_be_bytes())?;
    option(server, OPTION_STRUCTURED_REPLY, &[])?;
    let (kind, _) = option_reply(server, OPTION_STRUCTURED_REPLY)?;
    if kind != REPLY_ACK {
        return Err(GateError::Protocol("a server without structured replies"));
    }
    let named = |name: &str| [&(name.len() as u32).to_be_bytes(), name.as_bytes()].concat();
    let one = 1_u32.to_be_bytes().to_vec();
    option(server, OPTION_SET_META_CONTEXT, &[named(export), one, named(context)].concat())?;
    let (kind, _) = option_reply(server, OPTION_SET_META_CONTEXT)?;
    match kind {
        REPLY_META_CONTEXT => {}
        REPLY_ERROR_UNKNOWN => return Err(GateError::NoExport),
        _ => return Err(GateError::Protocol("the export does not support block status")),
    }
    option_reply(server, OPTION_SET_META_CONTEXT)?;
    option(server, OPTION_GO, &[named(export), vec![0, 0]].concat())?;
    let mut size = None;
    loop {
        match option_reply(server, OPTION_GO)? {
            (REPLY_ACK, _) => return size.ok_or(GateError::Protocol("an export without a size")),
            (REPLY_INFO, data) if data.len() >= 10 && be16(&data, 0) == INFO_EXPORT => {
                size = Some(be64(&data, 2));
            }
            (REPLY_INFO, _) => {}
            _ => return Err(GateError::Protocol("the export is refused")),
        }
    }
}

fn option(server: &mut impl Write, number: u32, data: &[u8]) -> Result<(), GateError> {
    let mut bytes = OPTION_MAGIC.to_be_bytes().to_vec();
    bytes.extend_from_slice(&number.to_be_bytes());
    bytes.extend_from_slice(&(data.len() as u32).to_be_bytes());
    bytes.extend_from_slice(data);
    Ok(server.write_all(&bytes)?)
}

fn option_reply(server: &mut impl Read, number: u32) -> Result<(u32, Vec<u8>), GateError> {
    let mut header = [0; OPTION_REPLY_BYTES];
    server.read_exact(&mut header)?;
    let data_bytes = be32(&header, 16);
    if be64(&header, 0) != OPTION_REPLY_MAGIC || be32(&header, 8) != number {
        return Err(GateError::Protocol("invalid option reply"));
    }
    if data_bytes > OPTION_DATA_BYTES_MAX {
        return Err(GateError::Protocol("option reply too long"));
    }
    let mut data = vec![0; data_bytes as usize];
    server.read_exact(&mut data)?;
    Ok((be32(&header, 12), data))
}

fn request(
    server: &mut impl Write,
    command: u16,
    offset: u64,
    length: u32,
) -> Result<(), GateError> {
    let mut request = [0; REQUEST_BYTES];
    request[..4].copy_from_slice(&REQUEST_MAGIC.to_be_bytes());
    request[6..8].copy_from_slice(&command.to_be_bytes());
    request[16..24].copy_from_slice(&offset.to_be_bytes());
    request[24..28].copy_from_slice(&length.to_be_bytes());
    Ok(server.write_all(&request)?)
}

/// Reads the answer to a command without data, which a server may send in either form.
fn acknowledgement(server: &mut impl Read) -> Result<(), GateError> {
    let mut start = [0; SIMPLE_REPLY_BYTES];
    server.read_exact(&mut start)?;
    match (be32(&start, 0), be32(&start, 4)) {
        (SIMPLE_REPLY_MAGIC, 0) => Ok(()),
        (SIMPLE_REPLY_MAGIC, number) => Err(server_error(number, b"")),
        _ => replies(&mut start.chain(server), |_, _| Ok(())),
    }
}

/// An error chunk holds a number, the length of a message, the message and perhaps an offset.
fn chunk_error(data: &[u8]) -> GateError {
    match data.get(6..).and_then(|rest| rest.get(..be16(data, 4).into())) {
        Some(message) => server_error(be32(data, 0), message),
        None => GateError::Protocol("truncated error"),
    }
}

fn server_error(number: u32, message: &[u8]) -> GateError {
    // NBD's error numbers are those of Linux.
    let cause = Error::from_raw_os_error(number as i32);
    let text = match message {
        [] => format!("the NBD server reports: {cause}"),
        _ => format!("the NBD server reports \"{}\": {cause}", message.escape_ascii()),
    };
    Error::new(cause.kind(), text).into()
}

/// Hands over kind and data of every chunk of an answer.
fn replies(
    server: &mut impl Read,
    mut each: impl FnMut(u16, &[u8]) -> Result<(), GateError>,
) -> Result<(), GateError> {
    loop {
        let mut header = [0; CHUNK_HEADER_BYTES];
        server.read_exact(&mut header)?;
        let (flags, kind, length) = (be16(&header, 4), be16(&header, 6), be32(&header, 16));
        if be32(&header, 0) != STRUCTURED_REPLY_MAGIC || length > PAYLOAD_BYTES_MAX {
            return Err(GateError::Protocol("no chunk"));
        }
        let mut data = vec![0; length as usize];
        server.read_exact(&mut data)?;
        if kind & CHUNK_ERROR_BIT != 0 {
            return Err(chunk_error(&data));
        }
        each(kind, &data)?;
        if flags & CHUNK_DONE != 0 {
            return Ok(());
        }
    }
}
