//! QUIC client: connects, sends the hello and waits for its acceptance.

use super::{PROTOCOL, endpoint, opening_error, runtime, stream, transport_config};
use crate::tls::{Credentials, HELLO_TAKEN};
use crate::{HELLO_BYTES_MAX, Lane, Link, LinkError, PeerIdentity};
use quinn::crypto::rustls::QuicClientConfig;
use quinn::{ClientConfig, Connection};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

/// Opens lanes to one peer's listener over QUIC.
#[derive(Clone, Debug)]
pub struct Connector {
    address: SocketAddr,
    config: ClientConfig,
}

impl Connector {
    /// Lanes to `address`, whose holder must show the certificate of `expected`.
    pub fn new(
        address: SocketAddr,
        credentials: &Credentials,
        expected: &PeerIdentity,
    ) -> Result<Self, LinkError> {
        let tls = credentials.hybrid_only().client_config(expected.clone())?;
        let mut tls = Arc::unwrap_or_clone(tls);
        tls.alpn_protocols = vec![PROTOCOL.to_vec()];
        let crypto =
            QuicClientConfig::try_from(tls).map_err(|e| LinkError::Credentials(e.to_string()))?;
        let mut config = ClientConfig::new(Arc::new(crypto));
        config.transport_config(transport_config(0));
        Ok(Self { address, config })
    }

    async fn connect(&self, hello: &[u8]) -> Result<Lane, LinkError> {
        // Bound to no address: each packet leaves with the one that the host has then.
        let any: IpAddr = match self.address {
            SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        let endpoint = endpoint((any, 0).into(), None).map_err(LinkError::Unreachable)?;
        // The name is never sent: the verifier looks at the SAN URI instead.
        let connecting = endpoint
            .connect_with(self.config.clone(), self.address, &self.address.ip().to_string())
            .map_err(|cause| LinkError::Unreachable(io::Error::other(cause)))?;
        let connection = connecting.await.map_err(opening_error)?;
        greet(&connection, hello).await.map_err(|cause| {
            connection.close_reason().map_or(LinkError::Unreachable(cause), opening_error)
        })
    }
}

/// Says hello and waits until the peer has taken it.
async fn greet(connection: &Connection, hello: &[u8]) -> io::Result<Lane> {
    let (mut send, mut receive) = connection.open_bi().await?;
    send.write_all(&[&(hello.len() as u16).to_be_bytes(), hello].concat()).await?;
    let mut answer = [0];
    if receive.read(&mut answer).await? != Some(1) || answer != [HELLO_TAKEN] {
        return Err(io::Error::other("the peer did not accept the hello"));
    }
    Ok(stream::lane(connection.clone(), send, receive))
}

impl Link for Connector {
    fn open(&self, hello: &[u8], timeout: Duration) -> Result<Lane, LinkError> {
        if hello.len() > HELLO_BYTES_MAX {
            return Err(LinkError::HelloTooLong(hello.len()));
        }
        let opening = async { tokio::time::timeout(timeout, self.connect(hello)).await };
        let opened = runtime().map_err(LinkError::Unreachable)?.block_on(opening);
        opened.unwrap_or(Err(LinkError::Deadline))
    }
}
