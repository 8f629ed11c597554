//! Lanes over several connections: what goes beyond the promises of every link.

mod support;

use novacron_core::path_mode::{PathMode, Rules};
use novacron_transport::tls::{Acceptor, AcceptorOptions, Connector, SocketOptions};
use novacron_transport::{Lane, LaneError, Link, Listener, PeerIdentity};
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::{Duration, Instant};
use support::{Authority, Bytes, TIMEOUT, Wanted, seed};

const CONNECTIONS: usize = 4;

/// Carries one direction of a connection.
type Carry = fn(TcpStream, TcpStream) -> io::Result<()>;

fn carry_at_once(mut from: TcpStream, mut to: TcpStream) -> io::Result<()> {
    let _ = io::copy(&mut from, &mut to);
    to.shutdown(Shutdown::Both)
}

/// Delays `close_notify`, as the loss of its packet would. No other record has its length.
fn carry_with_late_close(mut from: TcpStream, mut to: TcpStream) -> io::Result<()> {
    const CLOSE_NOTIFY_BYTES: u16 = 19;
    let mut head = [0; 5];
    while from.read_exact(&mut head).is_ok() {
        let length = u16::from_be_bytes([head[3], head[4]]);
        if length == CLOSE_NOTIFY_BYTES {
            thread::sleep(Duration::from_millis(100));
        }
        let mut record = head.to_vec();
        record.resize(head.len() + usize::from(length), 0);
        if from.read_exact(&mut record[head.len()..]).is_err() {
            break;
        }
        to.write_all(&record)?;
    }
    to.shutdown(Shutdown::Write)
}

/// Carries connections to `to`; gives a hand on each, in their order.
fn way_to(to: SocketAddr, carry: Carry) -> (SocketAddr, Receiver<TcpStream>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let (address, (sender, receiver)) = (listener.local_addr().expect("its address"), channel());
    thread::spawn(move || {
        for near in listener.incoming() {
            let (near, far) = (near.expect("taken"), TcpStream::connect(to).expect("up"));
            let copy = |stream: &TcpStream| stream.try_clone().expect("a copy");
            for (from, to) in [(copy(&near), copy(&far)), (copy(&far), copy(&near))] {
                thread::spawn(move || carry(from, to));
            }
            if sender.send(near).is_err() {
                return;
            }
        }
    });
    (address, receiver)
}

/// A lane over connections that can be broken one by one.
fn breakable() -> (Lane, Lane, Vec<TcpStream>, Acceptor) {
    carried_by(carry_at_once)
}

fn carried_by(carry: Carry) -> (Lane, Lane, Vec<TcpStream>, Acceptor) {
    let authority = Authority::new();
    let target = authority.credentials(&Wanted::host("host-b").p256());
    let any = "127.0.0.1:0".parse().expect("an address");
    let acceptor = Acceptor::bind(any, &target, AcceptorOptions::default()).expect("a listener");
    let (address, hands) = way_to(acceptor.address(), carry);
    let options = SocketOptions { connections: Some(CONNECTIONS), ..SocketOptions::default() };
    let source = authority.credentials(&Wanted::host("host-a"));
    let expected = PeerIdentity::host("host-b").expect("a name");
    let connector = Connector::new(address, &source, &expected, options).expect("a connector");
    let near = connector.open(b"hello", TIMEOUT).expect("a lane");
    let far = acceptor.accept(TIMEOUT).expect("a lane");
    assert_eq!(far.hello, b"hello");
    assert_eq!(near.control.connections(), CONNECTIONS);
    (near, far.lane, hands.iter().take(CONNECTIONS).collect(), acceptor)
}

#[test]
fn what_is_known_of_its_path_is_of_all_connections() {
    const SENT_BYTES: usize = 64 << 20;
    let (near, far, _hands, _acceptor) = breakable();
    let (mut writer, mut reader) = (near.writer, far.reader);
    let path = || near.control.path().expect("it is open");
    assert!(path().round_trip > Duration::ZERO && !path().is_behind, "{:?}", path());
    thread::scope(|scope| {
        scope.spawn(move || {
            writer.write_all(&vec![7; SENT_BYTES]).expect("written");
            writer.flush().expect("flushed");
            writer
        });
        let began = Instant::now();
        while !path().is_behind {
            assert!(began.elapsed() < TIMEOUT, "nobody reads, and nothing waits: {:?}", path());
            thread::sleep(Duration::from_millis(5));
        }
        reader.read_exact(&mut vec![0; SENT_BYTES]).expect("read");
    });
}

#[test]
fn bytes_keep_their_order_while_a_lane_widens_and_narrows() {
    let mut random = Bytes(seed());
    for last_width in [1, CONNECTIONS] {
        let (mut sent, mut dice) = (vec![0; 16 << 20], [0; 1024]);
        random.fill(&mut sent);
        random.fill(&mut dice);
        // From nothing to four blocks, small ones as often as large ones.
        let lengths = || dice.iter().cycle().map(|&one| usize::from(one) << (one % 2 * 10));
        let (mut near, mut far, _hands, _acceptor) = breakable();
        let mut write = |width, bytes: &[u8]| {
            near.control.follow(Rules { connections_max: width, ..PathMode::Datacenter.rules() });
            assert_eq!(near.control.connections(), width);
            near.writer.write_all(bytes).expect("written");
        };
        let lengths_read: Vec<_> = lengths().take(999).collect();
        let reading = thread::spawn(move || {
            let (mut received, mut piece) = (Vec::new(), vec![0; 1 << 18]);
            for &length in lengths_read.iter().rev().cycle() {
                far.reader.set_deadline(Some(Instant::now() + TIMEOUT));
                match far.reader.read(&mut piece[..=length]).expect("read") {
                    0 => break,
                    count => received.extend_from_slice(&piece[..count]),
                }
            }
            (received, far)
        });
        let mut rest = &sent[..];
        for (length, &die) in lengths().zip(dice.iter().rev()) {
            let Some((piece, after)) = rest.split_at_checked(length) else { break };
            write([1, 1, 2, CONNECTIONS][usize::from(die % 4)], piece);
            rest = after;
        }
        write(last_width, rest);
        near.writer.finish().expect("finished");
        assert!(reading.join().expect("no panic").0 == sent, "other bytes have arrived");
    }
}

#[test]
fn one_broken_connection_ends_the_lane_at_both_sides_and_nothing_is_read_out_of_order() {
    for broken in 0..CONNECTIONS {
        let (near, far, hands, _acceptor) = breakable();
        let (mut writer, mut reader) = (near.writer, far.reader);
        let writing = thread::spawn(move || {
            let (mut bytes, mut piece) = (Bytes(9), vec![0; 1 << 18]);
            loop {
                bytes.fill(&mut piece);
                if let Err(error) = writer.write_all(&piece) {
                    return error;
                }
            }
        });
        let (mut bytes, mut expected, mut piece) = (Bytes(9), vec![0; 1 << 18], vec![0; 1 << 18]);
        let (mut count, mut cut_at) = (0, None);
        let error = loop {
            if let Err(error) = reader.read_exact(&mut piece) {
                break error;
            }
            bytes.fill(&mut expected);
            assert!(piece == expected, "other bytes after {count} pieces");
            count += 1;
            if count == 40 {
                hands[broken].shutdown(Shutdown::Both).expect("it was open");
                cut_at = Some(Instant::now());
            }
        };
        assert!(matches!(error, LaneError::Truncated | LaneError::Io(_)), "{error:?}");
        let took = cut_at.expect("it was cut").elapsed();
        assert!(took < Duration::from_secs(3), "{took:?}");
        drop(reader);
        let error = writing.join().expect("no panic");
        assert!(!matches!(error, LaneError::Deadline), "{error:?}");
        let mut back = near.reader;
        back.set_deadline(Some(Instant::now() + Duration::from_secs(3)));
        let heard = back.read(&mut [0; 8]);
        assert!(matches!(heard, Err(LaneError::Truncated | LaneError::Io(_))), "{heard:?}");
    }
}

#[test]
fn an_answer_arrives_whole_although_the_close_of_the_question_is_late() {
    const PIECE_BYTES: usize = 1 << 18;
    const PIECES: usize = 200;
    let (mut near, far, _hands, _acceptor) = carried_by(carry_with_late_close);
    near.writer.write_all(b"question").expect("written");
    near.writer.finish().expect("finished");
    let answering = thread::spawn(move || {
        let Lane { mut reader, mut writer, .. } = far;
        reader.read_exact(&mut [0; 8]).expect("the question");
        // A deadline in the wait for the close must not lose the end.
        let end = loop {
            reader.set_deadline(Some(Instant::now() + Duration::from_millis(10)));
            match reader.read(&mut [0; 8]) {
                Err(LaneError::Deadline) => {}
                other => break other,
            }
        };
        assert_eq!(end.expect("the end"), 0);
        drop(reader);
        writer.write_all(&vec![7; PIECES * PIECE_BYTES]).expect("written");
        writer.finish().expect("finished");
    });
    let mut piece = vec![0; PIECE_BYTES];
    near.reader.set_deadline(Some(Instant::now() + 6 * TIMEOUT));
    for _ in 0..PIECES {
        near.reader.read_exact(&mut piece).expect("the answer");
        // A slow reader leaves the answer's tail in the peer's kernel, where a reset discards it.
        thread::sleep(Duration::from_millis(2));
    }
    assert_eq!(near.reader.read(&mut piece).expect("the end"), 0);
    answering.join().expect("no panic");
}
