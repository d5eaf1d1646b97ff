//! Connections to one server, which are kept for the next request.

use std::convert::Infallible;
use std::error::Error;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, SizeHint};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;
use url::Url;

const IDLE_MAX: usize = 32;

type Failure = Box<dyn Error + Send + Sync>;

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// The body of a request.
#[derive(Debug)]
pub(super) struct Parts(pub(super) std::vec::IntoIter<Bytes>);

impl Body for Parts {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        Poll::Ready(self.0.next().map(|part| Ok(Frame::data(part))))
    }

    fn is_end_stream(&self) -> bool {
        self.0.len() == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.0.as_slice().iter().map(|part| part.len() as u64).sum())
    }
}

#[derive(Debug)]
pub(super) struct Connections {
    host: String,
    port: u16,
    tls: Option<Arc<ClientConfig>>,
    idle: Mutex<Vec<SendRequest<Parts>>>,
}

impl Connections {
    pub(super) fn new(server: &Url, tls: Option<Arc<ClientConfig>>) -> Self {
        let host = server.host_str().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        Self { host, port: server.port_or_known_default().unwrap_or_default(), tls, idle: Mutex::default() }
    }

    /// Reads the body of the response until it has more than `most` bytes.
    ///
    /// # Errors
    /// The causes of the failure, in one line.
    pub(super) async fn send(&self, request: Request<Parts>, most: usize) -> Result<Response<Bytes>, String> {
        self.exchange(request, most).await.map_err(|failure| {
            let causes = std::iter::successors(Some(&*failure as &dyn Error), |cause| (*cause).source());
            causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
        })
    }

    async fn exchange(&self, request: Request<Parts>, most: usize) -> Result<Response<Bytes>, Failure> {
        let mut sender = loop {
            let Some(mut kept) = self.idle().pop() else { break self.connect().await? };
            if kept.ready().await.is_ok() {
                break kept;
            }
        };
        let (head, mut body) = sender.send_request(request).await?.into_parts();
        let mut bytes = Vec::with_capacity(body.size_hint().lower().min(most as u64) as usize);
        while let Some(frame) = body.frame().await {
            bytes.extend_from_slice(&frame?.into_data().unwrap_or_default());
            if bytes.len() > most {
                return Ok(Response::from_parts(head, bytes.into()));
            }
        }
        let mut idle = self.idle();
        if head.status.is_success() && idle.len() < IDLE_MAX {
            idle.push(sender);
        }
        Ok(Response::from_parts(head, bytes.into()))
    }

    async fn connect(&self) -> Result<SendRequest<Parts>, Failure> {
        // By RFC 6761, which not every resolver follows.
        let host = if self.host.ends_with(".localhost") { "localhost" } else { &self.host };
        let stream = TcpStream::connect((host, self.port)).await?;
        stream.set_nodelay(true)?;
        let stream: Box<dyn Stream> = match &self.tls {
            None => Box::new(stream),
            Some(config) => {
                let name = ServerName::try_from(self.host.clone())?;
                Box::new(TlsConnector::from(config.clone()).connect(name, stream).await?)
            }
        };
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        // It ends with its sender, or with a request that is given up.
        tokio::spawn(connection);
        Ok(sender)
    }

    fn idle(&self) -> MutexGuard<'_, Vec<SendRequest<Parts>>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
