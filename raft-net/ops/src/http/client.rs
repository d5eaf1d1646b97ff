//! An HTTP client for small requests. Each request has a connection of its own.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1;
use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, HOST, HeaderValue};
use hyper::{HeaderMap, Request, StatusCode};
use hyper_util::rt::TokioIo;
use raft_net::{Certificates, HostPort};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;

use super::server::CONNECTION_TIME;

/// How a client encrypts.
#[derive(Clone, Debug)]
pub enum Tls {
    /// Not at all.
    Off,
    /// With a fixed configuration.
    Client(Arc<ClientConfig>),
    /// As a node, which shows its current certificate.
    Node(Arc<Certificates>),
}

/// What a server has answered.
#[derive(Debug)]
pub struct Response {
    /// The address to which the server's name has led.
    pub from: SocketAddr,
    /// The status code.
    pub status: StatusCode,
    /// The headers.
    pub headers: HeaderMap,
    /// The body. Bytes that are not UTF-8 are replaced.
    pub body: String,
}

/// Why there is no response.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// The request is invalid, or the connection has failed or timed out.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The server has sent something else, or has closed the connection without a response.
    #[error("the server does not answer in HTTP")]
    NotHttp,
}

impl From<hyper::Error> for SendError {
    fn from(error: hyper::Error) -> Self {
        match error.source().and_then(|source| source.downcast_ref::<io::Error>()) {
            Some(why) => Self::Io(io::Error::new(why.kind(), why.to_string())),
            None => Self::NotHttp,
        }
    }
}

/// Sends requests. It waits up to [`CONNECTION_TIME`] for each step: a connection, the TLS handshake, the head of the
/// response, and each part of its body.
#[derive(Clone, Debug)]
pub struct HttpClient {
    tls: Tls,
    max_body_bytes: usize,
    /// The `Authorization` header of requests without a token.
    authorization: Option<HeaderValue>,
    /// The `Host` header, if it is not the server's IP address.
    host: Option<String>,
}

impl HttpClient {
    /// A client that reads only the first `max_body_bytes` of a body.
    pub fn new(tls: Tls, max_body_bytes: usize) -> Self {
        Self { tls, max_body_bytes, authorization: None, host: None }
    }

    /// The same client, which logs in with RFC 7617's `credentials` unless it has a token. It sends them only over TLS.
    #[must_use]
    pub fn with_basic(self, credentials: &str) -> Self {
        let mut authorization = HeaderValue::try_from(format!("Basic {credentials}")).ok();
        authorization.iter_mut().for_each(|header| header.set_sensitive(true));
        Self { authorization: authorization.filter(|_| !matches!(self.tls, Tls::Off)), ..self }
    }

    /// The same client for a server that chooses its site by the `Host` header, as a proxy does.
    #[must_use]
    pub fn with_host_header(self, host: &str) -> Self {
        Self { host: Some(host.to_owned()), ..self }
    }

    /// Sends a request, with a bearer token if there is one. `target` is the path and the query.
    ///
    /// # Errors
    /// See [`SendError`]. No status code is an error.
    pub async fn send(
        &self,
        server: &HostPort,
        method: &str,
        target: &str,
        token: Option<&str>,
    ) -> Result<Response, SendError> {
        self.send_body(server, method, target, token, Bytes::new()).await
    }

    /// Like [`HttpClient::send`], with a body.
    ///
    /// # Errors
    /// See [`SendError`].
    pub async fn send_body(
        &self,
        server: &HostPort,
        method: &str,
        target: &str,
        token: Option<&str>,
        body: Bytes,
    ) -> Result<Response, SendError> {
        let (stream, from) = connect(server).await?;
        // Our servers may refuse a name with a dot, but never an IP address.
        let host = self.host.clone().unwrap_or_else(|| from.to_string());
        let mut request = Request::builder().method(method).uri(target).header(HOST, host);
        if let Some(token) = token {
            request = request.header(AUTHORIZATION, format!("Bearer {token}"));
        } else if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let request =
            request.header(CONTENT_LENGTH, body.len()).body(Full::new(body)).map_err(io::Error::other)?;
        let encrypted = match &self.tls {
            Tls::Off => return self.exchange(stream, from, request).await,
            Tls::Client(config) => {
                let name = ServerName::try_from(server.host().to_owned()).map_err(io::Error::other)?;
                in_time(TlsConnector::from(config.clone()).connect(name, stream)).await??
            }
            Tls::Node(certificates) => in_time(certificates.call_host(server.host(), stream)).await??,
        };
        self.exchange(encrypted, from, request).await
    }

    /// Like [`HttpClient::send_body`], but blocks. It works on a thread of its own, so the caller may be inside a runtime.
    ///
    /// # Errors
    /// See [`SendError`].
    pub fn send_blocking(
        &self,
        server: &HostPort,
        method: &str,
        target: &str,
        token: Option<&str>,
        body: Bytes,
    ) -> Result<Response, SendError> {
        let send = || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(self.send_body(server, method, target, token, body))
        };
        std::thread::scope(|scope| {
            let sending = std::thread::Builder::new().spawn_scoped(scope, send)?;
            sending.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    async fn exchange(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        from: SocketAddr,
        request: Request<Full<Bytes>>,
    ) -> Result<Response, SendError> {
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        let response = sender.send_request(request);
        let mut reading = std::pin::pin!(async {
            let (head, body) = in_time(response).await??.into_parts();
            Ok(Response { from, status: head.status, headers: head.headers, body: self.read(body).await? })
        });
        tokio::select! {
            response = &mut reading => response,
            // The connection has passed on what it has read, or its error.
            _ = connection => reading.await,
        }
    }

    async fn read(&self, mut body: Incoming) -> Result<String, SendError> {
        let mut bytes = Vec::new();
        while bytes.len() < self.max_body_bytes
            && let Some(frame) = in_time(body.frame()).await?
        {
            bytes.extend_from_slice(&frame?.into_data().unwrap_or_default());
        }
        bytes.truncate(self.max_body_bytes);
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

/// Connects to the first address of `server` that accepts.
async fn connect(server: &HostPort) -> io::Result<(TcpStream, SocketAddr)> {
    let mut error = io::Error::from(io::ErrorKind::NotFound);
    for address in lookup_host(server.to_string()).await? {
        match in_time(TcpStream::connect(address)).await {
            Ok(Ok(stream)) => return Ok((stream, address)),
            Ok(Err(why)) | Err(why) => error = why,
        }
    }
    Err(error)
}

async fn in_time<F: Future>(step: F) -> io::Result<F::Output> {
    let result = tokio::time::timeout(CONNECTION_TIME, step).await;
    result.map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "connection timed out"))
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};

    use super::*;

    /// Asks a server that replies with these bytes. Also returns the lines of the request.
    fn ask(reply: &'static [u8]) -> (Result<Response, SendError>, Vec<String>) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = HostPort::try_from(listener.local_addr().unwrap()).unwrap();
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let request = lines.take_while(|line| !line.is_empty()).collect();
            stream.write_all(reply).unwrap();
            request
        });
        let response =
            HttpClient::new(Tls::Off, 8).send_blocking(&address, "PUT", "/a?b", Some("secret"), Bytes::new());
        (response, server.join().unwrap())
    }

    #[tokio::test]
    async fn a_blocking_request_works_inside_a_runtime() {
        let (response, request) = ask(b"HTTP/1.1 401 Unauthorized\r\nX: y\r\nContent-Length: 2\r\n\r\nno");
        let Response { from, status, headers, body } = response.unwrap();
        assert_eq!((status, body.as_str()), (StatusCode::UNAUTHORIZED, "no"));
        assert_eq!(headers["x"], "y");
        assert_eq!(request[0], "PUT /a?b HTTP/1.1");
        assert!(request.contains(&format!("host: {from}")), "{request:?}");
        assert!(request.contains(&"authorization: Bearer secret".to_owned()), "{request:?}");
    }

    #[test]
    fn a_body_is_read_up_to_the_limit() {
        let (response, _) = ask(b"HTTP/1.1 200 OK\r\nContent-Length: 1000\r\n\r\n0123456789");
        assert_eq!(response.unwrap().body, "01234567");
    }

    #[test]
    fn a_body_that_breaks_off_is_an_error() {
        let (response, _) = ask(b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n01");
        assert!(matches!(response, Err(SendError::Io(_))), "{response:?}");
    }

    #[test]
    fn another_protocol_is_told_from_a_failed_connection() {
        let tls_alert = b"\x15\x03\x03\x00\x02\x02\x32";
        for reply in [&tls_alert[..], b""] {
            let (response, _) = ask(reply);
            assert!(matches!(response, Err(SendError::NotHttp)), "{response:?}");
        }
    }
}
