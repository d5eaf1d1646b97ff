//! The lingering close of RFC 9112, section 9.6.
//!
//! If a socket is closed with unread bytes, the kernel resets the connection, and drops what it has not sent yet. So after a
//! request whose body was ignored or refused, the server reads on until the client has the response.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::body::{Body, Bytes, Frame, Incoming, SizeHint};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// How many bytes are read and thrown away at most.
const DISCARD_BYTES: usize = 64 << 20;
/// A client that sends nothing for this long has finished its request.
const SILENCE: Duration = Duration::from_secs(2);

/// Knows whether a connection has an unread body.
#[derive(Clone, Default)]
pub(super) struct Linger(Arc<AtomicBool>);

/// A request body that tells its [`Linger`] how far it was read.
pub(super) struct WatchedBody {
    body: Incoming,
    linger: Linger,
}

impl Linger {
    pub(super) fn watch(&self, body: Incoming) -> WatchedBody {
        self.set_unread(!body.is_end_stream());
        WatchedBody { body, linger: self.clone() }
    }

    /// Closes a connection whose response is written.
    pub(super) async fn close(self, mut stream: TcpStream) {
        if !self.0.load(Ordering::Relaxed) {
            return;
        }
        let (mut buffer, mut left) = (vec![0; 16 << 10], DISCARD_BYTES);
        while left > 0
            && let Ok(Ok(read @ 1..)) = timeout(SILENCE, stream.read(&mut buffer)).await
        {
            left = left.saturating_sub(read);
        }
    }

    fn set_unread(&self, is_unread: bool) {
        self.0.store(is_unread, Ordering::Relaxed);
    }
}

impl Body for WatchedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let frame = Pin::new(&mut self.body).poll_frame(context);
        if matches!(frame, Poll::Ready(None)) || self.body.is_end_stream() {
            self.linger.set_unread(false);
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
