//! Lanes over QUIC (RFC 9000, by quinn), for paths that pass only UDP or lose many packets.
//!
//! Certificates, identities and revocation are those of [`crate::tls`]; the only key agreement is
//! X25519MLKEM768. A lane is one connection with one stream, and survives a change of the client's
//! address. A [`crate::tls::Acceptor`] accepts QUIC lanes if its options enable them, on the same
//! port number by UDP.
//!
//! ```text
//!   source                                   target
//!     Initial ───────────────────────────────►
//!     ◄───────────────────────────────── Retry    no state for an address that may be forged
//!     TLS 1.3 handshake, both certificates ◄──►   at most handshake time-out, few at a time
//!     u16 length, hello ─────────────────────►
//!     ◄───────────────────────────── 1 byte: 1    certificate and hello were taken
//!     lane: pieces in both directions ◄──────►    see stream.rs
//! ```
//! One thread drives all connections of the process, so QUIC's throughput is bound to one core.

mod congestion;
mod connector;
mod server;
mod stream;

pub use connector::Connector;
pub(crate) use server::Server;

use crate::{LinkError, lock};
use quinn::{
    ConnectionError, Endpoint, EndpointConfig, ServerConfig, TokioRuntime, TransportConfig, VarInt,
};
use socket2::SockRef;
use std::net::{SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{future, io, thread};
use tokio::runtime::{Builder, Handle};

/// Protocol name in the handshake (ALPN): the version of hello and pieces.
const PROTOCOL: &[u8] = b"novacron-quic/1";
/// A peer that is silent for so long is gone: no kernel says so for a process that has died.
const IDLE_MS_MAX: u32 = 10_000;
const KEEPALIVE: Duration = Duration::from_secs(1);
/// Assumed until the first answer: a lost first packet is sent again after three times as long.
const INITIAL_ROUND_TRIP: Duration = Duration::from_millis(100);
/// Most that a lane holds in each direction: what comes behind a lost packet waits for it.
const BUFFER_BYTES_MAX: u32 = 16 << 20;
/// For packets that arrive while the driving thread has no core; `net.core.rmem_max` caps it.
const SOCKET_BUFFER_BYTES: usize = 4 << 20;

/// Returns the runtime that drives all connections, starting its thread on first use.
fn runtime() -> io::Result<Handle> {
    static STARTED: Mutex<Option<Handle>> = Mutex::new(None);
    let mut started = lock(&STARTED);
    if let Some(handle) = &*started {
        return Ok(handle.clone());
    }
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    let drive = move || runtime.block_on(future::pending::<()>());
    thread::Builder::new().name("quic".to_owned()).spawn(drive)?;
    Ok(started.insert(handle).clone())
}

/// A UDP socket at `address`; has to be called inside of the runtime.
fn endpoint(address: SocketAddr, server: Option<ServerConfig>) -> io::Result<Endpoint> {
    let socket = UdpSocket::bind(address)?;
    SockRef::from(&socket).set_recv_buffer_size(SOCKET_BUFFER_BYTES)?;
    Endpoint::new(EndpointConfig::default(), server, socket, Arc::new(TokioRuntime))
}

/// For a side whose peer may open so many streams.
fn transport_config(streams: u8) -> Arc<TransportConfig> {
    let mut config = TransportConfig::default();
    config
        .max_concurrent_bidi_streams(streams.into())
        .max_concurrent_uni_streams(0_u8.into())
        .datagram_receive_buffer_size(None)
        .stream_receive_window(BUFFER_BYTES_MAX.into())
        .max_idle_timeout(Some(VarInt::from_u32(IDLE_MS_MAX).into()))
        .keep_alive_interval(Some(KEEPALIVE))
        .initial_rtt(INITIAL_ROUND_TRIP)
        .congestion_controller_factory(Arc::new(congestion::Factory));
    Arc::new(config)
}

/// What the end of a connection means while its lane is being opened.
fn opening_error(error: ConnectionError) -> LinkError {
    // TLS alerts have the codes from 0x100 to 0x1ff (RFC 9001, section 4.8).
    let is_alert = |code| u64::from(code) >> 8 == 1;
    match &error {
        ConnectionError::TransportError(ours) if is_alert(ours.code) => {
            LinkError::Refused(error.to_string())
        }
        ConnectionError::ConnectionClosed(theirs) if is_alert(theirs.error_code) => {
            LinkError::Refused(error.to_string())
        }
        ConnectionError::TimedOut => LinkError::Deadline,
        _ => LinkError::Unreachable(error.into()),
    }
}
