//! The page compression codecs.

use crate::coding::Coding;

/// Codec for a batch of pages, ordered from the lightest to the heaviest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Codec {
    /// Pages are sent uncompressed.
    None,
    Lz4,
    Zstd1,
    Zstd3,
    /// This codec and heavier ones use a prefix: pages similar to the batch, from anywhere in
    /// memory.
    Zstd3Long,
    Zstd9Long,
    Brotli,
}

impl Codec {
    /// Every codec, from the lightest to the heaviest.
    pub const ALL: [Self; 7] = [
        Self::None, Self::Lz4, Self::Zstd1, Self::Zstd3, Self::Zstd3Long, Self::Zstd9Long,
        Self::Brotli,
    ];

    /// Heaviest fast codec. Heavier ones take milliseconds for any batch, and 0.1 s for a full one.
    pub const QUICK_MAX: Self = Self::Zstd3Long;

    /// Stable name for records and users.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Lz4 => "lz4",
            Self::Zstd1 => "zstd-1",
            Self::Zstd3 => "zstd-3",
            Self::Zstd3Long => "zstd-3-long",
            Self::Zstd9Long => "zstd-9-long",
            Self::Brotli => "brotli",
        }
    }

    /// Inverse of `name`.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|codec| codec.name() == name)
    }

    /// Wire format for the decoder; `None` for uncompressed pages.
    pub fn coding(self) -> Option<Coding> {
        match self {
            Self::None => None,
            Self::Lz4 => Some(Coding::Lz4),
            Self::Zstd1 | Self::Zstd3 => Some(Coding::Zstd),
            Self::Zstd3Long | Self::Zstd9Long => Some(Coding::ZstdLong),
            Self::Brotli => Some(Coding::Brotli),
        }
    }

    /// True if the codec uses a prefix, which the target must have agreed to.
    pub fn takes_prefix(self) -> bool {
        self >= Self::Zstd3Long
    }
}
