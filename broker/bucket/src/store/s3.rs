//! An S3-compatible server as a store. `rusty-s3` signs the requests and parses the lists.

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use async_trait::async_trait;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use flotilla_ops::table::printable;
use hyper::header::{DATE, HOST};
use hyper::{Method, Request, Response, StatusCode};
use md5::{Digest, Md5};
use rusty_s3::actions::ListObjectsV2;
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use tokio_rustls::rustls::ClientConfig;
use url::{Position, Url};

use super::address::Server;
use super::http::{Connections, Parts};
use super::keys::KeySource;
use super::{Listed, Store, StoreError};

/// The pauses before the repetitions of a request.
const BACKOFF: [Duration; 3] =
    [Duration::from_millis(50), Duration::from_millis(400), Duration::from_millis(1500)];
/// An attempt may take this long, and a second more for each so many bytes.
const TIMEOUT: Duration = Duration::from_secs(10);
const SLOWEST_RATE: usize = 256 << 10;
/// How long a signature is valid, and from which difference on a refusal is blamed on the clocks.
const VALID: Duration = Duration::from_secs(15 * 60);
const SKEW: Duration = Duration::from_secs(5 * 60);
/// The most bytes of an error, and of a page of a list.
const ERROR_BYTES: usize = 16 << 10;
const PAGE_BYTES: usize = 4 << 20;
/// The most names in one folder.
const LISTED_MAX: usize = 4_000_000;

#[derive(Debug)]
pub(super) struct S3 {
    bucket: Bucket,
    prefix: String,
    source: KeySource,
    keys: Mutex<Credentials>,
    connections: Connections,
}

/// One request, apart from its URL.
#[derive(Default)]
struct Call {
    method: Method,
    headers: Vec<(&'static str, String)>,
    body: Vec<Bytes>,
    /// The most bytes in its response.
    expected: usize,
}

impl S3 {
    pub(super) fn new(
        server: &Server,
        source: KeySource,
        tls: Option<Arc<ClientConfig>>,
    ) -> Result<Self, String> {
        let (keys, region) = source.read()?;
        let region = server.region.clone().or(region).unwrap_or_else(|| "us-east-1".to_owned());
        let style = if server.is_virtual_hosted { UrlStyle::VirtualHost } else { UrlStyle::Path };
        let bucket = Bucket::new(server.endpoint.clone(), style, server.name.clone(), region)
            .map_err(|why| format!("invalid bucket: {why}"))?;
        let connections = Connections::new(bucket.base_url(), tls);
        Ok(Self { bucket, prefix: server.prefix.clone(), source, keys: Mutex::new(keys), connections })
    }

    /// Repeats a request a few times while the store is unavailable. All of them are idempotent.
    async fn call(
        &self,
        call: Call,
        sign: &(dyn Fn(&Credentials) -> Url + Sync),
    ) -> Result<Bytes, StoreError> {
        let begun = Instant::now();
        // The operator must hear of a store that hangs.
        let mut pauses = BACKOFF.into_iter().take_while(|_| begun.elapsed() < TIMEOUT);
        loop {
            let url = sign(&self.keys());
            match (self.attempt(&call, &url).await, pauses.next()) {
                (Err(StoreError::Unavailable(_)), Some(pause)) => tokio::time::sleep(pause).await,
                (Err(StoreError::Refused(_)), Some(_)) if self.has_new_keys() => {}
                (done, _) => return done,
            }
        }
    }

    async fn attempt(&self, call: &Call, url: &Url) -> Result<Bytes, StoreError> {
        let host = &url[Position::BeforeHost..Position::AfterPort];
        let mut request =
            Request::builder().method(&call.method).uri(&url[Position::BeforePath..]).header(HOST, host);
        for (name, value) in &call.headers {
            request = request.header(*name, value);
        }
        let request = request.body(Parts(call.body.clone().into_iter()));
        let request = request.map_err(|why| StoreError::Refused(format!("cannot ask {host}: {why}")))?;
        let bytes = call.body.iter().map(Bytes::len).sum::<usize>() + call.expected;
        let time = TIMEOUT + Duration::from_secs((bytes / SLOWEST_RATE) as u64);
        let response =
            tokio::time::timeout(time, self.connections.send(request, call.expected.max(ERROR_BYTES)))
                .await
                .map_err(|_| {
                    StoreError::Unavailable(format!("{host} has not answered within {} s", time.as_secs()))
                })?
                .map_err(|why| StoreError::Unavailable(format!("cannot reach {host}: {why}")))?;
        match response.status() {
            // Some servers answer a range with 200.
            status if status.is_success() => Ok(response.into_body()),
            StatusCode::RANGE_NOT_SATISFIABLE => Ok(Bytes::new()),
            _ => Err(self.error_of(host, &response)),
        }
    }

    fn error_of(&self, host: &str, response: &Response<Bytes>) -> StoreError {
        let (status, body) = (response.status(), String::from_utf8_lossy(response.body()));
        let (code, name) = (element(&body, "Code"), self.bucket.name());
        let header = |name: &str| response.headers().get(name)?.to_str().ok();
        let said = format!("{host} answers {} {code} {}", status.as_u16(), element(&body, "Message"));
        let said = said.trim_end_matches([' ', '.']);
        let date = header(DATE.as_str()).and_then(|date| httpdate::parse_http_date(date).ok());
        let skew =
            date.map(|date| SystemTime::now().duration_since(date).unwrap_or_else(|ahead| ahead.duration()));
        let region = header("x-amz-bucket-region").map_or(element(&body, "Region"), printable);
        let refused = |remedy: &str| StoreError::Refused(format!("{said}. {remedy}"));
        match (status.as_u16(), code.as_str(), skew) {
            (404, "NoSuchKey", _) => StoreError::Absent,
            (404, ..) => refused(&format!("Create the bucket '{name}', or correct its URL")),
            (408 | 429 | 500 | 502..=504, ..) | (_, "RequestTimeout" | "BadDigest", _) => {
                StoreError::Unavailable(said.to_owned())
            }
            (400 | 403, _, Some(skew)) if skew > SKEW => refused(&format!(
                "Its clock and this one differ by {} minutes: correct the clock",
                skew.as_secs() / 60
            )),
            _ if !region.is_empty() && region != self.bucket.region() => {
                refused(&format!("The bucket is in the region {region}: correct its URL"))
            }
            (401 | 403, ..) => refused(&format!("Check the keys, and their rights to the bucket '{name}'")),
            _ => refused("Check the URL of the bucket"),
        }
    }

    /// Reads the keys again, because they may have been rotated.
    fn has_new_keys(&self) -> bool {
        self.source.read().is_ok_and(|(new, _)| std::mem::replace(&mut *self.keys(), new.clone()) != new)
    }

    fn keys(&self) -> MutexGuard<'_, Credentials> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait]
impl Store for S3 {
    async fn put(&self, key: &str, body: Vec<Bytes>) -> Result<(), StoreError> {
        // Stores check this sum. Some ignore a SHA-256.
        let parts = body.clone();
        let summing = move || parts.iter().fold(Md5::new(), |sum, part| sum.chain_update(part)).finalize();
        let sum = tokio::task::spawn_blocking(summing)
            .await
            .map_err(|why| StoreError::Unavailable(why.to_string()))?;
        let (key, sum) = (format!("{}{key}", self.prefix), BASE64_STANDARD.encode(sum));
        let sign = |keys: &Credentials| {
            let mut action = self.bucket.put_object(Some(keys), &key);
            action.headers_mut().insert("content-md5", &sum);
            action.sign(VALID)
        };
        let call =
            Call { method: Method::PUT, headers: vec![("content-md5", sum.clone())], body, expected: 0 };
        self.call(call, &sign).await.map(drop)
    }

    async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        let expected @ 1.. = range.end.saturating_sub(range.start) as usize else { return Ok(Bytes::new()) };
        let key = format!("{}{key}", self.prefix);
        let headers = vec![("range", format!("bytes={}-{}", range.start, range.end - 1))];
        let sign = |keys: &Credentials| self.bucket.get_object(Some(keys), &key).sign(VALID);
        let bytes = self.call(Call { headers, expected, ..Call::default() }, &sign).await?;
        if bytes.len() > expected {
            return Err(StoreError::Refused("the server ignores the range of a GET".to_owned()));
        }
        Ok(bytes)
    }

    async fn list(&self, folder: &str) -> Result<Vec<Listed>, StoreError> {
        let (folder, mut token, mut listed) =
            (format!("{}{folder}", self.prefix), None::<String>, Vec::new());
        loop {
            let sign = |keys: &Credentials| {
                let mut action = self.bucket.list_objects_v2(Some(keys));
                action.with_prefix(&folder);
                action.query_mut().insert("delimiter", "/");
                // S3 would write a space as `+`, which this parser leaves as it is.
                action.query_mut().remove("encoding-type");
                token.iter().for_each(|token| action.with_continuation_token(token));
                action.sign(VALID)
            };
            let page = self.call(Call { expected: PAGE_BYTES, ..Call::default() }, &sign).await?;
            let unlike_s3 =
                || StoreError::Refused("the server does not answer like S3: check the URL".to_owned());
            let page =
                ListObjectsV2::parse_response(&String::from_utf8_lossy(&page)).map_err(|_| unlike_s3())?;
            let objects = page.contents.into_iter().map(|object| (object.key, object.size));
            for (key, bytes) in objects.chain(page.common_prefixes.into_iter().map(|it| (it.prefix, 0))) {
                let name = key.strip_prefix(&folder).ok_or_else(unlike_s3)?;
                listed.push(Listed { name: name.to_owned(), bytes, is_archived: false });
            }
            match page.next_continuation_token.filter(|next| !next.is_empty()) {
                None => return Ok(listed),
                next if next == token || listed.len() > LISTED_MAX => {
                    return Err(StoreError::Refused(format!("the list of {folder} does not end")));
                }
                next => token = next,
            }
        }
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        let key = format!("{}{key}", self.prefix);
        let sign = |keys: &Credentials| self.bucket.delete_object(Some(keys), &key).sign(VALID);
        match self.call(Call { method: Method::DELETE, ..Call::default() }, &sign).await {
            Ok(_) | Err(StoreError::Absent) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// The beginning of an element of an error. The others can repeat the signed request.
fn element(body: &str, name: &str) -> String {
    let text = body.split_once(&format!("<{name}>")).and_then(|(_, rest)| rest.split('<').next());
    printable(&text.unwrap_or_default().chars().take(200).collect::<String>())
}
