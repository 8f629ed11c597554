//! What the target of a session understands beyond what every one does: told once, by whoever has
//! asked it, before anything is sent.

use std::time::{Duration, Instant};

use novacron_delta::Codec;
use novacron_transport::{Lane, LinkError};

use crate::OPEN_WAIT_MAX;
use crate::source::{Shared, SourceSession};

/// A target that took longer to agree was away: what was opened before may lead nowhere by now.
const HELD_MAX: Duration = Duration::from_millis(500);

/// What a target has agreed to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "independent facts, in every combination")]
pub struct TargetKnows {
    /// It says what it holds in few bytes a page.
    pub short_lists: bool,
    /// It drops filler while it does.
    pub list_padding: bool,
    /// It takes what its disks' mirrors write also encoded.
    pub packed_disks: bool,
    /// It lets the lane of such a mirror go on over another connection.
    pub renewable_disks: bool,
    /// It decodes after a prefix, and tells what it has of base images.
    pub prefixes: bool,
    /// It drops filler before the device state.
    pub padding: bool,
}

impl SourceSession {
    /// Has to come before `connect`; without it the target is asked for nothing of this.
    pub fn agree(&self, target_knows: TargetKnows) {
        self.shared.target_knows.get_or_init(|| target_knows);
    }
}

impl Shared {
    /// One try to open a lane. What comes of it before the target has agreed waits for that, and
    /// counts only if it is a lane and still fresh; `None`: the try says nothing.
    pub(super) fn open_or_hold(&self, hello: &[u8]) -> Option<Result<Lane, LinkError>> {
        let is_ahead = self.welcomed.peek().is_none();
        let opened = self.options.link.open(hello, OPEN_WAIT_MAX);
        if !is_ahead {
            return Some(opened);
        }
        let held = Instant::now();
        self.welcomed.wait().ok()?;
        opened.ok().filter(|_| held.elapsed() < HELD_MAX).map(Ok)
    }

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
