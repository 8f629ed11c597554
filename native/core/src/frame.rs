//! Lane frames: a fixed, versioned header followed by a bounded body.
//!
//! ```text
//! source ─► target   Pages* RoundEnd Pages* … Missing* Final    (memory lane i)
//! source ◄─ target   Resume first, then Applied now and then, the final marker always
//! source ◄─ target   Fault*, Whole                               (fault lane)
//! source ─► target   Pages*                                      (fault lane, one page each)
//! source ◄─ target   Listed* ListEnd, where a fault lane opens in mid-post-copy, before Fault*
//! source ─► target   Pages* Checked, then Pages for each Fault   (check lane, after the start)
//! source ◄─ target   Resume, then Fault* Applied                 (check lane)
//! source ─► target   Resync, ResyncShort or ResyncPadded, first  (memory lane, new source)
//! source ◄─ target   Held* or HeldShort*, then ListEnd           (memory lane, to that)
//! source ◄─ target   Held* ListEnd, blocks for pages             (held-disk, base-image lanes)
//! source ─► target   Held* Checked a disk, then Pages, a block for each Fault (disk-check lane)
//! source ◄─ target   Fault* Applied                              (disk-check lane)
//! source ─► target   Offered*, now and then Resync               (known-pages lane)
//! source ◄─ target   Resume, Taken for each Offered; after Resync Taken* ListEnd
//! source ─► target   Missing asks for Windows; Held when they are written (fabric lane)
//! source ◄─ target   Resume Endpoint, Windows for each Missing, Taken for each Held
//! ```
//! Each frame of the source carries a sequence number that grows by one per lane and continues
//! after a reconnect. `Applied` and `Resume` name the last applied number, so the source resends
//! only later frames. Decoding never panics: any bytes yield a frame or an error. `Encoded`
//! replaces `Pages` where compression is faster.

use crate::coding::Coding;
use crate::digest::{DigestKey, SHORT_BYTES};
use crate::pages::PageSet;
use crate::{CHUNK_BYTES, CHUNK_PAGES, MEMORY_BYTES_MAX, PAGE_BYTES};

/// Version of this protocol; a peer of another one is refused at the first frame.
pub const FRAME_VERSION: u8 = 2;
/// Bytes of the header.
pub const HEADER_BYTES: usize = 16;
/// Bytes of a `Pages` body before the pages.
pub const PAGES_HEAD_BYTES: usize = 8 + 32 + 32;
/// Bytes of an `Encoded` body between its head and the encoding: the set of pages sent as deltas.
pub const HELD_SET_BYTES: usize = 32;
/// Longest body: one full chunk.
pub const BODY_BYTES_MAX: usize = PAGES_HEAD_BYTES + CHUNK_BYTES;

const PAGES: u8 = 1;
const ROUND_END: u8 = 2;
const MISSING: u8 = 3;
const FINAL: u8 = 4;
const RESYNC: u8 = 5;
const RESYNC_SHORT: u8 = 6;
const RESYNC_PADDED: u8 = 7;
const ENCODED: u8 = 8;
const RESUME: u8 = 16;
const APPLIED: u8 = 17;
const FAULT: u8 = 19;
const WHOLE: u8 = 20;
const REFUSED: u8 = 21;
const LISTED: u8 = 22;
const LIST_END: u8 = 23;
const CHECKED: u8 = 24;
const HELD: u8 = 25;
const OFFERED: u8 = 26;
const TAKEN: u8 = 27;
const ENDPOINT: u8 = 28;
const WINDOWS: u8 = 29;
const HELD_SHORT: u8 = 30;
/// Bytes of an `Offered` or `HeldShort` body before its digests.
const DIGESTS_HEAD_BYTES: usize = 8 + 32;
/// Bytes of each digest of an `Offered` body.
const CONTENT_BYTES: usize = 8;
/// Longest address of a fabric's endpoint.
pub const ENDPOINT_BYTES_MAX: usize = 256;
/// Most windows per chunk: only a long run of pages is worth a window.
pub const WINDOWS_MAX: usize = 16;
/// Bytes of a window: address and key, 8 each.
pub const WINDOW_BYTES: usize = 16;
/// Most padding bytes after a `ResyncPadded`.
pub const PADDING_BYTES_MAX: u32 = 512 * 1024;
/// Contributions of a `Held` frame, one for each page of the chunk.
const HELD_BYTES: usize = CHUNK_PAGES * 16;

/// Reason why bytes are not a valid frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameError {
    /// The peer uses another protocol version.
    Version(u8),
    /// The kind is not known in this version.
    Kind(u8),
    /// The body is longer than its kind allows.
    TooLong(u32),
    /// The body does not have the shape of its kind.
    Malformed,
}

impl core::fmt::Display for FrameError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::Version(version) => write!(f, "frame version {version}, not {FRAME_VERSION}"),
            Self::Kind(kind) => write!(f, "unknown frame kind {kind}"),
            Self::TooLong(length) => write!(f, "frame body of {length} bytes is too long"),
            Self::Malformed => write!(f, "malformed frame body"),
        }
    }
}

impl core::error::Error for FrameError {}

/// A checked header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    kind: u8,
    /// Bytes of the body that follows, at most `BODY_BYTES_MAX`.
    pub body_bytes: usize,
    /// The frame's sequence number on its lane (source), or the number it refers to (target).
    pub sequence: u64,
    /// Of an `Encoded` frame; the byte is 0 in all others.
    coding: Option<Coding>,
}

/// A decoded frame; borrows pages from the receive buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Frame<'a> {
    /// Pages of one chunk: those in `data` follow back to back, those in `zero` are all zero.
    Pages { chunk: u64, data: PageSet, zero: PageSet, bytes: &'a [u8] },
    /// Like `Pages`, with the `data` pages compressed together. Pages in `held` are XOR deltas
    /// against the version sent last, which the target holds.
    Encoded {
        chunk: u64,
        coding: Coding,
        data: PageSet,
        zero: PageSet,
        held: PageSet,
        bytes: &'a [u8],
    },
    /// End of a round; used for statistics only.
    RoundEnd { round: u32 },
    /// Pages of a chunk that the target does not hold when it starts (post-copy), or that are about
    /// to be written by the source itself (fabric lane).
    Missing { chunk: u64, pages: PageSet },
    /// Nothing follows on this lane before the target runs; `digest` is the lane's sum.
    Final { digest: u128 },
    /// Asks which pages the target holds, on behalf of a source that replaces an earlier one.
    Resync,
    /// Like `Resync`, but requests `HeldShort` replies, which not every target supports.
    ResyncShort,
    /// `ResyncShort`, followed by this many padding bytes, which the target discards while it
    /// replies. They warm up a long path that would otherwise be idle.
    ResyncPadded { padding_bytes: u32 },
    /// First frame of the target: the lane resumes after the header's sequence number, with this
    /// digest key.
    Resume { key: DigestKey },
    /// Everything up to the header's sequence is applied.
    Applied,
    /// A vCPU of the target waits for this page.
    Fault { page: u64 },
    /// Every page is present at the target; its digest.
    Whole { digest: u128 },
    /// Pages of a chunk that were missing when the target started, and those still missing. Either
    /// side may have restarted and lost its list.
    Listed { chunk: u64, listed: PageSet, open: PageSet },
    /// Contributions (16 bytes a page) of the pages of a chunk that the target holds, or should
    /// hold (fabric lane).
    Held { chunk: u64, values: &'a [u8] },
    /// Pages of a chunk for which the target holds data, with the first `SHORT_BYTES` of each
    /// contribution.
    HeldShort { chunk: u64, pages: PageSet, values: &'a [u8] },
    /// End of a list of missing or held pages.
    ListEnd,
    /// Content digests (`PageHasher::content`, 8 bytes each) of pages of a chunk, for deduplication
    /// at the target.
    Offered { chunk: u64, pages: PageSet, digests: &'a [u8] },
    /// Reply about the open offers of a chunk: the pages that the target now has, and those it
    /// awaits through another page or migration. It holds zeros for the rest.
    Taken { chunk: u64, taken: PageSet, awaited: PageSet },
    /// The target's address for one-sided writes.
    Endpoint { address: &'a [u8] },
    /// Memory that the source may write: one window for each run of the requested pages.
    Windows { chunk: u64, windows: &'a [u8] },
    /// The source has compared its frozen image with what was sent.
    Checked(Checked),
    /// The target ends the session for a reason of its own.
    Refused { reason: Refusal },
}

/// Result of verifying an image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checked {
    /// Pages that were compared, zero pages among them.
    pub pages: u64,
    /// Pages that differ from the expected content.
    pub wrong: u64,
    /// Elapsed time in microseconds.
    pub wall_micros: u64,
    /// CPU time of all threads together, microseconds.
    pub cpu_micros: u64,
}

/// Reason why a target ends a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Refusal {
    /// No session of that migration and epoch, or memory of another size.
    Unknown = 1,
    /// The sums of a lane differ.
    Digest = 2,
    /// The target could not apply the received data.
    Failed = 3,
    /// The session was closed.
    Closed = 4,
}

impl Header {
    /// Parses and bounds a header.
    pub fn decode(bytes: &[u8; HEADER_BYTES]) -> Result<Self, FrameError> {
        let [version, kind, number, reserved, ..] = *bytes;
        if version != FRAME_VERSION {
            return Err(FrameError::Version(version));
        }
        let length = u32::from_le_bytes([bytes[4], bytes[5], bytes[6], bytes[7]]);
        let allowed = match kind {
            PAGES => PAGES_HEAD_BYTES..=BODY_BYTES_MAX,
            ENCODED => PAGES_HEAD_BYTES + HELD_SET_BYTES + 1..=BODY_BYTES_MAX - 1,
            ROUND_END | RESYNC_PADDED => 4..=4,
            MISSING => 40..=40,
            FINAL | WHOLE | RESUME => 16..=16,
            LISTED | TAKEN => 72..=72,
            CHECKED => 32..=32,
            APPLIED | LIST_END | RESYNC | RESYNC_SHORT => 0..=0,
            HELD => 8 + HELD_BYTES..=8 + HELD_BYTES,
            OFFERED => digests_body(CONTENT_BYTES),
            HELD_SHORT => digests_body(SHORT_BYTES),
            ENDPOINT => 1..=ENDPOINT_BYTES_MAX,
            WINDOWS => 8 + WINDOW_BYTES..=8 + WINDOW_BYTES * WINDOWS_MAX,
            FAULT => 8..=8,
            REFUSED => 1..=1,
            other => return Err(FrameError::Kind(other)),
        };
        if length as usize > BODY_BYTES_MAX {
            return Err(FrameError::TooLong(length));
        }
        let coding = if kind == ENCODED { Coding::from_number(number) } else { None };
        let is_numbered = if kind == ENCODED { coding.is_some() } else { number == 0 };
        if !allowed.contains(&(length as usize)) || !is_numbered || reserved != 0 {
            return Err(FrameError::Malformed);
        }
        Ok(Self { kind, body_bytes: length as usize, sequence: take_u64(bytes, 8), coding })
    }

    /// Parses the body that belongs to this header.
    pub fn decode_body<'a>(&self, body: &'a [u8]) -> Result<Frame<'a>, FrameError> {
        if body.len() != self.body_bytes {
            return Err(FrameError::Malformed);
        }
        Ok(match self.kind {
            PAGES | ENCODED => return decode_pages(body, self.coding),
            ROUND_END => Frame::RoundEnd { round: take_u32(body)? },
            MISSING => Frame::Missing {
                chunk: chunk_number(body)?,
                pages: take_set(body, 8).ok_or(FrameError::Malformed)?,
            },
            FINAL => Frame::Final { digest: take_u128(body)? },
            WHOLE => Frame::Whole { digest: take_u128(body)? },
            RESUME => Frame::Resume { key: DigestKey(take_u128(body)?.to_le_bytes()) },
            APPLIED => Frame::Applied,
            FAULT => Frame::Fault { page: page_number(body)? },
            REFUSED => Frame::Refused { reason: refusal(body)? },
            LISTED => return decode_listed(body),
            LIST_END => Frame::ListEnd,
            CHECKED => Frame::Checked(Checked {
                pages: take_checked(body)?,
                wrong: take_checked(&body[8..])?,
                wall_micros: take_checked(&body[16..])?,
                cpu_micros: take_checked(&body[24..])?,
            }),
            RESYNC => Frame::Resync,
            RESYNC_SHORT => Frame::ResyncShort,
            RESYNC_PADDED => match take_u32(body)? {
                padding_bytes @ ..=PADDING_BYTES_MAX => Frame::ResyncPadded { padding_bytes },
                _ => return Err(FrameError::Malformed),
            },
            HELD => Frame::Held {
                chunk: chunk_number(body)?,
                values: body.get(8..).ok_or(FrameError::Malformed)?,
            },
            OFFERED => {
                let (chunk, pages, digests) = take_digests(body, CONTENT_BYTES)?;
                Frame::Offered { chunk, pages, digests }
            }
            HELD_SHORT => {
                let (chunk, pages, values) = take_digests(body, SHORT_BYTES)?;
                Frame::HeldShort { chunk, pages, values }
            }
            TAKEN => return decode_taken(body),
            ENDPOINT => Frame::Endpoint { address: body },
            WINDOWS => Frame::Windows {
                chunk: chunk_number(body)?,
                windows: body.get(8..).filter(|windows| windows.len().is_multiple_of(WINDOW_BYTES))
                    .ok_or(FrameError::Malformed)?,
            },
            other => return Err(FrameError::Kind(other)),
        })
    }
}

fn decode_pages(body: &[u8], coding: Option<Coding>) -> Result<Frame<'_>, FrameError> {
    let chunk = chunk_number(body)?;
    let data = take_set(body, 8).ok_or(FrameError::Malformed)?;
    let zero = take_set(body, 40).ok_or(FrameError::Malformed)?;
    let bytes = body.get(PAGES_HEAD_BYTES..).ok_or(FrameError::Malformed)?;
    let empty = data.is_empty() && zero.is_empty();
    let both = !data.intersection(&zero).is_empty();
    let page_bytes = data.count() * PAGE_BYTES;
    let fits = match coding {
        None => bytes.len() == page_bytes,
        Some(_) => bytes.len() > HELD_SET_BYTES && bytes.len() < page_bytes,
    };
    if empty || both || !fits {
        return Err(FrameError::Malformed);
    }
    let Some(coding) = coding else { return Ok(Frame::Pages { chunk, data, zero, bytes }) };
    let held = take_set(bytes, 0).ok_or(FrameError::Malformed)?;
    if !held.difference(&data).is_empty() {
        return Err(FrameError::Malformed);
    }
    Ok(Frame::Encoded { chunk, coding, data, zero, held, bytes: &bytes[HELD_SET_BYTES..] })
}

fn decode_listed(body: &[u8]) -> Result<Frame<'_>, FrameError> {
    let listed = take_set(body, 8).ok_or(FrameError::Malformed)?;
    let open = take_set(body, 40).ok_or(FrameError::Malformed)?;
    if listed.is_empty() || !open.difference(&listed).is_empty() {
        return Err(FrameError::Malformed);
    }
    Ok(Frame::Listed { chunk: chunk_number(body)?, listed, open })
}

/// Lengths of a body with a digest of so many bytes for each page that it names.
const fn digests_body(each: usize) -> core::ops::RangeInclusive<usize> {
    DIGESTS_HEAD_BYTES + each..=DIGESTS_HEAD_BYTES + each * CHUNK_PAGES
}

fn take_digests(body: &[u8], each: usize) -> Result<(u64, PageSet, &[u8]), FrameError> {
    let pages = take_set(body, 8).ok_or(FrameError::Malformed)?;
    let digests = body.get(DIGESTS_HEAD_BYTES..).ok_or(FrameError::Malformed)?;
    if digests.len() != pages.count() * each {
        return Err(FrameError::Malformed);
    }
    Ok((chunk_number(body)?, pages, digests))
}

fn decode_taken(body: &[u8]) -> Result<Frame<'_>, FrameError> {
    let taken = take_set(body, 8).ok_or(FrameError::Malformed)?;
    let awaited = take_set(body, 40).ok_or(FrameError::Malformed)?;
    if !taken.intersection(&awaited).is_empty() {
        return Err(FrameError::Malformed);
    }
    Ok(Frame::Taken { chunk: chunk_number(body)?, taken, awaited })
}

fn chunk_number(body: &[u8]) -> Result<u64, FrameError> {
    let chunk = take_checked(body)?;
    let exists = chunk < MEMORY_BYTES_MAX / CHUNK_BYTES as u64;
    exists.then_some(chunk).ok_or(FrameError::Malformed)
}

fn page_number(body: &[u8]) -> Result<u64, FrameError> {
    let page = take_checked(body)?;
    if page < MEMORY_BYTES_MAX / PAGE_BYTES as u64 { Ok(page) } else { Err(FrameError::Malformed) }
}

fn refusal(body: &[u8]) -> Result<Refusal, FrameError> {
    match body {
        [1] => Ok(Refusal::Unknown),
        [2] => Ok(Refusal::Digest),
        [3] => Ok(Refusal::Failed),
        [4] => Ok(Refusal::Closed),
        _ => Err(FrameError::Malformed),
    }
}

fn take_u32(body: &[u8]) -> Result<u32, FrameError> {
    body.try_into().map(u32::from_le_bytes).map_err(|_| FrameError::Malformed)
}

fn take_checked(body: &[u8]) -> Result<u64, FrameError> {
    let first = body.first_chunk::<8>().ok_or(FrameError::Malformed)?;
    Ok(u64::from_le_bytes(*first))
}

fn take_u64(bytes: &[u8; HEADER_BYTES], at: usize) -> u64 {
    let mut value = [0; 8];
    value.copy_from_slice(&bytes[at..at + 8]);
    u64::from_le_bytes(value)
}

fn take_u128(body: &[u8]) -> Result<u128, FrameError> {
    let first = body.first_chunk::<16>().ok_or(FrameError::Malformed)?;
    Ok(u128::from_le_bytes(*first))
}

fn take_set(body: &[u8], at: usize) -> Option<PageSet> {
    body.get(at..)?.first_chunk::<32>().map(PageSet::from_bytes)
}

/// Writes a header.
fn put_header(out: &mut Vec<u8>, kind: u8, body_bytes: usize, sequence: u64) {
    out.extend_from_slice(&[FRAME_VERSION, kind, 0, 0]);
    out.extend_from_slice(&(body_bytes as u32).to_le_bytes());
    out.extend_from_slice(&sequence.to_le_bytes());
}

/// Writes a frame whose body is at hand.
fn put_body(out: &mut Vec<u8>, kind: u8, sequence: u64, body: &[u8]) {
    put_header(out, kind, body.len(), sequence);
    out.extend_from_slice(body);
}

/// Writes a frame of a chunk's number and bytes about it.
fn put_chunk(out: &mut Vec<u8>, kind: u8, sequence: u64, (chunk, bytes): (u64, &[u8])) {
    put_header(out, kind, 8 + bytes.len(), sequence);
    out.extend_from_slice(&chunk.to_le_bytes());
    out.extend_from_slice(bytes);
}

/// Writes a frame of pages of one chunk with a digest for each.
fn put_digests(out: &mut Vec<u8>, kind: u8, sequence: u64, digests: (u64, PageSet, &[u8])) {
    let (chunk, pages, digests) = digests;
    put_header(out, kind, DIGESTS_HEAD_BYTES + digests.len(), sequence);
    out.extend_from_slice(&chunk.to_le_bytes());
    out.extend_from_slice(&pages.to_bytes());
    out.extend_from_slice(digests);
}

/// Writes a frame of two sets of one chunk.
fn put_sets(out: &mut Vec<u8>, kind: u8, sequence: u64, sets: (u64, PageSet, PageSet)) {
    let (chunk, one, other) = sets;
    put_header(out, kind, 72, sequence);
    out.extend_from_slice(&chunk.to_le_bytes());
    out.extend_from_slice(&one.to_bytes());
    out.extend_from_slice(&other.to_bytes());
}

impl Frame<'_> {
    /// Appends the whole frame to `out`.
    pub fn encode(&self, sequence: u64, out: &mut Vec<u8>) {
        match *self {
            Frame::Pages { chunk, data, zero, bytes } => {
                out.extend_from_slice(&pages_head(sequence, chunk, (data, zero), None));
                out.extend_from_slice(bytes);
            }
            Frame::Encoded { chunk, coding, data, zero, held, bytes } => {
                let encoded = Some((coding, HELD_SET_BYTES + bytes.len()));
                out.extend_from_slice(&pages_head(sequence, chunk, (data, zero), encoded));
                out.extend_from_slice(&held.to_bytes());
                out.extend_from_slice(bytes);
            }
            Frame::RoundEnd { round } => put_body(out, ROUND_END, sequence, &round.to_le_bytes()),
            Frame::Missing { chunk, pages } => {
                put_chunk(out, MISSING, sequence, (chunk, &pages.to_bytes()));
            }
            Frame::Final { digest } => put_body(out, FINAL, sequence, &digest.to_le_bytes()),
            Frame::Whole { digest } => put_body(out, WHOLE, sequence, &digest.to_le_bytes()),
            Frame::Resume { key } => put_body(out, RESUME, sequence, &key.0),
            Frame::Applied => put_header(out, APPLIED, 0, sequence),
            Frame::Fault { page } => put_chunk(out, FAULT, sequence, (page, &[])),
            Frame::Listed { chunk, listed, open } => {
                put_sets(out, LISTED, sequence, (chunk, listed, open));
            }
            Frame::ListEnd => put_header(out, LIST_END, 0, sequence),
            Frame::Checked(Checked { pages, wrong, wall_micros, cpu_micros }) => {
                put_header(out, CHECKED, 32, sequence);
                for value in [pages, wrong, wall_micros, cpu_micros] {
                    out.extend_from_slice(&value.to_le_bytes());
                }
            }
            Frame::Resync => put_header(out, RESYNC, 0, sequence),
            Frame::ResyncShort => put_header(out, RESYNC_SHORT, 0, sequence),
            Frame::ResyncPadded { padding_bytes } => {
                put_body(out, RESYNC_PADDED, sequence, &padding_bytes.to_le_bytes());
            }
            Frame::Held { chunk, values } => put_chunk(out, HELD, sequence, (chunk, values)),
            Frame::Windows { chunk, windows } => {
                put_chunk(out, WINDOWS, sequence, (chunk, windows));
            }
            Frame::Endpoint { address } => put_body(out, ENDPOINT, sequence, address),
            Frame::Offered { chunk, pages, digests } => {
                put_digests(out, OFFERED, sequence, (chunk, pages, digests));
            }
            Frame::HeldShort { chunk, pages, values } => {
                put_digests(out, HELD_SHORT, sequence, (chunk, pages, values));
            }
            Frame::Taken { chunk, taken, awaited } => {
                put_sets(out, TAKEN, sequence, (chunk, taken, awaited));
            }
            Frame::Refused { reason } => {
                put_header(out, REFUSED, 1, sequence);
                out.push(reason as u8);
            }
        }
    }
}

/// Builds the header and head of a frame whose pages are already in place: the sender reads guest
/// memory straight into the send buffer and adds this afterwards. `encoded` gives the format and
/// length of compressed pages.
pub fn pages_head(
    sequence: u64,
    chunk: u64,
    (data, zero): (PageSet, PageSet),
    encoded: Option<(Coding, usize)>,
) -> [u8; HEADER_BYTES + PAGES_HEAD_BYTES] {
    let mut head = [0; HEADER_BYTES + PAGES_HEAD_BYTES];
    let (kind, number, bytes) = match encoded {
        None => (PAGES, 0, data.count() * PAGE_BYTES),
        Some((coding, bytes)) => (ENCODED, coding as u8, bytes),
    };
    head[..3].copy_from_slice(&[FRAME_VERSION, kind, number]);
    head[4..8].copy_from_slice(&((PAGES_HEAD_BYTES + bytes) as u32).to_le_bytes());
    head[8..16].copy_from_slice(&sequence.to_le_bytes());
    head[16..24].copy_from_slice(&chunk.to_le_bytes());
    head[24..56].copy_from_slice(&data.to_bytes());
    head[56..88].copy_from_slice(&zero.to_bytes());
    head
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn decode(bytes: &[u8]) -> Result<(u64, Frame<'_>), FrameError> {
        let header = Header::decode(bytes.first_chunk().ok_or(FrameError::Malformed)?)?;
        let body = bytes.get(HEADER_BYTES..).ok_or(FrameError::Malformed)?;
        Ok((header.sequence, header.decode_body(body)?))
    }

    fn round_trip(sequence: u64, frame: Frame<'_>) {
        let mut bytes = Vec::new();
        frame.encode(sequence, &mut bytes);
        assert_eq!(decode(&bytes), Ok((sequence, frame)));
        for cut in 0..bytes.len().min(200) {
            assert!(decode(&bytes[..cut]).is_err(), "cut at {cut} of {frame:?}");
        }
    }

    #[test]
    fn every_kind_survives_the_way() {
        let set = PageSet([5, 0, 1 << 63, 0]);
        let zero = PageSet([2, 7, 0, 0]);
        let bytes = vec![9; set.count() * PAGE_BYTES];
        round_trip(1, Frame::Pages { chunk: 77, data: set, zero, bytes: &bytes });
        for coding in Coding::ALL {
            let bytes = &bytes[..7000];
            for held in [PageSet::EMPTY, PageSet([4, 0, 1 << 63, 0]), set] {
                round_trip(1, Frame::Encoded { chunk: 77, coding, data: set, zero, held, bytes });
            }
        }
        round_trip(2, Frame::RoundEnd { round: 9 });
        round_trip(3, Frame::Missing { chunk: 0, pages: set });
        round_trip(u64::MAX, Frame::Final { digest: u128::MAX - 3 });
        round_trip(5, Frame::Whole { digest: 1 });
        let open = PageSet([1, 0, 0, 0]);
        round_trip(5, Frame::Listed { chunk: 3, listed: set, open });
        round_trip(5, Frame::Held { chunk: 9, values: &[7; HELD_BYTES] });
        let digests = vec![3; set.count() * CONTENT_BYTES];
        round_trip(5, Frame::Offered { chunk: 9, pages: set, digests: &digests });
        let values = vec![4; set.count() * SHORT_BYTES];
        round_trip(5, Frame::HeldShort { chunk: 9, pages: set, values: &values });
        round_trip(5, Frame::Taken { chunk: 9, taken: set, awaited: zero });
        round_trip(5, Frame::Windows { chunk: 9, windows: &[3; 2 * WINDOW_BYTES] });
        round_trip(5, Frame::Endpoint { address: &[3; 16] });
        let key = DigestKey([9; 16]);
        let short = [Frame::Applied, Frame::ListEnd, Frame::Resync, Frame::ResyncShort];
        short.into_iter().chain([Frame::Resume { key }]).for_each(|frame| round_trip(6, frame));
        round_trip(6, Frame::ResyncPadded { padding_bytes: PADDING_BYTES_MAX });
        round_trip(7, Frame::Fault { page: 262_143 });
        let checked = Checked { pages: 1 << 28, wrong: 3, wall_micros: 7, cpu_micros: u64::MAX };
        round_trip(7, Frame::Checked(checked));
        for reason in [Refusal::Unknown, Refusal::Digest, Refusal::Failed, Refusal::Closed] {
            round_trip(8, Frame::Refused { reason });
        }
    }

    #[test]
    fn a_page_is_never_both_data_and_zero() {
        let set = PageSet([1, 0, 0, 0]);
        let bytes = vec![9; PAGE_BYTES];
        let mut out = Vec::new();
        Frame::Pages { chunk: 0, data: set, zero: set, bytes: &bytes }.encode(0, &mut out);
        assert_eq!(decode(&out), Err(FrameError::Malformed));
    }

    #[test]
    fn encoded_pages_are_shorter_and_of_a_known_format() {
        let data = PageSet([1, 0, 0, 0]);
        let frame = |held, bytes| {
            let (zero, coding) = (PageSet::EMPTY, Coding::Zstd);
            let mut out = Vec::new();
            Frame::Encoded { chunk: 0, coding, data, zero, held, bytes }.encode(0, &mut out);
            out
        };
        let none = PageSet::EMPTY;
        assert_eq!(decode(&frame(none, &[9; PAGE_BYTES - 32])), Err(FrameError::Malformed));
        assert_eq!(decode(&frame(none, &[])), Err(FrameError::Malformed));
        // A difference of a page that is not among them.
        assert_eq!(decode(&frame(PageSet([2, 0, 0, 0]), &[9; 50])), Err(FrameError::Malformed));
        let mut out = frame(none, &[9; 50]);
        assert!(decode(&out).is_ok());
        for number in [0, 5, 255] {
            out[2] = number;
            assert_eq!(decode(&out), Err(FrameError::Malformed));
        }
        let mut raw = Vec::new();
        Frame::Applied.encode(0, &mut raw);
        raw[2] = Coding::Zstd as u8;
        assert_eq!(decode(&raw), Err(FrameError::Malformed));
    }

    #[test]
    fn a_page_is_not_both_there_and_awaited_and_has_one_digest() {
        let set = PageSet([3, 0, 0, 0]);
        let mut out = Vec::new();
        Frame::Taken { chunk: 0, taken: set, awaited: set }.encode(0, &mut out);
        assert_eq!(decode(&out), Err(FrameError::Malformed));
        for digests in [&[1; CONTENT_BYTES][..], &[1; 3 * CONTENT_BYTES]] {
            let mut out = Vec::new();
            Frame::Offered { chunk: 0, pages: set, digests }.encode(0, &mut out);
            assert_eq!(decode(&out), Err(FrameError::Malformed));
        }
    }

    #[test]
    fn an_open_page_that_was_never_missing_is_refused() {
        let (listed, open) = (PageSet([1, 0, 0, 0]), PageSet([2, 0, 0, 0]));
        let mut out = Vec::new();
        Frame::Listed { chunk: 0, listed, open }.encode(0, &mut out);
        assert_eq!(decode(&out), Err(FrameError::Malformed));
    }

    proptest! {
        #[test]
        fn garbage_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..400)) {
            let _ = decode(&bytes);
        }

        #[test]
        fn garbage_with_a_plausible_header_never_panics(
            kind in 0_u8..32,
            body in proptest::collection::vec(any::<u8>(), 0..5000),
            length in proptest::option::of(any::<u32>()),
        ) {
            let mut bytes = Vec::new();
            put_header(&mut bytes, kind, body.len(), 3);
            if let Some(length) = length {
                bytes[4..8].copy_from_slice(&length.to_le_bytes());
            }
            bytes.extend_from_slice(&body);
            if let Ok((_, Frame::Pages { data, bytes, .. })) = decode(&bytes) {
                prop_assert_eq!(bytes.len(), data.count() * PAGE_BYTES);
            }
        }
    }
}
