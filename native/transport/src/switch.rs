//! A link whose address or transport can be changed while it is in use.

use crate::{Lane, Link, LinkError};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

/// Opens lanes through the most recently set link; open lanes are not affected.
pub struct SwitchedLink(RwLock<Arc<dyn Link>>);

impl SwitchedLink {
    pub fn new(link: Arc<dyn Link>) -> Self {
        Self(RwLock::new(link))
    }

    pub fn switch_to(&self, link: Arc<dyn Link>) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = link;
    }
}

impl Link for SwitchedLink {
    fn open(&self, hello: &[u8], timeout: Duration) -> Result<Lane, LinkError> {
        let link = Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner));
        link.open(hello, timeout)
    }
}
