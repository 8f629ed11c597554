//! Estimates the cost of the remaining pages: zero pages are free, others cost their compressed
//! size. Reading all of memory would take as long as sending it, so a few hundred pages are
//! sampled.

use std::sync::atomic::{AtomicU64, Ordering};

use novacron_core::pages::PageSet;
use novacron_core::{CHUNK_PAGES, PAGE_BYTES};
use novacron_delta::{Codec, Encoder, TRIED_MAX, Trial};
use novacron_guest_memory::{MemoryFile, is_zero_page};

use crate::failure::Failure;
use crate::memory::page_bits::PageBits;
use crate::source::Shared;

/// Chunks that are looked into, spread over all that has something.
const CHUNKS_MAX: usize = 256;
/// Pages of each; neighbours are alike, so more of one chunk tell little.
const PAGES_OF_CHUNK: usize = 2;
/// Pages that are encoded to see how short they get: some milliseconds of a core.
const ENCODED_PAGES_MAX: usize = 128;

/// A sampled page's number, and the number of pages that it represents.
pub(crate) type Sampled = (u64, f64);

/// A few pages of all that are dirty or missing.
pub(crate) fn left(shared: &Shared) -> Vec<Sampled> {
    sample(&[&shared.dirty, &shared.missing])
}

/// Fraction of the sample that is non-zero; 1 without pages. The error is about one over the square
/// root of the sample size, 4 % at worst.
pub(crate) fn data_part(memory: &MemoryFile, pages: &[Sampled]) -> Result<f64, Failure> {
    let mut page = vec![0_u8; PAGE_BYTES];
    let (mut all, mut with_data) = (0.0, 0.0);
    for (number, weight) in pages {
        memory.read(&mut page, number * PAGE_BYTES as u64)?;
        all += weight;
        if !page.first_chunk().is_some_and(is_zero_page) {
            with_data += weight;
        }
    }
    Ok(if all > 0.0 { with_data / all } else { 1.0 })
}

/// Link bytes per byte of the sampled non-zero pages, with the current codec.
pub(crate) fn wire_part(
    shared: &Shared,
    sampled: &[Sampled],
    encoder: &mut Encoder,
) -> Result<f64, Failure> {
    let codec = shared.encoding.codec();
    if codec == Codec::None {
        return Ok(1.0);
    }
    let pages = data_pages(&shared.memory, sampled)?;
    let tried = codec.min(TRIED_MAX);
    let Some(encoded) = encoder.encode(tried, &pages) else { return Ok(1.0) };
    let trial = Trial { codec: tried, nanos: 0.0, part: encoded.len() as f64 / pages.len() as f64 };
    Ok(trial.with_untried().find(|one| one.codec == codec).unwrap_or(trial).part)
}

/// A few of the sampled pages as they are, those full of zeros left out.
pub(crate) fn data_pages(memory: &MemoryFile, sampled: &[Sampled]) -> Result<Vec<u8>, Failure> {
    let mut pages = Vec::with_capacity(ENCODED_PAGES_MAX * PAGE_BYTES);
    for number in evenly(sampled, ENCODED_PAGES_MAX) {
        let at = pages.len();
        pages.resize(at + PAGE_BYTES, 0);
        memory.read(&mut pages[at..], number * PAGE_BYTES as u64)?;
        if pages[at..].first_chunk().is_some_and(is_zero_page) {
            pages.truncate(at);
        }
    }
    Ok(pages)
}

/// Picks at most `count` pages, one for each equal share of the total weight.
fn evenly(pages: &[Sampled], count: usize) -> Vec<u64> {
    let share = pages.iter().map(|(_, weight)| weight).sum::<f64>() / count as f64;
    let (mut seen, mut next) = (0.0, share / 2.0);
    let mut picked = Vec::new();
    for (number, weight) in pages {
        seen += weight;
        if seen > next {
            picked.push(*number);
            next = seen.max(next + share);
        }
    }
    picked
}

/// Fraction of the data pages seen so far in the first round that the target did not hold; 1 if it
/// holds nothing.
pub(crate) fn changed_part(shared: &Shared) -> f64 {
    let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed) as f64;
    let (sent, same) = (count(&shared.stats.sent_pages), count(&shared.stats.same_pages));
    if same > 0.0 { (sent + 1.0) / (sent + same + 1.0) } else { 1.0 }
}

/// Estimates the non-zero bytes of the whole memory file before tracking starts; also returns the
/// sample.
pub(crate) fn data_bytes(memory: &MemoryFile) -> Result<(f64, Vec<Sampled>), Failure> {
    let extents = PageBits::new(memory.length());
    extents.insert_data(memory)?;
    let sampled = sample(&[&extents]);
    let bytes = (extents.count() * PAGE_BYTES as u64) as f64 * data_part(memory, &sampled)?;
    Ok((bytes, sampled))
}

/// Page numbers of any of the sets, spread over the chunks that have some.
fn sample(sets: &[&PageBits]) -> Vec<Sampled> {
    let pages_of = |chunk: usize| {
        sets.iter().fold(PageSet::EMPTY, |all, set| all.union(&set.get(chunk)))
    };
    let chunks = sets.first().map_or(0, |set| set.chunks());
    let filled: Vec<usize> = (0..chunks).filter(|chunk| !pages_of(*chunk).is_empty()).collect();
    let step = filled.len().div_ceil(CHUNKS_MAX).max(1);
    let mut numbers = Vec::new();
    for (position, chunk) in filled.iter().copied().step_by(step).enumerate() {
        let pages = pages_of(chunk);
        let (count, turns) = (pages.count(), PAGES_OF_CHUNK.min(pages.count()));
        for turn in 0..turns {
            // Another place in every chunk, or a pattern in memory would be taken for all of it.
            let at = (position * 97 + turn * count / turns) % count;
            if let Some(page) = pages.iter().nth(at) {
                numbers.push(((chunk * CHUNK_PAGES + page) as u64, count as f64 / turns as f64));
            }
        }
    }
    numbers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_is_of_the_sets_and_stands_for_all_of_them() {
        let (one, other) = (PageBits::new(1 << 30), PageBits::new(1 << 30));
        one.insert_run(0, 100_000);
        other.insert_run(200_000, 3);
        let picked = sample(&[&one, &other]);
        assert!(picked.iter().all(|(page, _)| one.contains(*page) || other.contains(*page)));
        assert!(picked.len() <= CHUNKS_MAX * PAGES_OF_CHUNK);
        let weight: f64 = picked.iter().map(|(_, weight)| weight).sum();
        assert!((weight / 50_000.0 - 1.0).abs() < 0.1, "{weight}");
        assert!(sample(&[&PageBits::new(1 << 20)]).is_empty());
        let few = evenly(&picked, 100);
        assert!((50..=100).contains(&few.len()), "{}", few.len());
        assert!(evenly(&[], 100).is_empty());
    }
}
