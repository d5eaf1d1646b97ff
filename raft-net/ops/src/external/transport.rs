//! Sends one request over a pooled connection, and explains a failure. The caller sets the time limits.

use std::error::Error;
use std::sync::Arc;

use hyper::body::{Body, Incoming};
use hyper::header::{PROXY_AUTHORIZATION, USER_AGENT};
use hyper::{Request, Response, StatusCode, Uri};
use hyper_util::client::legacy;

use super::connector::connector;
use super::{AGENT, Proxies, Tls, is_https};
use crate::pool::{ConnectError, Connector, Pool};

/// Why a request has no response. No text contains a password.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// The proxy refuses the login in this variable.
    #[error("the proxy returned 407. Check the user and the password of the proxy in {0}")]
    ProxyLogin(&'static str),
    /// The connection has failed.
    #[error("{0}")]
    Broken(String),
}

/// Sends requests with bodies of type `B`, and follows no redirect. Its clones share their connections.
#[derive(Debug)]
pub struct Transport<B> {
    pool: Pool<B>,
    proxies: Arc<Proxies>,
}

impl<B> Clone for Transport<B> {
    fn clone(&self) -> Self {
        Self { pool: self.pool.clone(), proxies: self.proxies.clone() }
    }
}

impl<B: Body<Data: Send, Error: Into<ConnectError>> + Send + Unpin + 'static> Transport<B> {
    /// A transport that has no connection yet.
    pub fn new(tls: Tls, proxies: Proxies) -> Self {
        let proxies = Arc::new(proxies);
        Self { pool: connector(tls, proxies.clone()).into_pool(), proxies }
    }

    /// A transport whose connections come from `connector`, such as a simulated link.
    pub fn over(connector: Connector) -> Self {
        Self { pool: connector.into_pool(), proxies: Arc::new(Proxies::none()) }
    }

    /// Returns the head of the response.
    ///
    /// # Errors
    /// See [`SendError`]. No status code of the server is an error.
    pub async fn send(&self, mut request: Request<B>) -> Result<Response<Incoming>, SendError> {
        let refused_login = SendError::ProxyLogin(self.proxies.variable_of(request.uri()));
        request.headers_mut().insert(USER_AGENT, AGENT);

        // In a tunnel, the proxy's password would reach the server.
        let forwarder = self.proxies.of(request.uri()).filter(|_| !is_https(request.uri()));
        if let Some(password) = forwarder.as_ref().and_then(|proxy| proxy.basic_auth()) {
            request.headers_mut().insert(PROXY_AUTHORIZATION, password.clone());
        }

        match self.pool.request(request).await.map_err(|why| one_line(&why)) {
            Ok(head) if forwarder.is_some() && head.status() == StatusCode::PROXY_AUTHENTICATION_REQUIRED => {
                Err(refused_login)
            }
            Ok(head) => Ok(head),
            // hyper does not export the type of this error.
            Err(why) if why.contains("proxy authorization required") => Err(refused_login),
            Err(why) => Err(SendError::Broken(why)),
        }
    }

    /// Whether requests to the server of a URL pass a proxy.
    pub fn is_proxied(&self, server: &Uri) -> bool {
        self.proxies.of(server).is_some()
    }

    /// Names the server of a URL in a message, together with its proxy.
    pub fn describe(&self, server: &Uri) -> String {
        match self.proxies.of(server) {
            None => address_of(server),
            Some(proxy) => format!("{} (through the proxy {})", address_of(server), address_of(proxy.uri())),
        }
    }

    /// Adds a remedy to the text of a failure, if the proxy may be its cause.
    pub fn with_remedy(&self, server: &Uri, failure: String) -> String {
        if self.is_proxied(server) {
            format!("{failure}. To connect directly, add the host to NO_PROXY")
        } else {
            failure
        }
    }
}

/// The host and the port, without a user or a password.
fn address_of(uri: &Uri) -> String {
    let host = uri.host().unwrap_or_default();
    uri.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"))
}

/// The causes of a failure. The pool's own error says only in which phase it happened.
pub fn one_line(failure: &(dyn Error + 'static)) -> String {
    let causes = std::iter::successors(Some(failure), |cause| (*cause).source());
    let telling = causes.filter(|cause| !cause.is::<legacy::Error>() || cause.source().is_none());
    telling.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
