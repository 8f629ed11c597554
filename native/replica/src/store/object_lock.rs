//! The requests of S3 Object Lock.

use aws_lc_rs::digest::{SHA256, digest};
use base64::prelude::{BASE64_STANDARD, Engine};
use chrono::{DateTime, SecondsFormat};
use http::Request;
use serde::Deserialize;

use super::Store;
use super::backend::{Backend, Bucket};
use super::provider::Provider;
use crate::error::{Context, Error, INVALID, REFUSED, Result, fail};

/// The lock that a bucket gives each new object.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct DefaultLock {
    pub(crate) mode: String,
    days: u32,
    years: u16,
}

impl DefaultLock {
    pub(crate) fn days(&self) -> u64 {
        u64::from(self.days) + 365 * u64::from(self.years)
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Rule {
    default_retention: DefaultLock,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Configuration {
    rule: Rule,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Retention {
    retain_until_date: String,
}

pub(super) fn parse_default_lock(url: &str, body: &str) -> Result<DefaultLock> {
    let found: Configuration = quick_xml::de::from_str(body).context(REFUSED, url)?;
    Ok(found.rule.default_retention)
}

pub(super) fn parse_retention_ms(body: &str) -> Option<u64> {
    let found: Retention = quick_xml::de::from_str(body).ok()?;
    Some(DateTime::parse_from_rfc3339(&found.retain_until_date).ok()?.timestamp_millis() as u64)
}

fn s3(backend: &Backend) -> Result<&Bucket> {
    match &backend.bucket {
        Some(bucket) if matches!(bucket.provider, Provider::S3 { .. }) => Ok(bucket),
        _ => fail(INVALID, "only the locks of an S3 bucket can be extended"),
    }
}

impl Store {
    /// Has 0 days if the bucket locks nothing.
    pub(crate) fn default_lock(&self) -> Result<DefaultLock> {
        let backend = self.backend();
        let bucket = s3(&backend)?;
        let request = Request::get(format!("{}?object-lock=", bucket.address)).body(String::new());
        let Some(body) = self.send(bucket, request)? else { return Ok(DefaultLock::default()) };
        parse_default_lock(&self.url, &body)
    }

    fn locked_until_ms(&self, bucket: &Bucket, address: &str) -> Option<u64> {
        let body = self.send(bucket, Request::get(address).body(String::new())).ok()??;
        parse_retention_ms(&body)
    }

    /// Locks an object at least until then. False if it is gone.
    pub(crate) fn extend_lock(&self, path: &str, mode: &str, until_ms: u64) -> Result<bool> {
        self.check_writable()?;
        let backend = self.backend();
        let bucket = s3(&backend)?;
        let until = DateTime::from_timestamp(until_ms.div_ceil(1000) as i64, 0);
        let until = until.ok_or_else(|| Error::new(INVALID, "the lock is too long"))?;
        let body = format!(
            "<Retention xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Mode>{mode}</Mode>\
             <RetainUntilDate>{}</RetainUntilDate></Retention>",
            until.to_rfc3339_opts(SecondsFormat::Secs, true)
        );
        let key = format!("{}{path}", bucket.prefix);
        let key: String = form_urlencoded::byte_serialize(key.as_bytes()).collect();
        let key = key.replace("%2F", "/").replace('+', "%20").replace('*', "%2A");
        let address = format!("{}/{key}?retention=", bucket.address);
        let checksum = BASE64_STANDARD.encode(digest(&SHA256, body.as_bytes()));
        let request = Request::put(&address).header("x-amz-checksum-sha256", checksum).body(body);
        match self.send(bucket, request) {
            Err(error) if error.code != REFUSED => Err(error),
            // S3 also refuses to shorten a lock, and to lock a delete marker.
            Err(_) if self.locked_until_ms(bucket, &address) >= Some(until_ms) => Ok(true),
            Err(_) if self.describe(path)?.is_none() => Ok(false),
            outcome => outcome.map(|body| body.is_some()),
        }
    }
}
