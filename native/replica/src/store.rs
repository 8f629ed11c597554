//! An object store behind blocking calls, each with a deadline and a failure code.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures_util::TryStreamExt;
use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{
    BackoffConfig, ClientConfigKey, ClientOptions, Error as StoreError, GetOptions, ObjectMeta,
    ObjectStore, ObjectStoreExt, PutMode, PutPayload, RetryConfig,
};
use serde::Deserialize;
use tokio::runtime::{Builder, Runtime};

use crate::error::{Context, Error, INVALID, REFUSED, Result, UNREACHABLE, fail};

/// The object that makes a store a repository.
pub(crate) const MARKER: &str = "novacron-repository";
/// A request may take this long, plus the time for its bytes at the slowest supported rate.
const REQUEST_SECONDS: u64 = 15;
const BYTES_PER_SECOND_MIN: u64 = 32 << 10;
/// Assumed size of a listing, for its deadline.
const LISTING_BYTES: u64 = 2 << 20;
/// Endings of the options that authenticate. Without one, `object_store` asks metadata addresses.
const SECRET_OPTIONS: [&str; 6] = [
    "secret_access_key", "account_key", "sas_token", "client_secret", "service_account_key",
    "bearer_token",
];

#[derive(Deserialize)]
pub(crate) struct Access {
    pub(crate) url: String,
    endpoint: Option<String>,
    region: Option<String>,
    pub(crate) key: String,
    pub(crate) credentials: Option<BTreeMap<String, String>>,
}

#[derive(Clone)]
pub(crate) struct Listed {
    /// The last segment of the path.
    pub(crate) name: String,
    pub(crate) path: String,
    pub(crate) bytes: u64,
    pub(crate) stored_at_ms: u64,
}

pub(crate) struct Store {
    url: String,
    objects: Box<dyn ObjectStore>,
    runtime: Runtime,
    /// The marker of a directory. An unmounted directory must look unreachable, not empty.
    mounted: Option<PathBuf>,
    pub(crate) uploaded_bytes: AtomicU64,
    pub(crate) downloaded_bytes: AtomicU64,
}

fn remote(access: &Access, scheme: &str, bucket: &str) -> Result<Box<dyn ObjectStore>> {
    let mut options = access.credentials.clone().unwrap_or_default();
    let is_secret = |name: &String| SECRET_OPTIONS.iter().any(|ending| name.ends_with(ending));
    if access.credentials.is_some() && !options.keys().any(is_secret) {
        return fail(INVALID, format!("the credentials need one of {}", SECRET_OPTIONS.join(", ")));
    }
    let endpoint_option = if scheme == "gs" { "base_url" } else { "endpoint" };
    options.extend(access.endpoint.clone().map(|value| (endpoint_option.into(), value)));
    options.extend(access.region.clone().map(|value| ("region".into(), value)));
    let is_plain = access.endpoint.as_ref().is_some_and(|url| url.starts_with("http://"));
    let client = ClientOptions::new()
        .with_config(ClientConfigKey::AllowHttp, is_plain.to_string())
        .with_timeout_disabled();
    let backoff = BackoffConfig { max_backoff: Duration::from_secs(2), ..Default::default() };
    let retry = RetryConfig { backoff, max_retries: 6, retry_timeout: Duration::from_secs(8) };
    macro_rules! build {
        ($builder:ty $(, $with:ident($value:expr))?) => {{
            let is_ambient = access.credentials.is_none();
            let mut builder = if is_ambient { <$builder>::from_env() } else { <$builder>::new() };
            builder = builder.with_client_options(client).with_retry(retry)$(.$with($value))?;
            for (name, value) in options {
                builder = builder.with_config(name.parse().context(INVALID, &access.url)?, value);
            }
            let builder = builder.with_url(format!("{scheme}://{bucket}"));
            Ok(Box::new(builder.build().context(INVALID, &access.url)?))
        }};
    }
    match scheme {
        // A bucket with object lock accepts only writes that carry a checksum.
        "s3" => build!(AmazonS3Builder, with_checksum_algorithm(Checksum::SHA256)),
        "az" => build!(MicrosoftAzureBuilder),
        "gs" => build!(GoogleCloudStorageBuilder),
        _ => fail(INVALID, format!("{}: the scheme must be file, s3, az or gs", access.url)),
    }
}

fn listed(meta: &ObjectMeta) -> Listed {
    Listed {
        name: meta.location.filename().unwrap_or_default().into(),
        path: meta.location.to_string(),
        bytes: meta.size,
        stored_at_ms: meta.last_modified.timestamp_millis() as u64,
    }
}

impl Store {
    /// `create` accepts a directory that is no repository yet.
    pub(crate) fn open(access: &Access, create: bool) -> Result<Self> {
        let url = access.url.clone();
        let (scheme, place) = url.split_once("://").unwrap_or_default();
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let mut mounted = None;
        let objects: Box<dyn ObjectStore> = if scheme == "file" {
            if create {
                std::fs::create_dir_all(place).context(REFUSED, place)?;
            } else {
                mounted = Some(PathBuf::from(place).join(MARKER));
            }
            let directory = LocalFileSystem::new_with_prefix(place).context(UNREACHABLE, &url)?;
            Box::new(directory.with_fsync(true))
        } else {
            let (bucket, prefix) = place.split_once('/').unwrap_or((place, ""));
            Box::new(PrefixStore::new(remote(access, scheme, bucket)?, prefix))
        };
        let runtime = runtime.context("host/exhausted", "threads")?;
        let (uploaded_bytes, downloaded_bytes) = Default::default();
        Ok(Self { url, objects, runtime, mounted, uploaded_bytes, downloaded_bytes })
    }

    fn check_mounted(&self) -> Result<()> {
        let Some(marker) = &self.mounted else { return Ok(()) };
        marker.metadata().map(drop).context(UNREACHABLE, marker.display())
    }

    /// `None` if the object is missing, or exists where the request demands that it does not.
    fn run<T>(
        &self,
        bytes: u64,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<Option<T>> {
        self.check_mounted()?;
        let limit = Duration::from_secs(REQUEST_SECONDS + bytes / BYTES_PER_SECOND_MIN);
        let answer = self.runtime.block_on(async { tokio::time::timeout(limit, request).await });
        self.check_mounted()?;
        match answer {
            Ok(Ok(value)) => Ok(Some(value)),
            Ok(Err(StoreError::NotFound { .. } | StoreError::AlreadyExists { .. })) => Ok(None),
            Ok(Err(
                cause @ (StoreError::PermissionDenied { .. } | StoreError::Unauthenticated { .. }),
            )) => fail(REFUSED, format!("{} denies access: {cause}", self.url)),
            Ok(Err(cause)) => Err(cause).context(UNREACHABLE, &self.url),
            Err(_) => fail(UNREACHABLE, format!("{}: no answer in {limit:?}", self.url)),
        }
    }

    fn no_bucket(&self) -> Error {
        Error::new(REFUSED, format!("the bucket of {} does not exist", self.url))
    }

    fn write(&self, path: &str, body: PutPayload, mode: PutMode) -> Result<bool> {
        let bytes = body.content_length() as u64;
        self.uploaded_bytes.fetch_add(bytes, Relaxed);
        Ok(self.run(bytes, self.objects.put_opts(&path.into(), body, mode.into()))?.is_some())
    }

    pub(crate) fn put(&self, path: &str, body: impl Into<PutPayload>) -> Result<()> {
        let is_written = self.write(path, body.into(), PutMode::Overwrite)?;
        is_written.then_some(()).ok_or_else(|| self.no_bucket())
    }

    /// False if the name is taken, perhaps by a retry of this very call.
    pub(crate) fn create(&self, path: &str, body: impl Into<PutPayload>) -> Result<bool> {
        self.write(path, body.into(), PutMode::Create)
    }

    /// The part of `range` that the object has; `None` if there is no such object.
    pub(crate) fn get(&self, path: &str, range: Range<u64>) -> Result<Option<(Vec<u8>, Listed)>> {
        let location = Path::from(path);
        let options = GetOptions::new().with_range(Some(range.clone()));
        let found = self.run(range.end - range.start, async {
            let answer = self.objects.get_opts(&location, options).await?;
            let object = listed(&answer.meta);
            Ok((Vec::from(answer.bytes().await?), object))
        });
        // Stores report a range past the end of a truncated object like any other failure.
        let is_cut = |cause: &Error| cause.detail.to_lowercase().contains("range");
        if found.as_ref().is_err_and(is_cut)
            && let Some(object) = self.describe(path)?.filter(|one| one.bytes <= range.start)
        {
            return Ok(Some((Vec::new(), object)));
        }
        if let Ok(Some((bytes, _))) = &found {
            self.downloaded_bytes.fetch_add(bytes.len() as u64, Relaxed);
        }
        found
    }

    fn describe(&self, path: &str) -> Result<Option<Listed>> {
        Ok(self.run(0, self.objects.head(&path.into()))?.as_ref().map(listed))
    }

    pub(crate) fn delete(&self, path: &str) -> Result<()> {
        self.run(0, self.objects.delete(&path.into())).map(drop)
    }

    /// The objects in a folder, sorted. `after` may leave out the names up to it.
    pub(crate) fn list(&self, folder: &str, after: Option<&str>) -> Result<Vec<Listed>> {
        let prefix = Path::from(folder);
        let stream = match after {
            Some(name) => {
                self.objects.list_with_offset(Some(&prefix), &format!("{folder}/{name}").into())
            }
            None => self.objects.list(Some(&prefix)),
        };
        let all = self.run(LISTING_BYTES, stream.map_ok(|meta| listed(&meta)).try_collect())?;
        let mut all: Vec<Listed> = all.ok_or_else(|| self.no_bucket())?;
        all.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(all)
    }

    pub(crate) fn folders(&self, folder: &str) -> Result<Vec<String>> {
        let found = self.run(0, self.objects.list_with_delimiter(Some(&folder.into())))?;
        let folders = found.ok_or_else(|| self.no_bucket())?.common_prefixes;
        Ok(folders.iter().filter_map(|path| path.filename().map(String::from)).collect())
    }

    /// The present time by the store's clock.
    pub(crate) fn now_ms(&self) -> Result<u64> {
        self.put("clock", "now")?;
        Ok(self.describe("clock")?.ok_or_else(|| self.no_bucket())?.stored_at_ms)
    }
}
