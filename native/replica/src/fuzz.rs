//! The harnesses of native/fuzz for this crate's private parsers. The program does not use them.
//!
//! They encrypt their input with the right key, as a compromised host could. Each returns `Some`
//! for valid input.

use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::LazyLock;
use std::thread;

use novacron_disk::protocol::{
    COMMAND_BLOCK_STATUS, COMMAND_READ, OPTION_GO, OPTION_MAGIC, OPTION_SET_META_CONTEXT,
    OPTION_STRUCTURED_REPLY, REQUEST_MAGIC,
};

use crate::branch::followed_point;
use crate::format::Format;
use crate::format::fuzz::{BLOCK_DATA, new_repository};
pub use crate::format::fuzz::{key_ring, key_ring_seeds, object, object_seeds, part, part_seeds};
use crate::index::fuzz::Point;
pub use crate::index::fuzz::{index, index_seeds};
use crate::log::{Log, Route, merged_name};
use crate::nbd_server::Server;
use crate::pins::pin_of;
use crate::store::Listed;
pub use crate::store::fuzz::{answer, answer_seeds};

/// A byte whose meaning is the harness's, and the content.
pub type Message<'a> = (u8, &'a [u8]);
/// The messages of a valid input.
pub type Seed = Vec<(u8, Vec<u8>)>;

/// Messages: the names in a listing. Valid where the log's last object has a chain.
pub fn names(messages: &[Message]) -> Option<()> {
    let mut log = Log::default();
    for &(time, name) in messages {
        let name = String::from_utf8_lossy(name).into_owned();
        let object = Listed { path: name.clone(), name, bytes: 1, stored_at_ms: time.into() };
        std::hint::black_box((pin_of(&object), followed_point(&object.name)));
        log.add(object);
    }
    let last = log.last()?;
    std::hint::black_box((merged_name(last, None, Format::V2), log.gap_below(last.sequence)));
    let [lasting, shortest, original] = [Route::Lasting, Route::Shortest, Route::Original]
        .map(|route| !log.route(0, last.sequence, route).is_empty());
    assert!(shortest == lasting && original == lasting, "the routes reach other points");
    lasting.then_some(())
}

pub fn names_seeds() -> Vec<Seed> {
    let names = "0000000000000001 2-full-5 3-2-6-1 4 5 5-3-shortcut main.4.60000.drill point-4-ab";
    vec![names.split(' ').map(|name| (1, name.into())).collect()]
}

static SERVER: LazyLock<Server> = LazyLock::new(|| {
    let point = Point::valid(Format::V2);
    Server::new(point.open(new_repository(Format::V2)).expect("a valid point"))
});

/// Messages: what a client sends. Valid where the replies hold data of the disk.
pub fn nbd(messages: &[Message]) -> Option<()> {
    let (mut client, socket) = UnixStream::pair().expect("a pair");
    let sent: Vec<_> = messages.iter().map(|(_, bytes)| *bytes).collect();
    client.write_all(&sent.concat()).and_then(|()| client.shutdown(Shutdown::Write)).ok()?;
    let (server, mut replies) = (thread::spawn(move || SERVER.converse(&socket)), Vec::new());
    // The server may hang up at any byte; it has to in the end.
    let _ = (&client).take(4096).read_to_end(&mut replies);
    let _ = io::copy(&mut client, &mut io::sink());
    server.join().expect("no panic").ok()?;
    replies.windows(64).any(|bytes| BLOCK_DATA.starts_with(bytes)).then_some(())
}

pub fn nbd_seeds() -> Vec<Seed> {
    let option = |number: u32, data: &[u8]| {
        let numbers = [number, data.len() as u32].map(u32::to_be_bytes).concat();
        [&OPTION_MAGIC.to_be_bytes(), &*numbers, data].concat()
    };
    let request =
        |kind: u16| [REQUEST_MAGIC, kind.into(), 0, 1, 0, 9, 64].map(u32::to_be_bytes).concat();
    let sent = [
        vec![0, 0, 0, 3],
        option(OPTION_STRUCTURED_REPLY, b""),
        option(OPTION_SET_META_CONTEXT, b"\0\0\0\x04root\0\0\0\x01\0\0\0\x0fbase:allocation"),
        option(OPTION_GO, b"\0\0\0\x04root\0\0"),
        request(COMMAND_BLOCK_STATUS),
        request(COMMAND_READ),
    ];
    vec![sent.map(|bytes| (0, bytes)).into()]
}

#[cfg(test)]
mod tests {
    #[test]
    fn two_names_of_one_number_do_not_hide_a_gap_below_a_shortcut() {
        let names = ["1", "3", "03", "3-1-shortcut"].map(|name| (0, name.as_bytes()));
        assert_eq!(super::names(&names), None);
    }

    #[test]
    fn a_log_ignores_names_with_numbers_out_of_range() {
        for name in ["0-full-shortcut", "2-1-5-4294967295", "18446744073709551615"] {
            assert_eq!(super::names(&[(0, b"1"), (0, name.as_bytes())]), Some(()), "{name}");
        }
    }
}
