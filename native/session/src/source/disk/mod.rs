//! The source's disk path: compression, base-image prefixes and verification.

pub(crate) mod check;
pub(crate) mod digest_list;
pub(crate) mod prefixes;
pub(crate) mod writer;

#[cfg(test)]
mod tests;
