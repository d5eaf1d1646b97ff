//! Gets a small document. It follows redirects, but never from HTTPS to HTTP, and never with a login to another server.

use std::time::Duration;

use http_body_util::{BodyExt, Empty};
use hyper::body::{Bytes, Incoming};
use hyper::header::{AUTHORIZATION, HeaderValue, LOCATION};
use hyper::{Request, Response, StatusCode, Uri};
use tokio::time::{Instant, timeout_at};
use url::Url;

use super::{Proxies, SendError, Tls, Transport, one_line};

const MAX_REDIRECTS: usize = 10;

/// The response at the end of the redirects.
#[derive(Debug)]
pub struct Document {
    /// The status code.
    pub status: StatusCode,
    /// The body, up to the downloader's limit.
    pub body: Vec<u8>,
    /// The server that has responded, with its proxy, unless that is the requested server without a proxy.
    pub detour: Option<String>,
    /// Whether a redirect to another server has removed the login from the request.
    pub lost_login: bool,
}

/// Sends GET requests. Its clones share their connections.
#[derive(Clone, Debug)]
pub struct Downloader {
    transport: Transport<Empty<Bytes>>,
    max_body_bytes: usize,
    login: Option<HeaderValue>,
}

impl Downloader {
    /// A downloader that reads only the first `max_body_bytes` of a body.
    pub fn new(tls: Tls, proxies: Proxies, max_body_bytes: usize) -> Self {
        Self { transport: Transport::new(tls, proxies), max_body_bytes, login: None }
    }

    /// The same downloader, which logs in with RFC 7617's `credentials`.
    #[must_use]
    pub fn with_basic(self, credentials: &str) -> Self {
        let mut login = HeaderValue::try_from(format!("Basic {credentials}")).ok();
        login.iter_mut().for_each(|header| header.set_sensitive(true));
        Self { login, ..self }
    }

    /// Gets a document. `within` is the time for all redirects together.
    ///
    /// # Errors
    /// A text that can follow the requested URL and a colon. No status code is an error.
    pub async fn get(&self, requested: &Url, within: Duration) -> Result<Document, String> {
        let deadline = Instant::now() + within;
        let mut url = requested.clone();
        let mut has_left = false;

        for _ in 0..=MAX_REDIRECTS {
            let uri: Uri = url.as_str().parse().map_err(|why| format!("the URL is invalid: {why}"))?;
            let detour = (has_left || self.transport.is_proxied(&uri)).then(|| self.transport.describe(&uri));

            let exchange = self.exchange(&uri, self.login.as_ref().filter(|_| !has_left));
            let late = SendError::Broken("no response in time".to_owned());
            let response = timeout_at(deadline, exchange).await.unwrap_or(Err(late));
            let response = response.map_err(|why| self.explain(&uri, detour.as_deref(), &why))?;

            let Some(location) = location_of(&response) else {
                let lost_login = has_left && self.login.is_some();
                return Ok(Document {
                    status: response.status(),
                    body: response.into_body(),
                    detour,
                    lost_login,
                });
            };

            // The login stays behind even if a later redirect leads back, because another server has chosen that URL.
            url = follow(&url, &location)?;
            has_left |= url.origin() != requested.origin();
        }

        Err(format!("the server redirected more than {MAX_REDIRECTS} times: check the URL"))
    }

    async fn exchange(&self, uri: &Uri, login: Option<&HeaderValue>) -> Result<Response<Vec<u8>>, SendError> {
        let mut request = Request::new(Empty::new());
        *request.uri_mut() = uri.clone();
        if let Some(login) = login {
            request.headers_mut().insert(AUTHORIZATION, login.clone());
        }

        let response = self.transport.send(request).await?;
        if location_of(&response).is_some() {
            return Ok(response.map(|_| Vec::new()));
        }

        let (head, body) = response.into_parts();
        Ok(Response::from_parts(head, self.read(body).await?))
    }

    async fn read(&self, mut body: Incoming) -> Result<Vec<u8>, SendError> {
        let mut bytes = Vec::new();
        while bytes.len() < self.max_body_bytes
            && let Some(frame) = body.frame().await
        {
            let frame = frame.map_err(|why| SendError::Broken(one_line(&why)))?;
            bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
        }

        bytes.truncate(self.max_body_bytes);
        Ok(bytes)
    }

    fn explain(&self, uri: &Uri, detour: Option<&str>, why: &SendError) -> String {
        let Some(server) = detour else { return why.to_string() };
        let failure = format!("cannot reach {server}: {why}");

        match why {
            SendError::ProxyLogin(_) => failure,
            SendError::Broken(_) => self.transport.with_remedy(uri, failure),
        }
    }
}

/// Where a response redirects to, if it is a redirect.
fn location_of<B>(response: &Response<B>) -> Option<String> {
    let is_redirect = matches!(response.status().as_u16(), 301..=303 | 307 | 308);
    let location = response.headers().get(LOCATION).filter(|_| is_redirect)?;
    Some(String::from_utf8_lossy(location.as_bytes()).into_owned())
}

/// The URL that follows `from`. An error shows no path or query, which can contain a signature.
pub(super) fn follow(from: &Url, location: &str) -> Result<Url, String> {
    let to = from.join(location).map_err(|why| format!("the server redirected to an invalid URL: {why}"))?;
    if !to.username().is_empty() || to.password().is_some() {
        return Err("the server redirected to a URL that contains a login".to_owned());
    }

    match (from.scheme(), to.scheme()) {
        (_, "https") | ("http", "http") => Ok(to),
        (_, "http") => Err(format!(
            "the server redirected from https to http://{}, which is not encrypted: use the final https URL",
            to.authority()
        )),
        _ => Err("the server redirected to a URL that is neither http nor https".to_owned()),
    }
}
