//! A bucket as it was at an earlier time: each object's last version before then.

use std::collections::BTreeMap;

use super::backend::Bucket;
use super::provider::Provider;
use super::versions::{Change, Query, Version};
use super::{Listed, Store};
use crate::cache::Cache;
use crate::error::Result;
use crate::threads::{REQUESTS, parallel};

const CACHE_BYTES: usize = 16 << 20;
/// About the memory for one object in a cache.
const OBJECT_BYTES: usize = 300;
/// Sequence numbers of a log that one thread lists.
const SLICE: u64 = 2_000;

/// The past does not change, so every answer can be kept.
pub(super) struct Past {
    /// A whole second, because stores cut their times to that.
    pub(super) at_ms: u64,
    versions: Cache<String, Version>,
    listings: Cache<String, Vec<Listed>>,
}

impl Past {
    pub(super) fn new(at_ms: u64) -> Self {
        let (versions, listings) = (Cache::new(CACHE_BYTES), Cache::new(CACHE_BYTES));
        Self { at_ms: at_ms - at_ms % 1000, versions, listings }
    }

    /// Within one tick of the store's clock, a write wins: a surplus object hides no point.
    fn note(&self, last: &mut BTreeMap<String, Change>, changes: Vec<Change>) {
        let rank = |one: &Change| (one.at_ms, one.version.is_some());
        for change in changes.into_iter().filter(|one| one.at_ms < self.at_ms) {
            if last.get(&change.key).is_none_or(|known| rank(known) < rank(&change)) {
                last.insert(change.key.clone(), change);
            }
        }
    }
}

/// Keys that cut what follows `key` in a log into slices; `None` in any other folder.
pub(super) fn slice_ends(prefix: &str, key: &str) -> Option<Vec<String>> {
    let digits = key.strip_prefix(prefix).filter(|_| prefix.ends_with("/log/"))?.split('-').next()?;
    let (from, width) = (digits.parse::<u64>().ok()?, digits.len());
    let ends = (1..=REQUESTS as u64).map(|count| {
        let end = format!("{:0width$}", from.checked_add(count * SLICE)?);
        (end.len() == width).then(|| format!("{prefix}{end}"))
    });
    ends.collect()
}

fn following(key: Option<&String>) -> Query {
    key.map(|key| ("key-marker", key.clone())).into_iter().collect()
}

pub(super) struct PastBucket<'a> {
    pub(super) store: &'a Store,
    pub(super) bucket: &'a Bucket,
    pub(super) past: &'a Past,
}

impl PastBucket<'_> {
    /// The objects from the page `next` on, up to the key `end`.
    fn slice(&self, prefix: &str, mut next: Query, end: Option<&String>) -> Result<Vec<Change>> {
        let mut last = BTreeMap::new();
        loop {
            let page = self.store.versions(self.bucket, prefix, &next)?;
            let (inside, beyond): (Vec<_>, Vec<_>) =
                page.changes.into_iter().partition(|one| end.is_none_or(|end| one.key <= *end));
            self.past.note(&mut last, inside);
            if page.next.is_empty() || !beyond.is_empty() {
                return Ok(last.into_values().filter(|one| one.version.is_some()).collect());
            }
            next = page.next;
        }
    }

    /// A busy log has millions of deleted objects under lock, so S3 lists it in parallel slices.
    fn objects(&self, prefix: &str) -> Result<Vec<Change>> {
        let (mut all, mut after) = (Vec::new(), None);
        while matches!(self.bucket.provider, Provider::S3 { .. }) && prefix.ends_with("/log/") {
            let page = self.store.versions(self.bucket, prefix, &following(after.as_ref()))?;
            let ends = page.next.first().and_then(|(_, key)| slice_ends(prefix, key));
            let Some(mut ends) = ends else { break };
            let starts = [after.as_ref()].into_iter().chain(ends.iter().map(Some));
            let slices = parallel(&starts.zip(&ends).collect::<Vec<_>>(), REQUESTS, |(start, end)| {
                self.slice(prefix, following(*start), Some(end))
            })?;
            all.extend(slices.into_iter().flatten());
            after = ends.pop();
        }
        all.extend(self.slice(prefix, following(after.as_ref()), None)?);
        Ok(all)
    }

    pub(super) fn list(&self, folder: &str) -> Result<Vec<Listed>> {
        let prefix = format!("{}{folder}/", self.bucket.prefix);
        if let Some(known) = self.past.listings.get(&prefix) {
            return Ok(known.to_vec());
        }
        let objects = self.objects(&prefix)?.into_iter().filter_map(|one| {
            let path = one.key.strip_prefix(&self.bucket.prefix)?.to_string();
            let name = path.rsplit('/').next().filter(|name| !name.is_empty())?.into();
            let bytes = self.past.versions.insert(&one.key, OBJECT_BYTES, one.version?).bytes;
            Some(Listed { name, path, bytes, stored_at_ms: one.at_ms })
        });
        let all: Vec<_> = objects.collect();
        Ok(self.past.listings.insert(&prefix, all.len() * OBJECT_BYTES, all).to_vec())
    }

    /// Includes folders that were empty at the time.
    pub(super) fn folders(&self, folder: &str) -> Result<Vec<String>> {
        let prefix = format!("{}{folder}/", self.bucket.prefix);
        let (mut all, mut next) = (Vec::new(), Query::new());
        loop {
            next.push(("delimiter", "/".into()));
            let page = self.store.versions(self.bucket, &prefix, &next)?;
            all.extend(page.folders);
            if page.next.is_empty() {
                return Ok(all);
            }
            next = page.next;
        }
    }

    pub(super) fn find(&self, path: &str) -> Result<Option<Version>> {
        let key = format!("{}{path}", self.bucket.prefix);
        if let Some(known) = self.past.versions.get(&key) {
            return Ok(Some(Version::clone(&known)));
        }
        let found = self.slice(&key, Query::new(), Some(&key))?.pop().and_then(|one| one.version);
        Ok(found.inspect(|one| drop(self.past.versions.insert(&key, OBJECT_BYTES, one.clone()))))
    }
}
