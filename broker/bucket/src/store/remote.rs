//! A bucket of S3, Google Cloud Storage or Azure Blob Storage as a store, through the `object_store` crate.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use flotilla_ops::table::printable;
use hyper::header::HeaderValue;
use hyper::http::Extensions;
use md5::{Digest, Md5};
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{BackoffConfig, GetOptions, ObjectStore, PutOptions, RetryConfig};
use tracing::Dispatch;
use tracing::instrument::WithSubscriber;

use super::adapter::{Adapter, Operation, not_a_list};
use super::address::{Bucket, Cloud};
use super::credentials::Credentials;
use super::error::StoreError;
use super::http::{Http, TIMEOUT};
use super::page::{Next, Page};
use super::{Listed, Store};

/// The retries are few and short, because the operator must hear of an outage.
const RETRIES: RetryConfig = RetryConfig {
    max_retries: 3,
    retry_timeout: TIMEOUT,
    backoff: BackoffConfig {
        init_backoff: Duration::from_millis(100),
        max_backoff: Duration::from_millis(1500),
        base: 5.0,
    },
};
/// The longest key and the longest continuation token. `object_store` panics if a URL exceeds 64 KiB.
const KEY_BYTES_MAX: usize = 4096;
/// The most memory for the list of one folder, which is enough for about four million names, and the most pages.
const LIST_BYTES_MAX: usize = 1 << 30;
const PAGES_MAX: usize = 100_000;
/// Azure's default of 5,000 names could exceed the size limit of a page.
const AZURE_PAGE_NAMES: usize = 1000;

trait Client: ObjectStore + PaginatedListStore {}
impl<C: ObjectStore + PaginatedListStore> Client for C {}

#[derive(Debug)]
pub(super) struct Remote {
    bucket: Arc<Bucket>,
    client: Box<dyn Client>,
}

impl Remote {
    pub(super) fn new(bucket: &Bucket, credentials: Credentials, http: Http) -> Result<Self, String> {
        let bucket = Arc::new(bucket.clone());
        let adapter = Adapter { bucket: bucket.clone(), credentials: Arc::new(credentials), http };
        let client = client_of(&bucket, adapter).map_err(|why| format!("invalid bucket: {why}"))?;
        Ok(Self { bucket, client })
    }

    fn whole_key(&self, key: &str) -> Result<String, StoreError> {
        let key = format!("{}{key}", self.bucket.prefix);
        if key.len() > KEY_BYTES_MAX {
            return Err(StoreError::Refused(format!(
                "the key of an object is longer than {KEY_BYTES_MAX} bytes"
            )));
        }
        Ok(key)
    }

    fn path(&self, key: &str) -> Result<Path, StoreError> {
        let key = self.whole_key(key)?;

        // The parser drops a slash at either end, which would address another object.
        let path = Path::parse(&key).ok().filter(|path| path.as_ref() == key && !key.is_empty());
        path.ok_or_else(|| StoreError::Refused(format!("'{}' is not a valid object key", printable(&key))))
    }

    /// Sends a request without a body to an object. The adapter sets its method and its range.
    async fn request(&self, key: &str, operation: Operation) -> Result<Bytes, StoreError> {
        let path = self.path(key)?;
        let options = GetOptions::new().with_extensions(extensions(operation));
        run(async { self.client.get_opts(&path, options).await?.bytes().await }).await
    }

    /// Fetches the page that follows `previous`, or the first page.
    async fn page(&self, folder: &str, previous: Option<Next>) -> Result<Page, StoreError> {
        let mut options = PaginatedListOptions {
            delimiter: Some("/".into()),
            max_keys: (self.bucket.cloud == Cloud::Azure).then_some(AZURE_PAGE_NAMES),
            ..PaginatedListOptions::default()
        };

        let mut marker = None;
        match previous {
            None => {}
            Some(Next::Token(token)) if token.len() <= KEY_BYTES_MAX => options.page_token = Some(token),
            Some(Next::Marker(key)) if key.len() <= KEY_BYTES_MAX => marker = Some(key),
            Some(_) => {
                return Err(incomplete(
                    folder,
                    "the server returned no usable token or marker for the next page",
                ));
            }
        }
        options.extensions = extensions(Operation::List { marker });

        let prefix = Some(folder).filter(|folder| !folder.is_empty());
        let mut response = run(self.client.list_paginated(prefix, options)).await?;
        response.result.extensions.remove().ok_or_else(|| not_a_list(&self.bucket))
    }
}

#[async_trait]
impl Store for Remote {
    async fn put(&self, key: &str, parts: Vec<Bytes>) -> Result<(), StoreError> {
        let path = self.path(key)?;

        // Stores verify this checksum, whereas some ignore a SHA-256.
        let mut headers = self.bucket.encryption.clone();
        headers.insert("content-md5", md5_of(parts.clone()).await?);

        let options =
            PutOptions { extensions: extensions(Operation::Put { headers }), ..PutOptions::default() };
        run(self.client.put_opts(&path, parts.into_iter().collect(), options)).await.map(drop)
    }

    async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        self.request(key, Operation::Get { range }).await
    }

    async fn list(&self, folder: &str) -> Result<Vec<Listed>, StoreError> {
        let folder = self.whole_key(folder)?;
        let mut listed = Vec::new();
        let mut memory = 0;
        let mut visited = HashSet::new();
        let mut previous = None;

        loop {
            let page = self.page(&folder, previous).await?;
            for entry in page.entries {
                let name = entry.name.strip_prefix(&folder).ok_or_else(|| not_a_list(&self.bucket))?;
                memory += size_of::<Listed>() * 4 + name.len();
                listed.push(Listed { name: name.to_owned(), ..entry });
            }

            if page.next == Next::End {
                break;
            }
            if !visited.insert(page.next.clone()) || visited.len() > PAGES_MAX || memory > LIST_BYTES_MAX {
                return Err(incomplete(&folder, "the server keeps returning more pages"));
            }
            previous = Some(page.next);
        }

        // A server can repeat a folder that spans two pages.
        listed.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        listed.dedup_by(|one, other| one.name == other.name);
        Ok(listed)
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        // The crate's own `delete` sends Azure a batch whose parts the adapter could not sign.
        match self.request(key, Operation::Delete).await {
            Ok(_) | Err(StoreError::Absent) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// The adapter signs the requests. The empty credentials keep the crate from looking for its own.
fn client_of(bucket: &Bucket, adapter: Adapter) -> object_store::Result<Box<dyn Client>> {
    let url = bucket.url.as_str().trim_end_matches('/');

    Ok(match bucket.cloud {
        Cloud::S3 => Box::new(
            AmazonS3Builder::new()
                .with_bucket_name(&bucket.name)
                // In both styles, the URL already contains the name.
                .with_endpoint(url)
                .with_virtual_hosted_style_request(true)
                .with_access_key_id("")
                .with_secret_access_key("")
                .with_skip_signature(true)
                .with_retry(RETRIES)
                .with_http_connector(adapter)
                .build()?,
        ),
        Cloud::Google => Box::new(
            GoogleCloudStorageBuilder::new()
                .with_bucket_name(&bucket.name)
                .with_base_url(url)
                .with_bearer_token("")
                .with_skip_signature(true)
                .with_retry(RETRIES)
                .with_http_connector(adapter)
                .build()?,
        ),
        Cloud::Azure => Box::new(
            MicrosoftAzureBuilder::new()
                .with_account(&bucket.account)
                .with_container_name(&bucket.name)
                .with_endpoint(url.to_owned())
                .with_bearer_token_authorization("")
                .with_skip_signature(true)
                .with_retry(RETRIES)
                .with_http_connector(adapter)
                .build()?,
        ),
    })
}

/// Runs a call of the crate without its log, which would get a line for each retry of each partition.
async fn run<T>(call: impl Future<Output = object_store::Result<T>>) -> Result<T, StoreError> {
    call.with_subscriber(Dispatch::none()).await.map_err(|error| {
        // No credentials pass through this client, so its own errors are safe to show.
        StoreError::within(&error).unwrap_or_else(|| StoreError::Refused(error.to_string()))
    })
}

async fn md5_of(parts: Vec<Bytes>) -> Result<HeaderValue, StoreError> {
    let hashing = move || parts.iter().fold(Md5::new(), |sum, part| sum.chain_update(part)).finalize();
    let sum = tokio::task::spawn_blocking(hashing).await;
    let sum = sum.map_err(|why| StoreError::Unavailable(why.to_string()))?;

    HeaderValue::try_from(BASE64_STANDARD.encode(sum)).map_err(|why| StoreError::Refused(why.to_string()))
}

fn extensions(operation: Operation) -> Extensions {
    let mut extensions = Extensions::new();
    extensions.insert(operation);
    extensions
}

fn incomplete(folder: &str, why: &str) -> StoreError {
    StoreError::Refused(format!("the listing of '{}' is incomplete: {why}", printable(folder)))
}
