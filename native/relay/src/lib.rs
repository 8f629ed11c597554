//! QEMU's own migration, carried between two hosts in fewer bytes and reproduced bit for bit.
//!
//! ```text
//!   source QEMU ─ unix ─► relay ══ TLS, a lane a channel ══► relay ─ unix ─► target QEMU
//!               ◄──────────────────── return path ─────────────────────────
//! ```
//!
//! For VMs whose memory the project's own engine can't reach: those started by others, without a
//! shared memory file, on older kernels. The encoder only cuts a channel into pieces: "this is page
//! K", "these bytes are as they are". The decoder follows, and compares what came out. So a wrong
//! guess costs bytes, never correctness, and what is not understood passes as it is.
//!
//! [`Encoder`] and [`Decoder`] are pure. The rest is the program: sockets, lanes, and how much may
//! be on its way. Each channel of QEMU has its own lane, encoder and threads, so that none waits
//! behind another, urgent pages of post-copy least of all. The price: a page that QEMU sends over
//! another multifd channel than last time goes whole.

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
pub use pump::{decode_channel, encode_channel};
pub use window::Window;

/// Read from QEMU at once, and so the most that waits for another page's sake.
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
