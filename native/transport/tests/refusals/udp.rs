//! What only strangers and paths of QUIC can do: forge datagrams, change them, change addresses.

use crate::refusals;
use crate::support::{Bytes, TIMEOUT, open, quic_pair, seed};
use novacron_transport::tls::AcceptorOptions;
use novacron_transport::{Link, LinkError, Listener};
use quinn::crypto::rustls::QuicClientConfig;
use rustls::crypto::{CryptoProvider, SupportedKxGroup, aws_lc_rs};
use std::io::Read;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

fn socket(host: u8) -> UdpSocket {
    let socket = UdpSocket::bind(SocketAddr::from(([127, 0, 0, host], 0))).expect("a socket");
    socket.set_read_timeout(Some(TIMEOUT)).expect("a time-out");
    socket
}

/// Begins a handshake by hand, shows that it has its address if it `proves`, and then falls silent.
/// Answers how many bytes it sent first, and how many the answer to them had.
fn stranger(to: SocketAddr, group: &'static dyn SupportedKxGroup, proves: bool) -> (usize, usize) {
    let provider = CryptoProvider { kx_groups: vec![group], ..aws_lc_rs::default_provider() };
    let mut tls = rustls::ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .expect("TLS 1.3")
        .with_root_certificates(rustls::RootCertStore::empty())
        .with_no_client_auth();
    tls.alpn_protocols = vec![b"novacron-quic/1".to_vec()];
    let config = quinn::ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls).expect("QUIC")));
    let mut endpoint = quinn_proto::Endpoint::new(Arc::default(), None, false, None);
    let now = Instant::now();
    let (_, mut connection) = endpoint.connect(now, config, to, "host-b").expect("begun");
    let socket = socket(9);
    let send = |connection: &mut quinn_proto::Connection| {
        let (mut datagram, mut sent) = (Vec::new(), 0);
        while connection.poll_transmit(now, 1, &mut datagram).is_some() {
            sent += socket.send_to(&std::mem::take(&mut datagram), to).expect("sent");
        }
        sent
    };
    let sent = send(&mut connection);
    let mut answer = [0; 2048];
    let answered = socket.recv(&mut answer).expect("an answer");
    let event = endpoint.handle(now, to, None, None, answer[..answered].into(), &mut Vec::new());
    if proves && let Some(quinn_proto::DatagramEvent::ConnectionEvent(_, event)) = event {
        connection.handle_event(event);
        send(&mut connection);
    }
    (sent, answered)
}

#[test]
fn a_listener_on_any_port_avoids_ports_that_are_in_use_for_udp() {
    // One ephemeral port in a hundred, so about six listeners meet one.
    let _in_use: Vec<_> = (0..300).map(|_| socket(1)).collect();
    for _ in 0..600 {
        let (_, acceptor) = quic_pair(AcceptorOptions::default(), |address| address);
        assert!(UdpSocket::bind(acceptor.address()).is_err(), "the listener lacks its UDP port");
    }
}

#[test]
fn no_key_agreement_but_the_hybrid_one_is_taken() {
    let (_, acceptor) = quic_pair(AcceptorOptions::default(), |address| address);
    stranger(acceptor.address(), aws_lc_rs::kx_group::X25519, true);
    let noted = refusals(&acceptor);
    assert!(noted.contains("NoKxGroupsInCommon"), "{noted}");
}

#[test]
fn garbage_and_addresses_that_may_be_forged_get_no_place_and_few_bytes() {
    let seed = seed();
    println!("seed {seed}");
    let options = AcceptorOptions { strangers_max: 2, ..AcceptorOptions::default() };
    let (link, acceptor) = quic_pair(options, |address| address);
    let mut bytes = Bytes(seed);
    for round in 0..100 {
        let mut garbage = vec![0; 6 + bytes.below(1400)];
        bytes.fill(&mut garbage);
        if round % 2 == 0 {
            // The start of a real first packet.
            garbage[..6].copy_from_slice(&[0xc0, 0, 0, 0, 1, 8]);
        }
        socket(9).send_to(&garbage, acceptor.address()).expect("sent");
        let (sent, answered) =
            stranger(acceptor.address(), aws_lc_rs::kx_group::X25519MLKEM768, false);
        assert!(answered < sent / 10, "{answered} bytes for {sent}");
    }
    assert_eq!(open(&link, &acceptor, b"after them").1.hello, b"after them");
    assert_eq!(acceptor.refused_count(), 0, "none had a place to lose");
}

#[test]
fn silent_strangers_take_no_places_from_others() {
    let options = AcceptorOptions {
        handshake_timeout: Duration::from_secs(2),
        strangers_max: 4,
        ..AcceptorOptions::default()
    };
    let (link, acceptor) = quic_pair(options, |address| address);
    for _ in 0..12 {
        stranger(acceptor.address(), aws_lc_rs::kx_group::X25519MLKEM768, true);
    }
    open(&link, &acceptor, b"");
    let mut noted = String::new();
    while noted.matches("too ").count() < 12 {
        let more = refusals(&acceptor);
        assert!(!more.is_empty(), "some stay for ever: {noted}");
        noted += &more;
    }
    assert!(noted.contains("pending handshakes") && noted.contains("took too long"), "{noted}");
}

#[test]
fn a_closed_listener_takes_nobody() {
    let (link, acceptor) = quic_pair(AcceptorOptions::default(), |address| address);
    acceptor.close();
    let opened = link.open(b"", Duration::from_millis(300));
    assert!(matches!(opened, Err(LinkError::Deadline)), "{opened:?}");
}

/// A relay that changes a bit of every 20th datagram, and goes on from another address after 500.
fn rough_path(to: SocketAddr, mut bytes: Bytes) -> SocketAddr {
    let near = socket(1);
    let address = near.local_addr().expect("an address");
    thread::spawn(move || {
        let mut datagram = [0; 2048];
        let (_, client) = near.peek_from(&mut datagram).expect("a client");
        for (host, datagrams) in [(2, 500), (3, usize::MAX)] {
            let far = Arc::new(socket(host));
            let (alive, back) = (Arc::downgrade(&far), near.try_clone().expect("a handle"));
            thread::spawn(move || {
                while let Some(Ok(count)) = alive.upgrade().map(|far| far.recv(&mut datagram)) {
                    let _ = back.send_to(&datagram[..count], client);
                }
            });
            for number in 1..datagrams {
                let Ok(count) = near.recv(&mut datagram) else { return };
                datagram[bytes.below(count)] ^= u8::from(number % 20 == 0);
                let _ = far.send_to(&datagram[..count], to);
            }
        }
    });
    address
}

#[test]
fn a_lane_outlives_changed_datagrams_and_its_address() {
    let seed = seed();
    println!("seed {seed}");
    let (link, acceptor) = quic_pair(AcceptorOptions::default(), |to| rough_path(to, Bytes(seed)));
    let (mut lane, mut incoming) = open(&link, &acceptor, b"");
    let mut sent = vec![0; 3_000_000];
    Bytes(seed).fill(&mut sent);
    lane.writer.write_all(&sent).and_then(|()| lane.writer.finish()).expect("written");
    assert!(lane.control.path().expect("a path").packets_again > 0);
    // What was flushed arrives nevertheless.
    lane.control.shutdown();
    let mut received = Vec::new();
    incoming.lane.reader.read_to_end(&mut received).expect("read to the goodbye");
    assert!(received == sent, "bytes differ");
}
