//! A connection to another node, encrypted or not.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll};

use raft_core::NodeId;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio_rustls::rustls;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use crate::handshake::RefusalReason;
use crate::runtime::transport::CustomStream;
use crate::tls::certificates::{self, Certificates};

/// Sets the options of a socket to another node.
pub(crate) fn configure(tcp: &TcpStream) -> io::Result<()> {
    // Frames cannot overtake each other in the kernel, so the kernel gets few unsent bytes. This does not limit the bytes in flight.
    #[cfg(target_os = "linux")]
    if let Err(error) = socket2::SockRef::from(tcp).set_tcp_notsent_lowat(256 << 10) {
        tracing::debug!(%error, "cannot set TCP_NOTSENT_LOWAT");
    }

    tcp.set_nodelay(true)
}

/// A connection to another node.
pub(crate) enum Stream {
    /// Without certificates.
    Plain(TcpStream),
    /// Both ends have shown a certificate of the same authority.
    Encrypted(Box<TlsStream<TcpStream>>),
    /// From the application's connector or listener.
    Custom(CustomStream),
}

/// The two ends found no common secret.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StreamError {
    #[error("{0}")]
    Io(io::Error),
    #[error("the other end does not use TLS: give it certificates, too")]
    Plain,
    #[error("TLS failed, so check the certificates: {0}")]
    Certificate(rustls::Error),
}

impl From<io::Error> for StreamError {
    fn from(error: io::Error) -> Self {
        use rustls::{Error, InvalidMessage};
        match error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
            None => Self::Io(error),
            Some(Error::InvalidMessage(InvalidMessage::InvalidContentType)) => Self::Plain,
            Some(why) => Self::Certificate(why.clone()),
        }
    }
}

impl Stream {
    /// After this node has called another one.
    pub(crate) async fn calling(
        tcp: TcpStream,
        expected: NodeId,
        certificates: Option<&Certificates>,
    ) -> Result<Self, StreamError> {
        let Some(certificates) = certificates else { return Ok(Self::Plain(tcp)) };
        let connector = TlsConnector::from(certificates.calling());
        let stream = connector.connect(certificates::server_name(expected), tcp).await?;
        Ok(Self::Encrypted(Box::new(stream.into())))
    }

    /// After another node has called this one.
    pub(crate) async fn called(
        tcp: TcpStream,
        certificates: Option<&Certificates>,
    ) -> Result<Self, StreamError> {
        let Some(certificates) = certificates else { return Ok(Self::Plain(tcp)) };
        let stream = TlsAcceptor::from(certificates.called()).accept(tcp).await?;
        Ok(Self::Encrypted(Box::new(stream.into())))
    }

    /// Refuses a caller that claims the id `node`, and is known to be another node.
    pub(crate) fn check_caller(&self, node: NodeId) -> Result<(), RefusalReason> {
        match self {
            Self::Plain(_) => Ok(()),
            Self::Encrypted(stream) => {
                let shown = stream.get_ref().1.peer_certificates();
                let is_own =
                    shown.and_then(<[_]>::first).is_some_and(|first| certificates::is_of(first, node));
                if is_own { Ok(()) } else { Err(RefusalReason::OtherCertificate { node }) }
            }
            Self::Custom(stream) => stream.check_caller(node),
        }
    }

    /// The local and the remote address. `None` for a stream of the application.
    pub(crate) fn tcp_addresses(&self) -> io::Result<Option<(SocketAddr, SocketAddr)>> {
        let tcp = match self {
            Self::Plain(tcp) => tcp,
            Self::Encrypted(stream) => stream.get_ref().0,
            Self::Custom(_) => return Ok(None),
        };
        Ok(Some((tcp.local_addr()?, tcp.peer_addr()?)))
    }

    /// Hands the socket to another runtime, whose thread then waits for it. Returns `false`, and changes nothing, for a stream of the
    /// application, or if the process has no file descriptor to spare.
    pub(crate) fn move_to(&mut self, runtime: &Handle) -> bool {
        let tcp = match self {
            Self::Plain(tcp) => tcp,
            Self::Encrypted(stream) => stream.get_mut().0,
            Self::Custom(_) => return false,
        };

        // A TLS stream does not give up its socket, so a duplicate takes the socket's place.
        let _context = runtime.enter();
        let duplicate = tcp.as_fd().try_clone_to_owned();
        let Ok(moved) = duplicate.and_then(|socket| TcpStream::from_std(socket.into())) else { return false };

        *tcp = moved;
        true
    }

    /// Closes the connection so that the other end still gets what was written. For TCP, the system sees to that.
    pub(crate) async fn close(self) {
        if let Self::Custom(stream) = self {
            stream.close().await;
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(tcp) => Pin::new(tcp).poll_read(context, buffer),
            Self::Encrypted(stream) => Pin::new(stream).poll_read(context, buffer),
            Self::Custom(stream) => stream.io().poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(tcp) => Pin::new(tcp).poll_write(context, bytes),
            Self::Encrypted(stream) => Pin::new(stream).poll_write(context, bytes),
            Self::Custom(stream) => stream.io().poll_write(context, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(tcp) => Pin::new(tcp).poll_flush(context),
            Self::Encrypted(stream) => Pin::new(stream).poll_flush(context),
            Self::Custom(stream) => stream.io().poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(tcp) => Pin::new(tcp).poll_shutdown(context),
            Self::Encrypted(stream) => Pin::new(stream).poll_shutdown(context),
            Self::Custom(stream) => stream.io().poll_shutdown(context),
        }
    }
}
