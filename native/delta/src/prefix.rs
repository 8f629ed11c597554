//! Compression prefix: pages that both ends have, so that content a batch shares with them costs a
//! few bytes. Only their numbers are sent, before the encoding: a count, then each number's
//! distance from the previous one (zigzag), all as LEB128.

use novacron_core::PAGE_BYTES;

use crate::{DecodeError, Page};

/// Most pages of a prefix; with one chunk they fill the 4 MiB compression window.
pub(crate) const PREFIX_PAGES_MAX: usize = 768;
pub(crate) const WINDOW_LOG: u32 = 22;

/// At most 3 MiB of pages, with the numbers that the other end knows them by.
#[derive(Default)]
pub struct Prefix {
    numbers: Vec<u64>,
    bytes: Vec<u8>,
}

impl Prefix {
    pub fn clear(&mut self) {
        self.numbers.clear();
        self.bytes.clear();
    }

    /// Adds a page unless the prefix is full or `read` fails; returns true if it was added.
    pub fn add(&mut self, number: u64, read: impl FnOnce(&mut Page) -> bool) -> bool {
        let mut page = [0; PAGE_BYTES];
        let is_read = self.numbers.len() < PREFIX_PAGES_MAX && read(&mut page);
        if is_read {
            self.numbers.push(number);
            self.bytes.extend_from_slice(&page);
        }
        is_read
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) fn write_list(&self, out: &mut Vec<u8>) {
        put_number(out, self.numbers.len() as u64);
        let mut last = 0;
        for number in &self.numbers {
            let step = number.wrapping_sub(std::mem::replace(&mut last, *number)) as i64;
            put_number(out, ((step << 1) ^ (step >> 63)) as u64);
        }
    }

    /// Loads the pages named by the list at the start of `bytes`; returns the bytes after the list.
    pub(crate) fn read_list<'a>(
        &mut self,
        mut bytes: &'a [u8],
        read: impl Fn(u64, &mut Page) -> bool,
    ) -> Result<&'a [u8], DecodeError> {
        self.clear();
        let mut number = 0_u64;
        for _ in 0..take_number(&mut bytes)? {
            let step = take_number(&mut bytes)?;
            number = number.wrapping_add((step >> 1) ^ (step & 1).wrapping_neg());
            if !self.add(number, |page| read(number, page)) {
                return Err(DecodeError::Prefix(number));
            }
        }
        Ok(bytes)
    }
}

fn put_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn take_number(bytes: &mut &[u8]) -> Result<u64, DecodeError> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = *bytes.split_off_first().ok_or(DecodeError::Malformed)?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(number);
        }
    }
    Err(DecodeError::Malformed)
}
