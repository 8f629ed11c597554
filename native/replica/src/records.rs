//! Numbered series of encrypted documents, such as the retention policy and its changes.

use serde::Serialize;
use serde_json::Value;

use crate::error::Result;
use crate::format::object::Body;
use crate::format::{Head, random_name};
use crate::log::plain_name;
use crate::repository::{Repository, checked};
use crate::threads::{REQUESTS, parallel};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Numbered {
    number: u64,
    stored_at_ms: u64,
    record: Option<Value>,
}

fn folder(series: &str) -> Result<String> {
    Ok(format!("records/{}", checked(series)?))
}

/// False if another record has the number.
pub(crate) fn append(
    repository: &Repository,
    series: &str,
    number: u64,
    record: Value,
) -> Result<bool> {
    let path = format!("{}/{}", folder(series)?, plain_name(number));
    repository.keys.require_for(&path)?;
    let head = Head { id: random_name(), details: Some(record), ..Head::default() };
    let object = repository.sealed(&path, &head, &Body::default())?;
    // After a lost answer, the retry finds its own object.
    Ok(repository.store.create(&path, object)? || repository.head(&path)?.id == head.id)
}

/// Oldest first.
pub(crate) fn list(repository: &Repository, series: &str) -> Result<Vec<Numbered>> {
    let objects = repository.store.list(&folder(series)?, None)?;
    let numbered: Vec<_> =
        objects.iter().filter_map(|one| Some((one.name.parse().ok()?, one))).collect();
    parallel(&numbered, REQUESTS, |&(number, object)| {
        let record = repository.head(&object.path)?.details;
        Ok(Numbered { number, stored_at_ms: object.stored_at_ms, record })
    })
}
