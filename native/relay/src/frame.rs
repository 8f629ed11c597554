//! Frame format for one segment of a channel: a head, and the compressed plan that rebuilds the
//! segment.
//!
//! ```text
//! head   u32 encoded bytes  u32 data bytes  u32 step bytes  u32 segment bytes  u64 check
//! plan   data, then steps; each step is a byte, and a number of 7 bits a byte
//! ```
//! All numbers of the head are little-endian.

use std::fmt;

use novacron_core::digest::PageHasher;

use crate::READ_BYTES;

pub const HEAD_BYTES: usize = 24;
/// Longest segment, plan or encoded plan: three times the read size from QEMU.
pub(crate) const FRAME_BYTES_MAX: usize = 3 * READ_BYTES;

/// Head of a frame, before the encoded plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameHead {
    /// Bytes that follow the head.
    pub encoded: usize,
    pub(crate) data: usize,
    pub(crate) steps: usize,
    pub(crate) stretch: usize,
    /// Checksum of the segment as QEMU wrote it.
    pub(crate) check: u64,
}

impl FrameHead {
    pub(crate) fn encode(&self) -> [u8; HEAD_BYTES] {
        let mut bytes = [0; HEAD_BYTES];
        let lengths = [self.encoded, self.data, self.steps, self.stretch];
        for (place, length) in bytes.as_chunks_mut().0.iter_mut().zip(lengths) {
            *place = (length as u32).to_le_bytes();
        }
        bytes[16..].copy_from_slice(&self.check.to_le_bytes());
        bytes
    }

    pub fn decode(bytes: &[u8; HEAD_BYTES]) -> Result<Self, Malformed> {
        let (words, _) = bytes.as_chunks::<4>();
        let length = |at: usize| u32::from_le_bytes(words[at]) as usize;
        let (low, high) = (length(4) as u64, length(5) as u64);
        let head = Self {
            encoded: length(0),
            data: length(1),
            steps: length(2),
            stretch: length(3),
            check: high << 32 | low,
        };
        let longest = head.encoded.max(head.data + head.steps).max(head.stretch);
        if longest > FRAME_BYTES_MAX { Err(Malformed::Length) } else { Ok(head) }
    }
}

/// Returns the checksum of the `number`th segment of a channel.
pub(crate) fn check(stretch: &[u8], number: u64) -> u64 {
    PageHasher::default().piece(stretch, number)
}

/// Reason why a frame does not decode to its segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Malformed {
    /// A length beyond the limits.
    Length,
    /// The plan could not be decoded.
    Encoding,
    /// The plan is malformed or refers to unavailable data.
    Plan,
    /// The decoded segment does not match its checksum.
    Check,
}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Length => "a frame is too long",
            Self::Encoding => "a frame can't be decoded",
            Self::Plan => "a frame refers to data that is not available",
            Self::Check => "decoded data does not match its checksum",
        })
    }
}

impl std::error::Error for Malformed {}

/// Instruction that produces the next bytes of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// So many bytes of the data.
    Copy,
    /// A page of the data.
    New,
    /// A page sent before: the data holds its delta.
    Changed,
    /// A page that is unchanged since it was last sent.
    Same,
    /// A copy of another sent page, whose number follows.
    Twin,
    Zero,
    /// The record of a page that is all zero.
    ZeroRecord,
}

impl Step {
    const ALL: [Self; 7] = [
        Self::Copy,
        Self::New,
        Self::Changed,
        Self::Same,
        Self::Twin,
        Self::Zero,
        Self::ZeroRecord,
    ];
    /// The head of a record comes before the page.
    const HEADED: u8 = 0x80;

    pub(crate) fn encode(self, is_headed: bool) -> u8 {
        self as u8 | if is_headed { Self::HEADED } else { 0 }
    }

    pub(crate) fn decode(byte: u8) -> Result<(Self, bool), Malformed> {
        let step = Self::ALL.get(usize::from(byte & !Self::HEADED)).ok_or(Malformed::Plan)?;
        Ok((*step, byte & Self::HEADED != 0))
    }
}

/// Appends a number, 7 bits a byte, the lowest first.
pub(crate) fn write_number(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Takes a number off the front.
pub(crate) fn read_number(bytes: &mut &[u8]) -> Result<u64, Malformed> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = bytes.split_first().ok_or(Malformed::Plan)?;
        *bytes = rest;
        number |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok(number);
        }
    }
    Err(Malformed::Plan)
}

/// Encodes the distance between two pages: small for neighbours in both directions, 0 for the next
/// page.
pub(crate) fn way(from: u64, to: u64) -> u64 {
    let way = to.wrapping_sub(from).wrapping_sub(1) as i64;
    (way << 1 ^ way >> 63) as u64
}

/// Inverse of `way`.
pub(crate) fn go(from: u64, way: u64) -> u64 {
    let way = (way >> 1) ^ (way & 1).wrapping_neg();
    from.wrapping_add(way).wrapping_add(1)
}
