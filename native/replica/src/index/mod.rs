//! The index of a log object. Its root lists pages of runs and pages of parts. The first pages are
//! in the root itself, and a reader fetches the others when it needs them.

pub(crate) mod builder;
pub(crate) mod fuzz;
pub(crate) mod layer;
pub(crate) mod runs;
#[cfg(test)]
mod synthetic;
#[cfg(test)]
mod tests;
mod v1;

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use serde::{Deserialize, Serialize};

use self::runs::Run;
use crate::format::Salt;
use crate::format::part::{PART_BLOCKS, Part};

const PAGE_RUNS: usize = 2048;
const PAGE_PARTS: usize = 512;
/// Sealed or not. A page of parts with the longest names has less than 200 KiB.
const PAGE_BYTES_MAX: usize = 1 << 20;

/// Whether a part can have `count` slots from `slot` on.
fn fits_a_part(slot: u32, count: u64) -> bool {
    count.saturating_add(slot.into()) <= PART_BLOCKS as u64
}

#[derive(Default, Deserialize, Serialize)]
pub(crate) struct Root {
    /// Path and salt of each object that holds pages.
    files: Vec<(String, Salt)>,
    /// Parts are numbered by their first use, so neighbouring runs need few of these pages.
    parts: Vec<Page>,
    /// The pages of each disk or `file/NAME` in ascending order, with the blocks that they span.
    volumes: BTreeMap<String, Vec<(Range<u64>, Page)>>,
}

#[derive(Deserialize, Serialize)]
pub(crate) struct Page {
    /// Unique within the index.
    number: u32,
    item_count: u32,
    content: Content,
}

#[derive(Deserialize, Serialize)]
enum Content {
    Embedded(Box<[u8]>),
    Stored { file: u32, offset: u32, bytes: u32 },
}

/// An item of a page of parts.
#[derive(Deserialize, Serialize)]
pub(crate) struct UsedPart {
    pub(crate) part: Part,
    /// How many of its blocks this index names.
    pub(crate) used_blocks: u32,
}

/// A page of runs, as columns of small numbers, which compress well.
#[derive(Default, Deserialize, Serialize)]
struct RunColumns {
    /// From the end of the run before.
    gaps: Vec<u64>,
    lengths: Vec<u64>,
    /// The page's parts, by their numbers in the index.
    parts: Vec<u32>,
    /// 0 for zeros, or 1 more than the position in `parts`.
    sources: Vec<u32>,
    /// For each run with data: its slot, counted from the end of the last run in that part.
    slots: Vec<i32>,
}

impl RunColumns {
    fn of(runs: &[Run<u32>]) -> Self {
        let (mut columns, mut end, mut seen) = (Self::default(), 0, HashMap::new());
        for (blocks, source) in runs {
            let length = blocks.end - blocks.start;
            columns.gaps.push(blocks.start - end);
            columns.lengths.push(length);
            end = blocks.end;
            let Some((part, slot)) = *source else {
                columns.sources.push(0);
                continue;
            };
            let (position, next_slot) = seen.entry(part).or_insert_with(|| {
                columns.parts.push(part);
                (columns.parts.len() as u32, 0)
            });
            columns.sources.push(*position);
            columns.slots.push(slot as i32 - *next_slot);
            *next_slot = slot as i32 + length as i32;
        }
        columns
    }

    /// `None` if the columns do not fit each other.
    fn runs(&self) -> Option<Vec<Run<u32>>> {
        let (mut runs, mut end) = (Vec::with_capacity(self.gaps.len()), 0);
        let (mut next_slots, mut slots) = (vec![0_i32; self.parts.len()], self.slots.iter());
        for ((gap, length), source) in self.gaps.iter().zip(&self.lengths).zip(&self.sources) {
            let start = gap.checked_add(end)?;
            let blocks = start..start.checked_add(*length)?;
            end = blocks.end;
            let Some(position) = (*source as usize).checked_sub(1) else {
                runs.push((blocks, None));
                continue;
            };
            let slot = next_slots.get(position)?.checked_add(*slots.next()?)?;
            if !fits_a_part(slot.try_into().ok()?, *length) {
                return None;
            }
            next_slots[position] = slot + *length as i32;
            runs.push((blocks, Some((self.parts[position], slot as u32))));
        }
        Some(runs)
    }
}
