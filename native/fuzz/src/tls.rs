//! A real listener, and a peer with a good certificate that seals whatever it likes: records, their
//! types and padding, key updates, the hello, and the blocks of a bundle.

use std::io::{self, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::thread;
use std::time::Duration;

use novacron_transport::Listener;
use novacron_transport::tls::{Acceptor, AcceptorOptions, Credentials};
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, SanType};
use ring::aead::{AES_128_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::PrivateKeyDer;
use rustls::{ClientConfig, ClientConnection, ConnectionTrafficSecrets, RootCertStore};

use crate::{input_of, messages};

const PROTOCOLS: [&[u8]; 3] = [b"novacron-lane/1", b"novacron-bundle/1", b"novacron-bundle/2"];
const SEALED: u8 = 0;
const TAG_BYTES: usize = 16;

/// Bytes that lanes of the listener have delivered.
pub(crate) static DELIVERED: AtomicU64 = AtomicU64::new(0);

static ENDS: LazyLock<(Arc<Acceptor>, ClientConfig)> =
    LazyLock::new(|| ends(&AcceptorOptions::default()));

/// A listener that reads its lanes, and a client. Both have the same certificate.
pub(crate) fn ends(options: &AcceptorOptions) -> (Arc<Acceptor>, ClientConfig) {
    let [ca_key, key] = [(); 2].map(|()| KeyPair::generate().expect("a key"));
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = authority.self_signed(&ca_key).expect("a CA");
    let mut host = CertificateParams::new(["fuzz".to_owned()]).expect("a name");
    host.subject_alt_names.push(SanType::URI("novacron://host/fuzz".try_into().expect("ASCII")));
    let own = host.signed_by(&key, &Issuer::new(authority, ca_key)).expect("a certificate");
    let pems = [ca.pem(), own.pem(), key.serialize_pem()].map(String::into_bytes);
    let credentials = Credentials::from_pem(&pems[0], &pems[1], &pems[2]).expect("they fit");
    let address = ([127, 0, 0, 1], 0).into();
    // The port that is free for TCP may be taken for UDP.
    let bind = |_| Acceptor::bind(address, &credentials, options.clone()).ok();
    let acceptor = Arc::new((0..8).find_map(bind).expect("a listener"));
    let listener = acceptor.clone();
    thread::spawn(move || read_lanes(&listener));

    let mut roots = RootCertStore::empty();
    roots.add(ca.der().clone()).expect("a root");
    let cipher_suites = vec![aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256];
    let provider = CryptoProvider { cipher_suites, ..aws_lc_rs::default_provider() };
    let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
    let mut config = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .expect("TLS 1.3")
        .with_root_certificates(roots)
        .with_client_auth_cert(vec![own.der().clone()], key)
        .expect("they fit");
    config.enable_secret_extraction = true;
    (acceptor, config)
}

fn read_lanes(listener: &Acceptor) {
    let mut buffer = vec![0; 32 << 10];
    loop {
        let Ok(mut incoming) = listener.accept(Duration::from_secs(1)) else { continue };
        // A record is opened in the reader's buffer only where it fits.
        let room = if incoming.hello.len() % 2 == 0 { buffer.len() } else { 7 };
        while let Ok(count @ 1..) = incoming.lane.reader.read(&mut buffer[..room]) {
            DELIVERED.fetch_add(count as u64, Ordering::SeqCst);
        }
    }
}

/// Whether a record holds a whole hello, which the listener answers or refuses at once.
fn is_hello(content: &[u8]) -> bool {
    let [high, low, hello @ .., 23] = content else { return false };
    hello.len() == usize::from(u16::from_be_bytes([*high, *low]))
}

/// The protocol, then messages: whether it is sealed, a record's content with its type behind.
pub(crate) fn lane(input: &[u8]) -> Option<()> {
    let (protocol, input) = input.split_first()?;
    let (mut config, before) = (ENDS.1.clone(), DELIVERED.load(Ordering::SeqCst));
    config.alpn_protocols = vec![PROTOCOLS[usize::from(*protocol) % PROTOCOLS.len()].to_vec()];
    let mut socket = TcpStream::connect(ENDS.0.address()).expect("the listener lives");
    socket.set_nodelay(true).ok()?;
    let mut client = ClientConnection::new(Arc::new(config), "fuzz".try_into().ok()?).ok()?;
    while client.is_handshaking() || client.wants_write() {
        client.complete_io(&mut socket).ok()?;
    }
    let (mut sequence, secrets) = client.dangerous_extract_secrets().expect("allowed").tx;
    let ConnectionTrafficSecrets::Aes128Gcm { key, iv } = secrets else { return None };
    let key = LessSafeKey::new(UnboundKey::new(&AES_128_GCM, key.as_ref()).ok()?);
    let mut wire = Vec::new();
    for (number, (kind, bytes)) in messages(input).enumerate() {
        let mut body = bytes.to_vec();
        if kind % 2 == SEALED {
            let [high, low] = ((body.len() + TAG_BYTES) as u16).to_be_bytes();
            let header = [23, 3, 3, high, low];
            let nonce = rustls::crypto::cipher::Nonce::new(&iv, sequence).0;
            let nonce = Nonce::assume_unique_for_key(nonce);
            key.seal_in_place_append_tag(nonce, Aad::from(header), &mut body).ok()?;
            wire.extend(header);
            sequence += 1;
        }
        wire.extend(body);
        // What arrives together with the handshake is opened by rustls, not by our code.
        if number == 0 && kind % 2 == SEALED && is_hello(bytes) {
            socket.write_all(&std::mem::take(&mut wire)).ok()?;
            socket.peek(&mut [0]).ok()?;
        }
    }
    // The listener may hang up at any byte; it has to in the end.
    let _ = socket.write_all(&wire).and_then(|()| socket.shutdown(Shutdown::Write));
    let _ = io::copy(&mut socket, &mut io::sink());
    (DELIVERED.load(Ordering::SeqCst) > before).then_some(())
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let data = |bytes: &[u8]| (SEALED, [bytes, &[23]].concat());
    let hello = |bytes: &[u8]| data(&[&(bytes.len() as u16).to_be_bytes(), bytes].concat());
    let block = |number: u64, bytes: &[u8]| {
        data(&[&number.to_le_bytes()[..], &(bytes.len() as u32).to_le_bytes(), bytes].concat())
    };
    let (goodbye, key_update) = ((SEALED, vec![1, 0, 21]), (SEALED, vec![24, 0, 0, 1, 1, 22]));
    let unframed = data(b"\x01\0\0\0\0\0\0\0\xff\xff\xff\xffc");
    let bundle = [hello(&[0; 20]), block(1, b"second"), block(0, b"first"), block(2, b"")];
    [
        (0, input_of([hello(b"odd"), data(b"more than seven"), goodbye])),
        (0, input_of([hello(b"even"), data(&vec![7; 16 << 10]), key_update, (1, vec![23, 3, 3])])),
        (1, input_of(bundle)),
        // Without blocks, an empty record as the mark, a block, and without blocks again.
        (2, input_of([hello(&[2; 20]), data(b"a"), data(b""), block(0, b"b"), unframed])),
    ]
    .map(|(protocol, input)| [vec![protocol], input].concat())
    .into()
}
