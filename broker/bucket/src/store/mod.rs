//! Where objects are kept: in a bucket of S3, Google Cloud Storage or Azure Blob Storage, or in a directory.
//!
//! A request to a bucket passes these modules in order:
//!
//! | module | job |
//! |---|---|
//! | `remote` | calls the `object_store` crate, which builds the request and retries it |
//! | `adapter` | adds the headers that the crate cannot send, and accepts responses that it would reject |
//! | `credentials` | signs the request with keys or a role |
//! | `http` | sends the request, with limits on its time and on the size of the response |
//! | `rejection`, `page` | interpret an error response, or a page of a list |

mod adapter;
mod address;
mod credentials;
mod directory;
mod error;
mod http;
mod options;
mod page;
mod rejection;
mod remote;
#[cfg(test)]
mod tests;
mod variables;

use std::fmt::Debug;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use flotilla_ops::external::Proxies;
use tokio_rustls::rustls::ClientConfig;

pub use self::address::BucketUrl;
use self::address::{Cloud, Place};
use self::credentials::{Credentials, Source};
use self::directory::Directory;
pub use self::error::StoreError;
use self::http::Http;
use self::remote::Remote;
use self::variables::Environment;
pub use self::variables::Variables;

/// Objects by key. A key has `/` between its folders, and a folder's name ends with one. The root is the empty name.
#[async_trait]
pub trait Store: Debug + Send + Sync + 'static {
    /// Writes an object, whole or not at all. After an error it may still appear, also much later.
    async fn put(&self, key: &str, parts: Vec<Bytes>) -> Result<(), StoreError>;

    /// Reads as much of a range of bytes as the object has.
    async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError>;

    /// The objects and folders directly in a folder, in any order.
    async fn list(&self, folder: &str) -> Result<Vec<Listed>, StoreError>;

    /// Deletes an object, if it is there.
    async fn delete(&self, key: &str) -> Result<(), StoreError>;
}

/// An object or a folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Its name within the listed folder.
    pub name: String,
    /// The size of an object.
    pub bytes: u64,
    /// Whether the list says that the object must be restored from an archive before it can be read.
    pub is_archived: bool,
}

impl BucketUrl {
    /// Prepares requests to the bucket, and sends none. `keys` is a file in the format of the bucket's cloud, such as
    /// `~/.aws/credentials`. `tls` is called if a connection may need TLS. For S3, it gets the file of certificate authorities
    /// in `AWS_CA_BUNDLE`.
    ///
    /// # Errors
    /// If the keys or the settings of the role are missing or invalid, or if `tls` fails for an `https` URL.
    pub fn open(
        &self,
        keys: Option<&Path>,
        variables: Variables,
        tls: impl FnOnce(Option<String>) -> Result<Arc<ClientConfig>, String>,
    ) -> Result<Arc<dyn Store>, String> {
        let bucket = match &self.place {
            Place::Directory(root) => return Ok(Arc::new(Directory::new(root.clone()))),
            Place::Bucket(bucket) => bucket,
        };
        let environment = Environment(variables);
        let proxies = Proxies::read(variables);

        // Even with an `http` URL, a proxy or the endpoint that issues tokens can need TLS.
        let authorities = environment.get("AWS_CA_BUNDLE").filter(|_| bucket.cloud == Cloud::S3);
        let tls = if bucket.url.scheme() == "https" {
            Ok(tls(authorities)?)
        } else if proxies.need_tls() || bucket.role.is_some() || bucket.cloud == Cloud::Azure {
            tls(authorities)
        } else {
            Err("TLS is not configured".to_owned())
        };

        let http = Http::new(tls.clone(), proxies);
        let credentials = Credentials::load(Source {
            bucket: bucket.as_ref().clone(),
            file: keys.map(Path::to_owned),
            environment,
            http: http.clone(),
            metadata_http: Http::new(tls, Proxies::none()),
        })?;

        Ok(Arc::new(Remote::new(bucket, credentials, http)?))
    }
}
