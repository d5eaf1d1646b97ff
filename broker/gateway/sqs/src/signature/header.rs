//! Reads the signature and its time, and checks that the signature covers what decides a request.

use std::time::{Duration, UNIX_EPOCH};

use axum::http::request::Parts;
use flotilla_ops::http::query;
use flotilla_ops::input::time;
use manager_metadata::auth::credentials_of;

use super::refusal::Refusal;

pub(super) const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// The headers that must be signed if the request has them, besides the time. `X-Amz-Target` names the action.
const DECIDING_HEADERS: [&str; 2] = ["host", "x-amz-target"];

/// What a request says about its signature. It has no `Debug`, because a signature lets anyone repeat the request.
pub(super) struct Claim<'a> {
    pub(super) key_id: &'a str,
    /// `DATE/REGION/sqs/aws4_request`, with any region.
    pub(super) scope: &'a str,
    /// Names in lower case and in ascending order, separated by semicolons. The request has all these headers.
    pub(super) signed_headers: &'a str,
    /// 64 hexadecimal digits, if the signature is right.
    pub(super) signature: &'a str,
    /// The time of the signature, such as `20260301T120000Z`.
    pub(super) timestamp: String,
    /// The same as the time since 1970.
    pub(super) signed_at: Duration,
}

impl<'a> Claim<'a> {
    pub(super) fn of(parts: &'a Parts) -> Result<Self, Refusal> {
        if !parts.headers.contains_key("authorization") {
            let is_presigned = query::pairs(&parts.uri).any(|(name, _)| name.ends_with("Signature"));
            return Err(if is_presigned { Refusal::PRESIGNED } else { Refusal::UNSIGNED });
        }

        let value = single_header(parts, "authorization").ok_or(Refusal::MALFORMED)?;
        let fields = credentials_of(value, ALGORITHM).ok_or(Refusal::OTHER_SCHEME)?;
        let [credential, signed_headers, signature] = named_fields(fields).ok_or(Refusal::MALFORMED)?;
        let (key_id, scope) = credential.split_once('/').ok_or(Refusal::MALFORMED)?;

        let time_header = if parts.headers.contains_key("x-amz-date") { "x-amz-date" } else { "date" };
        let time = single_header(parts, time_header).ok_or(Refusal::NO_TIME)?;
        let timestamp = from_http_date(time).unwrap_or_else(|| time.to_owned());
        let signed_at = parse_time(&timestamp).ok_or(Refusal::NO_TIME)?;

        check_scope(scope, &timestamp)?;
        check_signed_headers(signed_headers, time_header, parts)?;
        Ok(Self { key_id, scope, signed_headers, signature, timestamp, signed_at })
    }
}

/// The value of a header that appears exactly once.
fn single_header<'a>(parts: &'a Parts, name: &str) -> Option<&'a str> {
    let mut values = parts.headers.get_all(name).iter();
    values.next().filter(|_| values.next().is_none())?.to_str().ok()
}

/// The values of `Credential`, `SignedHeaders` and `Signature`, which appear once each and in any order.
fn named_fields(fields: &str) -> Option<[&str; 3]> {
    const NAMES: [&str; 3] = ["Credential", "SignedHeaders", "Signature"];
    let mut values = [None; 3];

    for field in fields.split(',') {
        let (name, value) = field.trim().split_once('=')?;
        let position = NAMES.iter().position(|known| *known == name)?;
        if values[position].replace(value).is_some() {
            return None;
        }
    }
    Some([values[0]?, values[1]?, values[2]?])
}

/// Spells a date of HTTP as the signed text does. botocore writes the zone as `-0000`.
fn from_http_date(date: &str) -> Option<String> {
    let date = httpdate::parse_http_date(&date.replace("-0000", "GMT")).ok()?;
    let millis = date.duration_since(UNIX_EPOCH).ok()?.as_millis().try_into().ok()?;

    Some(time::show(millis).replace(['-', ':'], ""))
}

/// Reads a time such as `20260301T120000Z`.
fn parse_time(timestamp: &str) -> Option<Duration> {
    let (day, time_of_day) = timestamp.strip_suffix('Z')?.split_once('T')?;
    let has_digits =
        |text: &str, count| text.len() == count && text.bytes().all(|byte| byte.is_ascii_digit());
    if !has_digits(day, 8) || !has_digits(time_of_day, 6) {
        return None;
    }

    let milliseconds = time::parse(timestamp).ok()?;
    milliseconds.try_into().ok().map(Duration::from_millis)
}

fn check_scope(scope: &str, timestamp: &str) -> Result<(), Refusal> {
    let parts: Vec<&str> = scope.splitn(4, '/').collect();
    let [day, _region, service, "aws4_request"] = parts[..] else { return Err(Refusal::MALFORMED) };

    if service == "sqs" && timestamp.get(..8) == Some(day) { Ok(()) } else { Err(Refusal::OTHER_SCOPE) }
}

fn check_signed_headers(list: &str, time_header: &str, parts: &Parts) -> Result<(), Refusal> {
    let names = || list.split(';');

    // A name that could be repeated would make the signed text far longer than the request.
    if !names().is_sorted_by(|one, next| one < next) || list.bytes().any(|byte| byte.is_ascii_uppercase()) {
        return Err(Refusal::MALFORMED);
    }
    if !names().all(|name| parts.headers.contains_key(name)) {
        return Err(Refusal::ABSENT_HEADER);
    }

    let is_covered = |header| !parts.headers.contains_key(header) || names().any(|name| name == header);
    let covers_all = DECIDING_HEADERS.into_iter().chain([time_header]).all(is_covered);
    if covers_all { Ok(()) } else { Err(Refusal::UNSIGNED_HEADER) }
}
