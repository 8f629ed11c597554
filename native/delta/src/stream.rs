//! Streaming compression. Each piece can be decoded on arrival and uses earlier pieces as history,
//! so none may be lost, repeated or reordered.

use zstd_safe::zstd_sys::ZSTD_EndDirective;
use zstd_safe::{CCtx, CParameter, DCtx, DParameter, InBuffer, OutBuffer, compress_bound};

use crate::DecodeError;

/// How far back a piece may point, which both ends keep: 1 MiB.
const WINDOW_LOG: u32 = 20;
/// Of a guest's memory level 3 leaves 4 % less, at half the speed; 5 leaves 2 % less than that.
const LEVEL: i32 = 1;

/// The sending end; takes about 3 MiB.
pub struct StreamEncoder {
    context: CCtx<'static>,
}

impl StreamEncoder {
    /// Returns `None` if allocation fails.
    pub fn new() -> Option<Self> {
        let mut context = CCtx::try_create()?;
        context.set_parameter(CParameter::CompressionLevel(LEVEL)).ok()?;
        context.set_parameter(CParameter::WindowLog(WINDOW_LOG)).ok()?;
        Some(Self { context })
    }

    /// Appends the encoded piece to `out`. Returns `None` if allocation fails, which ends the
    /// stream.
    pub fn encode(&mut self, piece: &[u8], out: &mut Vec<u8>) -> Option<()> {
        let mut input = InBuffer::around(piece);
        loop {
            out.reserve(compress_bound(piece.len() - input.pos) + 64);
            let begin = out.len();
            let mut output = OutBuffer::around_pos(out, begin);
            let end = ZSTD_EndDirective::ZSTD_e_flush;
            let left = self.context.compress_stream2(&mut output, &mut input, end).ok()?;
            if left == 0 && input.pos == piece.len() {
                return Some(());
            }
        }
    }
}

/// The receiving end; takes less than 2 MiB for any input.
pub struct StreamDecoder {
    context: DCtx<'static>,
}

impl StreamDecoder {
    /// Returns `None` if allocation fails.
    pub fn new() -> Option<Self> {
        let mut context = DCtx::try_create()?;
        context.set_parameter(DParameter::WindowLogMax(WINDOW_LOG)).ok()?;
        Some(Self { context })
    }

    /// Decodes `encoded` into `piece`. An error ends the stream.
    pub fn decode(&mut self, encoded: &[u8], piece: &mut [u8]) -> Result<(), DecodeError> {
        let expected = piece.len();
        let mut input = InBuffer::around(encoded);
        let mut output = OutBuffer::around(piece);
        while input.pos < encoded.len() || output.pos() < expected {
            let before = (input.pos, output.pos());
            let decoded = self.context.decompress_stream(&mut output, &mut input);
            decoded.map_err(|_| DecodeError::Malformed)?;
            if (input.pos, output.pos()) == before {
                let found = output.pos();
                let is_short = found < expected;
                return Err(if is_short {
                    DecodeError::Short { expected, found }
                } else {
                    DecodeError::Malformed
                });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn ends() -> (StreamEncoder, StreamDecoder) {
        (StreamEncoder::new().expect("memory"), StreamDecoder::new().expect("memory"))
    }

    #[test]
    fn a_piece_is_shorter_for_what_came_before() {
        let (mut encoder, mut decoder) = ends();
        let piece: Vec<u8> = (0..2_000_u32).flat_map(|n| (n * n).to_le_bytes()).collect();
        let mut lengths = Vec::new();
        for _ in 0..2 {
            let mut encoded = Vec::new();
            encoder.encode(&piece, &mut encoded).expect("memory");
            let mut decoded = vec![0; piece.len()];
            decoder.decode(&encoded, &mut decoded).expect("what was encoded");
            assert_eq!(decoded, piece);
            lengths.push(encoded.len());
        }
        assert!(lengths[1] * 10 < lengths[0], "{lengths:?}");
    }

    proptest! {
        #[test]
        fn pieces_come_out_as_they_went_in_and_garbage_is_an_error_or_garbage(
            pieces in proptest::collection::vec(
                (0_u8..4, proptest::collection::vec(any::<u8>(), 0..3000)), 1..20,
            ),
            hurt in any::<prop::sample::Index>(),
        ) {
            let ((mut encoder, mut decoder), mut hurt_decoder) = (ends(), ends().1);
            for (repeat, piece) in pieces {
                let piece = piece.repeat(repeat as usize);
                let mut encoded = Vec::new();
                encoder.encode(&piece, &mut encoded).expect("memory");
                let mut decoded = vec![0; piece.len()];
                prop_assert_eq!(decoder.decode(&encoded, &mut decoded), Ok(()));
                prop_assert_eq!(&decoded, &piece);
                if !encoded.is_empty() {
                    let at = hurt.index(encoded.len());
                    encoded[at] ^= 0x55;
                }
                let _ = hurt_decoder.decode(&encoded, &mut decoded);
            }
        }
    }
}
