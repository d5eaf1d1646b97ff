//! Where objects are kept: an S3-compatible server, or a directory.

mod address;
mod directory;
mod http;
mod keys;
mod s3;

use std::fmt::Debug;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use tokio_rustls::rustls::ClientConfig;

pub use self::address::BucketUrl;
use self::address::Place;
use self::directory::Directory;
use self::keys::KeySource;
use self::s3::S3;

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
    /// Whether the list says that the object cannot be read without a restore.
    pub is_archived: bool,
}

/// Why an operation has failed. No text has a secret or a signed URL.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// There is no such object.
    #[error("it is missing")]
    Absent,
    /// An operator must change something.
    #[error("{0}")]
    Refused(String),
    /// The store is away, slow or busy.
    #[error("{0}")]
    Unavailable(String),
}

/// Reads a variable of the environment.
pub type Variables = fn(&str) -> Option<String>;

impl BucketUrl {
    /// Prepares requests to the bucket, and sends none. `keys` is a file like `~/.aws/credentials`. `tls` is called for an
    /// `https` URL, with the file of authorities that `AWS_CA_BUNDLE` names.
    ///
    /// # Errors
    /// If there are no keys, or `tls` fails.
    pub fn open(
        &self,
        keys: Option<&Path>,
        variables: Variables,
        tls: impl FnOnce(Option<String>) -> Result<Arc<ClientConfig>, String>,
    ) -> Result<Arc<dyn Store>, String> {
        Ok(match &self.place {
            Place::Directory(root) => Arc::new(Directory::new(root.clone())),
            Place::Server(server) => {
                let is_encrypted = server.endpoint.scheme() == "https";
                let tls = is_encrypted.then(|| tls(variables("AWS_CA_BUNDLE"))).transpose()?;
                Arc::new(S3::new(server, KeySource { file: keys.map(Path::to_owned), variables }, tls)?)
            }
        })
    }
}
