//! An HTTP client for small requests within the cluster, which never uses a proxy. A connection is reused if its server
//! keeps it open, which Flotilla's own servers do only [on request](HttpClient::keeping_alive).

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};

use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::header::{AUTHORIZATION, CONNECTION, CONTENT_LENGTH, HOST, HeaderValue};
use hyper::{HeaderMap, Request, StatusCode, Uri};
use hyper_util::client::legacy::connect::capture_connection;
use raft_net::{Certificates, HostPort};
use tokio::net::lookup_host;
use tokio::runtime::Runtime;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;

use super::relay::{self, Caller};
use super::server::CONNECTION_TIME;
use crate::pool::{ConnectError, Connector, Pool, Stream};
use crate::tcp;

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
    #[error("the server's response is not HTTP")]
    NotHttp,
}

impl SendError {
    fn of(error: &(dyn Error + 'static)) -> Self {
        let mut causes = std::iter::successors(Some(error), |cause| (*cause).source());

        match causes.find_map(|cause| cause.downcast_ref::<io::Error>()) {
            Some(why) => Self::Io(io::Error::new(why.kind(), why.to_string())),
            None => Self::NotHttp,
        }
    }
}

/// Sends requests. It waits up to [`CONNECTION_TIME`] for each step: a connection, the TLS handshake, the head of the
/// response, and each part of its body.
#[derive(Clone, Debug)]
pub struct HttpClient {
    pool: Pool<Full<Bytes>>,
    is_encrypted: bool,
    max_body_bytes: usize,
    /// The `Authorization` header of requests without a token.
    authorization: Option<HeaderValue>,
    /// The client whose requests this client relays.
    caller: Option<Caller>,
    asks_to_keep_alive: bool,
}

impl HttpClient {
    /// A client that reads only the first `max_body_bytes` of a body.
    pub fn new(tls: Tls, max_body_bytes: usize) -> Self {
        let is_encrypted = !matches!(tls, Tls::Off);
        let connect = move |server| {
            let tls = tls.clone();
            async move { connect(&server, &tls).await.map_err(ConnectError::from) }
        };

        Self {
            pool: Connector::new(connect).into_pool(),
            is_encrypted,
            max_body_bytes,
            authorization: None,
            caller: None,
            asks_to_keep_alive: false,
        }
    }

    /// The same client, which logs in with RFC 7617's `credentials` unless it has a token. It sends them only over TLS.
    #[must_use]
    pub fn with_basic(self, credentials: &str) -> Self {
        let mut authorization = HeaderValue::try_from(format!("Basic {credentials}")).ok();
        authorization.iter_mut().for_each(|header| header.set_sensitive(true));
        Self { authorization: authorization.filter(|_| self.is_encrypted), ..self }
    }

    /// The same client, which names `caller` in a header of each request: see [`relay`].
    #[must_use]
    pub fn relaying(self, caller: Caller) -> Self {
        Self { caller: Some(caller), ..self }
    }

    /// The same client, which asks servers to keep its connections open, and so saves a TLS handshake for each request.
    /// A request fails if its server closes the connection at that moment, so use this only for reads.
    #[must_use]
    pub fn keeping_alive(self) -> Self {
        Self { asks_to_keep_alive: true, ..self }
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
        let uri = Uri::builder().scheme("http").authority(server.to_string()).path_and_query(target).build();
        let mut request = Request::builder().method(method).uri(uri.map_err(io::Error::other)?);
        request = request.header(HOST, Self::host_header(server).await?);
        if let Some(token) = token {
            request = request.header(AUTHORIZATION, format!("Bearer {token}"));
        } else if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        if self.asks_to_keep_alive {
            request = request.header(CONNECTION, "keep-alive");
        }
        if let Some(caller) = &self.caller {
            request = request.header(relay::HEADER, caller.encode());
        }
        let request =
            request.header(CONTENT_LENGTH, body.len()).body(Full::new(body)).map_err(io::Error::other)?;

        let (head, body) = self.exchange(request).await?.into_parts();
        let from = *head.extensions.get::<SocketAddr>().ok_or(SendError::NotHttp)?;
        Ok(Response { from, status: head.status, headers: head.headers, body: self.read(body).await? })
    }

    /// Like [`HttpClient::send_body`], but [blocks](block_on).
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
        block_on(self.send_body(server, method, target, token, body))?
    }

    /// Our servers may refuse a name with a dot, but never an IP address.
    async fn host_header(server: &HostPort) -> io::Result<String> {
        let address = lookup_host(server.to_string()).await?.next();
        Ok(address.ok_or(io::ErrorKind::NotFound)?.to_string())
    }

    /// Returns the head of the response. Its time limit starts once there is a connection, whose steps have their own limits.
    async fn exchange(
        &self,
        mut request: Request<Full<Bytes>>,
    ) -> Result<hyper::Response<Incoming>, SendError> {
        let mut connection = capture_connection(&mut request);
        let mut response = self.pool.request(request);
        let connected = async { connection.wait_for_connection_metadata().await.is_some() };

        let response = tokio::select! {
            biased;
            response = &mut response => response,
            true = connected => in_time(response).await?,
        };
        response.map_err(|why| SendError::of(&why))
    }

    async fn read(&self, mut body: Incoming) -> Result<String, SendError> {
        let mut bytes = Vec::new();
        while bytes.len() < self.max_body_bytes
            && let Some(frame) = in_time(body.frame()).await?
        {
            bytes.extend_from_slice(
                &frame.map_err(|why| SendError::of(&why))?.into_data().unwrap_or_default(),
            );
        }
        bytes.truncate(self.max_body_bytes);
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

/// Waits for requests from code that is not async. The caller may be inside a runtime.
///
/// # Errors
/// If no thread can be started.
pub fn block_on<T: Send>(requests: impl Future<Output = T> + Send) -> io::Result<T> {
    // Pooled connections live in the runtime that has opened them, so all blocking callers share this runtime.
    static RUNTIME: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).thread_name("http").enable_all().build()
    });
    let runtime = RUNTIME.as_ref().map_err(|why| io::Error::new(why.kind(), why.to_string()))?;

    std::thread::scope(|scope| {
        let waiting = std::thread::Builder::new().spawn_scoped(scope, || runtime.block_on(requests))?;
        Ok(waiting.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

async fn connect(server: &Uri, tls: &Tls) -> io::Result<Stream> {
    let host = server.host().unwrap_or_default().trim_matches(['[', ']']);
    let addresses = lookup_host((host, server.port_u16().unwrap_or(80))).await?;
    let stream = in_time(tcp::connect(addresses)).await??;
    let peer = stream.peer_addr()?;

    let stream = match tls {
        Tls::Off => Stream::new(stream),
        Tls::Client(config) => {
            let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
            Stream::new(in_time(TlsConnector::from(config.clone()).connect(name, stream)).await??)
        }
        Tls::Node(certificates) => Stream::new(in_time(certificates.call_host(host, stream)).await??),
    };
    Ok(stream.with_peer(peer))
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
    fn a_connection_that_stays_open_is_reused() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = HostPort::try_from(listener.local_addr().unwrap()).unwrap();
        std::thread::spawn(move || {
            for (number, stream) in listener.incoming().map(Result::unwrap).enumerate() {
                std::thread::spawn(move || {
                    let reply = format!("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n{number:3}");
                    for _ in BufReader::new(&stream).lines().map_while(Result::ok).filter(String::is_empty) {
                        (&stream).write_all(reply.as_bytes()).unwrap();
                    }
                });
            }
        });

        let client = HttpClient::new(Tls::Off, 8);
        let connection = |_| client.send_blocking(&address, "GET", "/", None, Bytes::new()).unwrap().body;
        let connections: std::collections::BTreeSet<_> = (0..20).map(connection).collect();

        // A request may begin before the last connection is back in the pool.
        assert!(connections.len() < 20, "{connections:?}");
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
