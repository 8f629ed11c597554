//! Reads and writes whole frames on a lane.

use novacron_core::frame::{BODY_BYTES_MAX, Frame, FrameError, HEADER_BYTES, Header, Refusal};
use novacron_core::pages::PageSet;
use novacron_core::{CHUNK_PAGES, MEMORY_BYTES_MAX, PAGE_BYTES};
use novacron_delta::{DecodeError, Decoder, Page, differ};
use novacron_transport::{Lane, LaneError, LaneReader, LaneWriter};

use crate::failure::{Failure, FailureCode};

/// Reason why no frame was received.
#[derive(Debug)]
pub(crate) enum ReceiveError {
    Lane(LaneError),
    Frame(FrameError),
    Pages(DecodeError),
    /// The base page of a delta could not be read.
    Held(Failure),
}

const MALFORMED: ReceiveError = ReceiveError::Frame(FrameError::Malformed);

impl From<ReceiveError> for Failure {
    fn from(error: ReceiveError) -> Self {
        match error {
            ReceiveError::Lane(error) => error.into(),
            ReceiveError::Frame(error) => Self::new(FailureCode::LinkRefused, error.to_string()),
            ReceiveError::Held(failure) => failure,
            // The lane is sealed: whatever broke them did so in one of the hosts.
            ReceiveError::Pages(error) => {
                Self::new(FailureCode::MigrationDigest, error.to_string())
            }
        }
    }
}

/// Reads the local version of a chunk's pages, back to back, into a buffer of their length.
pub(crate) type ReadHeld = Box<dyn Fn(u64, PageSet, &mut [u8]) -> Result<(), Failure> + Send>;

/// Reads frames into a buffer that grows to at most one chunk. Compressed pages are decoded and
/// returned as `Pages`.
pub(crate) struct FrameReader {
    reader: LaneReader,
    body: Vec<u8>,
    decoder: Decoder,
    /// What differences and prefixes are from; without it none may come.
    read_held: Option<ReadHeld>,
    held: Vec<u8>,
    #[cfg(feature = "fault-injection")]
    corrupts_next: bool,
}

impl FrameReader {
    pub(crate) fn new(reader: LaneReader) -> Self {
        Self {
            reader,
            body: Vec::new(),
            decoder: Decoder::default(),
            read_held: None,
            held: Vec::new(),
            #[cfg(feature = "fault-injection")]
            corrupts_next: false,
        }
    }

    /// Creates a reader that also accepts deltas, against the pages as they are when the frame is
    /// read.
    pub(crate) fn over(reader: LaneReader, read_held: ReadHeld) -> Self {
        Self { read_held: Some(read_held), ..Self::new(reader) }
    }

    /// Removes the deadline that applied while the lane was opened.
    pub(crate) fn wait_for_ever(&mut self) {
        self.reader.set_deadline(None);
    }

    /// Injected fault: if `corrupts_next`, flips a bit of the next frame with pages.
    #[cfg(feature = "fault-injection")]
    pub(crate) fn corrupting(self, corrupts_next: bool) -> Self {
        Self { corrupts_next, ..self }
    }

    /// Sets the deadline for the next frame.
    pub(crate) fn wait_until(&mut self, deadline: std::time::Instant) {
        self.reader.set_deadline(Some(deadline));
    }

    /// Reads and discards padding.
    pub(crate) fn skip_padding(&mut self, bytes: u32) -> Result<(), LaneError> {
        self.reader.read_exact(&mut vec![0; bytes as usize])
    }

    /// Waits for the next frame; returns its sequence number and content.
    pub(crate) fn next(&mut self) -> Result<(u64, Frame<'_>), ReceiveError> {
        let mut bytes = [0; HEADER_BYTES];
        self.reader.read_exact(&mut bytes).map_err(ReceiveError::Lane)?;
        let header = Header::decode(&bytes).map_err(ReceiveError::Frame)?;
        debug_assert!(header.body_bytes <= BODY_BYTES_MAX);
        if self.body.len() < header.body_bytes {
            self.body.resize(header.body_bytes, 0);
        }
        let body = &mut self.body[..header.body_bytes];
        self.reader.read_exact(body).map_err(ReceiveError::Lane)?;
        #[cfg(feature = "fault-injection")]
        if self.corrupts_next && body.len() > novacron_core::frame::PAGES_HEAD_BYTES {
            self.corrupts_next = false;
            body[header.body_bytes - 1] ^= 1;
        }
        let mut frame = header.decode_body(body).map_err(ReceiveError::Frame)?;
        if let Frame::Encoded { chunk, coding, data, zero, held, bytes } = frame {
            let read = |number: u64, page: &mut Page| {
                let (chunk, mut one) = (number / CHUNK_PAGES as u64, PageSet::EMPTY);
                one.insert(number as usize % CHUNK_PAGES);
                number < MEMORY_BYTES_MAX / PAGE_BYTES as u64
                    && self.read_held.as_ref().is_some_and(|read| read(chunk, one, page).is_ok())
            };
            let decoded = self.decoder.decode_after(read, coding, bytes, data.count());
            let pages = decoded.map_err(ReceiveError::Pages)?;
            if !held.is_empty() {
                let read = self.read_held.as_ref().ok_or(MALFORMED)?;
                self.held.resize(held.count() * PAGE_BYTES, 0);
                read(chunk, held, &mut self.held).map_err(ReceiveError::Held)?;
                let changed = data.iter().zip(pages.chunks_mut(PAGE_BYTES))
                    .filter(|(page, _)| held.contains(*page));
                changed.zip(self.held.chunks(PAGE_BYTES))
                    .for_each(|((_, difference), before)| differ(difference, before));
            }
            frame = Frame::Pages { chunk, data, zero, bytes: pages };
        }
        Ok((header.sequence, frame))
    }
}

/// Sends one small frame at once.
pub(crate) fn send_now(
    writer: &mut LaneWriter,
    sequence: u64,
    frame: Frame<'_>,
) -> Result<(), LaneError> {
    let mut bytes = Vec::with_capacity(64);
    frame.encode(sequence, &mut bytes);
    writer.write_all(&bytes)?;
    writer.flush()
}

/// Sends the peer the reason why its lane is refused, and closes the lane.
pub(crate) fn refuse(mut lane: Lane, reason: Refusal) {
    // The peer may be gone; it learns from the closed lane then.
    let _ = send_now(&mut lane.writer, 0, Frame::Refused { reason });
    let _ = lane.writer.finish();
}
