//! An opened repository: its marker, and the reading of single objects.

use std::ops::Range;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::cache::Cache;
use crate::error::{DAMAGED, Error, INVALID, KEY, REFUSED, Result, fail};
use crate::format::keyring::has_other_key;
use crate::format::keys::{Keys, RepositoryKey};
use crate::format::object::{Body, Header, seal_object};
use crate::format::{Format, Head, corrupt, keyring};
use crate::index::layer::{Layer, PageCache};
use crate::store::{Access, Listed, MARKER, Store};
use crate::threads::{REQUESTS, parallel};

/// Holds the head, and the index too if that is short.
const FIRST_READ_BYTES: u64 = 4096;

pub(crate) struct Repository {
    pub(crate) store: Store,
    pub(crate) keys: Keys,
    pub(crate) pages: PageCache,
    pub(crate) scanned_bytes: AtomicU64,
    /// The first bytes of objects, by path.
    starts: OnceLock<Cache<String, (Vec<u8>, Listed)>>,
}

/// How much of an object is read.
#[derive(Clone, Copy)]
pub(crate) enum Sections {
    Head,
    HeadAndIndex,
}

/// Names become path segments.
pub(crate) fn checked(name: &str) -> Result<&str> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if (1..=80).contains(&name.len()) && name.chars().all(is_allowed) {
        return Ok(name);
    }
    fail(INVALID, format!("the name {name:?} is not 1 to 80 of a-z, 0-9 and '-'"))
}

impl Repository {
    /// With `create`, an empty store gets that format. Also tells whether that has happened.
    pub(crate) fn open(access: &Access, create: Option<Format>) -> Result<(Self, bool)> {
        let (key, url) = (RepositoryKey::parse(&access.key)?, &access.url);
        let store = Store::open(access, create.is_some())?;
        let mut marker = store.get(MARKER, 0..FIRST_READ_BYTES)?;
        let new_format = create.filter(|_| marker.is_none());
        if let Some(format) = new_format {
            if !store.folders("vms")?.is_empty() {
                return fail(DAMAGED, format!("{url} holds VMs, but {MARKER} is missing"));
            }
            store.probe()?;
            store.create(MARKER, keyring::marker(&key, format, format))?;
            marker = store.get(MARKER, 0..FIRST_READ_BYTES)?;
        }
        let Some((marker, _)) = marker else {
            return fail(REFUSED, format!("{url} holds no repository"));
        };
        let keys = keyring::open(&store, access, &marker)?;
        Ok((Self::new(store, keys), new_format.is_some()))
    }

    pub(crate) fn new(store: Store, keys: Keys) -> Self {
        let (pages, scanned_bytes, starts) = Default::default();
        Self { store, keys, pages, scanned_bytes, starts }
    }

    /// A reader may outlast a rotation, after which maintenance rewrites what it reads.
    pub(crate) fn learn_rotated_key(&self) -> Result<()> {
        keyring::learn(&self.store, &self.keys, &self.store.access())
    }

    /// Of what this process writes. It reads both.
    pub(crate) fn format(&self) -> Format {
        self.keys.current.format()
    }

    /// Refuses a store on which two writers could both take one sequence number.
    pub(crate) fn probe(&self) -> Result<()> {
        self.store.probe()
    }

    fn get(&self, path: &str, range: Range<u64>) -> Result<(Vec<u8>, Listed)> {
        let found = self.store.get(path, range)?;
        found.ok_or_else(|| Error::new(DAMAGED, format!("{path} is missing")))
    }

    /// For a process that reads heads first and indexes later. It then misses an object's deletion.
    pub(crate) fn cache_starts(&self) {
        self.starts.get_or_init(|| Cache::new(40 << 20));
    }

    fn start(&self, path: &str) -> Result<(Vec<u8>, Listed)> {
        let load = || self.get(path, 0..FIRST_READ_BYTES);
        let Some(starts) = self.starts.get() else { return load() };
        starts.get_or_load(&path.into(), FIRST_READ_BYTES as usize, load).map(Arc::unwrap_or_clone)
    }

    /// Exactly that range.
    pub(crate) fn read(&self, path: &str, range: Range<u64>) -> Result<Vec<u8>> {
        // No section is empty, and a store's refusal of such a range would look like an outage.
        if range.is_empty() {
            return Err(corrupt(path));
        }
        let (bytes, _) = self.get(path, range.clone())?;
        if bytes.len() as u64 == range.end - range.start { Ok(bytes) } else { Err(corrupt(path)) }
    }

    /// The object's header, and its bytes from the start.
    pub(crate) fn sections(&self, path: &str, sections: Sections) -> Result<(Header, Vec<u8>)> {
        self.keys.require_for(path)?;
        let (mut bytes, object) = self.start(path)?;
        let header = match Header::parse(&self.keys, path, &bytes) {
            Err(error) if error.code == KEY && !has_other_key(&self.store, &self.keys)? => {
                Err(corrupt(path))
            }
            outcome => outcome,
        }?;
        let end = object.bytes.min(match sections {
            Sections::Head => header.index_at,
            Sections::HeadAndIndex => header.inline_at,
        } as u64);
        if end > bytes.len() as u64 {
            bytes.extend(self.read(path, bytes.len() as u64..end)?);
        }
        Ok((header, bytes))
    }

    /// Reads an object whose head is all its content.
    pub(crate) fn document<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        let (header, bytes) = self.sections(path, Sections::Head)?;
        header.document(path, &bytes)
    }

    pub(crate) fn head(&self, path: &str) -> Result<Head> {
        let (header, bytes) = self.sections(path, Sections::Head)?;
        header.head(path, &bytes)
    }

    pub(crate) fn layers<'a>(
        &self,
        paths: impl Iterator<Item = &'a String>,
    ) -> Result<Vec<Arc<Layer>>> {
        parallel(&paths.collect::<Vec<_>>(), REQUESTS, |path| Layer::open(self, path).map(Arc::new))
    }

    /// The bytes of a new object.
    pub(crate) fn sealed(&self, path: &str, head: &impl Serialize, body: &Body) -> Result<Vec<u8>> {
        seal_object((&self.keys, self.keys.current), path, head, body)
    }
}
