//! Lane hello: the source's first message, which names the migration, the epoch and the lane's
//! role.

use crate::{LANE_COUNT_MAX, MEMORY_BYTES_MAX, PAGE_BYTES};

/// Version of the hello; changes together with the frames.
pub const HELLO_VERSION: u8 = 2;
/// Longest accepted migration id; ids are workflow ids of about 80 characters.
pub const MIGRATION_BYTES_MAX: usize = 512;
/// Most disks of a VM; equal to the limit in contracts/limits.ts.
pub const DISK_COUNT_MAX: u16 = 8;

/// Purpose of a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LaneRole {
    /// Memory lane `index` of `count`.
    Memory { index: u16, count: u16 },
    /// Fault requests and their pages.
    Fault,
    /// QEMU's device-state stream.
    Device,
    /// One NBD connection of the mirror of disk `index`.
    Disk { index: u16 },
    /// The same for a target that agreed to unpack it.
    PackedDisk { index: u16 },
    /// Like `PackedDisk`, but the lane survives a reconnect. It begins with its 16-byte name.
    RenewableDisk { index: u16 },
    /// Replacement connection of the named lane; a target that knows the lane echoes the name.
    Renewal,
    /// Result of memory verification, and the pages that need repair.
    Check,
    /// Block digests of the target's image of disk `index`, before its mirror restarts.
    HeldDisk { index: u16 },
    /// Block digests of the target's copy of the base image of disk `index`.
    BaseImage { index: u16 },
    /// Link probe, outside any migration: the target counts and discards the bytes.
    Probe,
    /// The runners' control connection, outside any migration, where it has no direct route.
    Control,
    /// Deduplication: pages offered by content digest. A target that does not support or allow it
    /// refuses the lane, and every page is sent.
    KnownPages,
    /// RDMA control: the windows that the source may write directly, and the results. `provider` is
    /// the network type's number in `fabric`. A target that does not support or allow it refuses
    /// the lane.
    Fabric { provider: u16 },
    /// Disk verification: digests of all frozen images, and the blocks that need repair.
    CheckDisks,
    /// QEMU's own migration stream, memory included, for a target that was prepared for it.
    Stream,
}

/// First message on a lane.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    pub migration: String,
    pub epoch: u64,
    /// Bytes of guest memory; both sides must mean the same VM.
    pub memory_bytes: u64,
    pub role: LaneRole,
}

impl Hello {
    /// Bytes for the wire.
    pub fn encode(&self) -> Vec<u8> {
        let (kind, index, count) = match self.role {
            LaneRole::Memory { index, count } => (1_u8, index, count),
            LaneRole::Fault => (2, 0, 0),
            LaneRole::Device => (3, 0, 0),
            LaneRole::Disk { index } => (4, index, 0),
            LaneRole::Check => (5, 0, 0),
            LaneRole::HeldDisk { index } => (6, index, 0),
            LaneRole::Probe => (7, 0, 0),
            LaneRole::Control => (16, 0, 0),
            LaneRole::KnownPages => (8, 0, 0),
            LaneRole::Fabric { provider } => (9, provider, 0),
            LaneRole::PackedDisk { index } => (11, index, 0),
            LaneRole::CheckDisks => (12, 0, 0),
            LaneRole::BaseImage { index } => (13, index, 0),
            LaneRole::Stream => (17, 0, 0),
            LaneRole::RenewableDisk { index } => (18, index, 0),
            LaneRole::Renewal => (19, 0, 0),
        };
        let mut out = vec![HELLO_VERSION, kind];
        out.extend_from_slice(&index.to_le_bytes());
        out.extend_from_slice(&count.to_le_bytes());
        out.extend_from_slice(&self.epoch.to_le_bytes());
        out.extend_from_slice(&self.memory_bytes.to_le_bytes());
        out.extend_from_slice(self.migration.as_bytes());
        out
    }

    /// Parses bytes of a peer; `None` for anything that is not a hello of this version.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (head, migration) = bytes.split_first_chunk::<22>()?;
        let short = |at: usize| u16::from_le_bytes([head[at], head[at + 1]]);
        let long = |at: usize| u64::from_le_bytes(core::array::from_fn(|index| head[at + index]));
        let named = !migration.is_empty() && migration.len() <= MIGRATION_BYTES_MAX;
        if head[0] != HELLO_VERSION || !named {
            return None;
        }
        let (index, count) = (short(2), short(4));
        let role = match head[1] {
            1 if index < count && count <= LANE_COUNT_MAX => LaneRole::Memory { index, count },
            2 if (index, count) == (0, 0) => LaneRole::Fault,
            3 if (index, count) == (0, 0) => LaneRole::Device,
            4 if index < DISK_COUNT_MAX && count == 0 => LaneRole::Disk { index },
            5 if (index, count) == (0, 0) => LaneRole::Check,
            6 if index < DISK_COUNT_MAX && count == 0 => LaneRole::HeldDisk { index },
            7 if (index, count) == (0, 0) => LaneRole::Probe,
            8 if (index, count) == (0, 0) => LaneRole::KnownPages,
            9 if count == 0 => LaneRole::Fabric { provider: index },
            11 if index < DISK_COUNT_MAX && count == 0 => LaneRole::PackedDisk { index },
            12 if (index, count) == (0, 0) => LaneRole::CheckDisks,
            13 if index < DISK_COUNT_MAX && count == 0 => LaneRole::BaseImage { index },
            16 if (index, count) == (0, 0) => LaneRole::Control,
            17 if (index, count) == (0, 0) => LaneRole::Stream,
            18 if index < DISK_COUNT_MAX && count == 0 => LaneRole::RenewableDisk { index },
            19 if (index, count) == (0, 0) => LaneRole::Renewal,
            _ => return None,
        };
        let memory_bytes = long(14);
        let whole = memory_bytes > 0 && memory_bytes.is_multiple_of(PAGE_BYTES as u64);
        if !whole || memory_bytes > MEMORY_BYTES_MAX {
            return None;
        }
        let migration = core::str::from_utf8(migration).ok()?.to_owned();
        Some(Self { migration, epoch: long(6), memory_bytes, role })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn hello_survives_the_way(epoch in any::<u64>(), pages in 1_u64..1 << 28, kind in 0..16,
            index in 0_u16..8, migration in "[a-z/0-9-]{1,80}") {
            let role = match kind {
                0 => LaneRole::Memory { index, count: 16 },
                1 => LaneRole::Fault,
                2 => LaneRole::Device,
                3 => LaneRole::Check,
                4 => LaneRole::HeldDisk { index },
                5 => LaneRole::Probe,
                6 => LaneRole::KnownPages,
                7 => LaneRole::Fabric { provider: index },
                8 => LaneRole::PackedDisk { index },
                9 => LaneRole::CheckDisks,
                10 => LaneRole::Control,
                11 => LaneRole::Stream,
                12 => LaneRole::BaseImage { index },
                13 => LaneRole::RenewableDisk { index },
                14 => LaneRole::Renewal,
                _ => LaneRole::Disk { index },
            };
            let hello = Hello { migration, epoch, memory_bytes: pages * 4096, role };
            prop_assert_eq!(Hello::decode(&hello.encode()), Some(hello));
        }

        #[test]
        fn garbage_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..600)) {
            if let Some(hello) = Hello::decode(&bytes) {
                prop_assert_eq!(hello.encode(), bytes);
            }
        }
    }
}
