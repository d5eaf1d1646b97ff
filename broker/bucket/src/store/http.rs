//! Sends one request over a pooled connection, until it completes or stalls. It limits the size of the response, and follows no
//! redirect.

use std::time::Duration;

use bytes::Bytes;
use flotilla_ops::external::{Proxies, SendError, Tls, Transport, one_line};
use flotilla_ops::transfer::{Deadline, MIN_RATE, Metered, SENDING_RESERVE};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use hyper::{Response, Uri};
use object_store::client::{HttpRequest, HttpRequestBody};
use tokio::time::Instant;

use super::error::StoreError;

/// How long a server may take to begin its response. The body of a request earns more time.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);
/// How long a download may pause. On a congested link, TCP can starve one connection for many seconds.
const DOWNLOAD_RESERVE: Duration = Duration::from_secs(30);
/// This much of a body is always read, so that an error response is complete.
const ERROR_BYTES: usize = 16 << 10;
/// The most memory that a `Content-Length` can reserve before the bytes arrive.
const RESERVED_MAX: usize = 64 << 20;

/// Why a request has no complete response.
enum Failure {
    Send(SendError),
    NoResponse { waited: Duration },
    UploadStalled { bytes: usize },
    DownloadStalled { bytes: usize },
}

#[derive(Clone, Debug)]
pub(super) struct Http {
    transport: Transport<Metered<HttpRequestBody>>,
}

impl Http {
    pub(super) fn new(tls: Tls, proxies: Proxies) -> Self {
        Self::over(Transport::new(tls, proxies))
    }

    pub(super) fn over(transport: Transport<Metered<HttpRequestBody>>) -> Self {
        Self { transport }
    }

    /// Stops reading the body of the response once it is longer than `expected`. The caller must check for that.
    pub(super) async fn send(
        &self,
        request: HttpRequest,
        expected: usize,
    ) -> Result<Response<Bytes>, StoreError> {
        let uri = request.uri().clone();
        let failure = match self.exchange(request, expected.max(ERROR_BYTES)).await {
            Ok(response) => return Ok(response),
            Err(failure) => failure,
        };

        let server = self.describe(&uri);
        let failure = match failure {
            Failure::Send(why @ SendError::ProxyLogin(_)) => {
                return Err(StoreError::Refused(format!("cannot reach {server}: {why}")));
            }
            Failure::Send(why) => format!("cannot reach {server}: {why}"),
            Failure::NoResponse { waited } => {
                format!("{server} did not respond within {} s", waited.as_secs())
            }
            Failure::UploadStalled { bytes } => stalled("upload to", &server, bytes),
            Failure::DownloadStalled { bytes } => stalled("download from", &server, bytes),
        };

        Err(StoreError::Unavailable(self.transport.with_remedy(&uri, failure)))
    }

    /// Names the server of a URL in a message, together with its proxy.
    pub(super) fn describe(&self, server: &Uri) -> String {
        self.transport.describe(server)
    }

    async fn exchange(&self, request: HttpRequest, most: usize) -> Result<Response<Bytes>, Failure> {
        let begun = Instant::now();
        let length = request.body().content_length();
        let deadline = Deadline::after(TIMEOUT, SENDING_RESERVE);
        let request = request.map(|body| Metered::new(body, deadline.clone()));

        let Some(response) = deadline.watch(self.transport.send(request)).await else {
            return Err(match deadline.moved_bytes() {
                bytes if (1..length).contains(&bytes) => Failure::UploadStalled { bytes },
                _ => Failure::NoResponse { waited: begun.elapsed() },
            });
        };

        let (head, body) = response.map_err(Failure::Send)?.into_parts();
        Ok(Response::from_parts(head, download(body, most).await?))
    }
}

async fn download(mut body: Incoming, most: usize) -> Result<Bytes, Failure> {
    let announced = body.size_hint().lower().min(most.min(RESERVED_MAX) as u64);
    let mut bytes = Vec::with_capacity(announced as usize);
    let deadline = Deadline::after(DOWNLOAD_RESERVE, DOWNLOAD_RESERVE);

    while bytes.len() <= most {
        let next =
            deadline.watch(body.frame()).await.ok_or(Failure::DownloadStalled { bytes: bytes.len() })?;
        let Some(frame) = next else { break };

        let frame = frame.map_err(|why| Failure::Send(SendError::Broken(one_line(&why))))?;
        let data = frame.into_data().unwrap_or_default();
        deadline.advance(data.len());
        bytes.extend_from_slice(&data);
    }
    Ok(bytes.into())
}

fn stalled(transfer: &str, server: &str, bytes: usize) -> String {
    format!(
        "the {transfer} {server} stalled after {bytes} bytes: it stopped, or stayed below {} KiB/s. Check the store and \
         the network",
        MIN_RATE >> 10
    )
}
