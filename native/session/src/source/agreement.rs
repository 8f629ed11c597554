//! What the target of a session understands beyond what every one does: told once, by whoever has
//! asked it, before anything is sent.

use novacron_delta::Codec;

use crate::source::{Shared, SourceSession};

/// What a target has agreed to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "independent facts, in every combination")]
pub struct TargetKnows {
    /// It says what it holds in few bytes a page.
    pub short_lists: bool,
    /// It takes what its disks' mirrors write also encoded.
    pub packed_disks: bool,
    /// It decodes after a prefix, and tells what it has of base images.
    pub prefixes: bool,
    /// It drops filler before the device state.
    pub filler: bool,
}

impl SourceSession {
    /// Has to come before `connect`; without it the target is asked for nothing of this.
    pub fn agree(&self, target_knows: TargetKnows) {
        self.shared.target_knows.get_or_init(|| target_knows);
    }
}

impl Shared {
    pub(super) fn target_knows(&self) -> TargetKnows {
        self.target_knows.get().copied().unwrap_or_default()
    }

    /// The lightest and the heaviest codec that the path's mode and the target allow.
    pub(super) fn codecs(&self) -> (Codec, Codec) {
        let known = if self.target_knows().prefixes { Codec::Brotli } else { Codec::Zstd3 };
        let (lightest, heaviest) = self.path.rules().codecs;
        (lightest.min(known), heaviest.min(known))
    }
}
