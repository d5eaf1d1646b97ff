//! The credentials for Google Cloud Storage: the key of a service account, or tokens from the metadata server.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use hyper::header::HeaderValue;
use object_store::CredentialProvider;
use object_store::client::{HttpRequest, HttpRequestBody};
use object_store::gcp::{GcpCredential, GoogleCloudStorageBuilder};
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::Mutex;

use super::issuer::Issuer;
use super::signer::{Provider, Signer};
use super::source::{Source, checked_url, read_keys};
use crate::store::error::StoreError;

const METADATA_HOST: &str = "metadata.google.internal";
const TOKEN_PATH: &str = "computeMetadata/v1/instance/service-accounts/default/token";
/// A token is replaced this long before it expires. The metadata server has a new one five minutes before.
const RENEWAL: Duration = Duration::from_secs(4 * 60);
const NO_KEYS: &str = "the bucket needs keys: specify the JSON key of a service account with bucket-keys or \
    GOOGLE_APPLICATION_CREDENTIALS. To use the service account of the machine or the pod instead, add role=instance to \
    the query of its URL";

pub(super) fn signer(source: &Source) -> Result<Signer, String> {
    // GKE, Cloud Run and Compute Engine all offer the same metadata server, so the kind of role does not matter.
    if source.bucket.role.is_some() {
        let credentials = Arc::new(MetadataServer::new(source)?);
        return Ok(Signer::of_role(Provider::Google { credentials }, None));
    }

    let default_file = source.environment.get("GOOGLE_APPLICATION_CREDENTIALS").map(PathBuf::from);
    let file = source.file.clone().or(default_file).ok_or(NO_KEYS)?;
    let key = read_keys(&file)?;

    let json: Value = serde_json::from_str(&key).unwrap_or_default();
    if json["type"] != "service_account" {
        return Err(format!(
            "{} must be the JSON key of a service account. For HMAC keys, use the URL \
             https://storage.googleapis.com/NAME/PREFIX",
            file.display()
        ));
    }

    // The crate's error could quote the file.
    let client = GoogleCloudStorageBuilder::new()
        .with_bucket_name(&source.bucket.name)
        .with_service_account_key(&key)
        .with_http_connector(Issuer::new(&source.http))
        .build()
        .map_err(|_| {
            format!("{} must contain a valid private_key, private_key_id and client_email", file.display())
        })?;

    Ok(Signer::of_keys(Provider::Google { credentials: client.credentials().clone() }, key))
}

/// Fetches and caches tokens. The provider of `object_store` would prefer a personal login in the home directory, and would
/// fall back to a fixed address if the configured server fails.
struct MetadataServer {
    issuer: Issuer,
    /// The token, and when to replace it.
    cached: Mutex<Option<(Arc<GcpCredential>, Instant)>>,
}

#[derive(Deserialize)]
struct TokenResponse {
    access_token: String,
    expires_in: u32,
}

impl std::fmt::Debug for MetadataServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MetadataServer").finish_non_exhaustive()
    }
}

impl MetadataServer {
    fn new(source: &Source) -> Result<Self, String> {
        let host = source.optional("GCE_METADATA_HOST")?.unwrap_or_else(|| METADATA_HOST.to_owned());
        if host.contains('/') {
            return Err("GCE_METADATA_HOST must have the form HOST or HOST:PORT".to_owned());
        }

        let url = checked_url(&format!("http://{host}/{TOKEN_PATH}"), "GCE_METADATA_HOST")?;
        Ok(Self { issuer: Issuer::new(&source.metadata_http).with_url(url), cached: Mutex::default() })
    }

    async fn fetch(&self) -> Result<TokenResponse, StoreError> {
        let mut request = HttpRequest::new(HttpRequestBody::empty());
        request.headers_mut().insert("metadata-flavor", HeaderValue::from_static("Google"));

        let body = self.issuer.send(request).await?;
        serde_json::from_slice(&body).map_err(|_| {
            let why = "cannot get credentials for the bucket: the response of the metadata server is invalid";
            StoreError::Refused(why.to_owned())
        })
    }
}

#[async_trait]
impl CredentialProvider for MetadataServer {
    type Credential = GcpCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<GcpCredential>> {
        let mut cached = self.cached.lock().await;
        if let Some((credential, renewal)) = &*cached
            && Instant::now() < *renewal
        {
            return Ok(credential.clone());
        }

        let token = self.fetch().await;
        let token =
            token.map_err(|error| object_store::Error::Generic { store: "GCS", source: error.into() })?;

        let lifetime = Duration::from_secs(token.expires_in.into());
        let renewal = Instant::now() + lifetime.saturating_sub(RENEWAL).max(lifetime / 2);
        let credential = Arc::new(GcpCredential { bearer: token.access_token });
        *cached = Some((credential.clone(), renewal));
        Ok(credential)
    }
}
