//! For `crate::fuzz`: objects, parts and the key ring.

use serde_json::{Value, json};

use super::keys::{Keys, RepositoryKey, expand};
use super::object::{Body, seal_object, section_bytes_max};
use super::part::{DIGEST_SECTION, Location, Part, TABLE_SECTION};
use super::{BLOCK_BYTES, Format, Head, corrupt, encode, keyring};
use crate::blocks::{Blocks, ReadMode, verify_part};
use crate::error::Result;
use crate::fuzz::{Message, Seed};
use crate::index::layer::Layer;
use crate::repository::Repository;
use crate::store::fuzz::{in_memory, replace_with_empty};

pub(crate) const FORMATS: [Format; 2] = [Format::V1, Format::V2];
pub(crate) const LOG_PATH: &str = "vms/db/branches/main/log/0000000000000001";
pub(crate) const BLOCK_DATA: &[u8] = &[7; BLOCK_BYTES];
const PART_SALT: u128 = 1;

fn key(digit: &str) -> RepositoryKey {
    RepositoryKey::parse(&digit.repeat(64)).expect("64 digits")
}

pub(crate) fn format_of(tag: u8) -> Format {
    if tag == Format::V1 as u8 { Format::V1 } else { Format::V2 }
}

pub(crate) fn new_repository(format: Format) -> &'static Repository {
    let keys = match format {
        Format::V1 => Keys::of_format_1(key("1")),
        Format::V2 => Keys::new(&[], key("1"), Format::V1),
    };
    Box::leak(Box::new(Repository::new(in_memory(&"1".repeat(64)), keys)))
}

/// Empties this thread's repository of that format.
pub(crate) fn empty_repository(format: Format) -> &'static Repository {
    thread_local!(static BOTH: [&'static Repository; 2] = FORMATS.map(new_repository));
    let repository = BOTH.with(|both| both[format as usize - 1]);
    replace_with_empty(&repository.store);
    repository
}

/// One message: 0 and a decrypted section, or else a stored object.
pub fn object(messages: &[Message]) -> Option<()> {
    let &(kind, bytes) = messages.first()?;
    if kind == 0 {
        return expand(LOG_PATH, bytes, section_bytes_max(bytes.len())).ok().map(drop);
    }
    let repository = empty_repository(Format::V2);
    repository.store.put(LOG_PATH, bytes.to_vec()).ok()?;
    Layer::open(repository, LOG_PATH).ok().map(drop)
}

pub fn object_seeds() -> Vec<Seed> {
    let cipher = empty_repository(Format::V2).keys.current_cipher(LOG_PATH, 0);
    let section = cipher.decrypt(0, "", &cipher.seal(0, "", BLOCK_DATA)).expect("its own");
    let objects = FORMATS.map(|format| {
        let object = empty_repository(format).sealed(LOG_PATH, &Head::default(), &Body::default());
        vec![(1, object.expect("a short head"))]
    });
    [&objects[..], &[vec![(0, section)]]].concat()
}

/// Messages: the marker, and the ring of the repository's newest key.
pub fn key_ring(messages: &[Message]) -> Option<()> {
    let Repository { store, keys, .. } = empty_repository(Format::V2);
    if let Some((_, ring)) = messages.get(1) {
        let ring: Value = serde_json::from_slice(ring).ok()?;
        let path = keyring::ring_path(&key("1"));
        let object = seal_object((keys, keys.current), &path, &ring, &Body::default()).ok()?;
        store.put(&path, object).ok()?;
    }
    let opened = keyring::open(store, &store.access(), messages.first()?.1).ok()?;
    keyring::has_other_key(store, &opened).and(opened.split()).ok().map(drop)
}

pub fn key_ring_seeds() -> Vec<Seed> {
    let ring = json!([key("2"), key("3")]).to_string().into_bytes();
    let seeds = FORMATS.map(|origin| {
        let rotated = vec![(0, keyring::marker(&key("2"), origin, Format::V2)), (0, ring.clone())];
        [vec![(0, keyring::marker(&key("1"), origin, origin))], rotated]
    });
    seeds.concat()
}

fn read_part(messages: &[Message]) -> Result<()> {
    let [(format, table), (block_count, digests), frames @ ..] = messages else {
        return Err(corrupt("the input"));
    };
    let repository = empty_repository(format_of(*format));
    let (cipher, mut bytes) = (repository.keys.current_cipher(LOG_PATH, PART_SALT), Vec::new());
    let mut add = |section, plain: &[u8]| {
        let start = bytes.len() as u64;
        bytes.extend(cipher.seal(section, "", plain));
        start
    };
    for (section, (block_count, rest)) in (0..).zip(frames) {
        add(section, &[&BLOCK_DATA.repeat(usize::from(block_count % 40)), *rest].concat());
    }
    let [digests_at, table_at] = match repository.format() {
        Format::V1 => [add(TABLE_SECTION, &[*digests, *table].concat()); 2],
        Format::V2 => [add(DIGEST_SECTION, digests), add(TABLE_SECTION, table)],
    };
    let part = Part {
        salt: PART_SALT,
        key_id: repository.keys.current,
        location: Location::File(LOG_PATH.into()),
        block_count: u32::from(*block_count).max(1),
        digests_at,
        table_at,
        bytes: bytes.len() as u64,
        is_scattered: false,
    };
    repository.store.put(&part.path(), bytes)?;
    let slots: Vec<_> = (0..part.block_count).map(|slot| Some((&part, slot))).collect();
    Blocks::new(repository).read(&slots, ReadMode::Verified).and(verify_part(repository, &part))
}

/// Messages: the format and the table; the block count and the digests; then for each frame a
/// number of whole blocks and any further bytes.
pub fn part(messages: &[Message]) -> Option<()> {
    read_part(messages).ok()
}

pub fn part_seeds() -> Vec<Seed> {
    let seeds = FORMATS.map(|format| {
        let keys = &empty_repository(format).keys;
        let cipher = keys.current_cipher(LOG_PATH, PART_SALT);
        let [full, last] = [16, 1].map(|count| cipher.seal(0, "", &BLOCK_DATA.repeat(count)).len());
        let table = match format {
            Format::V1 => [full, full + last].map(|end| (end as u32).to_be_bytes()).concat(),
            Format::V2 => encode(&vec![(16_u32, full), (1, last)]),
        };
        let digests = keys.digest(BLOCK_DATA).to_be_bytes().repeat(17);
        vec![(format as u8, table), (17, digests), (16, Vec::new()), (1, Vec::new())]
    });
    seeds.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::{DAMAGED, INVALID};

    #[test]
    fn a_section_that_claims_an_exbibyte_is_refused_before_any_allocation() {
        let frame = [&b"\x28\xb5\x2f\xfd\xc0\0"[..], &(1_u64 << 60).to_le_bytes()].concat();
        let error = expand("a", &frame, section_bytes_max(frame.len())).expect_err("a bomb");
        assert!(error.detail.ends_with("the limit is 16777216"), "{error:?}");
    }

    #[test]
    fn an_object_that_could_not_be_read_is_not_written() {
        let (repository, long) = (empty_repository(Format::V2), "a".repeat(17 << 20));
        let body = Body { index: long.clone().into(), ..Body::default() };
        for (head, body) in [(&*long, Body::default()), ("", body)] {
            let error = repository.sealed(LOG_PATH, &head, &body).err();
            assert_eq!(error.map(|error| error.code), Some(INVALID));
        }
    }

    #[test]
    fn a_ring_has_500_keys_at_most() {
        let marker = keyring::marker(&key("2"), Format::V2, Format::V2);
        let open = |earlier| {
            key_ring(&[(0, &marker), (0, json!(vec![key("2"); earlier]).to_string().as_bytes())])
        };
        assert_eq!([499, 500].map(open), [Some(()), None]);
    }

    #[test]
    fn a_part_whose_sections_disagree_is_damaged() {
        let overflowing = encode(&vec![(u32::MAX, u32::MAX); 2]);
        for seed in part_seeds() {
            let valid: Vec<_> = seed.iter().map(|(tag, bytes)| (*tag, &bytes[..])).collect();
            read_part(&valid).expect("a valid part");
            let (format, digests) = (valid[0].0, valid[1].1);
            let changes: [(usize, Message); 6] = [
                (0, (format, &[0])),
                (0, (format, &overflowing)),
                (1, (17, &digests[..9])),
                (1, (200, digests)),
                (2, (15, &[])),
                (2, (39, &[])),
            ];
            for (at, message) in changes {
                let mut changed = valid.clone();
                changed[at] = message;
                assert_eq!(read_part(&changed).expect_err("a lie").code, DAMAGED);
            }
        }
    }
}
