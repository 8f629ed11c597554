//! The client of one provider, made from a repository's address and credentials.

use std::collections::BTreeMap;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::list::PaginatedListStore;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{BackoffConfig, ClientConfigKey, ClientOptions, ObjectStore, RetryConfig};
use serde::Deserialize;

use super::bandwidth::UploadLimit;
use super::provider::{KeptClient, Provider};
use crate::error::{Context, INVALID, Result, UNREACHABLE, fail};
use crate::format::shares::{HostKeys, VmShares};

/// Endings of the options that authenticate. Without one, `object_store` asks metadata addresses.
const SECRET_OPTIONS: [&str; 6] = [
    "secret_access_key", "account_key", "sas_token", "client_secret", "service_account_key",
    "bearer_token",
];

#[derive(Clone, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Access {
    pub(crate) url: String,
    endpoint: Option<String>,
    region: Option<String>,
    pub(crate) key: String,
    /// A host has these in place of `key`.
    pub(crate) host_keys: Option<HostKeys>,
    pub(crate) vm_shares: Option<VmShares>,
    pub(crate) credentials: Option<BTreeMap<String, String>>,
    /// Opens the bucket read-only, as it was at this time.
    pub(super) as_of_ms: Option<u64>,
    pub(super) upload_limit: Option<UploadLimit>,
}

impl Access {
    /// A store may quote a request's credentials in its answer.
    pub(crate) fn hide_secrets(&self, text: &str) -> String {
        let secrets = self.credentials.iter().flat_map(|options| options.values());
        let secrets = secrets.filter(|secret| secret.len() >= 16);
        secrets.fold(text.into(), |text, secret| text.replace(secret, "(hidden)"))
    }
}

pub(super) struct Backend {
    pub(super) access: Access,
    /// Takes paths within the repository.
    pub(super) objects: Box<dyn ObjectStore>,
    /// `None` for a directory.
    pub(super) bucket: Option<Bucket>,
}

pub(super) struct Bucket {
    /// The repository's place in the bucket: empty, or with a slash at its end.
    pub(super) prefix: String,
    pub(super) pages: Box<dyn PaginatedListStore>,
    pub(super) provider: Provider,
    pub(super) address: String,
    pub(super) client: KeptClient,
}

fn options(access: &Access, scheme: &str) -> Result<BTreeMap<String, String>> {
    let mut options = access.credentials.clone().unwrap_or_default();
    let is_secret = |name: &String| SECRET_OPTIONS.iter().any(|ending| name.ends_with(ending));
    if access.credentials.is_some() && !options.keys().any(is_secret) {
        return fail(INVALID, format!("the credentials need one of {}", SECRET_OPTIONS.join(", ")));
    }
    let endpoint_option = if scheme == "gs" { "base_url" } else { "endpoint" };
    options.extend(access.endpoint.clone().map(|value| (endpoint_option.into(), value)));
    options.extend(access.region.clone().map(|value| ("region".into(), value)));
    if scheme != "az" && !options.keys().any(|name| name.ends_with("disable_bulk_delete")) {
        // Some servers judge a batch by the rights on the whole bucket, or know no batches.
        options.insert("disable_bulk_delete".into(), "true".into());
    }
    Ok(options)
}

impl Backend {
    pub(super) fn new(access: &Access) -> Result<Self> {
        let (scheme, place) = access.url.split_once("://").unwrap_or_default();
        if scheme != "file" {
            return Self::remote(access, scheme, place);
        }
        if access.as_of_ms.is_some() {
            return fail(INVALID, "a directory keeps no versions; add a snapshot of it instead");
        }
        let directory = LocalFileSystem::new_with_prefix(place).context(UNREACHABLE, &access.url)?;
        let objects = Box::new(directory.with_fsync(true));
        Ok(Self { access: access.clone(), objects, bucket: None })
    }

    fn remote(access: &Access, scheme: &str, place: &str) -> Result<Self> {
        let (name, prefix) = place.split_once('/').unwrap_or((place, ""));
        let (url, root) = (&access.url, Path::from(prefix));
        let prefix = if root.as_ref().is_empty() { String::new() } else { format!("{root}/") };
        let is_plain = access.endpoint.as_ref().is_some_and(|url| url.starts_with("http://"));
        let client = ClientOptions::new()
            .with_config(ClientConfigKey::AllowHttp, is_plain.to_string())
            .with_timeout_disabled();
        // The retries outlast the second in which Google accepts only one write to a name.
        let (init_backoff, max_backoff) = (Duration::from_millis(200), Duration::from_secs(2));
        let backoff = BackoffConfig { init_backoff, max_backoff, base: 1.5 };
        let retry = RetryConfig { backoff, max_retries: 6, retry_timeout: Duration::from_secs(8) };
        let is_ambient = access.credentials.is_none();
        macro_rules! build {
            ($kind:ty, $provider:ident $(, $with:ident($value:expr))?) => {{
                let mut builder = if is_ambient { <$kind>::from_env() } else { <$kind>::new() };
                builder = builder.with_client_options(client).with_retry(retry)$(.$with($value))?;
                for (name, value) in options(access, scheme)? {
                    builder = builder.with_config(name.parse().context(INVALID, url)?, value);
                }
                let builder = builder.with_url(format!("{scheme}://{name}"));
                let client = KeptClient::default();
                let store = builder.clone().with_http_connector(client.clone()).build();
                let store = store.context(INVALID, url)?;
                let (provider, address) = Provider::$provider(&builder, store.clone(), name);
                let pages = Box::new(store.clone());
                Ok(Self {
                    access: access.clone(),
                    objects: Box::new(PrefixStore::new(store, root)),
                    bucket: Some(Bucket { prefix, pages, provider, address, client }),
                })
            }};
        }
        match scheme {
            // A bucket with object lock accepts only writes that carry a checksum.
            "s3" => build!(AmazonS3Builder, s3, with_checksum_algorithm(Checksum::SHA256)),
            "az" => build!(MicrosoftAzureBuilder, azure),
            "gs" => build!(GoogleCloudStorageBuilder, google),
            _ => fail(INVALID, format!("{url}: the scheme must be file, s3, az or gs")),
        }
    }
}
