//! Where each block of a volume is stored.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::format::Source;

/// Disjoint runs by first block, each with its block count.
#[derive(Default)]
pub(crate) struct Runs(BTreeMap<u64, (u64, Source)>);

fn advanced(source: Source, blocks: u64) -> Source {
    source.map(|(part, slot)| (part, slot + blocks as u32))
}

impl Runs {
    fn split(&mut self, at: u64) {
        let Some((&start, run)) = self.0.range_mut(..at).next_back() else { return };
        if start + run.0 > at {
            let rest = (start + run.0 - at, advanced(run.1, at - start));
            run.0 = at - start;
            self.0.insert(at, rest);
        }
    }

    /// Replaces what the blocks held.
    pub(crate) fn set(&mut self, blocks: Range<u64>, source: Source) {
        if blocks.is_empty() {
            return;
        }
        self.split(blocks.start);
        self.split(blocks.end);
        self.0.extract_if(blocks.clone(), |_, _| true).for_each(drop);
        let count = blocks.end - blocks.start;
        match self.0.range_mut(..blocks.start).next_back() {
            Some((start, run))
                if start + run.0 == blocks.start && advanced(run.1, run.0) == source =>
            {
                run.0 += count;
            }
            _ => drop(self.0.insert(blocks.start, (count, source))),
        }
    }

    /// The runs that overlap `blocks`, clipped to it.
    pub(crate) fn within(&self, blocks: Range<u64>) -> impl Iterator<Item = (Range<u64>, Source)> {
        let first = self.0.range(..=blocks.start).next_back().map_or(0, |(start, _)| *start);
        self.0.range(first..blocks.end.max(first)).filter_map(move |(&start, &(count, source))| {
            let clipped = start.max(blocks.start)..(start + count).min(blocks.end);
            let skipped = clipped.start - start;
            (!clipped.is_empty()).then(|| (clipped, advanced(source, skipped)))
        })
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = (Range<u64>, Source)> {
        self.within(0..u64::MAX)
    }

    /// The runs within `blocks` that are not zeros.
    pub(crate) fn data(&self, blocks: Range<u64>) -> impl Iterator<Item = Range<u64>> {
        self.within(blocks).filter_map(|(run, source)| source.map(|_| run))
    }

    pub(crate) fn source(&self, block: u64) -> Source {
        let (start, (count, source)) = self.0.range(..=block).next_back()?;
        advanced(source.filter(|_| block < start + count), block - start)
    }
}
