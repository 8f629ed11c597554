//! Optional capabilities of a session's target. The runner negotiates them and sets them once,
//! before anything is sent.

use std::time::{Duration, Instant};

use novacron_delta::Codec;
use novacron_transport::{Lane, LinkError};

use crate::OPEN_WAIT_MAX;
use crate::source::{Shared, SourceSession};

/// A target that took longer to agree was away: what was opened before may lead nowhere by now.
const HELD_MAX: Duration = Duration::from_millis(500);

/// Capabilities that a target has agreed to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "independent facts, in every combination")]
pub struct TargetKnows {
    /// It lists held pages with short digests.
    pub short_lists: bool,
    /// It discards padding while it sends that list.
    pub list_padding: bool,
    /// It accepts compressed disk mirror data.
    pub packed_disks: bool,
    /// It lets a mirror's lane continue over a new connection.
    pub renewable_disks: bool,
    /// It decodes with a prefix, and reports its base images.
    pub prefixes: bool,
    /// It discards padding before the device state.
    pub padding: bool,
}

impl SourceSession {
    /// Sets the target's capabilities. Call it before `connect`; otherwise none of them is used.
    pub fn agree(&self, target_knows: TargetKnows) {
        self.shared.target_knows.get_or_init(|| target_knows);
    }
}

impl Shared {
    /// Makes one attempt to open a lane. Before the capabilities are set, the result is held back
    /// and counts only if it is a lane that is still fresh. `None` means that the attempt is void.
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
