//! The stream of a QUIC lane after a real handshake. Packets are parsed by quinn alone.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, LazyLock};

use novacron_transport::tls::{Acceptor, AcceptorOptions};
use quinn::crypto::rustls::QuicClientConfig;
use quinn::{ClientConfig, Endpoint};
use tokio::runtime::{Builder, Runtime};

use crate::tls::{DELIVERED, ends};

static ENDS: LazyLock<(Arc<Acceptor>, Endpoint, Runtime)> = LazyLock::new(|| {
    let (acceptor, mut tls) = ends(&AcceptorOptions { quic: true, ..AcceptorOptions::default() });
    tls.alpn_protocols = vec![b"novacron-quic/1".to_vec()];
    let tls = QuicClientConfig::try_from(tls).expect("TLS 1.3");
    let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
    let client = runtime.block_on(async { Endpoint::client(([127, 0, 0, 1], 0).into()) });
    let mut client = client.expect("a socket");
    client.set_default_client_config(ClientConfig::new(Arc::new(tls)));
    (acceptor, client, runtime)
});

/// The hello and the pieces, each after its length.
pub(crate) fn lane(input: &[u8]) -> Option<()> {
    let ((acceptor, client, runtime), before) = (&*ENDS, DELIVERED.load(SeqCst));
    runtime.block_on(async {
        let connection = client.connect(acceptor.address(), "fuzz").ok()?.await.ok()?;
        let (mut send, mut receive) = connection.open_bi().await.ok()?;
        // The listener may hang up at any byte; it has to in the end.
        let _ = send.write_all(input).await;
        let _ = send.finish();
        let _ = receive.read_to_end(64).await;
        (DELIVERED.load(SeqCst) > before).then_some(())
    })
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let piece = |text: &str| [&(text.len() as u16).to_be_bytes(), text.as_bytes()].concat();
    ["odd", "even"].map(|hello| [hello, "more than seven", "a", ""].map(piece).concat()).into()
}
