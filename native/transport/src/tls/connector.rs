//! TLS client: connects, performs the handshake, sends the hello and waits for its acceptance.

use super::bundle::{self, Framing, Spread};
use super::{BUNDLE_PROTOCOL, ELASTIC_PROTOCOL, HELLO_TAKEN, congestion};
use super::credentials::Credentials;
use super::handshake::{Handshake, Progress};
use super::socket::{Socket, SocketOptions, connect};
use super::stream::TlsStream;
use crate::lane::{ReadHalf, WriteHalf};
use crate::{HELLO_BYTES_MAX, Lane, LaneError, Link, LinkError, PathKind, PeerIdentity};
use rustls::ClientConfig;
use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::ServerName;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Opens lanes to one peer's listener.
#[derive(Clone, Debug)]
pub struct Connector {
    address: SocketAddr,
    config: Arc<ClientConfig>,
    /// For a lane that begins with one connection, and may take more.
    elastic: Arc<ClientConfig>,
    /// For connections that share a lane.
    bundled: Arc<ClientConfig>,
    options: SocketOptions,
    spread: Arc<Spread>,
}

impl Connector {
    /// Lanes to `address`, whose holder must show the certificate of `expected`.
    pub fn new(
        address: SocketAddr,
        credentials: &Credentials,
        expected: &PeerIdentity,
        options: SocketOptions,
    ) -> Result<Self, LinkError> {
        let config = credentials.client_config(expected.clone())?;
        let offering = |protocols: &[&[u8]]| {
            let mut config = ClientConfig::clone(&config);
            config.alpn_protocols.splice(..0, protocols.iter().map(|name| name.to_vec()));
            Arc::new(config)
        };
        let elastic = offering(&[ELASTIC_PROTOCOL]);
        let bundled = offering(&[ELASTIC_PROTOCOL, BUNDLE_PROTOCOL]);
        Ok(Self { address, config, elastic, bundled, options, spread: Arc::default() })
    }

    pub(super) fn spread(&self) -> &Arc<Spread> {
        &self.spread
    }

    /// How many a lane is to have from the beginning.
    pub(super) fn fixed_connections(&self) -> Option<usize> {
        self.options.connections
    }

    /// Whether a congestion control was asked for.
    pub(super) fn has_fixed_control(&self) -> bool {
        self.options.congestion_control.is_some()
    }

    pub(super) fn random<const BYTES: usize>(&self) -> Result<[u8; BYTES], LinkError> {
        let mut bytes = [0; BYTES];
        let filled = self.config.crypto_provider().secure_random.fill(&mut bytes);
        let failed = |_| LinkError::Credentials("the system gives no random bytes".to_owned());
        filled.map(|()| bytes).map_err(failed)
    }

    /// Opens a further connection of a lane whose peer announced bundles on the first one.
    pub(super) fn connect_bundled(&self, deadline: Instant) -> Result<TlsStream, LinkError> {
        let handshake = self.shake_hands(deadline, |_| Arc::clone(&self.bundled))?;
        if !handshake.is_bundled() {
            return Err(LinkError::Refused("the peer no longer supports bundles".to_owned()));
        }
        TlsStream::new(handshake.establish()?).map_err(LinkError::from_lane)
    }

    fn shake_hands(
        &self,
        deadline: Instant,
        config_for: impl FnOnce(&TcpStream) -> Arc<ClientConfig>,
    ) -> Result<Handshake, LinkError> {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(LinkError::Deadline);
        }
        let stream = connect(self.address, &self.options, left).map_err(|cause| {
            if cause.kind() == std::io::ErrorKind::TimedOut {
                LinkError::Deadline
            } else {
                LinkError::Unreachable(cause)
            }
        })?;
        let config = config_for(&stream);
        let socket = Socket::new(stream).map_err(LinkError::Unreachable)?;
        // Never sent: there is no SNI, and the verifier looks at the SAN URI instead.
        let name = ServerName::IpAddress(self.address.ip().into());
        let connection = UnbufferedClientConnection::new(config, name)
            .map_err(|e| LinkError::Credentials(e.to_string()))?;
        let mut handshake = Handshake::client(socket, connection);
        loop {
            let events = match handshake.advance()? {
                Progress::Done => return Ok(handshake),
                Progress::AwaitsInput => libc::POLLIN,
                Progress::AwaitsRoom => libc::POLLOUT,
            };
            handshake.socket.wait(events, Some(deadline)).map_err(LinkError::from_lane)?;
        }
    }

    /// As [`Link::open`], and names the key agreement that was used.
    pub fn open_named(&self, hello: &[u8], timeout: Duration) -> Result<(Lane, String), LinkError> {
        if hello.len() > HELLO_BYTES_MAX {
            return Err(LinkError::HelloTooLong(hello.len()));
        }
        let deadline = Instant::now() + timeout;
        let mut framing = Framing::OnDemand;
        let handshake = self.shake_hands(deadline, |stream| {
            Arc::clone(match self.options.connections {
                Some(0 | 1) => &self.config,
                Some(_) => &self.bundled,
                None if congestion::path_kind(stream) == PathKind::LongWithoutBbr => {
                    framing = Framing::Always;
                    &self.bundled
                }
                None => &self.elastic,
            })
        })?;
        if !handshake.speaks(ELASTIC_PROTOCOL) {
            framing = Framing::Always;
        }
        let (key_agreement, is_bundled) = (handshake.key_agreement(), handshake.is_bundled());
        let mut stream = TlsStream::new(handshake.establish()?).map_err(LinkError::from_lane)?;
        if is_bundled {
            return Ok((bundle::open(self, stream, framing, hello, deadline)?, key_agreement));
        }
        greet(&mut stream, hello, deadline).map_err(LinkError::from_lane)?;
        Ok((stream.into_lane(), key_agreement))
    }
}

/// Sends the hello and waits until the peer has accepted it.
pub(super) fn greet(
    stream: &mut TlsStream,
    hello: &[u8],
    deadline: Instant,
) -> Result<(), LaneError> {
    let TlsStream { reader, writer } = stream;
    writer.set_deadline(Some(deadline));
    reader.set_deadline(Some(deadline));
    writer.write_all(&(hello.len() as u16).to_be_bytes())?;
    writer.write_all(hello)?;
    writer.flush()?;
    let mut answer = [0];
    if reader.read(&mut answer)? != 1 || answer != [HELLO_TAKEN] {
        return Err(LaneError::Protocol("the peer did not accept the hello"));
    }
    writer.set_deadline(None);
    reader.set_deadline(None);
    Ok(())
}

impl Link for Connector {
    fn open(&self, hello: &[u8], timeout: Duration) -> Result<Lane, LinkError> {
        self.open_named(hello, timeout).map(|(lane, _)| lane)
    }
}
