//! Identity of a gossip member: one incarnation of a runner.

use foca::Identity;

/// A runner that was declared down, or has restarted, rejoins with a higher `life`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Runner {
    pub(crate) id: u32,
    pub(crate) life: u32,
}

impl Identity for Runner {
    type Addr = u32;

    fn renew(&self) -> Option<Self> {
        Some(Self { life: self.life.checked_add(1)?, ..*self })
    }

    fn addr(&self) -> u32 {
        self.id
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        self.life > adversary.life
    }
}
