//! The HTTP client with which `object_store` asks an endpoint for temporary credentials.

use std::path::PathBuf;

use async_trait::async_trait;
use bytes::Bytes;
use hyper::header::{CONTENT_LENGTH, HeaderValue};
use hyper::{Method, Uri};
use object_store::client::{HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService};
use object_store::{ClientOptions, RetryConfig};
use serde_json::Value;

use super::source::read_token;
use crate::store::error::StoreError;
use crate::store::http::Http;
use crate::store::rejection::Rejection;

const RESPONSE_BYTES_MAX: usize = 64 << 10;
/// The latest expiry, in seconds. A much larger number would overflow an `Instant`.
const EXPIRY_MAX: u64 = 1 << 40;

/// A secret that the endpoint demands in a header.
#[derive(Clone)]
pub(super) enum Token {
    Text(String),
    /// The file is read for each request, because the platform replaces it.
    File(PathBuf),
}

#[derive(Clone)]
pub(super) struct Issuer {
    http: Http,
    /// Replaces the URL that `object_store` has chosen.
    url: Option<Uri>,
    token: Option<(&'static str, Token)>,
}

impl std::fmt::Debug for Issuer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Issuer").finish_non_exhaustive()
    }
}

/// The request to the store is retried as a whole, so a request for credentials is not.
pub(super) fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

impl Issuer {
    pub(super) fn new(http: &Http) -> Self {
        Self { http: http.clone(), url: None, token: None }
    }

    pub(super) fn with_url(self, url: Uri) -> Self {
        Self { url: Some(url), ..self }
    }

    pub(super) fn with_token(self, header: &'static str, token: Option<Token>) -> Self {
        Self { token: token.map(|token| (header, token)), ..self }
    }

    /// Returns the body of a successful response.
    pub(super) async fn send(&self, request: HttpRequest) -> Result<Bytes, StoreError> {
        let explained = |why| format!("cannot get credentials for the bucket: {why}");

        self.exchange(request).await.map_err(|error| match error {
            StoreError::Unavailable(why) => StoreError::Unavailable(explained(why)),
            refused => StoreError::Refused(explained(refused.to_string())),
        })
    }

    async fn exchange(&self, mut request: HttpRequest) -> Result<Bytes, StoreError> {
        if let Some(url) = &self.url {
            *request.uri_mut() = url.clone();
        }
        if let Some((header, token)) = &self.token {
            request.headers_mut().insert(*header, token.read().map_err(StoreError::Refused)?);
        }
        // hyper omits the length of an empty body, and some servers then answer 411.
        if request.method() != Method::GET {
            let length = request.body().content_length();
            request.headers_mut().insert(CONTENT_LENGTH, length.into());
        }

        let server = self.http.describe(request.uri());
        let response = self.http.send(request.clone(), RESPONSE_BYTES_MAX).await?;

        if !response.status().is_success() {
            let rejection = Rejection::new(&server, &request, &response);
            return Err(if rejection.is_transient() {
                StoreError::Unavailable(rejection.summary)
            } else {
                StoreError::Refused(format!(
                    "{}. Check the identity, and that this machine may use it",
                    rejection.summary
                ))
            });
        }

        let body = response.body().slice_ref(response.body().trim_ascii());
        if response.body().len() > RESPONSE_BYTES_MAX || !is_plausible(&body) {
            return Err(StoreError::Refused(format!(
                "the response of {server} is invalid: check its address"
            )));
        }
        Ok(body)
    }
}

impl HttpConnector for Issuer {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Issuer {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // Amazon's metadata service returns a token and the name of the role as text, and `object_store` puts both into its
        // next request unchecked.
        let is_reused =
            ["/api/token", "/security-credentials/"].iter().any(|end| request.uri().path().ends_with(end));
        let body = self.send(request).await.map_err(|error| error.wrap(false))?;

        if is_reused && !is_word(&body) {
            let why =
                "cannot get credentials for the bucket: the response of the metadata service is invalid";
            return Err(StoreError::Refused(why.to_owned()).wrap(false));
        }
        Ok(HttpResponse::new(body.into()))
    }
}

impl Token {
    pub(super) fn read(&self) -> Result<HeaderValue, String> {
        let text = match self {
            Self::Text(text) => text.clone(),
            Self::File(file) => read_token(file)?,
        };
        text.try_into().map_err(|_| "the token of the container contains invalid characters".to_owned())
    }
}

/// Whether a response is free of expiry times on which `object_store` would panic.
fn is_plausible(body: &[u8]) -> bool {
    let json: Value = serde_json::from_slice(body).unwrap_or_default();
    let seconds = |value: &Value| value.as_u64().or_else(|| value.as_str()?.parse().ok());

    let expiries = [&json["expires_in"], &json["expires_on"]];
    !json.is_array() && expiries.into_iter().filter_map(seconds).all(|expiry| expiry <= EXPIRY_MAX)
}

fn is_word(text: &[u8]) -> bool {
    text.len() <= 4096 && text.iter().all(|byte| byte.is_ascii_alphanumeric() || b"+=,.@_-/".contains(byte))
}
