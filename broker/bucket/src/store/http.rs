//! Sends one request over a pooled connection, until it completes or stalls. It limits the size of the response, and follows no
//! redirect.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flotilla_ops::pool::{Connector, Pool};
use flotilla_ops::transfer::{Deadline, MIN_RATE, Metered, SENDING_RESERVE};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use hyper::header::PROXY_AUTHORIZATION;
use hyper::{Response, StatusCode, Uri};
use hyper_util::client::legacy;
use object_store::client::{HttpRequest, HttpRequestBody};
use tokio::time::Instant;

use super::connector::{Tls, connector, is_https};
use super::error::{StoreError, causes};
use super::proxy::Proxies;

/// How long a server may take to begin its response. The body of a request earns more time.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);
/// How long a download may pause. On a congested link, TCP can starve one connection for many seconds.
const DOWNLOAD_RESERVE: Duration = Duration::from_secs(30);
/// This much of a body is always read, so that an error response is complete.
const ERROR_BYTES: usize = 16 << 10;
/// The most memory that a `Content-Length` can reserve before the bytes arrive.
const RESERVED_MAX: usize = 64 << 20;

/// Why a request has no complete response.
enum Failure {
    Broken(String),
    NoResponse { waited: Duration },
    UploadStalled { bytes: usize },
    DownloadStalled { bytes: usize },
}

#[derive(Clone, Debug)]
pub(super) struct Http {
    client: Pool<Metered<HttpRequestBody>>,
    proxies: Arc<Proxies>,
}

impl Http {
    pub(super) fn new(tls: Tls, proxies: Proxies) -> Self {
        let proxies = Arc::new(proxies);
        Self::over(connector(tls, proxies.clone()), proxies)
    }

    pub(super) fn over(connector: Connector, proxies: Arc<Proxies>) -> Self {
        Self { client: connector.into_pool(), proxies }
    }

    /// Stops reading the body of the response once it is longer than `expected`. The caller must check for that.
    pub(super) async fn send(
        &self,
        mut request: HttpRequest,
        expected: usize,
    ) -> Result<Response<Bytes>, StoreError> {
        let server = self.describe(request.uri());
        let proxy = self.proxies.of(request.uri());

        // In a tunnel, this header would reach the store.
        if let Some(password) = proxy.as_ref().and_then(|proxy| proxy.basic_auth())
            && !is_https(request.uri())
        {
            request.headers_mut().insert(PROXY_AUTHORIZATION, password.clone());
        }

        let failure = match self.exchange(request, expected.max(ERROR_BYTES)).await {
            Ok(response) if response.status() == StatusCode::PROXY_AUTHENTICATION_REQUIRED => {
                return Err(needs_login(&server, "HTTP_PROXY"));
            }
            // hyper does not export the type of this error.
            Err(Failure::Broken(why)) if why.contains("proxy authorization required") => {
                return Err(needs_login(&server, "HTTPS_PROXY"));
            }
            Ok(response) => return Ok(response),
            Err(Failure::Broken(why)) => format!("cannot reach {server}: {why}"),
            Err(Failure::NoResponse { waited }) => {
                format!("{server} did not respond within {} s", waited.as_secs())
            }
            Err(Failure::UploadStalled { bytes }) => stalled("upload to", &server, bytes),
            Err(Failure::DownloadStalled { bytes }) => stalled("download from", &server, bytes),
        };

        let remedy = if proxy.is_some() { ". To connect directly, add the host to NO_PROXY" } else { "" };
        Err(StoreError::Unavailable(format!("{failure}{remedy}")))
    }

    /// Names the server of a URL in a message, together with its proxy.
    pub(super) fn describe(&self, server: &Uri) -> String {
        match self.proxies.of(server) {
            None => address_of(server),
            Some(proxy) => format!("{} (through the proxy {})", address_of(server), address_of(proxy.uri())),
        }
    }

    async fn exchange(&self, request: HttpRequest, most: usize) -> Result<Response<Bytes>, Failure> {
        let begun = Instant::now();
        let length = request.body().content_length();
        let deadline = Deadline::after(TIMEOUT, SENDING_RESERVE);
        let request = request.map(|body| Metered::new(body, deadline.clone()));

        let Some(response) = deadline.watch(self.client.request(request)).await else {
            return Err(match deadline.moved_bytes() {
                bytes if (1..length).contains(&bytes) => Failure::UploadStalled { bytes },
                _ => Failure::NoResponse { waited: begun.elapsed() },
            });
        };

        let (head, body) = response.map_err(|why| Failure::Broken(one_line(&why)))?.into_parts();
        Ok(Response::from_parts(head, download(body, most).await?))
    }
}

async fn download(mut body: Incoming, most: usize) -> Result<Bytes, Failure> {
    let announced = body.size_hint().lower().min(most.min(RESERVED_MAX) as u64);
    let mut bytes = Vec::with_capacity(announced as usize);
    let deadline = Deadline::after(DOWNLOAD_RESERVE, DOWNLOAD_RESERVE);

    while bytes.len() <= most {
        let next =
            deadline.watch(body.frame()).await.ok_or(Failure::DownloadStalled { bytes: bytes.len() })?;
        let Some(frame) = next else { break };

        let data = frame.map_err(|why| Failure::Broken(one_line(&why)))?.into_data().unwrap_or_default();
        deadline.advance(data.len());
        bytes.extend_from_slice(&data);
    }
    Ok(bytes.into())
}

fn stalled(transfer: &str, server: &str, bytes: usize) -> String {
    format!(
        "the {transfer} {server} stalled after {bytes} bytes: it stopped, or stayed below {} KiB/s. Check the store and \
         the network",
        MIN_RATE >> 10
    )
}

fn needs_login(server: &str, variable: &str) -> StoreError {
    let remedy = format!("Check the user and the password of the proxy in {variable}");
    StoreError::Refused(format!("cannot reach {server}: the proxy returned 407. {remedy}"))
}

/// The host and the port, without a user or a password.
fn address_of(uri: &Uri) -> String {
    let host = uri.host().unwrap_or_default();
    uri.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"))
}

/// The causes of a failure. The pool's own error says only in which phase it happened.
fn one_line(failure: &(dyn Error + 'static)) -> String {
    let telling = causes(failure).filter(|cause| !cause.is::<legacy::Error>() || cause.source().is_none());
    telling.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
