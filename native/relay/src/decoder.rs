//! Receiving end of a channel: decodes frames into the bytes that QEMU wrote.

use novacron_core::PAGE_BYTES;
use novacron_delta::{SentPages, StreamDecoder, differ};

use crate::KNOWN_BYTES_MAX;
use crate::frame::{FrameHead, Malformed, Step, check, go, read_number};
use crate::recognise::record_head;

/// Takes [`KNOWN_BYTES_MAX`] for pages as they come, and 3 MiB, whatever a peer sends.
pub struct Decoder {
    known: SentPages,
    stream: StreamDecoder,
    plan: Vec<u8>,
    stretch: Vec<u8>,
    page: u64,
    frame_count: u64,
}

impl Decoder {
    /// Returns `None` if allocation fails.
    pub fn new() -> Option<Self> {
        Some(Self {
            known: SentPages::new(KNOWN_BYTES_MAX),
            stream: StreamDecoder::new()?,
            plan: Vec::new(),
            stretch: Vec::new(),
            page: 0,
            frame_count: 0,
        })
    }

    /// Decodes a frame into its stream segment. An error ends the channel.
    pub fn decode(&mut self, head: &FrameHead, encoded: &[u8]) -> Result<&[u8], Malformed> {
        let mut plan = std::mem::take(&mut self.plan);
        plan.resize(head.data + head.steps, 0);
        self.stream.decode(encoded, &mut plan).map_err(|_| Malformed::Encoding)?;
        self.stretch.clear();
        let (mut data, mut steps) = plan.split_at(head.data);
        while !steps.is_empty() {
            self.follow(&mut steps, &mut data)?;
            if self.stretch.len() > head.stretch {
                return Err(Malformed::Plan);
            }
        }
        self.plan = plan;
        if check(&self.stretch, self.frame_count) != head.check {
            return Err(Malformed::Check);
        }
        self.frame_count += 1;
        Ok(&self.stretch)
    }

    fn follow(&mut self, steps: &mut &[u8], data: &mut &[u8]) -> Result<(), Malformed> {
        let (first, rest) = steps.split_first().ok_or(Malformed::Plan)?;
        *steps = rest;
        let (step, is_headed) = Step::decode(*first)?;
        let number = read_number(steps)?;
        if step == Step::Copy {
            let length = usize::try_from(number).map_err(|_| Malformed::Plan)?;
            let (bytes, rest) = data.split_at_checked(length).ok_or(Malformed::Plan)?;
            *data = rest;
            self.stretch.extend_from_slice(bytes);
            return Ok(());
        }
        let page = go(self.page, number);
        self.page = page;
        if is_headed || step == Step::ZeroRecord {
            self.stretch.extend_from_slice(&record_head(page, step == Step::ZeroRecord));
        }
        let known = |number| self.known.peek(number).copied().ok_or(Malformed::Plan);
        let content = match step {
            Step::ZeroRecord => {
                self.stretch.push(0);
                return Ok(());
            }
            Step::Zero => {
                self.stretch.resize(self.stretch.len() + PAGE_BYTES, 0);
                return Ok(());
            }
            Step::Same => known(page)?,
            Step::Twin => known(go(page, read_number(steps)?))?,
            Step::Copy | Step::New | Step::Changed => {
                let (bytes, rest) = data.split_first_chunk().ok_or(Malformed::Plan)?;
                *data = rest;
                let mut content: [u8; PAGE_BYTES] = *bytes;
                if step == Step::Changed {
                    differ(&mut content, &known(page)?);
                }
                content
            }
        };
        self.stretch.extend_from_slice(&content);
        self.known.put(page, &content);
        Ok(())
    }
}
