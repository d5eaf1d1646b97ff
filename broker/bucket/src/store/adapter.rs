//! Stands between `object_store` and the network, as the crate's HTTP client.
//!
//! The crate cannot send `Content-MD5` or a marker, and a signature must cover both. So the crate builds unsigned requests, and
//! the adapter completes and signs each attempt. The crate also demands response headers that simple servers omit, such as
//! `ETag`. So the adapter judges each response itself, and passes on a success in a form that the crate always accepts.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use hyper::header::{CONTENT_LENGTH, CONTENT_RANGE, ETAG, HeaderValue, LAST_MODIFIED, RANGE};
use hyper::{HeaderMap, Method, Response, StatusCode};
use object_store::ClientOptions;
use object_store::client::{HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService};
use url::Url;

use super::address::{Bucket, Cloud};
use super::credentials::{Credentials, Signer};
use super::error::StoreError;
use super::http::Http;
use super::page::Page;
use super::rejection::{Rejection, style_hint};

const PAGE_BYTES_MAX: usize = 4 << 20;
/// An empty list in the formats of all clouds.
const EMPTY_LIST: &str = "<List><Blobs/></List>";

/// What a request is for. It travels in the request's extensions.
#[derive(Clone, Debug)]
pub(super) enum Operation {
    Put {
        headers: HeaderMap,
    },
    /// The range is not empty.
    Get {
        range: Range<u64>,
    },
    /// The [`Page`] returns in the extensions of the response.
    List {
        marker: Option<String>,
    },
    Delete,
}

#[derive(Clone, Debug)]
pub(super) struct Adapter {
    pub(super) bucket: Arc<Bucket>,
    pub(super) credentials: Arc<Credentials>,
    pub(super) http: Http,
}

impl HttpConnector for Adapter {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Adapter {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let signer = self.credentials.signer();

        self.attempt(request, &signer).await.map_err(|error| {
            let is_retryable = match error {
                StoreError::Absent => false,
                StoreError::Refused(_) => self.credentials.has_newer_than(&signer),
                StoreError::Unavailable(_) => true,
            };
            error.wrap(is_retryable)
        })
    }
}

impl Adapter {
    async fn attempt(&self, mut request: HttpRequest, signer: &Signer) -> Result<HttpResponse, StoreError> {
        let operation = request.extensions_mut().remove::<Operation>();
        let operation = operation.ok_or_else(|| invalid("its operation is unknown"))?;
        let expected = complete(&mut request, &operation)?;
        signer.sign(&mut request).await?;

        let response = self.http.send(request.clone(), expected).await?;

        let is_get = matches!(operation, Operation::Get { .. });
        if is_get && response.status() == StatusCode::RANGE_NOT_SATISFIABLE {
            return Ok(success(Bytes::new()));
        }
        if !response.status().is_success() {
            let rejection = Rejection::new(&self.http.describe(request.uri()), &request, &response);
            let may_be_absent = is_get || matches!(operation, Operation::Delete);
            return Err(rejection.to_error(&self.bucket, signer.region(), may_be_absent));
        }

        match operation {
            Operation::Put { .. } | Operation::Delete => Ok(success(Bytes::new())),
            Operation::Get { range } => {
                check_range(&response, range.start, expected)?;
                Ok(success(response.into_body()))
            }
            Operation::List { .. } => {
                let mut empty = success(EMPTY_LIST.into());
                empty.extensions_mut().insert(self.page_of(response.body())?);
                Ok(empty)
            }
        }
    }

    fn page_of(&self, body: &[u8]) -> Result<Page, StoreError> {
        if body.len() > PAGE_BYTES_MAX {
            return Err(StoreError::Refused(format!(
                "a page of a bucket listing is larger than {PAGE_BYTES_MAX} bytes"
            )));
        }

        let page = if self.bucket.cloud == Cloud::Azure { Page::of_azure(body) } else { Page::of_s3(body) };
        page.ok_or_else(|| not_a_list(&self.bucket))
    }
}

/// The error for a response that is not the requested list.
pub(super) fn not_a_list(bucket: &Bucket) -> StoreError {
    let api = match bucket.cloud {
        Cloud::S3 => "S3",
        Cloud::Google => "Google Cloud Storage",
        Cloud::Azure => "Azure Blob Storage",
    };
    StoreError::Refused(format!(
        "the server does not respond like {api}: check the URL{}",
        style_hint(bucket)
    ))
}

/// Adds what the operation needs to the request. Returns the most bytes that its response may have.
fn complete(request: &mut HttpRequest, operation: &Operation) -> Result<usize, StoreError> {
    match operation {
        Operation::Put { headers } => {
            request.headers_mut().extend(headers.clone());
            Ok(0)
        }
        Operation::Get { range } => {
            let header = format!("bytes={}-{}", range.start, range.end - 1);
            request.headers_mut().insert(RANGE, header.try_into().map_err(invalid)?);
            Ok(usize::try_from(range.end - range.start).unwrap_or(usize::MAX))
        }
        Operation::List { marker } => {
            let mut url = Url::parse(&request.uri().to_string()).map_err(invalid)?;
            if let Some(marker) = marker {
                let mut query: Vec<_> = url.query_pairs().into_owned().collect();
                query.retain(|(name, _)| name != "list-type");
                url.query_pairs_mut().clear().extend_pairs(query).append_pair("marker", marker);
            }

            // Not every server reads `+` as a space. A real plus sign is escaped already.
            let query = url.query().unwrap_or_default().replace('+', "%20");
            url.set_query(Some(&query));
            *request.uri_mut() = url.as_str().parse().map_err(invalid)?;
            Ok(PAGE_BYTES_MAX)
        }
        Operation::Delete => {
            *request.method_mut() = Method::DELETE;
            Ok(0)
        }
    }
}

/// Some servers send the right range with the status 200 or without `Content-Range`, so neither is an error.
fn check_range(response: &Response<Bytes>, start: u64, expected: usize) -> Result<(), StoreError> {
    let header = response.headers().get(CONTENT_RANGE).and_then(|value| value.to_str().ok());
    let first = header.and_then(|range| range.strip_prefix("bytes ")?.split('-').next()?.parse::<u64>().ok());

    if response.body().len() > expected || first.is_some_and(|first| first != start) {
        return Err(StoreError::Refused("the server ignores the range of a GET".to_owned()));
    }
    Ok(())
}

/// A response with the headers that `object_store` demands. Nothing uses their values.
fn success(body: Bytes) -> HttpResponse {
    let length = body.len();
    let mut response = Response::new(body.into());

    let headers = response.headers_mut();
    headers.insert(CONTENT_LENGTH, length.into());
    headers.insert(ETAG, HeaderValue::from_static("\"0\""));
    headers.insert(LAST_MODIFIED, HeaderValue::from_static("Thu, 01 Jan 1970 00:00:00 GMT"));
    response
}

fn invalid(why: impl std::fmt::Display) -> StoreError {
    StoreError::Refused(format!("cannot build a request to the bucket: {why}"))
}
