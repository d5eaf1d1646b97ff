//! Turns an error response into a message with a remedy. Only the code and the message of the response are shown, because its
//! other parts can repeat the signed request.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use flotilla_ops::table::printable;
use hyper::Response;
use object_store::client::HttpRequest;
use serde_json::Value;
use url::form_urlencoded;

use super::address::{Bucket, Cloud};
use super::error::StoreError;

/// If the clocks differ by more than this, they are blamed for a rejected signature.
const SKEW: Duration = Duration::from_secs(5 * 60);
const QUOTED_CHARS_MAX: usize = 200;
const SECRET_HEADERS: [&str; 4] =
    ["authorization", "x-amz-security-token", "x-aws-ec2-metadata-token", "x-identity-header"];
const SECRET_PARAMETERS: [&str; 4] = ["sig", "WebIdentityToken", "client_assertion", "client_secret"];

/// An error response of a store, or of an endpoint that issues credentials.
#[derive(Debug)]
pub(super) struct Rejection {
    status: u16,
    code: String,
    /// The server, the status, the code and the message.
    pub(super) summary: String,
    region: String,
    skew: Duration,
}

impl Rejection {
    pub(super) fn new(server: &str, request: &HttpRequest, response: &Response<Bytes>) -> Self {
        let mut body = String::from_utf8_lossy(response.body()).into_owned();
        for secret in secrets_of(request) {
            body = body.replace(&secret, "***");
        }

        // The stores use XML, and OAuth uses JSON.
        let json: Value = serde_json::from_str(&body).unwrap_or_default();
        let header = |name: &str| response.headers().get(name)?.to_str().ok();
        let code = quoted(element(&body, "Code").or(header("x-ms-error-code")).or(json["error"].as_str()));
        let message = quoted(element(&body, "Message").or(json["error_description"].as_str()));
        let region = quoted(header("x-amz-bucket-region").or(element(&body, "Region")));

        let status = response.status().as_u16();
        let summary = format!("{server} returned {status} {code} {message}");

        let date = header("date").and_then(|date| httpdate::parse_http_date(date).ok());
        let skew =
            date.map(|date| SystemTime::now().duration_since(date).unwrap_or_else(|ahead| ahead.duration()));

        Self {
            status,
            code,
            summary: summary.trim_end_matches([' ', '.']).to_owned(),
            region,
            skew: skew.unwrap_or_default(),
        }
    }

    /// Whether the same request may succeed later.
    pub(super) fn is_transient(&self) -> bool {
        let codes =
            ["RequestTimeout", "BadDigest", "Md5Mismatch", "SlowDown", "Throttling", "IDPCommunicationError"];
        // 501 and 505 say that the server does not support the request.
        matches!(self.status, 408 | 429 | 500 | 502..=504 | 506..=599) || codes.contains(&self.code.as_str())
    }

    /// `region` is the one for which the request was signed. Only a GET or a DELETE `may_be_absent`.
    pub(super) fn to_error(&self, bucket: &Bucket, region: Option<&str>, may_be_absent: bool) -> StoreError {
        if self.is_transient() {
            return StoreError::Unavailable(self.summary.clone());
        }

        let name = &bucket.name;
        let noun = if bucket.cloud == Cloud::Azure { "container" } else { "bucket" };
        let is_other_region = !self.region.is_empty() && region.is_some_and(|signed| signed != self.region);

        let remedy = match (self.status, self.code.as_str()) {
            (404, "NoSuchKey" | "BlobNotFound") if may_be_absent => return StoreError::Absent,
            (404, _) => format!("Create the {noun} '{name}', or correct its URL{}", style_hint(bucket)),
            (_, "InvalidObjectState" | "BlobArchived" | "BlobBeingRehydrated") => format!(
                "The object is archived: restore it to a storage class that can be read immediately, and exclude the \
                 backup from the lifecycle rules of the {noun} '{name}' that archive objects"
            ),
            (400 | 403, _) if self.skew > SKEW => format!(
                "The clocks of the store and of this machine differ by {} minutes: correct the clock",
                self.skew.as_secs() / 60
            ),
            _ if is_other_region => format!("The bucket is in the region {}: correct its URL", self.region),
            (_, "ExpiredToken" | "TokenRefreshRequired") => {
                "The credentials have expired: renew them".to_owned()
            }
            (_, code) if code.starts_with("BlobImmutable") => {
                format!(
                    "Brokers must be able to delete objects: remove the immutability policy of the container '{name}'"
                )
            }
            (_, code) if code.starts_with("KMS") => {
                "Check the encryption key, and the permission to use it".to_owned()
            }
            (401 | 403, _) | (_, "InvalidToken" | "InvalidAuthenticationInfo") if bucket.role.is_some() => {
                format!("Check the permissions of the role for the {noun} '{name}'")
            }
            (401 | 403, _) | (_, "InvalidToken" | "InvalidAuthenticationInfo") => {
                format!("Check the keys, and their permissions for the {noun} '{name}'{}", style_hint(bucket))
            }
            _ => format!("Check the URL of the {noun}{}", style_hint(bucket)),
        };

        StoreError::Refused(format!("{}. {remedy}", self.summary))
    }
}

/// A sentence to append to a remedy, if the URL may have the form `https://NAME.HOST/PREFIX`.
pub(super) fn style_hint(bucket: &Bucket) -> &'static str {
    if bucket.may_be_virtual {
        ". If the host begins with the name of the bucket, add ?style=virtual"
    } else {
        ""
    }
}

/// The tokens and signatures in a request, in each form in which a server could repeat them.
fn secrets_of(request: &HttpRequest) -> Vec<String> {
    let headers = SECRET_HEADERS.iter().filter_map(|name| request.headers().get(*name)?.to_str().ok());
    let mut secrets: Vec<String> =
        headers.filter_map(|value| value.rsplit(' ').next()).map(Into::into).collect();

    let query = request.uri().query().unwrap_or_default().as_bytes();
    let form = request.body().as_bytes().map_or(&[][..], |form| form);
    for (name, value) in form_urlencoded::parse(query).chain(form_urlencoded::parse(form)) {
        if SECRET_PARAMETERS.contains(&&*name) {
            secrets.push(form_urlencoded::byte_serialize(value.as_bytes()).collect());
            secrets.push(value.trim().to_owned());
        }
    }

    // A very short value would match ordinary words.
    secrets.retain(|secret| secret.len() >= 6);
    secrets
}

fn element<'a>(body: &'a str, name: &str) -> Option<&'a str> {
    body.split_once(&format!("<{name}>"))?.1.split('<').next()
}

/// The beginning of the first line. Azure adds lines with the id and the time of the request.
fn quoted(text: Option<&str>) -> String {
    let line = text.unwrap_or_default().trim().lines().next().unwrap_or_default();
    printable(line.chars().take(QUOTED_CHARS_MAX).collect::<String>().trim_end())
}
