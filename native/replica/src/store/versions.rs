//! One page of a bucket's versions, in the dialect of each provider.

use chrono::DateTime;
use http::Request;
use serde::Deserialize;

use super::Store;
use super::backend::Bucket;
use super::provider::Provider;
use crate::error::{Context, REFUSED, Result};

const SUBJECT: &str = "the store's list of versions";

/// A write or a deletion of an object.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Change {
    pub(super) key: String,
    pub(super) at_ms: u64,
    /// `None` for a deletion.
    pub(super) version: Option<Version>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Version {
    /// `None` in a container without versions.
    pub(super) id: Option<String>,
    pub(super) bytes: u64,
}

pub(super) type Query = Vec<(&'static str, String)>;

pub(super) struct Page {
    pub(super) changes: Vec<Change>,
    pub(super) folders: Vec<String>,
    /// Asks for the next page. Empty after the last.
    pub(super) next: Query,
}

fn change(key: &str, time: &str, version: Option<Version>) -> Result<Change> {
    let time = DateTime::parse_from_rfc3339(time).or_else(|_| DateTime::parse_from_rfc2822(time));
    let at_ms = time.context(REFUSED, SUBJECT)?.timestamp_millis() as u64;
    Ok(Change { key: key.into(), at_ms, version })
}

fn given(query: impl IntoIterator<Item = (&'static str, String)>) -> Query {
    query.into_iter().filter(|(_, value)| !value.is_empty()).collect()
}

pub(super) fn s3_page(body: &str) -> Result<Page> {
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "PascalCase")]
    struct Entry {
        key: String,
        version_id: String,
        last_modified: String,
        size: u64,
        prefix: String,
    }
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "PascalCase")]
    struct Listing {
        version: Vec<Entry>,
        delete_marker: Vec<Entry>,
        common_prefixes: Vec<Entry>,
        is_truncated: bool,
        next_key_marker: String,
        next_version_id_marker: String,
    }
    let all: Listing = quick_xml::de::from_str(body).context(REFUSED, SUBJECT)?;
    let writes = all.version.into_iter().map(|one| {
        let version = Version { id: Some(one.version_id), bytes: one.size };
        change(&one.key, &one.last_modified, Some(version))
    });
    let deletions = all.delete_marker.iter().map(|one| change(&one.key, &one.last_modified, None));
    let next =
        [("key-marker", all.next_key_marker), ("version-id-marker", all.next_version_id_marker)];
    Ok(Page {
        changes: writes.chain(deletions).collect::<Result<_>>()?,
        folders: all.common_prefixes.into_iter().map(|one| one.prefix).collect(),
        next: if all.is_truncated { given(next) } else { Query::new() },
    })
}

/// Azure does not tell when a blob was deleted.
pub(super) fn azure_page(body: &str) -> Result<Page> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Properties {
        #[serde(rename = "Last-Modified")]
        modified: String,
        #[serde(rename = "Content-Length")]
        bytes: u64,
    }
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "PascalCase")]
    struct Blob {
        name: String,
        version_id: Option<String>,
        properties: Properties,
    }
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "PascalCase")]
    struct Blobs {
        blob: Vec<Blob>,
        blob_prefix: Vec<Blob>,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Listing {
        blobs: Blobs,
        next_marker: Option<String>,
    }
    let Listing { blobs, next_marker } = quick_xml::de::from_str(body).context(REFUSED, SUBJECT)?;
    let writes = blobs.blob.into_iter().map(|Blob { name, version_id: id, properties }| {
        // A version's id is the time of its creation.
        let time = id.clone().unwrap_or(properties.modified);
        change(&name, &time, Some(Version { id, bytes: properties.bytes }))
    });
    Ok(Page {
        changes: writes.collect::<Result<_>>()?,
        folders: blobs.blob_prefix.into_iter().map(|one| one.name).collect(),
        next: given(next_marker.map(|marker| ("marker", marker))),
    })
}

pub(super) fn google_page(body: &str) -> Result<Page> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Item {
        name: String,
        generation: String,
        size: String,
        time_created: String,
        time_deleted: Option<String>,
    }
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "camelCase")]
    struct Listing {
        items: Vec<Item>,
        prefixes: Vec<String>,
        next_page_token: String,
    }
    let all: Listing = serde_json::from_str(body).context(REFUSED, SUBJECT)?;
    let mut changes = Vec::new();
    for Item { name, generation, size, time_created, time_deleted } in all.items {
        let bytes = size.parse().context(REFUSED, SUBJECT)?;
        changes.push(change(&name, &time_created, Some(Version { id: Some(generation), bytes }))?);
        changes.extend(time_deleted.map(|time| change(&name, &time, None)).transpose()?);
    }
    Ok(Page { changes, folders: all.prefixes, next: given([("pageToken", all.next_page_token)]) })
}

impl Store {
    /// `prefix` and the keys of the answer count from the bucket's root.
    pub(super) fn versions(&self, bucket: &Bucket, prefix: &str, more: &Query) -> Result<Page> {
        let (start, parse): (_, fn(&str) -> Result<Page>) = match bucket.provider {
            Provider::S3 { .. } => ("versions=", s3_page),
            Provider::Azure { .. } => ("restype=container&comp=list&include=versions", azure_page),
            Provider::Google(_) => ("versions=true", google_page),
        };
        let mut query = form_urlencoded::Serializer::new(start.to_string());
        let query = query.append_pair("prefix", prefix).extend_pairs(more).finish();
        let request = Request::get(format!("{}?{query}", bucket.address)).body(String::new());
        parse(&self.send(bucket, request)?.ok_or_else(|| self.no_bucket())?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(at_ms: u64, id: &str) -> Change {
        Change { key: "a".into(), at_ms, version: Some(Version { id: Some(id.into()), bytes: 3 }) }
    }

    #[test]
    fn an_azure_version_has_the_time_of_its_id() -> Result<()> {
        let id = "1970-01-01T00:00:02.5000000Z";
        let page = azure_page(&format!(
            "<EnumerationResults><Blobs><Blob><Name>a</Name><VersionId>{id}</VersionId><Properties>\
             <Content-Length>3</Content-Length></Properties></Blob></Blobs><NextMarker/>\
             </EnumerationResults>"
        ))?;
        assert_eq!((page.changes, page.next), (vec![written(2500, id)], vec![]));
        Ok(())
    }

    #[test]
    fn a_noncurrent_google_object_is_a_write_and_a_deletion() -> Result<()> {
        let page = google_page(
            r#"{"nextPageToken": "t", "items": [{"name": "a", "generation": "7", "size": "3",
            "timeCreated": "1970-01-01T00:00:01Z", "timeDeleted": "1970-01-01T00:00:02Z"}]}"#,
        )?;
        let deleted = Change { version: None, ..written(2000, "") };
        assert_eq!(page.changes, [written(1000, "7"), deleted]);
        assert_eq!(page.next, [("pageToken", "t".to_string())]);
        Ok(())
    }
}
