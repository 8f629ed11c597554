//! Random keys for digests and lane names.

use novacron_core::digest::DigestKey;

/// Of the kernel's random bytes; a kernel without any leaves zeros, which differ as well.
pub(crate) fn fresh_key() -> DigestKey {
    let mut key = [0; 16];
    // SAFETY: `key` lives across the call, which writes at most its length.
    unsafe { libc::getrandom(key.as_mut_ptr().cast(), key.len(), 0) };
    DigestKey(key)
}
