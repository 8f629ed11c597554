//! Link probe: measures throughput by briefly filling the link with lanes like a migration's.
//!
//! The target counts, acknowledges and discards the bytes. So that a probe disturbs no other
//! migration, the target accepts it only while none is incoming, or from the source of the incoming
//! one. Both sides enforce the limits, so neither can prolong the probe.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use novacron_core::frame::{Frame, Refusal};
use novacron_core::hello::{Hello, LaneRole};
use novacron_core::pages::PageSet;
use novacron_core::{CHUNK_PAGES, PAGE_BYTES};
use novacron_transport::{Lane, LaneControl, Link};

use crate::completion::Answer;
use crate::failure::{Failure, FailureCode};
use crate::link::frames::{FrameReader, refuse, send_now};
use crate::threads::start;
use crate::{OPEN_WAIT_MAX, take_ordinary_priority};

/// Longest filling: congestion control finds a long path's rate in some round trips.
const FILLING_MAX: Duration = Duration::from_millis(1_500);
/// The same beside a migration, which asks on a path that loses much: there it takes more of them.
const FILLING_BESIDE_MAX: Duration = Duration::from_secs(4);
/// Most bytes of all lanes: a fast link is known after less.
const BYTES_MAX: u64 = 192 << 20;
/// What is applied before this part of time and bytes fills buffers and says little.
const SETTLING_PART: f64 = 0.3;
/// How often it is looked how far the target is.
const POLL_EVERY: Duration = Duration::from_millis(5);
/// Pages of a frame: a thin link has to show some of them within the time, a fast one wants many.
const FRAME_PAGES: usize = 16;
/// No lane sends more, so no target can acknowledge more.
const FRAME_COUNT_MAX: u64 = BYTES_MAX / (FRAME_PAGES * PAGE_BYTES) as u64;
/// A target says how far it is at most so often.
const ACKNOWLEDGE_EVERY: Duration = Duration::from_millis(2);
/// Lanes that wait for less than this part of the time are held up by the hosts as well: encoding
/// would take from what they have least of.
const WAITING_PART_MIN: f64 = 0.8;

/// Result of a link probe.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct LinkReading {
    pub bytes_per_second: f64,
    /// The link was the bottleneck, not the hosts.
    pub holds_up: bool,
    /// Time until all lanes were open.
    pub open_ms: f64,
    /// Shortest round trip of any lane.
    pub round_trip_ms: f64,
}

/// Fills a link with `lane_count` lanes for at most `FILLING_MAX`. Failures: link/lost,
/// link/refused (the target is busy or too old). `beside` names the migration and epoch of this
/// host's running migration to that target; the limit is then `FILLING_BESIDE_MAX`.
pub fn probe_link(
    link: Arc<dyn Link>,
    lane_count: u16,
    beside: Option<(String, u64)>,
) -> Result<Arc<Answer<LinkReading>>, Failure> {
    let reading = Arc::new(Answer::default());
    let answer = reading.clone();
    start("gauge", move || answer.give(measure(link.as_ref(), lane_count, beside)))?;
    Ok(reading)
}

fn measure(
    link: &dyn Link,
    lane_count: u16,
    beside: Option<(String, u64)>,
) -> Result<LinkReading, Failure> {
    let filling = if beside.is_some() { FILLING_BESIDE_MAX } else { FILLING_MAX };
    let (migration, epoch) = beside.unwrap_or_else(|| ("gauge".into(), 0));
    let hello = Hello { migration, epoch, memory_bytes: PAGE_BYTES as u64, role: LaneRole::Probe };
    let began = Instant::now();
    let opened = (0..lane_count).map(|_| link.open(&hello.encode(), OPEN_WAIT_MAX));
    let lanes = opened.collect::<Result<Vec<_>, _>>()?;
    let open_ms = began.elapsed().as_secs_f64() * 1e3;
    let controls: Vec<LaneControl> = lanes.iter().map(|lane| lane.control.clone()).collect();
    let tally = Arc::new(Tally::default());
    let bytes_max = BYTES_MAX / u64::from(lane_count);
    let outcome = lanes.into_iter().try_for_each(|lane| fill(lane, bytes_max, filling, &tally));
    let samples = outcome.map(|()| watch(&tally, BYTES_MAX, filling));
    let round_trips = controls.iter().filter_map(LaneControl::path);
    let round_trip = round_trips.map(|path| path.shortest_round_trip).min().unwrap_or_default();
    controls.iter().for_each(LaneControl::shutdown);
    let (seconds, bytes) = rate_of(&samples?).ok_or_else(|| {
        let why = "the target refused the link probe: it is receiving a migration, or is too old";
        Failure::new(FailureCode::LinkRefused, why)
    })?;
    let [waited, filled] = [&tally.waited_micros, &tally.filled_micros]
        .map(|micros| micros.load(Ordering::Relaxed) as f64);
    let holds_up = waited > filled * WAITING_PART_MIN;
    Ok(LinkReading {
        bytes_per_second: bytes / seconds,
        holds_up,
        open_ms,
        round_trip_ms: round_trip.as_secs_f64() * 1e3,
    })
}

/// Counters shared by the threads of one probe.
#[derive(Default)]
struct Tally {
    /// Of all lanes together; the times are those of the slowest.
    applied_bytes: AtomicU64,
    waited_micros: AtomicU64,
    filled_micros: AtomicU64,
    /// A lane ended before its time: refused or broken.
    is_over: AtomicBool,
}

/// Starts a lane's two threads; they end with the lane.
fn fill(lane: Lane, bytes_max: u64, filling: Duration, tally: &Arc<Tally>) -> Result<(), Failure> {
    let Lane { reader, mut writer, .. } = lane;
    let mut frames = FrameReader::new(reader);
    frames.wait_until(Instant::now() + filling + OPEN_WAIT_MAX);
    let counted = tally.clone();
    start("gauge-told", move || {
        let mut before = 0;
        while let Ok((sequence @ ..=FRAME_COUNT_MAX, Frame::Applied)) = frames.next() {
            let news = sequence.saturating_sub(before) * (FRAME_PAGES * PAGE_BYTES) as u64;
            counted.applied_bytes.fetch_add(news, Ordering::Relaxed);
            before = before.max(sequence);
        }
        counted.is_over.store(true, Ordering::Relaxed);
    })?;
    let counted = tally.clone();
    start("gauge-lane", move || {
        take_ordinary_priority();
        let began = Instant::now();
        writer.set_deadline(Some(began + filling));
        let (pages, mut frame) = (noise(), Vec::new());
        for sequence in 1..=bytes_max / pages.len() as u64 {
            frame.clear();
            padding(&pages).encode(sequence, &mut frame);
            if writer.write_all(&frame).is_err() {
                break;
            }
            let micros = |time: Duration| time.as_micros() as u64;
            counted.filled_micros.fetch_max(micros(began.elapsed()), Ordering::Relaxed);
            // A link that is idle now and then waits for the hosts: fewer bytes would not help.
            let waited = writer.link_was_busy().unwrap_or_else(|| writer.waited());
            counted.waited_micros.fetch_max(micros(waited), Ordering::Relaxed);
        }
        let _ = writer.flush();
    })?;
    Ok(())
}

fn padding(pages: &[u8]) -> Frame<'_> {
    let mut data = PageSet::EMPTY;
    (0..FRAME_PAGES).for_each(|page| data.insert(page));
    Frame::Pages { chunk: 0, data, zero: PageSet::EMPTY, bytes: pages }
}

/// Bytes that nothing on the way makes shorter.
fn noise() -> Vec<u8> {
    let mut state = 0x9E37_79B9_7F4A_7C15_u64;
    let words = std::iter::repeat_with(|| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()
    });
    words.take(FRAME_PAGES * PAGE_BYTES / 8).flatten().collect()
}

/// How much was applied by when, seconds and bytes, until time or bytes are used up.
fn watch(tally: &Tally, bytes_max: u64, filling: Duration) -> Vec<(f64, f64)> {
    let (began, mut samples) = (Instant::now(), vec![(0.0, 0.0)]);
    while began.elapsed() < filling && !tally.is_over.load(Ordering::Relaxed) {
        std::thread::sleep(POLL_EVERY);
        let bytes = tally.applied_bytes.load(Ordering::Relaxed);
        samples.push((began.elapsed().as_secs_f64(), bytes as f64));
        // The end of the last lane is slower than the link.
        if bytes as f64 > bytes_max as f64 * 0.9 {
            break;
        }
    }
    samples
}

/// Seconds and bytes of the settled part; `None` when nothing was applied in it.
fn rate_of(samples: &[(f64, f64)]) -> Option<(f64, f64)> {
    let (end_s, all) = *samples.last()?;
    let settled = |(at, _): &&(f64, f64)| *at >= end_s * SETTLING_PART;
    let (from_s, before) = *samples.iter().find(settled)?;
    (all > before && end_s > from_s).then_some((end_s - from_s, all - before))
}

/// Serves the target's end: counts and discards bytes, within the same limits, until a migration
/// arrives.
pub(crate) fn serve_probe(lane: Lane, is_busy: impl Fn() -> bool) {
    if is_busy() {
        return refuse(lane, Refusal::Unknown);
    }
    let until = Instant::now() + FILLING_BESIDE_MAX + OPEN_WAIT_MAX;
    let Lane { reader, mut writer, .. } = lane;
    let mut frames = FrameReader::new(reader);
    frames.wait_until(until);
    writer.set_deadline(Some(until));
    let (mut told, mut bytes) = (Instant::now(), 0);
    while let Ok((sequence, Frame::Pages { bytes: pages, .. })) = frames.next() {
        bytes += pages.len() as u64;
        if bytes > BYTES_MAX {
            return;
        }
        if told.elapsed() >= ACKNOWLEDGE_EVERY {
            told = Instant::now();
            if is_busy() || send_now(&mut writer, sequence, Frame::Applied).is_err() {
                return;
            }
        }
    }
}

const _: () = assert!(FRAME_PAGES <= CHUNK_PAGES);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_beginning_does_not_count() {
        // 50 MB at once into buffers, then 10 MB/s.
        let samples: Vec<_> = (0..100).map(|look| {
            let at = f64::from(look) / 100.0;
            (at, if look == 0 { 0.0 } else { 50e6 + 10e6 * at })
        }).collect();
        let (seconds, bytes) = rate_of(&samples).expect("a rate");
        assert!((bytes / seconds / 10e6 - 1.0).abs() < 1e-6);
        assert_eq!(rate_of(&[(0.0, 0.0), (0.5, 0.0), (1.0, 0.0)]), None);
    }
}
