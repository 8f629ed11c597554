//! Sending end of a channel: encodes segments of QEMU's stream into frames.

use novacron_core::PAGE_BYTES;
use novacron_core::digest::PageHasher;
use novacron_delta::{FILES_MAX, Place, Places, SentPages, StreamEncoder, differ};

use crate::KNOWN_BYTES_MAX;
use crate::frame::{FrameHead, HEAD_BYTES, Step, check, way, write_number};
use crate::recognise::{Element, INDEX_BITS, Recogniser};

/// A page of which at least half is as before goes as its difference: less would make its rest, as
/// text or code, harder to encode.
const SAME_WORDS_MIN: usize = PAGE_BYTES / 8 / 2;
/// 16 bytes for each page that is known.
const PLACES_BYTES_MAX: usize = KNOWN_BYTES_MAX / PAGE_BYTES * 16;

/// Composition of a channel. Pages are counts, the rest is bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Bytes that QEMU wrote.
    pub stream_bytes: u64,
    /// Bytes on the lane, without TLS overhead.
    pub lane_bytes: u64,
    /// Stream bytes not recognised as guest pages.
    pub other_bytes: u64,
    pub new_pages: u64,
    /// Pages sent as deltas.
    pub changed_pages: u64,
    /// Pages not sent because the other end had them, at this or another address.
    pub known_pages: u64,
    pub zero_pages: u64,
}

/// Takes [`KNOWN_BYTES_MAX`] for pages as they come, and 5 MiB.
pub struct Encoder {
    recogniser: Recogniser,
    /// Of the stream, not understood yet. The first `gone` of them have been sent all the same.
    held: Vec<u8>,
    gone: usize,
    known: SentPages,
    places: Places,
    hasher: PageHasher,
    stream: StreamEncoder,
    /// The frame in work: steps and data, and how many bytes to copy come before the next step.
    steps: Vec<u8>,
    data: Vec<u8>,
    copied: usize,
    /// Of the last step.
    page: u64,
    frame_count: u64,
    stats: Stats,
}

impl Encoder {
    /// Returns `None` if allocation fails.
    pub fn new() -> Option<Self> {
        Some(Self {
            recogniser: Recogniser::default(),
            held: Vec::new(),
            gone: 0,
            known: SentPages::new(KNOWN_BYTES_MAX),
            places: Places::new(PLACES_BYTES_MAX),
            hasher: PageHasher::default(),
            stream: StreamEncoder::new()?,
            steps: Vec::new(),
            data: Vec::new(),
            copied: 0,
            page: 0,
            frame_count: 0,
            stats: Stats::default(),
        })
    }

    pub fn stats(&self) -> Stats {
        self.stats
    }

    /// Reason why part of the channel could not be parsed, if any; that part passed unchanged.
    pub fn lost(&self) -> Option<&'static str> {
        self.recogniser.lost()
    }

    /// True if bytes are buffered until more arrive. The other QEMU may be waiting for them, so if
    /// no more come, flush them by calling `encode` with no input and `is_idle`.
    pub fn holds(&self) -> bool {
        self.held.len() > self.gone
    }

    /// Takes at most [`crate::READ_BYTES`] of the stream; appends a frame to `out` if there is
    /// something to send. `None` without memory.
    pub fn encode(&mut self, bytes: &[u8], is_idle: bool, out: &mut Vec<u8>) -> Option<()> {
        let (mut stretch, gone) = (std::mem::take(&mut self.held), self.gone);
        stretch.extend_from_slice(bytes);
        let mut at = 0;
        while at < stretch.len()
            && let Some(element) = self.recogniser.next(&stretch[at..])
        {
            let end = at + element.length();
            if at < gone {
                // Its beginning went as it was, and so does the rest.
                self.copy(&stretch[gone.min(end)..end]);
            } else {
                self.add(element, &stretch[at..end]);
            }
            at = end;
        }
        let mut sent = at.max(gone);
        if is_idle {
            self.copy(&stretch[sent..]);
            sent = stretch.len();
        }
        let written = if sent > gone { self.write(&stretch[gone..sent], out) } else { Some(()) };
        stretch.drain(..at);
        (self.held, self.gone) = (stretch, sent - at);
        written
    }

    fn add(&mut self, element: Element, bytes: &[u8]) {
        match element {
            Element::Other(_) => self.copy(bytes),
            Element::ZeroRecord { page } => {
                self.stats.zero_pages += 1;
                self.step(Step::ZeroRecord, page, false);
            }
            Element::Page { head, page } => {
                let is_headed = head == 8;
                if !is_headed {
                    self.copy(&bytes[..head]);
                }
                if let Some(content) = bytes[head..].first_chunk() {
                    self.add_page(page, content, is_headed);
                }
            }
        }
    }

    fn add_page(&mut self, page: u64, content: &[u8; PAGE_BYTES], is_headed: bool) {
        if content.as_chunks::<64>().0.iter().all(|part| *part == [0; 64]) {
            self.stats.zero_pages += 1;
            return self.step(Step::Zero, page, is_headed);
        }
        let digest = self.hasher.content(content);
        let before = self.known.peek(page);
        let twin = self.places.get(digest).map(number_at);
        let twin = twin.filter(|twin| self.known.peek(*twin) == Some(content));
        if before == Some(content) {
            self.stats.known_pages += 1;
            self.step(Step::Same, page, is_headed);
        } else if let Some(twin) = twin {
            self.stats.known_pages += 1;
            self.step(Step::Twin, page, is_headed);
            write_number(way(page, twin), &mut self.steps);
        } else {
            let begin = self.data.len();
            self.data.extend_from_slice(content);
            let before = before.filter(|before| is_alike(before, content));
            if let Some(before) = before {
                differ(&mut self.data[begin..], before);
                self.stats.changed_pages += 1;
                self.step(Step::Changed, page, is_headed);
            } else {
                self.stats.new_pages += 1;
                self.step(Step::New, page, is_headed);
            }
        }
        self.known.put(page, content);
        if let Some(place) = place_of(page) {
            self.places.put(digest, place);
        }
    }

    fn copy(&mut self, bytes: &[u8]) {
        self.data.extend_from_slice(bytes);
        self.copied += bytes.len();
        self.stats.other_bytes += bytes.len() as u64;
    }

    fn step(&mut self, step: Step, page: u64, is_headed: bool) {
        self.end_copy();
        self.steps.push(step.encode(is_headed));
        write_number(way(self.page, page), &mut self.steps);
        self.page = page;
    }

    fn end_copy(&mut self) {
        if self.copied > 0 {
            self.steps.push(Step::Copy.encode(false));
            write_number(self.copied as u64, &mut self.steps);
            self.copied = 0;
        }
    }

    fn write(&mut self, stretch: &[u8], out: &mut Vec<u8>) -> Option<()> {
        self.end_copy();
        let (data, steps) = (self.data.len(), self.steps.len());
        self.data.append(&mut self.steps);
        let begin = out.len();
        out.extend_from_slice(&[0; HEAD_BYTES]);
        self.stream.encode(&self.data, out)?;
        self.data.clear();
        let check = check(stretch, self.frame_count);
        let encoded = out.len() - begin - HEAD_BYTES;
        let head = FrameHead { encoded, data, steps, stretch: stretch.len(), check };
        out[begin..begin + HEAD_BYTES].copy_from_slice(&head.encode());
        self.frame_count += 1;
        self.stats.stream_bytes += stretch.len() as u64;
        self.stats.lane_bytes += (out.len() - begin) as u64;
        Some(())
    }
}

/// Whether enough is as before at the same places.
fn is_alike(before: &[u8; PAGE_BYTES], now: &[u8; PAGE_BYTES]) -> bool {
    let (before, now) = (before.as_chunks::<8>().0, now.as_chunks::<8>().0);
    before.iter().zip(now).filter(|(before, now)| before == now).count() >= SAME_WORDS_MIN
}

fn place_of(page: u64) -> Option<Place> {
    let file = u16::try_from(page >> INDEX_BITS).ok().filter(|file| usize::from(*file) < FILES_MAX);
    file.map(|file| Place { file, page: page & ((1 << INDEX_BITS) - 1) })
}

fn number_at(place: Place) -> u64 {
    u64::from(place.file) << INDEX_BITS | place.page
}
