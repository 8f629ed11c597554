//! Cache of pages as they were last sent, which is how the target holds them. A resent page travels
//! as its XOR delta, which is mostly zeros and compresses six times as well as the page.

use std::collections::HashMap;

use novacron_core::PAGE_BYTES;

use crate::Page;

/// XORs `page` with another version, which makes a delta or applies one.
pub fn differ(page: &mut [u8], other: &[u8]) {
    for (byte, other) in page.iter_mut().zip(other) {
        *byte ^= other;
    }
}

struct Slot {
    number: u64,
    /// Not boxed: glibc returns one large block to the system, but keeps many small ones.
    page: Page,
    /// Sent or asked for since the hand came by.
    is_used: bool,
}

/// Bounded page cache with clock eviction: a new page replaces the first one unused since the hand
/// last passed, so frequently resent pages stay.
pub struct SentPages {
    slots: Vec<Slot>,
    places: HashMap<u64, usize>,
    slots_max: usize,
    hand: usize,
}

impl SentPages {
    /// Takes memory as pages arrive, at most `bytes_max` plus 2 %.
    pub fn new(bytes_max: usize) -> Self {
        let slots_max = bytes_max / PAGE_BYTES;
        Self { slots: Vec::new(), places: HashMap::new(), slots_max, hand: 0 }
    }

    /// The page as it was sent last, if that is still known.
    pub fn get(&mut self, number: u64) -> Option<&Page> {
        let slot = &mut self.slots[*self.places.get(&number)?];
        slot.is_used = true;
        Some(&slot.page)
    }

    /// Like `get`, without marking the page as used, so that two caches stay in step however often
    /// one is read.
    pub fn peek(&self, number: u64) -> Option<&Page> {
        Some(&self.slots[*self.places.get(&number)?].page)
    }

    /// Records the page as it is being sent.
    pub fn put(&mut self, number: u64, page: &Page) {
        if let Some(place) = self.places.get(&number) {
            let slot = &mut self.slots[*place];
            slot.page.copy_from_slice(page);
            slot.is_used = true;
            return;
        }
        if self.slots.len() < self.slots_max {
            self.places.insert(number, self.slots.len());
            self.slots.push(Slot { number, page: *page, is_used: false });
        } else if self.slots_max > 0 {
            let place = self.take_place();
            let slot = &mut self.slots[place];
            self.places.remove(&slot.number);
            (slot.number, slot.is_used) = (number, false);
            slot.page.copy_from_slice(page);
            self.places.insert(number, place);
        }
    }

    /// Drops a page because the target may hold another version.
    pub fn forget(&mut self, number: u64) {
        // Its room is taken when the hand comes by.
        if let Some(place) = self.places.remove(&number) {
            self.slots[place].is_used = false;
            self.slots[place].number = u64::MAX;
        }
    }

    /// Drops all pages and keeps the memory for reuse.
    pub fn clear(&mut self) {
        if self.places.is_empty() {
            return;
        }
        self.places.clear();
        for slot in &mut self.slots {
            (slot.number, slot.is_used) = (u64::MAX, false);
        }
    }

    fn take_place(&mut self) -> usize {
        loop {
            let place = self.hand;
            self.hand = (place + 1) % self.slots.len();
            if !std::mem::replace(&mut self.slots[place].is_used, false) {
                return place;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn page(value: u64) -> Page {
        let mut page = [0; PAGE_BYTES];
        page[..8].copy_from_slice(&value.to_le_bytes());
        page
    }

    #[test]
    fn pages_that_come_again_and_again_stay() {
        let mut sent = SentPages::new(8 * PAGE_BYTES);
        for round in 0..50 {
            for hot in 0..4 {
                sent.put(hot, &page(round));
            }
            sent.put(100 + round, &page(1));
        }
        assert!((0..4).all(|hot| sent.get(hot) == Some(&page(49))));
        assert_eq!((sent.slots.len(), sent.get(100)), (8, None));
    }

    proptest! {
        #[test]
        fn what_is_known_is_what_was_sent_last(
            room in 0_usize..6,
            steps in proptest::collection::vec((0_u64..10, 0_u64..1000, 0..12), 0..300),
        ) {
            let mut sent = SentPages::new(room * PAGE_BYTES);
            let mut last = HashMap::new();
            for (number, value, step) in steps {
                match step {
                    0 => {
                        sent.clear();
                        last.clear();
                    }
                    1 | 2 => {
                        sent.forget(number);
                        last.remove(&number);
                    }
                    _ => {
                        sent.put(number, &page(value));
                        last.insert(number, value);
                    }
                }
                for number in 0..10 {
                    let expected = last.get(&number).map(|value| page(*value));
                    if let Some(found) = sent.get(number) {
                        prop_assert_eq!(Some(*found), expected);
                    }
                }
                prop_assert!(sent.slots.len() <= room && sent.places.len() <= room);
            }
        }
    }
}
