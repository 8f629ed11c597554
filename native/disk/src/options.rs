//! Gate configuration, with a preset for each of its three uses.

/// Configuration of an `NbdGate`.
#[derive(Clone, Copy, Debug)]
pub struct GateOptions {
    /// Flushes the server after this many written bytes, so that the last flush is short; `None`
    /// never does.
    pub flush_every_bytes: Option<u64>,
    /// Keeps the server connection when the client leaves, for the last flush. False for a tap at
    /// the source, which ends with either side.
    pub keeps_server: bool,
    /// Lets the server punch a hole for every write of zeroes, so that a sparse disk stays sparse.
    /// QEMU's mirror forbids holes unless its NBD node has `discard=unmap`, and with that option it
    /// would first zero the whole target, including a baseline or an interrupted copy.
    pub punches_holes: bool,
    /// Injected fault: flips a bit of the byte that is written to this offset.
    #[cfg(feature = "fault-injection")]
    pub corrupt_offset: Option<u64>,
}

impl GateOptions {
    /// At a migration's source: only counts.
    pub const TAP: Self = Self {
        flush_every_bytes: None,
        keeps_server: false,
        punches_holes: false,
        #[cfg(feature = "fault-injection")]
        corrupt_offset: None,
    };
    /// In front of the server of a migration's target.
    pub const TARGET: Self = Self {
        flush_every_bytes: Some(64 << 20), keeps_server: true, punches_holes: true, ..Self::TAP
    };
    /// In front of a shared volume's server: the guest decides when to flush and what to allocate.
    pub const VOLUME: Self = Self { keeps_server: true, ..Self::TAP };
}
