//! The protocols of text lines: a volume gate's, a guard's, and the names in certificates.

use novacron_transport::PeerIdentity;
use novacron_volume::permit::Permit;
use novacron_volume::protocol::{Answer, Request};

fn seeds_of(lines: &[&str]) -> Vec<Vec<u8>> {
    lines.iter().map(|line| line.as_bytes().to_vec()).collect()
}

/// A hello with the statement of its permit, or the gate's answer.
pub(crate) fn volume(input: &[u8]) -> Option<()> {
    let Some((request, permit)) = Request::decode_with_permit(input) else {
        return Answer::decode(&String::from_utf8_lossy(input)).map(drop);
    };
    assert_eq!(Request::decode(&request.encode()), Some(request));
    permit.map_or(Some(()), |statement| Permit::parse(statement).map(drop))
}

pub(crate) fn volume_seeds() -> Vec<Vec<u8>> {
    seeds_of(&[
        "novacron-volume/1 look db data 0",
        "novacron-volume/1 raise db data 7\nnovacron-volume-permit/1 db 7 1 h1 - s/data,s/log",
        "refused 8 the gate is higher",
    ])
}

pub(crate) fn guard(input: &[u8]) -> Option<()> {
    novacron_guard::protocol::parse(input).ok().map(drop)
}

pub(crate) fn guard_seeds() -> Vec<Vec<u8>> {
    seeds_of(&[
        r#"{"version":1,"renew":{"ttlMs":12000,"sentAtBoottimeMs":5}}"#,
        r#"{"version":1,"stop-vmm":{"signal":"kill"}}"#,
    ])
}

pub(crate) fn identity(input: &[u8]) -> Option<()> {
    let uri = std::str::from_utf8(input).ok()?;
    assert_eq!(uri.parse::<PeerIdentity>().ok()?.to_string(), uri);
    Some(())
}

pub(crate) fn identity_seeds() -> Vec<Vec<u8>> {
    seeds_of(&["novacron://host/h1"])
}
