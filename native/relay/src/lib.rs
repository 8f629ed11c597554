//! Relay for QEMU's own migration stream: compresses it between two hosts and reproduces it bit for
//! bit.
//!
//! ```text
//!   source QEMU ─ unix ─► relay ══ TLS, a lane a channel ══► relay ─ unix ─► target QEMU
//!               ◄──────────────────── return path ─────────────────────────
//! ```
//!
//! It serves VMs whose memory the memory engine cannot reach: those started by other programs,
//! without a shared memory file, or on older kernels. The encoder only splits a channel into pages
//! and opaque bytes. The decoder rebuilds the channel and verifies the result. A wrong guess
//! therefore costs bytes, never correctness, and unrecognised data passes unchanged.
//!
//! [`Encoder`] and [`Decoder`] are pure. The rest is the program: sockets, lanes and flow control.
//! Each QEMU channel has its own lane, encoder and threads, so none waits behind another, which
//! matters most for urgent post-copy pages. The cost is that a page goes whole when QEMU resends it
//! over another multifd channel.

mod arguments;
mod channels;
mod decoder;
mod encoder;
mod frame;
mod pump;
mod recognise;
mod report;
mod source;
mod target;
mod window;

pub use arguments::{Arguments, USAGE};
pub use decoder::Decoder;
pub use encoder::{Encoder, Stats};
pub use frame::{FrameHead, HEAD_BYTES, Malformed};
pub use pump::{NO_MEMORY_TO_DECODE, NO_MEMORY_TO_ENCODE, decode_channel, encode_channel};
pub use window::Window;

/// Bytes read from QEMU at once, and so the most that one page waits for.
pub const READ_BYTES: usize = 128 * 1024;
/// Pages that both ends of a channel remember as they came last.
const KNOWN_BYTES_MAX: usize = 128 << 20;
/// Channels of one migration: the main one, 16 of multifd, and urgent pages; more are refused.
const CHANNELS_MAX: usize = 18;

/// Carries one migration; returns when all of its channels have ended.
pub fn run(arguments: &Arguments) -> Result<(), String> {
    match &arguments.end {
        arguments::End::Source(options) => source::run(arguments, options),
        arguments::End::Target(options) => target::run(arguments, options),
    }
}
