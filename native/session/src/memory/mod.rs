//! Guest memory as both ends see it: page bitmaps and verification.

pub(crate) mod page_bits;
pub(crate) mod verification;
