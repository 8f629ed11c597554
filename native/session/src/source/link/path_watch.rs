//! Watches the path that a session's lanes take, and keeps the session to its share of it.

pub(crate) use novacron_transport::PathWatch;

use crate::source::{Shared, SourceSession};

/// Looks until the session ends.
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
    /// Takes only this part of what the path carries, between 0 and 1, until the VM stands.
    pub fn set_share(&self, part: f64) {
        self.shared.path.set_share(part);
    }
}
