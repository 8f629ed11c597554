//! Wire formats of compressed pages. Both ends of a lane identify them by number.

/// Wire format of compressed pages. The level concerns only the encoder: a format's decoder reads
/// every level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Coding {
    /// One LZ4 block.
    Lz4 = 1,
    /// One Zstandard frame.
    Zstd = 2,
    /// A list of pages that the decoder has, and one Zstandard frame with those as its prefix.
    ZstdLong = 3,
    /// Such a list, and one Brotli stream.
    Brotli = 4,
}

impl Coding {
    /// Every format.
    pub const ALL: [Self; 4] = [Self::Lz4, Self::Zstd, Self::ZstdLong, Self::Brotli];

    /// Inverse of `as u8`; `None` for an unassigned number.
    pub fn from_number(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|coding| *coding as u8 == number)
    }
}
