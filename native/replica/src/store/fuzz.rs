//! For `crate::fuzz`: a store in memory, and the answers that `object_store` does not parse.

use std::sync::Arc;

use object_store::memory::InMemory;
use serde_json::json;

use super::Store;
use super::backend::Backend;
use super::object_lock::{parse_default_lock, parse_retention_ms};
use super::past::slice_ends;
use super::versions::{azure_page, google_page, s3_page};
use crate::fuzz::{Message, Seed};
use crate::threads::lock;

pub(crate) fn in_memory(key: &str) -> Store {
    let access = serde_json::from_value(json!({ "url": "file:///dev/null", "key": key }));
    let store = Store::open(&access.expect("an access"), false).expect("a store");
    replace_with_empty(&store);
    Store { mounted: None, ..store }
}

pub(crate) fn replace_with_empty(store: &Store) {
    let (access, objects) = (store.access(), Box::new(InMemory::new()));
    *lock(&store.backend) = Arc::new(Backend { access, objects, bucket: None });
}

/// One message: the kind of request, and the answer's body.
pub fn answer(messages: &[Message]) -> Option<()> {
    let (kind, body) = messages.first()?;
    let body = String::from_utf8_lossy(body);
    let page = match kind % 5 {
        0 => s3_page(&body).ok()?,
        1 => azure_page(&body).ok()?,
        2 => google_page(&body).ok()?,
        3 => return (parse_default_lock("", &body).ok()?.days() > 0).then_some(()),
        _ => return parse_retention_ms(&body).map(drop),
    };
    std::hint::black_box(slice_ends("a/log/", &page.next.first()?.1));
    page.changes.first().map(drop)
}

pub fn answer_seeds() -> Vec<Seed> {
    let bodies = [
        "<ListVersionsResult><IsTruncated>true</IsTruncated>\
         <NextKeyMarker>a/log/0000000000000007</NextKeyMarker><Version><Key>a&amp;b</Key>\
         <VersionId>v</VersionId><LastModified>2026-01-02T03:04:05.000Z</LastModified>\
         <Size>3</Size></Version><DeleteMarker><Key>a</Key>\
         <LastModified>2026-01-02T03:04:06Z</LastModified></DeleteMarker>\
         <CommonPrefixes><Prefix>b/</Prefix></CommonPrefixes></ListVersionsResult>",
        "<EnumerationResults><Blobs><Blob><Name>a</Name><Properties>\
         <Last-Modified>Fri, 02 Jan 2026 03:04:05 GMT</Last-Modified>\
         <Content-Length>3</Content-Length></Properties></Blob><BlobPrefix><Name>b/</Name>\
         </BlobPrefix></Blobs><NextMarker>m</NextMarker></EnumerationResults>",
        r#"{"nextPageToken":"t","prefixes":["b/"],"items":[{"name":"a","generation":"7","size":"3",
        "timeCreated":"2026-01-02T03:04:05Z","timeDeleted":"2026-01-02T03:04:06Z"}]}"#,
        "<ObjectLockConfiguration><Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>3</Days>\
         <Years>1</Years></DefaultRetention></Rule></ObjectLockConfiguration>",
        "<Retention><RetainUntilDate>2026-01-02T03:04:05Z</RetainUntilDate></Retention>",
    ];
    (0..).zip(bodies).map(|(kind, body)| vec![(kind, body.into())]).collect()
}

#[cfg(test)]
mod tests {
    use std::io::{self, Read, Write};
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_lock_of_more_days_than_can_be_counted_is_refused() {
        let years = format!("<Years>{}</Years>", u64::MAX);
        let body = format!("<C><Rule><DefaultRetention>{years}</DefaultRetention></Rule></C>");
        assert!(parse_default_lock("", &body).is_err());
    }

    #[test]
    fn deep_nesting_does_not_exhaust_the_stack() {
        for (kind, opening) in (0..).zip(["<a>", "<a>", r#"{"a":"#, "<a>", "<a>"]) {
            assert_eq!(answer(&[(kind, opening.repeat(100_000).as_bytes())]), None);
        }
    }

    #[test]
    fn an_answer_with_more_than_the_requested_range_is_refused() {
        let server = TcpListener::bind("127.0.0.1:0").expect("a port");
        let access = json!({
            "url": "s3://bucket", "key": "", "region": "test",
            "endpoint": format!("http://{}", server.local_addr().expect("its address")),
            "credentials": { "access_key_id": "test", "secret_access_key": "test" },
        });
        std::thread::spawn(move || {
            let (mut client, _) = server.accept()?;
            client.read_exact(&mut [0])?;
            client.write_all(
                b"HTTP/1.1 206 Partial Content\r\nContent-Range: bytes 0-3/9\r\nETag: a\r\n\
                  Content-Length: 9\r\n\r\n123456789",
            )?;
            io::copy(&mut client, &mut io::sink())
        });
        let store = Store::open(&serde_json::from_value(access).expect("an access"), false);
        let error = store.expect("a store").get("a", 0..4).err().expect("a refusal");
        assert!(error.detail.contains("longer than 4 bytes"), "{error:?}");
    }
}
