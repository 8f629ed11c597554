//! Finds guest pages in a channel of QEMU's migration stream.
//!
//! ```text
//! stream   anything, then parts of RAM:  u8 2|3, u32 section, records, u64 0x10
//! record   u64 address|flags, [u8 length, block name], a page | a fill byte | an xbzrle page
//! multifd  64 bytes, then packets: a head of 1344 bytes that lists pages, and these pages
//! ```
//!
//! The data between RAM sections (configuration, commands, device state) has no common form and
//! differs between versions, so the recogniser skips it and searches for the next section. All
//! numbers are big-endian. A wrong guess only costs bytes on the link, because the caller merely
//! splits the stream. No decision needs more input than a record with the longest name, 4.3 KiB.

use std::collections::VecDeque;

use novacron_core::{MEMORY_BYTES_MAX, PAGE_BYTES};

/// Bits of a page's number within its block of memory.
pub(crate) const INDEX_BITS: u32 = (MEMORY_BYTES_MAX / PAGE_BYTES as u64).trailing_zeros();
/// Blocks of memory with names of their own: a VM has a few.
const BLOCKS_MAX: usize = 1024;

/// QEMU counts its sections from 0, one a device.
const SECTION_MAX: u32 = 0xffff;

/// Flags of a record, in the low bits of its address.
const ZERO: u64 = 0x02;
const PAGE: u64 = 0x08;
const PART_END: u64 = 0x10;
const SAME_BLOCK: u64 = 0x20;
const XBZRLE: u64 = 0x40;
const FLUSH: u64 = 0x200;
const FLAGS: u64 = PAGE_BYTES as u64 - 1;

const MULTIFD_MAGIC: [u8; 8] = [0x11, 0x22, 0x33, 0x44, 0, 0, 0, 1];
const MULTIFD_HELLO_BYTES: usize = 64;
const PACKET_PAGES_MAX: usize = 128;
const PACKET_NAMES_AT: usize = 64;
const PACKET_OFFSETS_AT: usize = PACKET_NAMES_AT + 256;
const PACKET_BYTES: usize = PACKET_OFFSETS_AT + 8 * PACKET_PAGES_MAX;
/// zlib, zstd, qpl, uadk, qatzip: the payload is QEMU's own encoding.
const PACKET_ENCODED: u32 = 0x3e;
const PACKET_DEVICE_STATE: u32 = 0x40;

/// The next bytes of a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Element {
    /// So many bytes that are no page.
    Other(usize),
    /// A page behind `head` bytes; a head of 8 is [`record_head`] of it.
    Page { head: usize, page: u64 },
    /// The record of a page that is all zero: [`record_head`] and a zero.
    ZeroRecord { page: u64 },
}

impl Element {
    pub(crate) fn length(self) -> usize {
        match self {
            Self::Other(length) => length,
            Self::Page { head, .. } => head + PAGE_BYTES,
            Self::ZeroRecord { .. } => 9,
        }
    }
}

/// How a record of the same block as the one before begins.
pub(crate) fn record_head(page: u64, is_zero: bool) -> [u8; 8] {
    let address = (page & ((1 << INDEX_BITS) - 1)) * PAGE_BYTES as u64;
    (address | SAME_BLOCK | if is_zero { ZERO } else { PAGE }).to_be_bytes()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Nothing has come yet.
    Start,
    /// Between parts of RAM.
    Search,
    Records,
    Packets,
}

/// Parser state of one channel.
#[derive(Debug)]
pub(crate) struct Recogniser {
    state: State,
    /// The section that RAM comes in, once it has been seen.
    section: Option<u32>,
    blocks: Vec<Vec<u8>>,
    /// Of the last record.
    block: u64,
    /// Listed by a packet, still to come.
    pages: VecDeque<u64>,
    /// Bytes to come that are no page.
    skip: usize,
    /// Why something could not be read, the first time.
    lost: Option<&'static str>,
}

impl Default for Recogniser {
    fn default() -> Self {
        Self {
            state: State::Start,
            section: None,
            blocks: Vec::new(),
            block: 0,
            pages: VecDeque::new(),
            skip: 0,
            lost: None,
        }
    }
}

impl Recogniser {
    /// Returns the next element; `None` if more bytes are needed to decide.
    pub(crate) fn next(&mut self, bytes: &[u8]) -> Option<Element> {
        if self.skip > 0 {
            let length = self.skip.min(bytes.len());
            self.skip -= length;
            return (length > 0).then_some(Element::Other(length));
        }
        match self.state {
            State::Start => self.start(bytes),
            State::Search => self.search(bytes),
            State::Records => self.record(bytes),
            State::Packets => self.packet(bytes),
        }
    }

    /// Reason why parsing failed, if it did.
    pub(crate) fn lost(&self) -> Option<&'static str> {
        self.lost
    }

    /// Goes on at the next part of RAM.
    fn lose(&mut self, why: &'static str, bytes: &[u8]) -> Option<Element> {
        self.lost.get_or_insert(why);
        self.state = State::Search;
        self.search(bytes)
    }

    fn start(&mut self, bytes: &[u8]) -> Option<Element> {
        let head = bytes.first_chunk::<8>()?;
        if *head == MULTIFD_MAGIC {
            self.state = State::Packets;
            self.skip = MULTIFD_HELLO_BYTES;
        } else {
            // The channel of urgent pages has no head of its own.
            let is_urgent = names_block(bytes)?;
            self.state = if is_urgent { State::Records } else { State::Search };
        }
        self.next(bytes)
    }

    /// Looks for a part of RAM.
    fn search(&mut self, bytes: &[u8]) -> Option<Element> {
        let mut from = 0;
        while let Some(next) = bytes[from..].iter().position(|byte| matches!(byte, 2 | 3)) {
            let at = from + next;
            match self.begins_part(&bytes[at..]) {
                Some(false) => from = at + 1,
                Some(true) if at == 0 => {
                    self.section = section_of(bytes);
                    self.state = State::Records;
                    return Some(Element::Other(5));
                }
                // What comes before it first.
                _ if at > 0 => return Some(Element::Other(at)),
                _ => return None,
            }
        }
        Some(Element::Other(bytes.len()))
    }

    /// Whether a part of RAM begins here; `None` when that can't be told yet. The first of all
    /// names its block, later ones need not.
    fn begins_part(&self, bytes: &[u8]) -> Option<bool> {
        let section = section_of(bytes)?;
        let record = &bytes[5..];
        if section > SECTION_MAX {
            return Some(false);
        }
        if self.section != Some(section) {
            return names_block(record);
        }
        let head = u64::from_be_bytes(*record.first_chunk()?);
        let kind = head & FLAGS & !SAME_BLOCK;
        let is_known = [ZERO, PAGE, XBZRLE, PART_END, FLUSH].contains(&kind);
        Some(head < MEMORY_BYTES_MAX && is_known)
    }

    fn record(&mut self, bytes: &[u8]) -> Option<Element> {
        let head = u64::from_be_bytes(*bytes.first_chunk()?);
        let (address, flags) = (head & !FLAGS, head & FLAGS);
        if flags == PART_END || flags == FLUSH {
            self.state = if flags == PART_END { State::Search } else { State::Records };
            return Some(Element::Other(8));
        }
        let kind = flags & !SAME_BLOCK;
        if address >= MEMORY_BYTES_MAX || ![ZERO, PAGE, XBZRLE].contains(&kind) {
            return self.lose("a RAM record of an unknown kind", bytes);
        }
        let mut length = 8;
        if flags & SAME_BLOCK == 0 {
            let name = bytes.get(9..9 + usize::from(*bytes.get(8)?))?;
            length += 1 + name.len();
            let Some(block) = self.block_number(name) else {
                return self.lose("a RAM block with an invalid name", bytes);
            };
            self.block = block;
        }
        let page = page_number(self.block, address);
        match kind {
            PAGE => {
                (bytes.len() >= length + PAGE_BYTES).then_some(Element::Page { head: length, page })
            }
            ZERO => Some(match bytes.get(length)? {
                0 if length == 8 => Element::ZeroRecord { page },
                _ => Element::Other(length + 1),
            }),
            _ => {
                let size = bytes.get(length + 1..)?.first_chunk()?;
                self.skip = usize::from(u16::from_be_bytes(*size));
                Some(Element::Other(length + 3))
            }
        }
    }

    fn packet(&mut self, bytes: &[u8]) -> Option<Element> {
        if let Some(page) = self.pages.front() {
            let element = Element::Page { head: 0, page: *page };
            return (bytes.len() >= PAGE_BYTES).then(|| {
                self.pages.pop_front();
                element
            });
        }
        let head = bytes.first_chunk::<PACKET_BYTES>()?;
        let word = |at: usize| head[at..].first_chunk().map_or(0, |word| u32::from_be_bytes(*word));
        let (flags, page_count, size) = (word(8), word(16) as usize, word(20) as usize);
        let is_known = head.starts_with(&MULTIFD_MAGIC)
            && flags & PACKET_DEVICE_STATE == 0
            && page_count <= PACKET_PAGES_MAX;
        if !is_known {
            self.lost.get_or_insert("a multifd packet of an unknown kind");
            // The next one begins here at the earliest.
            let next = bytes.iter().skip(1).position(|byte| *byte == MULTIFD_MAGIC[0]);
            return Some(Element::Other(next.map_or(bytes.len(), |at| at + 1)));
        }
        let names = &head[PACKET_NAMES_AT..PACKET_OFFSETS_AT];
        let name = names.split(|byte| *byte == 0).next().unwrap_or_default();
        let offsets = head[PACKET_OFFSETS_AT..].as_chunks().0.iter().take(page_count);
        if page_count == 0 {
            // Its size, if there is one, is that of an earlier packet.
        } else if flags & PACKET_ENCODED != 0 {
            self.lost.get_or_insert("QEMU encodes pages itself (multifd-compression)");
            self.skip = size;
        } else if let Some(block) = self.block_number(name) {
            let pages = offsets.map(|offset| page_number(block, u64::from_be_bytes(*offset)));
            self.pages.extend(pages);
        }
        Some(Element::Other(PACKET_BYTES))
    }

    /// Number of a block with this name; `None` when it is no name, or one too many.
    fn block_number(&mut self, name: &[u8]) -> Option<u64> {
        if let Some(known) = self.blocks.iter().position(|block| block == name) {
            return Some(known as u64);
        }
        let is_new = is_name(name) && self.blocks.len() < BLOCKS_MAX;
        is_new.then(|| {
            self.blocks.push(name.to_vec());
            self.blocks.len() as u64 - 1
        })
    }
}

fn page_number(block: u64, address: u64) -> u64 {
    (block << INDEX_BITS) | (address % MEMORY_BYTES_MAX / PAGE_BYTES as u64)
}

/// Number of the section that a part belongs to.
fn section_of(part: &[u8]) -> Option<u32> {
    part.get(1..)?.first_chunk().map(|number| u32::from_be_bytes(*number))
}

fn is_name(bytes: &[u8]) -> bool {
    !bytes.is_empty() && bytes.iter().all(u8::is_ascii_graphic)
}

/// Whether a record that names its block begins here; `None` when that can't be told yet.
fn names_block(bytes: &[u8]) -> Option<bool> {
    let head = u64::from_be_bytes(*bytes.first_chunk()?);
    if head >= MEMORY_BYTES_MAX || ![ZERO, PAGE, XBZRLE].contains(&(head & FLAGS)) {
        return Some(false);
    }
    let length = usize::from(*bytes.get(8)?);
    Some(is_name(bytes.get(9..9 + length)?))
}
