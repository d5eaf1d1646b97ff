//! One connection to one broker, with one request in flight.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::task::{Context, Waker};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{ApiVersionsRequest, RequestHeader};
use kafka_protocol::protocol::{Request, StrBytes};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::time::{Instant, timeout};

use crate::api::{Encode, decode};
use crate::error::{Endpoint, Error, ErrorKind};

/// The largest response that the client accepts, in bytes.
const MAX_RESPONSE_BYTES: usize = 128 << 20;
/// A response that is skipped passes through a buffer of this size.
const SKIP_BYTES: usize = 16 << 10;

/// A socket, with or without TLS, or a pipe within this process.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// A connection to one broker. It neither looks for leaders nor retries: most callers want a [`Client`](crate::Client).
pub struct Connection {
    stream: Box<dyn Stream>,
    endpoint: Endpoint,
    client_id: &'static str,
    correlation: i32,
    /// The versions of each API that the broker serves.
    served: BTreeMap<i16, RangeInclusive<i16>>,
    /// When the broker ends the login (KIP-368).
    pub(crate) expires: Option<Instant>,
}

impl Connection {
    /// Asks the broker at the other end for its versions.
    pub(crate) async fn negotiate(
        stream: Box<dyn Stream>,
        endpoint: Endpoint,
        client_id: &'static str,
        within: Duration,
    ) -> Result<Self, Error> {
        let mut connection =
            Self { stream, endpoint, client_id, correlation: 0, served: BTreeMap::new(), expires: None };
        connection.renegotiate(within).await?;
        Ok(connection)
    }

    /// Asks again. A broker lists new APIs once all nodes are upgraded.
    pub(crate) async fn renegotiate(&mut self, within: Duration) -> Result<(), Error> {
        let served = self.call(&ApiVersionsRequest::default(), 0, within).await?.api_keys;
        self.served = served.iter().map(|api| (api.api_key, api.min_version..=api.max_version)).collect();
        Ok(())
    }

    pub(crate) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// The highest of these versions that the broker serves.
    pub(crate) fn version(&self, key: i16, wanted: &RangeInclusive<i16>) -> Option<i16> {
        let served = self.served.get(&key)?;
        wanted.clone().rev().find(|version| served.contains(version))
    }

    /// Whether the broker has closed it, as far as this machine knows. A broker sends nothing unasked.
    pub(crate) fn is_closed(&mut self) -> bool {
        let (mut context, mut byte) = (Context::from_waker(Waker::noop()), [0]);
        Pin::new(&mut self.stream).poll_read(&mut context, &mut ReadBuf::new(&mut byte)).is_ready()
    }

    /// Sends a request in the given version, and waits for the response. The broker may be silent for `within` at a time.
    ///
    /// # Errors
    /// See [`ErrorKind`]. After an error, or if the future is dropped, the connection cannot be used.
    pub async fn call<R: Request + Sync>(
        &mut self,
        request: &R,
        version: i16,
        within: Duration,
    ) -> Result<R::Response, Error> {
        let frame = self.exchange(request, version, within, None).await?.unwrap_or_default();
        decode::<R>(frame, version).map_err(|why| self.endpoint.invalid(why))
    }

    /// Returns the response with its header. `None` if it has more than `skip_above` bytes.
    pub(crate) async fn exchange(
        &mut self,
        request: &dyn Encode,
        version: i16,
        within: Duration,
        skip_above: Option<usize>,
    ) -> Result<Option<Bytes>, Error> {
        let frame = self.encode(request, version).map_err(ErrorKind::InvalidRequest)?;
        self.write(&frame, within).await.map_err(|why| self.broken(&why))?;
        drop(frame);
        let length = self.read_length(within).await?;
        if skip_above.is_some_and(|most| length > most) {
            return self.skip(length, within).await.map(|()| None).map_err(|why| self.broken(&why));
        }
        let response = self.read(length, within).await.map_err(|why| self.broken(&why))?;
        if !response.starts_with(&self.correlation.to_be_bytes()) {
            return Err(self.endpoint.invalid("the response belongs to another request"));
        }
        Ok(Some(response))
    }

    fn encode(&mut self, request: &dyn Encode, version: i16) -> Result<BytesMut, String> {
        self.correlation = self.correlation.wrapping_add(1);
        let header = RequestHeader::default()
            .with_request_api_key(request.key())
            .with_request_api_version(version)
            .with_correlation_id(self.correlation)
            .with_client_id(Some(StrBytes::from_static_str(self.client_id)));
        let mut frame = request.frame(header)?;
        let length = u32::try_from(frame.len() - 4).map_err(|why| why.to_string())?;
        frame[..4].copy_from_slice(&length.to_be_bytes());
        Ok(frame)
    }

    async fn write(&mut self, mut frame: &[u8], within: Duration) -> io::Result<()> {
        while !frame.is_empty() {
            match in_time(within, self.stream.write(frame)).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => frame = &frame[written..],
            }
        }
        in_time(within, self.stream.flush()).await
    }

    async fn read_length(&mut self, within: Duration) -> Result<usize, Error> {
        let length = in_time(within, self.stream.read_u32()).await.map_err(|why| self.broken(&why))?;
        match (length.to_be_bytes(), length as usize) {
            // A record of TLS.
            ([20..=23, 3, ..], _) => Err(self.endpoint.invalid("the server expects TLS: use --certs")),
            (_, length @ ..=MAX_RESPONSE_BYTES) => Ok(length),
            (_, length) => {
                Err(self.endpoint.invalid(format!("the server announced a response of {length} bytes")))
            }
        }
    }

    async fn read(&mut self, length: usize, within: Duration) -> io::Result<Bytes> {
        let mut response = Vec::with_capacity(length).limit(length);
        while response.has_remaining_mut() {
            if in_time(within, self.stream.read_buf(&mut response)).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(response.into_inner().into())
    }

    async fn skip(&mut self, mut length: usize, within: Duration) -> io::Result<()> {
        while length > 0 {
            length -= self.read(length.min(SKIP_BYTES), within).await?.len();
        }
        Ok(())
    }

    fn broken(&self, why: &io::Error) -> Error {
        let is_closed = why.kind() != io::ErrorKind::TimedOut;
        ErrorKind::Broken { endpoint: self.endpoint.clone(), why: why.to_string(), is_closed }.into()
    }
}

/// Limits the time for one step on a socket.
pub(crate) async fn in_time<T>(within: Duration, step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let silent = |_| {
        io::Error::new(io::ErrorKind::TimedOut, format!("the broker did not respond within {within:.1?}"))
    };
    timeout(within, step).await.map_err(silent)?
}
