//! Signed requests that `object_store` has no call for, sent with its client and credentials.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::TryStreamExt;
use http::{Request, StatusCode};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, AwsAuthorizer};
use object_store::azure::{AzureAuthorizer, AzureConfigKey, MicrosoftAzure, MicrosoftAzureBuilder};
use object_store::client::{HttpClient, HttpConnector, HttpRequest, ReqwestConnector};
use object_store::gcp::{GoogleCloudStorage, GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::{ClientOptions, Error as StoreError};

use super::backend::Bucket;
use super::listing::PAGE_BYTES;
use super::{Store, append};
use crate::error::{Context, INVALID, Result};
use crate::threads::lock;

const RETRIES_MAX: u32 = 5;
/// The longest real answer is a page of 5,000 versions from Azure.
const ANSWER_BYTES_MAX: usize = 32 << 20;
/// What `object_store` takes for true. Its builders return an option as the user wrote it.
const TRUE: [&str; 5] = ["true", "1", "on", "yes", "y"];

/// Keeps the last client that a builder makes. That is the bucket's, with the user's options.
#[derive(Clone, Debug, Default)]
pub(super) struct KeptClient(Arc<Mutex<Option<HttpClient>>>);

impl HttpConnector for KeptClient {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(lock(&self.0).insert(ReqwestConnector::default().connect(options)?).clone())
    }
}

pub(super) enum Provider {
    S3 { store: AmazonS3, region: String },
    Azure { store: MicrosoftAzure, account: String },
    Google(GoogleCloudStorage),
}

fn failed(cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> StoreError {
    StoreError::Generic { store: "request", source: cause.into() }
}

/// Each constructor also returns the bucket's address.
impl Provider {
    pub(super) fn s3(from: &AmazonS3Builder, store: AmazonS3, name: &str) -> (Self, String) {
        use AmazonS3ConfigKey::{
            Endpoint, Region, S3Endpoint, UseDualstackEndpoint, VirtualHostedStyleRequest,
        };
        let option = |key| from.get_config_value(&key);
        let is_on = |key| option(key).is_some_and(|value| TRUE.contains(&&*value.to_lowercase()));
        let region = option(Region).unwrap_or("us-east-1".into());
        let address = match option(S3Endpoint).or(option(Endpoint)) {
            Some(endpoint) if is_on(VirtualHostedStyleRequest) => endpoint,
            Some(endpoint) => format!("{}/{name}", endpoint.trim_end_matches('/')),
            None if is_on(UseDualstackEndpoint) => {
                format!("https://s3.dualstack.{region}.amazonaws.com/{name}")
            }
            None => format!("https://s3.{region}.amazonaws.com/{name}"),
        };
        (Self::S3 { store, region }, address)
    }

    pub(super) fn azure(
        from: &MicrosoftAzureBuilder,
        store: MicrosoftAzure,
        name: &str,
    ) -> (Self, String) {
        let account = from.get_config_value(&AzureConfigKey::AccountName).unwrap_or_default();
        let endpoint = from.get_config_value(&AzureConfigKey::Endpoint);
        let endpoint = endpoint.unwrap_or(format!("https://{account}.blob.core.windows.net"));
        (Self::Azure { store, account }, format!("{}/{name}", endpoint.trim_end_matches('/')))
    }

    /// The address is in the JSON API, which tells when a version was deleted.
    pub(super) fn google(
        from: &GoogleCloudStorageBuilder,
        store: GoogleCloudStorage,
        name: &str,
    ) -> (Self, String) {
        let endpoint = from.get_config_value(&GoogleConfigKey::BaseUrl);
        let endpoint = endpoint.unwrap_or("https://storage.googleapis.com".into());
        (Self::Google(store), format!("{endpoint}/storage/v1/b/{name}/o"))
    }

    async fn sign(&self, request: &mut HttpRequest) -> object_store::Result<()> {
        match self {
            Self::S3 { store, region } => {
                let credential = store.credentials().get_credential().await?;
                AwsAuthorizer::new(&credential, "s3", region).try_authorize(request, None)
            }
            Self::Azure { store, account } => {
                let credential = store.credentials().get_credential().await?;
                AzureAuthorizer::new(&credential, account).try_authorize(request)
            }
            Self::Google(store) => {
                let credential = store.credentials().get_credential().await?;
                let token = format!("Bearer {}", credential.bearer);
                request.headers_mut().insert("authorization", token.parse().map_err(failed)?);
                Ok(())
            }
        }
    }
}

impl Bucket {
    async fn exchange(
        &self,
        mut request: HttpRequest,
    ) -> object_store::Result<(StatusCode, String)> {
        let client = lock(&self.client.0).clone().ok_or_else(|| failed("no HTTP client"))?;
        self.provider.sign(&mut request).await?;
        let (head, body) = client.execute(request).await.map_err(failed)?.into_parts();
        let (mut pieces, mut bytes) = (body.bytes_stream(), Vec::new());
        while let Some(piece) = pieces.try_next().await.map_err(failed)? {
            append(&mut bytes, &piece, ANSWER_BYTES_MAX)?;
        }
        Ok((head.status, String::from_utf8_lossy(&bytes).into()))
    }

    async fn send(&self, request: &HttpRequest) -> object_store::Result<String> {
        let is_final = |status: u16| status == 501 || !matches!(status, 408 | 429 | 500..);
        let mut answer = self.exchange(request.clone()).await;
        for retry in 0..RETRIES_MAX {
            if answer.as_ref().is_ok_and(|(status, _)| is_final(status.as_u16())) {
                break;
            }
            tokio::time::sleep(Duration::from_millis(100 << retry)).await;
            answer = self.exchange(request.clone()).await;
        }
        let ((status, body), path) = (answer?, request.uri().to_string());
        let source = format!("{status}: {body:.500}").into();
        match status.as_u16() {
            200..300 => Ok(body),
            404 => Err(StoreError::NotFound { path, source }),
            other if is_final(other) => Err(StoreError::PermissionDenied { path, source }),
            _ => Err(failed(source)),
        }
    }
}

impl Store {
    /// Sends an idempotent request. Returns the answer's body, or `None` for "not found".
    pub(super) fn send(
        &self,
        bucket: &Bucket,
        request: http::Result<Request<String>>,
    ) -> Result<Option<String>> {
        let request = request.context(INVALID, &self.url)?.map(Into::into);
        self.run(async |_| self.link.wait(PAGE_BYTES, bucket.send(&request)).await)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn s3_address(options: &[(&str, &str)]) -> String {
        let builder = AmazonS3Builder::new().with_bucket_name("points").with_region("eu-west-1");
        let builder = builder.with_access_key_id("id").with_secret_access_key("secret");
        let builder = options.iter().fold(builder, |builder, &(name, value)| {
            builder.with_config(name.parse().expect("an option"), value)
        });
        Provider::s3(&builder, builder.clone().build().expect("a store"), "points").1
    }

    #[test]
    fn own_requests_follow_the_options_that_choose_the_address() {
        assert_eq!(s3_address(&[]), "https://s3.eu-west-1.amazonaws.com/points");
        for on in ["true", "True", "1"] {
            assert_eq!(s3_address(&[("aws_use_dualstack_endpoint", on)]),
                "https://s3.dualstack.eu-west-1.amazonaws.com/points");
            let hosted = [("endpoint", "https://127.0.0.1"), ("virtual_hosted_style_request", on)];
            assert_eq!(s3_address(&hosted), "https://127.0.0.1");
        }
        let plain = [("endpoint", "https://127.0.0.1"), ("virtual_hosted_style_request", "off")];
        assert_eq!(s3_address(&plain), "https://127.0.0.1/points");
    }
}
