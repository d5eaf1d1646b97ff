//! Sends one request over a pooled connection, with limits on its time and on the size of the response. It follows no redirect.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flotilla_ops::pool::Pool;
use http_body_util::BodyExt;
use hyper::body::Body;
use hyper::header::PROXY_AUTHORIZATION;
use hyper::{Response, StatusCode, Uri};
use hyper_util::client::legacy;
use object_store::client::{HttpRequest, HttpRequestBody};

use super::connector::{Tls, connector, is_https};
use super::error::{StoreError, causes};
use super::proxy::Proxies;

/// A request may take this long, and one second more for each `SLOWEST_RATE` bytes.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);
const SLOWEST_RATE: usize = 256 << 10;
/// This much of a body is always read, so that an error response is complete.
const ERROR_BYTES: usize = 16 << 10;
/// The most memory that a `Content-Length` can reserve before the bytes arrive.
const RESERVED_MAX: usize = 64 << 20;

#[derive(Clone, Debug)]
pub(super) struct Http {
    client: Pool<HttpRequestBody>,
    proxies: Arc<Proxies>,
}

impl Http {
    pub(super) fn new(tls: Tls, proxies: Proxies) -> Self {
        let proxies = Arc::new(proxies);
        let client = connector(tls, proxies.clone()).into_pool();
        Self { client, proxies }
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

        let bytes = request.body().content_length().saturating_add(expected);
        let limit = TIMEOUT + Duration::from_secs((bytes / SLOWEST_RATE) as u64);
        let exchange = self.exchange(request, expected.max(ERROR_BYTES));

        let failure = match tokio::time::timeout(limit, exchange).await {
            Ok(Ok(response)) if response.status() == StatusCode::PROXY_AUTHENTICATION_REQUIRED => {
                return Err(needs_login(&server, "HTTP_PROXY"));
            }
            // hyper does not export the type of this error.
            Ok(Err(failure)) if one_line(&*failure).contains("proxy authorization required") => {
                return Err(needs_login(&server, "HTTPS_PROXY"));
            }
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(failure)) => format!("cannot reach {server}: {}", one_line(&*failure)),
            Err(_) => format!("{server} did not respond within {} s", limit.as_secs()),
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

    async fn exchange(
        &self,
        request: HttpRequest,
        most: usize,
    ) -> Result<Response<Bytes>, Box<dyn Error + Send + Sync>> {
        let (head, mut body) = self.client.request(request).await?.into_parts();

        let announced = body.size_hint().lower().min(most.min(RESERVED_MAX) as u64);
        let mut bytes = Vec::with_capacity(announced as usize);
        while bytes.len() <= most
            && let Some(frame) = body.frame().await
        {
            bytes.extend_from_slice(&frame?.into_data().unwrap_or_default());
        }

        Ok(Response::from_parts(head, bytes.into()))
    }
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
