//! Measures the path of a session's lanes, and enforces the session's share limit.

pub(crate) use novacron_transport::PathWatch;

use crate::source::{Shared, SourceSession};

/// Samples the path until the session ends.
pub(crate) fn watch(shared: &Shared) {
    while !shared.orders.ends_within(PathWatch::POLL_EVERY) {
        shared.path.observe(&shared.wire.lanes());
        shared.pacer.set_share(shared.path.share_bytes_per_second());
        // Until then the runners miss each other, and begin a fresh attempt.
        if shared.target_runs() && shared.wire.has_lost_its_address() {
            shared.wire.cut();
        }
    }
}

impl SourceSession {
    /// Limits the session to this fraction (0 to 1) of the path's capacity until the VM is paused.
    pub fn set_share(&self, part: f64) {
        self.shared.path.set_share(part);
    }
}
