//! A stream of the application, with TLS inside if the node has certificates.
//!
//! The node assumes less of such a stream than of a TCP socket: it may be unable to peek, lack vectored writes, and discard unsent
//! bytes when it is dropped.

use std::io;
use std::pin::Pin;
use std::time::Duration;

use raft_core::NodeId;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader, BufWriter};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::{ByteStream, Connection};
use crate::handshake::RefusalReason;
use crate::runtime::outbox::Socket;
use crate::tls::certificates::{self, Certificates};

/// How long a node waits for the other end to read its last message and hang up.
const LINGER: Duration = Duration::from_secs(2);
/// The buffer that joins small frames for a stream without vectored writes.
const WRITE_BUFFER_BYTES: usize = 16 << 10;

pub(crate) struct CustomStream {
    /// The buffer has one byte, for [`CustomStream::has_more`]. All other reads bypass it.
    io: BufReader<Pin<Box<dyn ByteStream>>>,
    /// The peer, as the application has authenticated it.
    authenticated: Option<NodeId>,
    /// With TLS, the certificates that a caller has shown. `None` on the calling side, where TLS has checked the peer's name.
    caller_certificates: Option<Vec<CertificateDer<'static>>>,
}

impl CustomStream {
    fn new(Connection { stream, authenticated }: Connection) -> Self {
        Self { io: BufReader::with_capacity(1, stream), authenticated, caller_certificates: None }
    }

    /// After this node has called another one.
    pub(crate) async fn calling(
        connection: Connection,
        expected: NodeId,
        certificates: Option<&Certificates>,
    ) -> io::Result<Self> {
        let Some(certificates) = certificates else { return Ok(Self::new(connection)) };

        let connector = TlsConnector::from(certificates.calling());
        let tls = connector.connect(certificates::server_name(expected), connection.stream).await?;
        Ok(Self::new(Connection { stream: Box::pin(tls), authenticated: connection.authenticated }))
    }

    /// After another node has called this one.
    pub(crate) async fn called(
        connection: Connection,
        certificates: Option<&Certificates>,
    ) -> io::Result<Self> {
        let Some(certificates) = certificates else { return Ok(Self::new(connection)) };

        let tls = TlsAcceptor::from(certificates.called()).accept(connection.stream).await?;
        let shown = tls.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        let encrypted = Connection { stream: Box::pin(tls), authenticated: connection.authenticated };
        Ok(Self { caller_certificates: Some(shown), ..Self::new(encrypted) })
    }

    /// Refuses a caller that claims the id `node`, if the application or the caller's certificate names another node.
    pub(crate) fn check_caller(&self, node: NodeId) -> Result<(), RefusalReason> {
        if let Some(authenticated) = self.authenticated.filter(|authenticated| *authenticated != node) {
            return Err(RefusalReason::OtherIdentity { node, authenticated });
        }

        match &self.caller_certificates {
            Some(shown) if !shown.first().is_some_and(|first| certificates::is_of(first, node)) => {
                Err(RefusalReason::OtherCertificate { node })
            }
            _ => Ok(()),
        }
    }

    /// Waits for the next byte, without consuming it. Returns `false` if the stream ends or fails instead.
    pub(crate) async fn has_more(&mut self) -> bool {
        matches!(self.io.fill_buf().await, Ok([_, ..]))
    }

    /// Closes the stream after a last message. A QUIC or HTTP/2 stream can lose that message if the stream is dropped at once.
    pub(crate) async fn close(mut self) {
        let closing = async {
            let _ = self.io.shutdown().await;
            self.has_more().await
        };
        let _ = tokio::time::timeout(LINGER, closing).await;
    }

    pub(crate) fn io(&mut self) -> Pin<&mut (impl AsyncRead + AsyncWrite + use<>)> {
        Pin::new(&mut self.io)
    }

    /// The halves for the reader and the writer of frames.
    pub(crate) fn split(self) -> (impl AsyncRead + Unpin, Socket) {
        let is_vectored = self.io.is_write_vectored();
        let (read, write) = tokio::io::split(self.io);
        match is_vectored {
            true => (read, Box::pin(write)),
            false => (read, Box::pin(BufWriter::with_capacity(WRITE_BUFFER_BYTES, write))),
        }
    }
}
