//! Random keys for digests and lane names.

use novacron_core::digest::DigestKey;

/// Returns a key from the kernel's random bytes, or zeros if it has none, which still detects
/// faults.
pub(crate) fn fresh_key() -> DigestKey {
    let mut key = [0; 16];
    // SAFETY: `key` lives across the call, which writes at most its length.
    unsafe { libc::getrandom(key.as_mut_ptr().cast(), key.len(), 0) };
    DigestKey(key)
}
