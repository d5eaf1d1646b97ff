//! Opens the connections of hyper's pool: TCP, a tunnel through a proxy if there is one, and TLS.

use std::error::Error;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use hyper::Uri;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;
use tower_service::Service;

use super::proxy::{Proxies, host_of, is_localhost};

type Failure = Box<dyn Error + Send + Sync>;

/// The settings of TLS, or why there are none.
pub(super) type Tls = Result<Arc<ClientConfig>, String>;

#[derive(Clone, Debug)]
pub(super) struct Connector {
    pub(super) tls: Tls,
    pub(super) proxies: Arc<Proxies>,
}

impl Connector {
    async fn connect(self, server: Uri) -> Result<Stream, Failure> {
        let Some(proxy) = self.proxies.of(&server) else {
            return self.connect_directly(&server).await;
        };

        if !is_https(&server) {
            let stream = self.connect_directly(proxy.uri()).await?;
            return Ok(Stream { is_forwarded: true, ..stream });
        }

        let direct = Self { tls: self.tls.clone(), proxies: Arc::new(Proxies::none()) };
        let mut tunnel = Tunnel::new(proxy.uri().clone(), direct);
        if let Some(password) = proxy.basic_auth() {
            tunnel = tunnel.with_auth(password.clone());
        }
        let stream = tunnel.call(server.clone()).await?;
        self.encrypt(&server, stream.io.into_inner()).await
    }

    async fn connect_directly(&self, server: &Uri) -> Result<Stream, Failure> {
        let host = host_of(server);
        let host = if is_localhost(host) { "localhost" } else { host };
        let port = server.port_u16().unwrap_or(if is_https(server) { 443 } else { 80 });

        let stream = TcpStream::connect((host, port)).await?;
        stream.set_nodelay(true)?;

        if is_https(server) { self.encrypt(server, Box::new(stream)).await } else { Ok(Stream::new(stream)) }
    }

    async fn encrypt(&self, server: &Uri, stream: Box<dyn Io>) -> Result<Stream, Failure> {
        let name = ServerName::try_from(host_of(server).to_owned())?;
        let stream = TlsConnector::from(self.tls.clone()?).connect(name, stream).await?;
        Ok(Stream::new(stream))
    }
}

impl Service<Uri> for Connector {
    type Response = Stream;
    type Error = Failure;
    type Future = BoxFuture<'static, Result<Stream, Failure>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Failure>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, server: Uri) -> Self::Future {
        Box::pin(self.clone().connect(server))
    }
}

pub(super) fn is_https(uri: &Uri) -> bool {
    uri.scheme_str() == Some("https")
}

trait Io: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Io for S {}

pub(super) struct Stream {
    io: TokioIo<Box<dyn Io>>,
    /// Whether a proxy reads the requests, and so needs their whole URLs.
    is_forwarded: bool,
}

impl Stream {
    fn new(io: impl Io + 'static) -> Self {
        Self { io: TokioIo::new(Box::new(io)), is_forwarded: false }
    }
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_forwarded)
    }
}

impl Read for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, into)
    }
}

impl Write for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    // Without vectored writes, hyper would copy each payload into a buffer of its own.
    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, parts)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
