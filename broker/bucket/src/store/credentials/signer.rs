//! Signs a request with the authorizers of `object_store`.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use hyper::header::AUTHORIZATION;
use object_store::CredentialProvider;
use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::azure::{AzureAuthorizer, AzureCredential, AzureCredentialProvider};
use object_store::client::HttpRequest;
use object_store::gcp::GcpCredentialProvider;

use super::source::read_token;
use crate::store::error::StoreError;
use crate::store::http::TIMEOUT;

pub(super) enum Provider {
    Aws { credentials: AwsCredentialProvider, region: String },
    Google { credentials: GcpCredentialProvider },
    Azure { credentials: AzureCredentialProvider, account: String },
}

pub(in crate::store) struct Signer {
    provider: Provider,
    /// The secrets as they were read, to notice a rotation. Empty for a role.
    keys: String,
    /// The file whose token `object_store` exchanges for credentials.
    token_file: Option<PathBuf>,
}

// Some credentials of `object_store` would print their secrets.
impl fmt::Debug for Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Signer").finish_non_exhaustive()
    }
}

impl Signer {
    pub(super) fn of_keys(provider: Provider, keys: String) -> Self {
        Self { provider, keys, token_file: None }
    }

    pub(super) fn of_role(provider: Provider, token_file: Option<PathBuf>) -> Self {
        Self { provider, keys: String::new(), token_file }
    }

    pub(super) fn has_keys_of(&self, other: &Self) -> bool {
        self.keys == other.keys
    }

    /// The region in the signatures for S3.
    pub(in crate::store) fn region(&self) -> Option<&str> {
        match &self.provider {
            Provider::Aws { region, .. } => Some(region),
            Provider::Google { .. } | Provider::Azure { .. } => None,
        }
    }

    pub(in crate::store) async fn sign(&self, request: &mut HttpRequest) -> Result<(), StoreError> {
        match &self.provider {
            Provider::Aws { credentials, region } => {
                let credential = self.fetch(credentials.as_ref()).await?;
                check_printable(&credential.key_id)?;
                check_printable(credential.token.as_deref().unwrap_or_default())?;

                // The signature covers `Content-MD5`, so a second hash of the payload would only cost CPU.
                let authorizer = AwsAuthorizer::new(&credential, "s3", region).with_sign_payload(false);
                authorizer.try_authorize(request, None).map_err(|_| unusable())
            }
            Provider::Google { credentials } => {
                let credential = self.fetch(credentials.as_ref()).await?;
                let header = format!("Bearer {}", credential.bearer).try_into().map_err(|_| unusable())?;
                request.headers_mut().insert(AUTHORIZATION, header);
                Ok(())
            }
            Provider::Azure { credentials, account } => {
                let credential = self.fetch(credentials.as_ref()).await?;
                if let AzureCredential::BearerToken(token) = &*credential {
                    check_printable(token)?;
                }

                AzureAuthorizer::new(&credential, account).try_authorize(request).map_err(|_| unusable())
            }
        }
    }

    async fn fetch<C>(
        &self,
        provider: &dyn CredentialProvider<Credential = C>,
    ) -> Result<Arc<C>, StoreError> {
        // Requests take turns at renewing the credentials, so each one needs a limit on its whole wait.
        let fetched = tokio::time::timeout(TIMEOUT, provider.get_credential()).await.map_err(|_| {
            let seconds = TIMEOUT.as_secs();
            StoreError::Unavailable(format!("cannot get credentials for the bucket within {seconds} s"))
        })?;

        fetched.map_err(|error| StoreError::within(&error).unwrap_or_else(|| self.diagnose()))
    }

    /// Explains a failure within `object_store`, whose own text could quote a secret.
    fn diagnose(&self) -> StoreError {
        let unreadable = self.token_file.as_deref().and_then(|file| read_token(file).err());
        let why = unreadable.unwrap_or_else(|| {
            "the endpoint's response contains no credentials: check its address".to_owned()
        });
        StoreError::Refused(format!("cannot get credentials for the bucket: {why}"))
    }
}

/// The authorizers panic on a value that does not fit into a header.
fn check_printable(text: &str) -> Result<(), StoreError> {
    if text.contains(|c: char| c.is_ascii_control()) { Err(unusable()) } else { Ok(()) }
}

fn unusable() -> StoreError {
    StoreError::Refused("the credentials of the bucket contain invalid characters".to_owned())
}
