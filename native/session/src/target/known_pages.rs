//! Deduplication at the target: copies pages from other memory files of this host, by the digests
//! that the source offers in the first round.
//!
//! An offered page belongs to this lane until its reply; the source does not send it meanwhile.
//! Each copied page is hashed as it was copied: first by content, then for its contribution, which
//! enters the sums like that of a received page. A file that changes meanwhile therefore costs
//! bytes, never correctness. After a reply the target holds the offered content or zeros, so the
//! source may repeat its offers after a reconnect.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};

use novacron_core::digest::PageHasher;
use novacron_core::frame::{Frame, Refusal};
use novacron_core::pages::PageSet;
use novacron_core::{CHUNK_PAGES, PAGE_BYTES};
use novacron_delta::Place;
use novacron_transport::{Lane, LaneControl};

use crate::completion::lock;
use crate::failure::{Failure, FailureCode};
use crate::link::frames::{FrameReader, refuse, send_now};
use crate::memory::page_bits::pages_of_chunk;
use crate::take_ordinary_priority;
use crate::target::Shared;
use crate::target::host_pages::{HostPages, OpenFile};

/// Pages of a chunk, with their digests.
type Offer = Vec<(usize, u64)>;

/// The lane's state, over all its connections.
#[derive(Default)]
pub(crate) struct KnownPages {
    /// The present connection: a new one ends it before it waits for the state.
    current: Mutex<Option<LaneControl>>,
    /// What was offered and is on its way here in another page, by chunk.
    awaited: Mutex<BTreeMap<u64, Offer>>,
}

/// Serves one connection until it ends; refuses it if the VM is in no page group.
pub(crate) fn serve_lane(shared: &Arc<Shared>, lane: Lane) {
    take_ordinary_priority();
    if let Some(before) = lock(&shared.known.current).replace(lane.control.clone()) {
        before.shutdown();
    }
    // Nothing is taken behind the back of a source that has lost a connection: it has ended by now.
    let mut awaited = lock(&shared.known.awaited);
    awaited.clear();
    // A lane that breaks, or a file that can't be read, is the source's to live with.
    let _ = serve(shared, lane, &mut awaited);
}

fn serve(
    shared: &Arc<Shared>,
    lane: Lane,
    awaited: &mut BTreeMap<u64, Offer>,
) -> Result<(), Failure> {
    // What an adopted memory file holds is compared by its lanes, and must not be cleared here.
    let takes = shared.memory_in.peek().is_none() && !shared.options.adopted;
    let Some(group) = shared.options.page_group.as_ref().filter(|_| takes) else {
        refuse(lane, Refusal::Unknown);
        return Ok(());
    };
    let host = &shared.host_pages;
    let hasher = host.hasher(group);
    let taker = Taker { shared, host, hasher, own: host.enter(shared, hasher.key())? };
    let Lane { reader, mut writer, .. } = lane;
    send_now(&mut writer, 0, Frame::Resume { key: taker.hasher.key() })?;
    let (mut frames, mut is_first) = (FrameReader::new(reader), true);
    loop {
        match frames.next()? {
            (sequence, Frame::Offered { chunk, pages, digests }) => {
                if std::mem::take(&mut is_first) {
                    host.learn(group, &|| shared.ended());
                }
                let digests = digests.as_chunks().0.iter().map(|bytes| u64::from_le_bytes(*bytes));
                let (taken, rest) = taker.take(chunk, pages.iter().zip(digests).collect())?;
                send_now(&mut writer, sequence, answer(chunk, taken, &rest))?;
                if !rest.is_empty() {
                    awaited.insert(chunk, rest);
                }
            }
            (sequence, Frame::Resync) => {
                for (chunk, offer) in std::mem::take(awaited) {
                    let count = offer.len();
                    let (taken, rest) = taker.take(chunk, offer)?;
                    if rest.len() < count {
                        send_now(&mut writer, sequence, answer(chunk, taken, &rest))?;
                    }
                    if !rest.is_empty() {
                        awaited.insert(chunk, rest);
                    }
                }
                send_now(&mut writer, sequence, Frame::ListEnd)?;
            }
            _ => return Err(Failure::new(FailureCode::LinkRefused, "an unexpected frame came")),
        }
    }
}

fn answer(chunk: u64, taken: PageSet, rest: &Offer) -> Frame<'static> {
    let mut awaited = PageSet::EMPTY;
    for (page, _) in rest {
        awaited.insert(*page);
    }
    Frame::Taken { chunk, taken, awaited }
}

/// What a place turned out to be.
enum Found {
    /// The page that was looked for.
    Page,
    /// Another move brings it.
    Coming,
    Nothing,
}

struct Taker<'a> {
    shared: &'a Arc<Shared>,
    host: &'a HostPages,
    hasher: PageHasher,
    /// Number of the file that is filled.
    own: u16,
}

impl Taker<'_> {
    /// Takes what is here; answers that, and what is still to come. Whatever is neither will be
    /// sent, and is known to come here from now on.
    fn take(&self, chunk: u64, offer: Offer) -> Result<(PageSet, Offer), Failure> {
        let existing = pages_of_chunk(chunk as usize, self.shared.memory.length());
        let is_early = self.shared.lanes.get().is_none() || self.shared.wait_prepared().is_err();
        // After the last final marker the guest may run; that marker waits for this offer.
        let finals = lock(&self.shared.finals);
        let is_late = self.shared.lanes.get().is_some_and(|lanes| lanes.len() == *finals);
        if is_early || is_late || offer.iter().any(|(page, _)| !existing.contains(*page)) {
            let detail = "an offer of pages that are not to be sent";
            return Err(Failure::new(FailureCode::LinkRefused, detail));
        }
        let digests: Vec<u64> = offer.iter().map(|(_, digest)| *digest).collect();
        let (mut files, mut bytes) = (HashMap::new(), [0; PAGE_BYTES]);
        let (mut taken, mut rest, mut own) = (PageSet::EMPTY, Vec::new(), Vec::new());
        for ((page, digest), place) in offer.into_iter().zip(self.host.find(&digests)) {
            let here = Place { file: self.own, page: chunk * CHUNK_PAGES as u64 + page as u64 };
            let found = place.map_or(Found::Nothing, |place| {
                let file = files.entry(place.file).or_insert_with(|| self.host.open(place.file));
                self.read_matching(file.as_ref(), place, digest, &mut bytes)
            });
            match found {
                Found::Page => {
                    self.put(here.page, &bytes)?;
                    taken.insert(page);
                }
                Found::Coming => {
                    rest.push((page, digest));
                    continue;
                }
                Found::Nothing => self.clear(here.page)?,
            }
            own.push((digest, here));
        }
        self.host.put(own.into_iter());
        Ok((taken, rest))
    }

    /// Looks for a page at a place, and puts what it finds into `bytes`.
    fn read_matching(
        &self,
        file: Option<&OpenFile>,
        place: Place,
        digest: u64,
        bytes: &mut [u8; PAGE_BYTES],
    ) -> Found {
        let Some(file) = file else { return Found::Nothing };
        if file.session.as_ref().is_some_and(|session| is_coming(session, place.page)) {
            // What a guest has twice its codecs find; waiting for it would leave the link idle.
            return if place.file == self.own { Found::Nothing } else { Found::Coming };
        }
        let read = file.memory.read(bytes, place.page * PAGE_BYTES as u64);
        let is_same = read.is_ok() && self.hasher.content(bytes) == digest;
        if is_same { Found::Page } else { Found::Nothing }
    }

    fn put(&self, page: u64, bytes: &[u8; PAGE_BYTES]) -> Result<(), Failure> {
        self.shared.memory.write(bytes, page * PAGE_BYTES as u64)?;
        self.shared.hasher().contributions(bytes, &[page], |_, value| {
            self.shared.set_contribution(page, value);
        });
        Ok(())
    }

    /// An offer that is repeated may have been answered otherwise before.
    fn clear(&self, page: u64) -> Result<(), Failure> {
        if self.shared.contribution(page) != 0 {
            self.shared.memory.zero(page * PAGE_BYTES as u64, PAGE_BYTES as u64)?;
            self.shared.set_contribution(page, 0);
        }
        Ok(())
    }
}

/// Whether a migration that is under way has still to bring a page that it was offered.
fn is_coming(session: &Shared, page: u64) -> bool {
    let is_open = !session.ended() && session.memory_in.peek().is_none();
    is_open && session.contribution(page) == 0
}
