//! Guest memory digest: a multiset hash over (page number, page).
//!
//! Each non-zero page contributes its AEGIS-128L tag, with the page number as nonce; the digest is
//! the sum of the contributions modulo 2^128. A resent page replaces its old contribution, so both
//! sides update the digest as pages pass and the blackout hashes only the last round. The digest
//! detects faults, not forgery: lanes are authenticated, and a peer that lies about memory could
//! lie about anything. The key protects against code inside the guest, because contributions also
//! decide which pages the target already holds.

use core::fmt;

use aegis::aegis128l::Aegis128LMac;

use crate::PAGE_BYTES;

/// The nonce of digests that don't say where a page lies: no page has this number.
const ANYWHERE: u128 = u128::MAX;

/// Length of the contribution prefix that is compared for pages the target may hold. A different
/// page matches once in 2^48; the sums then differ.
pub const SHORT_BYTES: usize = 6;

/// Placeholder for a contribution of which only the prefix is known. It is never 0, and practically
/// never equals a full contribution, which is larger.
pub fn known_beginning(short: [u8; SHORT_BYTES]) -> u128 {
    let mut bytes = [0; 16];
    bytes[..SHORT_BYTES].copy_from_slice(&short);
    bytes[SHORT_BYTES] = 1;
    u128::from_le_bytes(bytes)
}

/// The first bytes of a contribution.
pub fn beginning(contribution: u128) -> [u8; SHORT_BYTES] {
    core::array::from_fn(|at| contribution.to_le_bytes()[at])
}

/// Digest key of one migration. The target generates it and sends it in the first frame of every
/// lane.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct DigestKey(pub [u8; 16]);

impl fmt::Debug for DigestKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DigestKey")
    }
}

/// Computes contributions.
#[derive(Clone, Copy, Debug, Default)]
pub struct PageHasher {
    key: DigestKey,
}

impl PageHasher {
    /// Creates a hasher for the migration with this key.
    pub fn new(key: DigestKey) -> Self {
        Self { key }
    }

    /// The key that contributions are made with.
    pub fn key(&self) -> DigestKey {
        self.key
    }

    /// Contribution of each page of `bytes` (whole pages, back to back), whose numbers are
    /// `numbers`; calls `each(index, contribution)` in order.
    ///
    /// # Panics
    /// When `bytes` is not one page for each number.
    pub fn contributions(
        &self,
        bytes: &[u8],
        numbers: &[u64],
        mut each: impl FnMut(usize, u128),
    ) {
        let (pages, rest) = bytes.as_chunks::<PAGE_BYTES>();
        assert!(rest.is_empty() && pages.len() == numbers.len(), "one number per page");
        for (index, (page, number)) in pages.iter().zip(numbers).enumerate() {
            each(index, self.tag(page, u128::from(*number)));
        }
    }

    /// Returns a position-independent digest of a page's content. 8 bytes suffice to look a page
    /// up, because a match is then checked by its contribution.
    pub fn content(&self, page: &[u8; PAGE_BYTES]) -> u64 {
        self.tag(page, ANYWHERE) as u64
    }

    /// Returns the digest of arbitrary bytes at position `number` of a sequence.
    pub fn piece(&self, bytes: &[u8], number: u64) -> u64 {
        self.tag(bytes, u128::from(number)) as u64
    }

    fn tag(&self, bytes: &[u8], nonce: u128) -> u128 {
        let mut tag = Aegis128LMac::<16>::new_with_nonce(&self.key.0, &nonce.to_le_bytes());
        tag.update(bytes);
        u128::from_le_bytes(tag.finalize())
    }
}

/// Contributions of the pages of one lane, and their sum. Indexes count the lane's own pages.
#[derive(Debug)]
pub struct DigestTable {
    entries: Box<[u128]>,
    sum: u128,
}

impl DigestTable {
    /// A table in which every page is zero; 16 bytes a page, taken lazily by the kernel.
    pub fn new(page_count: usize) -> Self {
        Self { entries: vec![0; page_count].into_boxed_slice(), sum: 0 }
    }

    /// Replaces a page's contribution; use 0 for a zero or missing page.
    pub fn replace(&mut self, index: usize, contribution: u128) {
        let old = core::mem::replace(&mut self.entries[index], contribution);
        self.sum = self.sum.wrapping_sub(old).wrapping_add(contribution);
    }

    /// True if the page contributes nothing, so the peer holds zeros there.
    pub fn is_zero(&self, index: usize) -> bool {
        self.entries[index] == 0
    }

    /// Contributions of neighbouring pages of the lane.
    pub fn entries(&self, first: usize, count: usize) -> &[u128] {
        &self.entries[first..first + count]
    }

    /// The contribution of a page.
    pub fn get(&self, index: usize) -> u128 {
        self.entries[index]
    }

    /// Sum of all contributions.
    pub fn sum(&self) -> u128 {
        self.sum
    }
}

/// The digest as it is written in records: 32 lower-case hex digits.
pub fn digest_hex(sum: u128) -> String {
    format!("{sum:032x}")
}

/// First 128 bits of blake3 of a text: a short name for a long one.
pub fn text_digest(text: &str) -> u128 {
    let mut first = [0; 16];
    first.copy_from_slice(&blake3::hash(text.as_bytes()).as_bytes()[..16]);
    u128::from_le_bytes(first)
}

/// Digest over the numbers of missing pages, which both sides must agree on.
#[derive(Default)]
pub struct MissingHasher {
    hasher: blake3::Hasher,
    count: u64,
}

impl MissingHasher {
    /// Takes the next chunk that has missing pages; chunks come in ascending order.
    pub fn chunk(&mut self, chunk: u64, pages: crate::pages::PageSet) {
        if pages.is_empty() {
            return;
        }
        self.hasher.update(&chunk.to_le_bytes());
        self.hasher.update(&pages.to_bytes());
        self.count += pages.count() as u64;
    }

    /// (hex digest, count of pages).
    pub fn finish(self) -> (String, u64) {
        (self.hasher.finalize().to_hex().to_string(), self.count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn contribution(key: u8, number: u64, page: &[u8]) -> u128 {
        let mut found = 0;
        let hasher = PageHasher::new(DigestKey([key; 16]));
        hasher.contributions(page, &[number], |_, value| found = value);
        found
    }

    #[test]
    fn pages_of_a_run_count_as_they_do_alone() {
        let bytes: Vec<u8> = (0..3 * PAGE_BYTES).map(|at| ((at * 31) ^ (at >> 9)) as u8).collect();
        let mut seen = Vec::new();
        PageHasher::new(DigestKey([1; 16])).contributions(&bytes, &[7, 3, 9], |index, value| {
            seen.push((index, value));
        });
        let alone = |(index, number)| {
            (index, contribution(1, number, &bytes[index * PAGE_BYTES..(index + 1) * PAGE_BYTES]))
        };
        assert_eq!(seen, [(0, 7), (1, 3), (2, 9)].map(alone));
    }

    #[test]
    fn a_beginning_is_of_one_contribution_and_is_none_itself() {
        let value = contribution(1, 1, &[7; PAGE_BYTES]);
        let known = known_beginning(beginning(value));
        assert_ne!(known, value);
        assert_eq!(known_beginning(beginning(known)), known);
        let bits = 8 * SHORT_BYTES;
        for bit in 0..128 {
            let other = known_beginning(beginning(value ^ 1 << bit));
            assert_eq!(other == known, bit >= bits, "bit {bit}");
        }
        assert_ne!(known_beginning(beginning(0)), 0);
    }

    #[test]
    fn key_position_and_every_bit_count() {
        let page = [7; PAGE_BYTES];
        let found = contribution(1, 1, &page);
        assert_ne!(found, contribution(2, 1, &page));
        assert_ne!(found, contribution(1, 2, &page));
        for bit in (0..PAGE_BYTES * 8).step_by(97) {
            let mut other = page;
            other[bit / 8] ^= 1 << (bit % 8);
            assert_ne!(found, contribution(1, 1, &other), "bit {bit}");
        }
    }

    #[test]
    fn content_depends_on_the_page_and_the_key_alone() {
        let [one, other] = [1, 2].map(|key| PageHasher::new(DigestKey([key; 16])));
        let mut page = [7; PAGE_BYTES];
        let found = one.content(&page);
        assert_eq!(found, one.content(&page));
        assert_ne!(found, other.content(&page));
        page[4095] ^= 1;
        assert_ne!(found, one.content(&page));
    }

    proptest! {
        #[test]
        fn table_sum_depends_only_on_the_last_values(
            writes in proptest::collection::vec((0_usize..40, any::<u128>()), 0..300),
        ) {
            let mut table = DigestTable::new(40);
            let mut last = [0_u128; 40];
            for (index, value) in writes {
                table.replace(index, value);
                last[index] = value;
            }
            let expected = last.iter().fold(0_u128, |sum, value| sum.wrapping_add(*value));
            prop_assert_eq!(table.sum(), expected);
            for (index, value) in last.iter().enumerate() {
                prop_assert_eq!(table.is_zero(index), *value == 0);
            }
        }
    }
}
