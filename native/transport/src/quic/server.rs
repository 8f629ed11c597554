//! QUIC server. Unauthenticated connections are bounded as over TCP: each has a deadline, and the
//! number of slots is fixed. A client gets a slot only after address validation.

use super::{PROTOCOL, endpoint, runtime, stream, transport_config};
use crate::tls::{
    AcceptorOptions, Credentials, HELLO_TAKEN, Lobby, identity_of, oldest_of_busiest,
};
use crate::{HELLO_BYTES_MAX, Incoming, LinkError};
use quinn::crypto::rustls::QuicServerConfig;
use quinn::{Endpoint, ServerConfig};
use rustls::pki_types::CertificateDer;
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::task::JoinHandle;

/// First packets that wait to be looked at, and what each may bring along meanwhile.
const WAITING_MAX: usize = 256;
const WAITING_BYTES_MAX: u64 = 16 * 1024;
/// Connections in any state. One that was sent away is remembered for some round trips, so the
/// places of strangers alone would not bound them.
const CONNECTIONS_MAX: usize = 2048;

/// Delivers QUIC lanes to an acceptor's queue.
#[derive(Debug)]
pub(crate) struct Server {
    endpoint: Endpoint,
    accepting: JoinHandle<()>,
}

impl Server {
    pub(crate) fn bind(
        address: SocketAddr,
        credentials: &Credentials,
        options: AcceptorOptions,
        lobby: Arc<Lobby>,
    ) -> Result<Self, LinkError> {
        let tls = credentials.hybrid_only().server_config(options.roles.clone())?;
        let mut tls = Arc::unwrap_or_clone(tls);
        tls.alpn_protocols = vec![PROTOCOL.to_vec()];
        let crypto =
            QuicServerConfig::try_from(tls).map_err(|e| LinkError::Credentials(e.to_string()))?;
        let mut config = ServerConfig::with_crypto(Arc::new(crypto));
        config
            .transport_config(transport_config(1))
            .max_incoming(WAITING_MAX)
            .incoming_buffer_size(WAITING_BYTES_MAX);
        let runtime = runtime().map_err(LinkError::Unreachable)?;
        let _inside = runtime.enter();
        let endpoint = endpoint(address, Some(config)).map_err(|cause| {
            let why = format!("UDP {address}: {cause}; free that port, or switch QUIC off");
            LinkError::Unreachable(io::Error::new(cause.kind(), why))
        })?;
        let accepting = runtime.spawn(accept(endpoint.clone(), options, lobby));
        Ok(Self { endpoint, accepting })
    }

    /// Stops accepting; open lanes stay open.
    pub(crate) fn close(&self) {
        self.accepting.abort();
        self.endpoint.set_server_config(None);
    }
}

async fn accept(endpoint: Endpoint, options: AcceptorOptions, lobby: Arc<Lobby>) {
    let mut strangers: Vec<(SocketAddr, JoinHandle<()>)> = Vec::new();
    while let Some(stranger) = endpoint.accept().await {
        let from = stranger.remote_address();
        if !stranger.remote_address_validated() {
            // Fails only for one that was asked before.
            let _ = stranger.retry();
            continue;
        }
        if endpoint.open_connections() >= CONNECTIONS_MAX {
            stranger.refuse();
            lobby.refuse(from, "too many connections at once".to_owned());
            continue;
        }
        strangers.retain(|(_, task)| !task.is_finished());
        if strangers.len() >= options.strangers_max
            && let Some(oldest) = oldest_of_busiest(strangers.iter().map(|(from, _)| from.ip()))
        {
            let (from, task) = strangers.remove(oldest);
            task.abort();
            lobby.refuse(from, "too many pending handshakes".to_owned());
        }
        let welcomed = tokio::time::timeout(options.handshake_timeout, welcome(stranger));
        let lobby = Arc::clone(&lobby);
        let task = tokio::spawn(async move {
            match welcomed.await {
                Ok(Ok(incoming)) => lobby.announce(from, incoming),
                Ok(Err(cause)) => lobby.refuse(from, cause.to_string()),
                Err(_) => lobby.refuse(from, "the handshake took too long".to_owned()),
            }
        });
        strangers.push((from, task));
    }
}

/// Handshake, hello and the answer to it.
async fn welcome(stranger: quinn::Incoming) -> Result<Incoming, Box<dyn Error + Send + Sync>> {
    let connection = stranger.await?;
    let chain: Option<Box<Vec<CertificateDer<'static>>>> =
        connection.peer_identity().and_then(|chain| chain.downcast().ok());
    let certificate = chain.as_ref().and_then(|chain| chain.first());
    let identity = identity_of(certificate.ok_or("the peer showed no certificate")?)?;
    let (mut send, mut receive) = connection.accept_bi().await?;
    let mut length = [0; 2];
    receive.read_exact(&mut length).await?;
    let length = usize::from(u16::from_be_bytes(length));
    if length > HELLO_BYTES_MAX {
        return Err(LinkError::HelloTooLong(length).into());
    }
    let mut hello = vec![0; length];
    receive.read_exact(&mut hello).await?;
    send.write_all(&[HELLO_TAKEN]).await?;
    Ok(Incoming { lane: stream::lane(connection, send, receive), identity, hello })
}
