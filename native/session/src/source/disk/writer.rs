//! Writes a disk mirror's data into its lane, one paced slice at a time. It compresses the data if
//! the target agreed to that and the link is the bottleneck.

use std::io::{self, ErrorKind, Write};
use std::mem;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use novacron_core::PAGE_BYTES;
use novacron_delta::{Choice, Codec};
use novacron_transport::{LaneControl, LaneWriter};

use crate::disk::packed::{PIECE_BYTES_MAX, piece_head};
use crate::link::pacer::{Flow, Pacer, SLICE_BYTES};
use crate::source::disk::prefixes::DiskPrefixes;
use crate::source::link::encoder::{Encoding, LinkCounters, LinkEncoder};

/// A faster link carries a disk, encoded, about as soon as one core finds it in an image.
const SLOW_BYTES_PER_SECOND: f64 = 35e6;

pub(crate) struct DiskWriter {
    writer: LaneWriter,
    control: LaneControl,
    pacer: Arc<Pacer>,
    /// `None`: the target takes the bytes as they are.
    packs: Option<Encoding>,
    encoder: LinkEncoder,
    prefixes: Option<DiskPrefixes>,
    /// Room for a piece.
    packed: Vec<u8>,
    /// Pages were written since the last sample of the link.
    has_pages: bool,
    /// Everything is written since then.
    idle_since: Option<Instant>,
}

impl DiskWriter {
    pub(crate) fn new(
        writer: LaneWriter,
        control: LaneControl,
        pacer: Arc<Pacer>,
        packs: Option<Encoding>,
    ) -> Self {
        Self {
            writer,
            control,
            pacer,
            packs,
            encoder: LinkEncoder::new(Arc::new(Mutex::new(Choice::new(1)))),
            prefixes: None,
            packed: Vec::new(),
            has_pages: false,
            idle_since: None,
        }
    }

    /// Enables prefixes; without them the writer uses only codecs that every target supports.
    pub(crate) fn with(self, prefixes: DiskPrefixes) -> Self {
        Self { prefixes: Some(prefixes), ..self }
    }

    fn choose(&mut self, pages: &[u8], wanted: Encoding) -> Codec {
        let is_slow = self.encoder.is_slower_than(SLOW_BYTES_PER_SECOND);
        if is_slow && self.prefixes.as_mut().is_some_and(DiskPrefixes::prepare) {
            self.encoder.begin(self.link_counters());
        }
        let range = self.prefixes.as_ref().map(DiskPrefixes::codecs);
        self.encoder.choose(wanted, range.unwrap_or((Codec::None, Codec::Zstd3)), pages, true).0
    }

    fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        for slice in bytes.chunks(SLICE_BYTES) {
            let pacer = &self.pacer;
            if !self.encoder.limited(|| pacer.acquire(Flow::Disks, slice.len() as u64)) {
                return Err(ErrorKind::BrokenPipe.into());
            }
            self.writer.write_all(slice)?;
        }
        Ok(())
    }

    fn send_packed(&mut self, piece: &[u8], wanted: Encoding) -> io::Result<()> {
        let (pages, rest) = piece.split_at(piece.len() / PAGE_BYTES * PAGE_BYTES);
        self.has_pages |= !pages.is_empty();
        let codec = self.choose(pages, wanted);
        let began = Instant::now();
        if codec.takes_prefix() && let Some(prefixes) = &self.prefixes {
            prefixes.fill(&mut self.encoder.prefix, pages);
        }
        let encoded = self.encoder.encode(codec, pages);
        let took = began.elapsed();
        let mut packed = mem::take(&mut self.packed);
        packed.clear();
        let length = encoded.map(|(coding, bytes)| (coding, bytes.len()));
        packed.extend_from_slice(&piece_head(piece.len(), length));
        packed.extend_from_slice(encoded.map_or(pages, |(_, bytes)| bytes));
        packed.extend_from_slice(rest);
        self.encoder.encoded(took, pages.len(), packed.len() - rest.len());
        let sent = self.send(&packed);
        self.packed = packed;
        sent
    }

    fn link_counters(&self) -> LinkCounters {
        let path = self.control.path();
        let sent = || self.control.wire_bytes_sent();
        let carried = path.map_or_else(sent, |path| path.arrived_bytes);
        LinkCounters::of(&self.writer, path, carried)
    }
}

impl Write for DiskWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // A mirror has only so much on its way: it writes more when the link has carried that.
        if let Some(since) = self.idle_since.take() {
            self.encoder.has_waited(since.elapsed());
        }
        let piece = &bytes[..bytes.len().min(PIECE_BYTES_MAX)];
        match self.packs {
            Some(wanted) => self.send_packed(piece, wanted)?,
            None => self.send(piece)?,
        }
        Ok(piece.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Write::flush(&mut self.writer)?;
        if mem::take(&mut self.has_pages) {
            self.encoder.written(self.link_counters());
        }
        self.idle_since = Some(Instant::now());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::thread;

    use novacron_transport::memory::lane_pair;

    use super::*;
    use crate::disk::packed::Unpacker;

    const REQUEST_BYTES: usize = 28;
    const WRITE_BYTES: usize = 1 << 20;
    const WRITES: usize = 12;

    /// What a mirror writes, in pieces as the gate passes them; returns the bytes on the link.
    fn mirror(limit: u64, packs: Option<Encoding>) -> u64 {
        let write: Vec<u8> = (0..REQUEST_BYTES + WRITE_BYTES).map(|at| (at / 50) as u8).collect();
        let (near, far) = lane_pair();
        let pacer = Arc::new(Pacer::new(limit));
        let mut writer = DiskWriter::new(near.writer, near.control.clone(), pacer, packs);
        let reader: Box<dyn Read + Send> = match packs {
            Some(_) => Box::new(Unpacker::new(far.reader, |_, _| false)),
            None => Box::new(far.reader),
        };
        thread::scope(|scope| {
            let expected = &write;
            scope.spawn(move || {
                let (mut reader, mut found) = (reader, vec![0; expected.len()]);
                for _ in 0..WRITES {
                    reader.read_exact(&mut found).expect("a write");
                    assert!(found == *expected);
                }
            });
            for _ in 0..WRITES {
                for piece in write.chunks(256 * 1024) {
                    writer.write_all(piece).and_then(|()| writer.flush()).expect("taken");
                }
            }
        });
        near.control.wire_bytes_sent()
    }

    #[test]
    fn what_waits_for_the_link_is_packed_and_arrives_as_it_was() {
        let plain = (WRITES * (REQUEST_BYTES + WRITE_BYTES)) as u64;
        let limit = 20_000_000;
        assert!(mirror(limit, None) >= plain);
        assert!(mirror(limit, Some(Encoding::Off)) >= plain);
        assert!(mirror(0, Some(Encoding::Always(Codec::Zstd1))) < plain / 10);
        let packed = mirror(limit / 10, Some(Encoding::Auto));
        assert!(packed < plain / 4, "{packed} of {plain} bytes");
    }
}
