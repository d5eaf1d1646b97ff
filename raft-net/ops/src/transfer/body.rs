//! An HTTP body that reports its progress to a deadline.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use hyper::body::{Body, Bytes, Frame, SizeHint};

use super::Deadline;

/// hyper accepts a frame of any size at once, but asks for the next frame only when its buffer has drained. So only a body in
/// small frames shows progress.
const FRAME_BYTES: usize = 128 << 10;

/// A body that advances a [`Deadline`] as it is sent or received.
#[derive(Debug)]
pub struct Metered<B> {
    body: B,
    /// The part of the last frame of `body` that is not passed on yet.
    rest: Bytes,
    deadline: Deadline,
}

impl<B> Metered<B> {
    /// Wraps a body. No bytes are copied.
    pub fn new(body: B, deadline: Deadline) -> Self {
        Self { body, rest: Bytes::new(), deadline }
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for Metered<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        if self.rest.is_empty() {
            self.rest = match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) if frame.is_data() => frame.into_data().unwrap_or_default(),
                other => return Poll::Ready(other),
            };
        }

        let length = self.rest.len().min(FRAME_BYTES);
        self.deadline.advance(length);
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(length)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let exact = self.body.size_hint().exact();
        exact.map(|bytes| SizeHint::with_exact(bytes + self.rest.len() as u64)).unwrap_or_default()
    }
}
