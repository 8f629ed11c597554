//! Memory verification at the source: compares its frozen image with what was sent, to show that
//! dirty tracking missed nothing. The lanes' tables record what the rounds sent. Pages listed as
//! missing are read from the frozen image when they are served, and both sides' sums cover them.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use novacron_core::frame::{Checked, Frame};
use novacron_core::hello::{Hello, LaneRole};
use novacron_core::pages::PageSet;
use novacron_core::{CHUNK_BYTES, CHUNK_PAGES, PAGE_BYTES};
use novacron_guest_memory::{ChunkBuffer, is_zero_page};
use novacron_transport::{Lane, LaneWriter};

use crate::OPEN_WAIT_MAX;
use crate::failure::{Failure, FailureCode};
use crate::link::frames::{FrameReader, send_now};
use crate::memory::page_bits::pages_of_chunk;
use crate::memory::verification::{Comparison, Pace, VerificationMode, WRONG_PAGES_MAX};
use crate::source::Shared;

/// Attempts to send the result, which cover an outage of a minute. An open lane has no timeout:
/// the target limits the verification by its progress, and the session's end cuts the lane.
pub(crate) const SEND_TRIES_MAX: u32 = 200;
pub(crate) const SEND_RETRY_PAUSE: Duration = Duration::from_millis(300);

/// In the blackout: marks pages that differ from what was sent as dirty, so the last pass sends
/// them.
pub(crate) fn before_start(shared: &Shared) -> Result<(), Failure> {
    if shared.options.verification != VerificationMode::BeforeResume {
        return Ok(());
    }
    let leave_out = |chunk: usize| shared.dirty.get(chunk).union(&shared.missing.get(chunk));
    let checked = compare(shared, Pace::Full, &leave_out, &|chunk, pages| {
        shared.dirty.insert_set(chunk, &pages);
    })?;
    if let Some(checked) = checked {
        shared.checked.give(Ok(checked));
    }
    Ok(())
}

/// While the target runs: compares, unless that was done before its start, and sends it the result.
pub(crate) fn after_start(shared: &Arc<Shared>) {
    if shared.options.verification == VerificationMode::AfterResume {
        let leave_out = |chunk: usize| shared.listed.get(chunk);
        let checked = compare(shared, Pace::BesideGuests, &leave_out, &|chunk, pages| {
            shared.wrong.insert_set(chunk, &pages);
        });
        match checked {
            Ok(Some(checked)) => shared.checked.give(Ok(checked)),
            Ok(None) => return,
            Err(failure) => return shared.checked.give(Err(failure)),
        }
    }
    for _ in 0..SEND_TRIES_MAX {
        if shared.ended() || send_digests(shared).is_ok() {
            return;
        }
        thread::sleep(SEND_RETRY_PAUSE);
    }
}

fn compare(
    shared: &Shared,
    pace: Pace,
    leave_out: &(dyn Fn(usize) -> PageSet + Sync),
    differ: &(dyn Fn(usize, PageSet) + Sync),
) -> Result<Option<Checked>, Failure> {
    Comparison {
        memory: &shared.memory,
        hasher: shared.hasher(),
        tables: &shared.tables,
        pace,
        leave_out,
        ended: &|| shared.ended(),
        done_pages: &shared.stats.compared_pages,
    }
    .run(differ)
}

/// One connection: the wrong pages as they are here, the statistics, then what the target asks for.
fn send_digests(shared: &Shared) -> Result<(), Failure> {
    let Some(Ok(checked)) = shared.checked.peek() else {
        return Err(Failure::new(FailureCode::Internal, "nothing was checked"));
    };
    on_lane(shared, LaneRole::Check, |lane| converse(shared, lane, checked))
}

/// Runs an exchange on a lane that is opened once; the session's end cuts it.
pub(crate) fn on_lane<T>(
    shared: &Shared,
    role: LaneRole,
    converse: impl FnOnce(Lane) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let hello = Hello {
        migration: shared.options.migration.clone(),
        epoch: shared.options.epoch,
        memory_bytes: shared.options.memory_bytes,
        role,
    };
    let lane = shared.options.link.open(&hello.encode(), OPEN_WAIT_MAX)?;
    let ticket = shared.wire.add(lane.control.clone());
    let told = converse(lane);
    shared.wire.remove(ticket);
    told
}

fn converse(shared: &Shared, lane: Lane, checked: Checked) -> Result<(), Failure> {
    let Lane { reader, mut writer, .. } = lane;
    let mut frames = FrameReader::new(reader);
    let unexpected = || Failure::new(FailureCode::LinkRefused, "an unexpected frame came back");
    let (_, Frame::Resume { key }) = frames.next()? else { return Err(unexpected()) };
    shared.agree_on(key)?;
    let mut bytes = ChunkBuffer::default();
    if shared.wrong.count() <= WRONG_PAGES_MAX {
        for chunk in 0..shared.wrong.chunks() {
            send_pages(shared, &mut writer, chunk, shared.wrong.get(chunk), &mut bytes)?;
        }
    }
    send_now(&mut writer, 0, Frame::Checked(checked))?;
    loop {
        match frames.next()? {
            (_, Frame::Fault { page }) => {
                let chunk = page as usize / CHUNK_PAGES;
                if chunk >= shared.wrong.chunks() {
                    return Err(unexpected());
                }
                let mut set = PageSet::EMPTY;
                set.insert(page as usize % CHUNK_PAGES);
                send_pages(shared, &mut writer, chunk, set, &mut bytes)?;
            }
            (_, Frame::Applied) => return Ok(()),
            _ => return Err(unexpected()),
        }
    }
}

fn send_pages(
    shared: &Shared,
    writer: &mut LaneWriter,
    chunk: usize,
    pages: PageSet,
    bytes: &mut [u8],
) -> Result<(), Failure> {
    let pages = pages.intersection(&pages_of_chunk(chunk, shared.memory.length()));
    if pages.is_empty() {
        return Ok(());
    }
    let (mut data, mut zero, mut kept) = (PageSet::EMPTY, PageSet::EMPTY, 0);
    for page in pages.iter() {
        let place = &mut bytes[kept..kept + PAGE_BYTES];
        shared.memory.read(place, (chunk * CHUNK_BYTES + page * PAGE_BYTES) as u64)?;
        if place.first_chunk().is_some_and(is_zero_page) {
            zero.insert(page);
        } else {
            data.insert(page);
            kept += PAGE_BYTES;
        }
    }
    let chunk = chunk as u64;
    Ok(send_now(writer, 0, Frame::Pages { chunk, data, zero, bytes: &bytes[..kept] })?)
}
