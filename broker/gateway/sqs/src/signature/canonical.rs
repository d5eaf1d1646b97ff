//! Computes the signature of a request as it has arrived, with the client's own `Host`.
//!
//! The steps are those of "Create a signed AWS API request" in AWS's IAM User Guide.

use axum::http::Uri;
use axum::http::request::Parts;
use data_encoding::HEXLOWER;
use flotilla_ops::http::query;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use ring::digest::{SHA256, digest};
use ring::hmac::{self, HMAC_SHA256, Key};
use subtle::ConstantTimeEq;

use super::header::{ALGORITHM, Claim};
use super::refusal::Refusal;

/// All but the unreserved characters of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Checks that the owner of `secret` has signed exactly this request.
pub(super) fn check(claim: &Claim<'_>, secret: &str, parts: &Parts, body: &[u8]) -> Result<(), Refusal> {
    let body_hash = hash(body);
    if parts.headers.get_all("x-amz-content-sha256").iter().any(|stated| *stated != body_hash) {
        return Err(Refusal::UNSIGNED_BODY);
    }

    let request_hash = hash(&canonical_request(parts, claim.signed_headers, &body_hash));
    let text = [ALGORITHM, claim.timestamp.as_str(), claim.scope, &request_hash].join("\n");
    let expected = HEXLOWER.encode(hmac::sign(&signing_key(secret, claim.scope), text.as_bytes()).as_ref());

    if expected.as_bytes().ct_eq(claim.signature.as_bytes()).into() { Ok(()) } else { Err(Refusal::MISMATCH) }
}

fn signing_key(secret: &str, scope: &str) -> Key {
    let first = Key::new(HMAC_SHA256, format!("AWS4{secret}").as_bytes());
    scope
        .split('/')
        .fold(first, |key, part| Key::new(HMAC_SHA256, hmac::sign(&key, part.as_bytes()).as_ref()))
}

fn canonical_request(parts: &Parts, signed_headers: &str, body_hash: &str) -> Vec<u8> {
    let path = canonical_path(parts.uri.path());
    let mut request = format!("{}\n{path}\n{}\n", parts.method, canonical_query(&parts.uri)).into_bytes();

    for name in signed_headers.split(';') {
        let values = parts.headers.get_all(name).iter();
        let values: Vec<_> = values.map(|value| with_single_spaces(value.as_bytes())).collect();
        request.extend([name.as_bytes(), b":", &values.join(&b','), b"\n"].concat());
    }

    request.extend(format!("\n{signed_headers}\n{body_hash}").as_bytes());
    request
}

/// Signers merge repeated slashes, and escape the escaped path once more.
fn canonical_path(path: &str) -> String {
    let mut canonical = String::new();
    for segment in path.split('/').filter(|segment| !segment.is_empty()) {
        canonical.push('/');
        canonical.extend(percent_encode(segment.as_bytes(), ESCAPED));
    }

    if canonical.is_empty() || path.ends_with('/') {
        canonical.push('/');
    }
    canonical
}

fn canonical_query(uri: &Uri) -> String {
    let escaped = |text| percent_encode(&query::decode(text), ESCAPED).to_string();
    let mut pairs: Vec<_> = query::pairs(uri).map(|(name, value)| [escaped(name), escaped(value)]).collect();

    pairs.sort_unstable();
    pairs.iter().map(|pair| pair.join("=")).collect::<Vec<_>>().join("&")
}

fn with_single_spaces(value: &[u8]) -> Vec<u8> {
    let words = value.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join(&b' ')
}

fn hash(bytes: &[u8]) -> String {
    HEXLOWER.encode(digest(&SHA256, bytes).as_ref())
}
