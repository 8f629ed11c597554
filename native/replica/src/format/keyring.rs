//! Finds a repository's format and keys. The marker names the first key. `keys/CHECK` holds all
//! keys before the one with that check value, encrypted with it, and implies format 2.

use serde::{Deserialize, Serialize};

use super::Format;
use super::keys::{KeyId, Keys, RepositoryKey};
use super::object::{Body, Header, seal_object};
use crate::error::{Context, DAMAGED, Error, INVALID, KEY, REFUSED, Result, fail};
use crate::store::{Access, MARKER, Store};

const FOLDER: &str = "keys";
/// Their shares must fit one message of the ledger.
const KEY_COUNT_MAX: usize = 500;
const RING_BYTES_MAX: u64 = 128 << 10;

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct Marker {
    format: u32,
    #[serde(default)]
    key_check: String,
}

pub(crate) fn marker(first: &RepositoryKey, origin: Format, format: Format) -> Vec<u8> {
    let marker = Marker { format: format as u32, key_check: first.check(origin) };
    serde_json::to_vec(&marker).expect("plain data")
}

pub(super) fn ring_path(key: &RepositoryKey) -> String {
    format!("{FOLDER}/{}", key.check(Format::V2))
}

fn read_ring(store: &Store, key: RepositoryKey) -> Result<Option<Vec<RepositoryKey>>> {
    let path = ring_path(&key);
    let Some((bytes, _)) = store.get(&path, 0..RING_BYTES_MAX)? else { return Ok(None) };
    let header = Header::parse(&Keys::new(&[], key, Format::V2), &path, &bytes)?;
    let earlier: Vec<_> = header.document(&path, &bytes)?;
    if earlier.len() >= KEY_COUNT_MAX {
        return fail(DAMAGED, format!("{path} makes a ring of more than {KEY_COUNT_MAX} keys"));
    }
    Ok(Some(earlier))
}

/// Reads the ring back, because the operator may discard the earlier keys afterwards.
fn write_ring(store: &Store, earlier: &[RepositoryKey], key: RepositoryKey) -> Result<()> {
    let (path, keys) = (ring_path(&key), Keys::new(&[], key, Format::V2));
    store.create(&path, seal_object((&keys, key.id()), &path, &earlier, &Body::default())?)?;
    if read_ring(store, key)?.is_some_and(|stored| stored == earlier) {
        return Ok(());
    }
    fail(DAMAGED, format!("{path} does not hold the earlier keys"))
}

/// `None` if it is not a key of this repository.
fn open_with_key(store: &Store, marker: &Marker, key: RepositoryKey) -> Result<Option<Keys>> {
    let origin_by = |first: &RepositoryKey| {
        [Format::V1, Format::V2].into_iter().find(|&one| first.check(one) == marker.key_check)
    };
    let earlier = match (marker.format, origin_by(&key)) {
        (2, Some(_)) => Some(Vec::new()),
        _ => read_ring(store, key)?,
    };
    let Some(earlier) = earlier else {
        return Ok((origin_by(&key) == Some(Format::V1)).then(|| Keys::of_format_1(key)));
    };
    Ok(origin_by(earlier.first().unwrap_or(&key)).map(|origin| Keys::new(&earlier, key, origin)))
}

pub(crate) fn open(store: &Store, access: &Access, marker: &[u8]) -> Result<Keys> {
    let marker: Marker = serde_json::from_slice(marker).context(DAMAGED, MARKER)?;
    let (url, format) = (&access.url, marker.format);
    if !matches!(format, 1 | 2) {
        return fail(REFUSED, format!("{url} has format {format}; upgrade NovaCron to read it"));
    }
    let keys = match &access.host_keys {
        None => open_with_key(store, &marker, RepositoryKey::parse(&access.key)?)?,
        Some(host) if host.key_check != marker.key_check => None,
        Some(host) => Some(Keys::of_host(host, access.vm_shares.as_ref())?),
    };
    keys.ok_or_else(|| Error::new(KEY, format!("{url} was created with another key")))
}

/// Whether the repository has a key that `keys` lack. A key's id begins its check value.
pub(crate) fn has_other_key(store: &Store, keys: &Keys) -> Result<bool> {
    let rings = store.list(FOLDER, None)?;
    let mut ids = rings.iter().filter_map(|one| u32::from_str_radix(one.name.get(..8)?, 16).ok());
    Ok(ids.any(|id| !keys.knows(KeyId(id.max(1)))))
}

/// Adds a key that a rotation has made since `keys` were opened.
pub(crate) fn learn(store: &Store, keys: &Keys, access: &Access) -> Result<()> {
    if let Some(host) = &access.host_keys {
        return Keys::of_host(host, access.vm_shares.as_ref()).map(|later| keys.learn(&later));
    }
    let key = RepositoryKey::parse(&access.key)?;
    if !keys.knows(key.id())
        && let Some(earlier) = read_ring(store, key)?
    {
        keys.learn(&Keys::new(&earlier, key, Format::V2));
    }
    Ok(())
}

/// The new marker locks out release 0.2.0, whose maintenance would delete parts that only format 2
/// names. `keep_marker` is for a write-once store, which that release cannot maintain.
pub(crate) fn upgrade(store: &Store, keys: &Keys, keep_marker: bool) -> Result<()> {
    if keys.current.format() == Format::V2 {
        return Ok(());
    }
    let (ring, origin) = keys.ring()?;
    match store.replace(MARKER, marker(&ring[0], origin, Format::V2)) {
        Err(error) if error.code == REFUSED && keep_marker => write_ring(store, &[], ring[0]),
        outcome => outcome,
    }
}

pub(crate) fn rotate(store: &Store, keys: &Keys, new: RepositoryKey) -> Result<()> {
    if keys.current.format() == Format::V1 {
        return fail(INVALID, "format 1 has one key; run `novacron repository upgrade` first");
    }
    let (ring, _) = keys.ring()?;
    if ring.last() == Some(&new) {
        return Ok(());
    }
    if ring.iter().any(|key| key.id() == new.id()) {
        return fail(INVALID, "the repository has had this key before; use a new key file");
    }
    if ring.len() >= KEY_COUNT_MAX {
        return fail(INVALID, format!("a repository can have {KEY_COUNT_MAX} keys at most"));
    }
    // Two rotations from one key would leave no key that opens everything.
    let known: Vec<_> = ring.iter().chain([&new]).map(ring_path).collect();
    let refuse_fork = || match store.list(FOLDER, None)?.iter().find(|o| !known.contains(&o.path)) {
        None => Ok(()),
        Some(other) => fail(KEY, format!(
            "{} shows another rotation; add the repository again with its key file", other.path
        )),
    };
    refuse_fork()?;
    write_ring(store, ring, new)?;
    refuse_fork()
}
