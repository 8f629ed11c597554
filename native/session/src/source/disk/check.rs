//! Disk verification at the source: sends the block digests of its frozen images, and the blocks
//! that the target requests.

use std::thread;
use std::time::{Duration, Instant};

use novacron_core::PAGE_BYTES;
use novacron_core::frame::{Checked, Frame};
use novacron_core::hello::LaneRole;
use novacron_core::pages::PageSet;
use novacron_disk::{HELD_BLOCK_BYTES, Marks, zeros_digest};
use novacron_transport::{Lane, LaneWriter};

use crate::completion::{Answer, lock};
use crate::disk::block_list::BlockList;
use crate::disk::vmm_image::{DiskEndpoint, VmmImage, block_count, open_image};
use crate::failure::{Failure, FailureCode};
use crate::link::frames::{FrameReader, send_now};
use crate::memory::verification::{VerificationMode, be_nice, thread_cpu_time};
use crate::source::memory::check::{SEND_RETRY_PAUSE, SEND_TRIES_MAX, on_lane};
use crate::source::{Shared, SourceSession};
use crate::threads::start;

/// Timeout for the target while the VM is paused; both sides read at the same time.
const PAUSED_WAIT_MAX: Duration = Duration::from_secs(15);
/// A refusal is sent before the close that a write has met. If it is later, the retry gets another.
const REFUSAL_WAIT: Duration = Duration::from_millis(50);

impl SourceSession {
    /// Sends the disks' block digests in order, once nothing writes to them; completes when the
    /// target has no more requests. Repeated calls return the same result.
    pub fn check_disks(&self, images: Vec<DiskEndpoint>) -> &Answer<Checked> {
        if !std::mem::replace(&mut *lock(&self.checking_disks), true) {
            let shared = self.shared.clone();
            let check = move || shared.checked_disks.give(run(&shared, &images));
            if let Err(failure) = start("disk-check", check) {
                self.shared.checked_disks.give(Err(failure));
            }
        }
        &self.shared.checked_disks
    }
}

/// Returns when the target has no more requests. A broken lane restarts the exchange.
fn run(shared: &Shared, images: &[DiskEndpoint]) -> Result<Checked, Failure> {
    be_nice();
    let began = Instant::now();
    let stands = shared.options.verification == VerificationMode::BeforeResume;
    let (timeout, mut tries) = (stands.then_some(PAUSED_WAIT_MAX), 0);
    loop {
        tries += 1;
        let converse = |lane| converse(shared, lane, images, timeout);
        match on_lane(shared, LaneRole::CheckDisks, converse) {
            Err(failure)
                if failure.code == FailureCode::LinkLost
                    && !shared.ended()
                    && tries < SEND_TRIES_MAX
                    && timeout.is_none_or(|timeout| began.elapsed() < timeout) =>
            {
                thread::sleep(SEND_RETRY_PAUSE);
            }
            ended => return ended,
        }
    }
}

fn converse(
    shared: &Shared,
    lane: Lane,
    images: &[DiskEndpoint],
    timeout: Option<Duration>,
) -> Result<Checked, Failure> {
    let Lane { reader, mut writer, .. } = lane;
    let mut frames = FrameReader::new(reader);
    let (mut open, mut sum) = (Vec::new(), Checked::default());
    for (disk, image) in (0..).zip(images) {
        let mut image = open_image(image, Marks::Data, || shared.ended())?;
        let checked = list(shared, &mut image, &mut writer, (disk, timeout))
            .map_err(|failure| cause_of(shared, failure, &mut frames))?;
        sum.pages += checked.pages;
        sum.wall_micros += checked.wall_micros;
        sum.cpu_micros += checked.cpu_micros;
        open.push(image);
    }
    if let Some(until) = timeout.map(|timeout| Instant::now() + timeout) {
        frames.wait_until(until);
        writer.set_deadline(Some(until));
    }
    loop {
        let (disk, block) = match frames.next()? {
            (disk, Frame::Fault { page }) => (disk as usize, page),
            (_, Frame::Applied) => return Ok(sum),
            (_, Frame::Refused { reason }) => return Err(shared.refusal(reason)),
            _ => return Err(Failure::new(FailureCode::LinkRefused, "an unexpected answer")),
        };
        let image = open.get_mut(disk).filter(|image| block < block_count(image));
        let unknown = || Failure::new(FailureCode::LinkRefused, "unknown block requested");
        send_block(image.ok_or_else(unknown)?, &mut writer, block)?;
    }
}

/// A target that refuses closes the lane, and a write notices only that. Taken for a lost link, it
/// would be retried while the VM is paused.
fn cause_of(shared: &Shared, failure: Failure, frames: &mut FrameReader) -> Failure {
    if failure.code != FailureCode::LinkLost {
        return failure;
    }
    frames.wait_until(Instant::now() + REFUSAL_WAIT);
    match frames.next() {
        Ok((_, Frame::Refused { reason })) => shared.refusal(reason),
        _ => failure,
    }
}

/// Every block of an image that is not all zeros, then the statistics.
fn list(
    shared: &Shared,
    image: &mut VmmImage,
    writer: &mut LaneWriter,
    (disk, timeout): (u64, Option<Duration>),
) -> Result<Checked, Failure> {
    let (began, cpu) = (Instant::now(), thread_cpu_time());
    let pauses = shared.options.verification.pace().pauses(image.marked_bytes()?);
    let (zeros, mut list) = (zeros_digest(), BlockList::of(disk));
    for block in image.blocks(pauses) {
        let (number, digest) = block?;
        if shared.ended() {
            return Err(Failure::cancelled());
        }
        writer.set_deadline(timeout.map(|timeout| Instant::now() + timeout));
        if digest != zeros {
            list.put(writer, number, digest)?;
        }
    }
    list.send(writer)?;
    let checked = Checked {
        pages: block_count(image),
        wrong: 0,
        wall_micros: began.elapsed().as_micros() as u64,
        cpu_micros: thread_cpu_time().saturating_sub(cpu).as_micros() as u64,
    };
    send_now(writer, disk, Frame::Checked(checked))?;
    Ok(checked)
}

fn send_block(
    image: &mut VmmImage,
    writer: &mut LaneWriter,
    block: u64,
) -> Result<(), Failure> {
    let bytes = image.read(block * HELD_BLOCK_BYTES as u64, HELD_BLOCK_BYTES)?;
    let mut data = PageSet::EMPTY;
    (0..HELD_BLOCK_BYTES / PAGE_BYTES).for_each(|page| data.insert(page));
    Ok(send_now(writer, 0, Frame::Pages { chunk: 0, data, zero: PageSet::EMPTY, bytes: &bytes })?)
}
