//! Writes the next bytes of a response. On a plain socket, the kernel takes large batches from their files, without a
//! copy.
//!
//! Such a batch was checked when the response was built, and may be sent for
//! [a second](broker_core::service::SPAN_LIFE). If the client reads too slowly for that, the remaining batches are
//! loaded and checked again. If that finds damage, the connection ends, because the response has already promised its
//! length. The client's next Fetch gets the error.

use std::io::{self, IoSlice};
use std::os::fd::AsFd;

use bytes::Buf;
use tokio::io::{AsyncWrite, AsyncWriteExt, Interest};
use tokio::net::{TcpStream, tcp};
use tokio::time::{Instant, timeout_at};

use crate::wire::Reply;

/// After so many bytes, other tasks get a turn.
const TURN_BYTES: usize = 1 << 20;
/// The most segments in memory that one system call writes.
const SLICES: usize = 64;

/// The sending half of a connection.
pub(crate) trait Output: AsyncWrite + Unpin + Send {
    /// The socket, if the bytes go there unchanged.
    fn plain_socket(&self) -> Option<&TcpStream>;
}

impl Output for tcp::WriteHalf<'_> {
    fn plain_socket(&self) -> Option<&TcpStream> {
        Some(self.as_ref())
    }
}

impl<T: AsyncWrite + Send> Output for tokio::io::WriteHalf<T> {
    fn plain_socket(&self) -> Option<&TcpStream> {
        None
    }
}

/// Writes some bytes of the response, and returns their number. If the future is dropped, the connection must end.
pub(crate) async fn write_some(output: &mut impl Output, reply: &mut Reply) -> io::Result<usize> {
    if let Some(expires_at) = reply.spans_expire_at() {
        if let Some(socket) = output.plain_socket().filter(|_| Instant::now() < expires_at)
            && let Ok(sent) = timeout_at(expires_at, send_with_spans(socket, reply, expires_at)).await
            && !sent.as_ref().is_err_and(needs_load)
        {
            return sent;
        }

        let unloaded = std::mem::take(reply);
        *reply = tokio::task::spawn_blocking(|| unloaded.loaded()).await??;
    }

    output.write_buf(reply).await
}

/// Whether the spans have expired, or their file system does not support sendfile(2).
fn needs_load(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::TimedOut | io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported)
}

async fn send_with_spans(socket: &TcpStream, reply: &mut Reply, expires_at: Instant) -> io::Result<usize> {
    let send_turn = || {
        if Instant::now() >= expires_at {
            return Err(io::ErrorKind::TimedOut.into());
        }

        let _cork = Cork::new(socket);
        let mut sent = 0;
        while sent < TURN_BYTES && reply.has_remaining() {
            let wanted = reply.next_span().map(|span| span.remaining());
            let count = match send_next(socket, reply) {
                // The next turn meets the error again.
                Err(_) if sent > 0 => break,
                result => result?,
            };

            reply.advance(count);
            sent += count;
            if count == 0 || wanted.is_some_and(|wanted| count < wanted) {
                break;
            }
        }
        Ok(sent)
    };

    socket.async_io(Interest::WRITABLE, send_turn).await
}

/// Sends the next span, or else the segments before it.
fn send_next(socket: &TcpStream, reply: &Reply) -> io::Result<usize> {
    if let Some(span) = reply.next_span() {
        return span.send_to(socket.as_fd());
    }

    let mut slices = [IoSlice::new(&[]); SLICES];
    let filled = reply.chunks_vectored(&mut slices);
    socket2::SockRef::from(socket).send_vectored(&slices[..filled])
}

/// Lets the kernel fill whole packets from many system calls. A cork that stayed on would delay the last bytes by 200
/// ms.
struct Cork<'a>(&'a TcpStream);

impl<'a> Cork<'a> {
    fn new(socket: &'a TcpStream) -> Self {
        set_cork(socket, true);
        Self(socket)
    }
}

impl Drop for Cork<'_> {
    fn drop(&mut self) {
        set_cork(self.0, false);
    }
}

#[cfg(target_os = "linux")]
fn set_cork(socket: &TcpStream, is_on: bool) {
    // The next write reports a broken socket.
    let _ = socket2::SockRef::from(socket).set_tcp_cork(is_on);
}

#[cfg(not(target_os = "linux"))]
fn set_cork(_socket: &TcpStream, _is_on: bool) {}

#[cfg(all(test, target_os = "linux"))]
mod tests;
