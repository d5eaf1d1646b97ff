//! The parameters after the `?` of a URL.

use std::ops::RangeInclusive;
use std::str::FromStr;

use axum::http::Uri;
use bytes::Bytes;
use flotilla_ops::http::query::{decode, pairs};

use crate::error::HttpError;
use crate::message::from_base64;

/// The parameters whose values may be any bytes. All others are UTF-8.
const BINARY: [&str; 2] = ["key", "header"];
/// The parameters that may appear more than once.
const REPEATABLE: [&str; 2] = ["header", "header_base64"];

/// The names and the decoded values of the parameters, in their order.
pub struct Query(Vec<(String, Vec<u8>)>);

impl Query {
    /// Reads the parameters of a URL. `known` are the names that this page has.
    ///
    /// # Errors
    /// If a parameter is unknown or appears twice.
    pub fn parse(uri: &Uri, known: &[&str]) -> Result<Self, HttpError> {
        let mut found = Self(Vec::new());
        for (name, encoded) in pairs(uri) {
            let (name, value) = (String::from_utf8_lossy(&decode(name)).into_owned(), decode(encoded));
            if !known.contains(&name.as_str()) {
                let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
                return Err(HttpError::invalid(format!(
                    "unknown parameter '{name}': this endpoint accepts {known}"
                )));
            }
            if !BINARY.contains(&name.as_str()) && std::str::from_utf8(&value).is_err() {
                return Err(HttpError::invalid(format!("'{encoded}' is not UTF-8")));
            }
            if !REPEATABLE.contains(&name.as_str()) && found.bytes(&name).is_some() {
                return Err(HttpError::invalid(format!("parameter '{name}' appears twice: use it once")));
            }
            found.0.push((name, value));
        }
        Ok(found)
    }

    /// All parameters, in their order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_slice()))
    }

    /// The value of a parameter that may be any bytes.
    pub(crate) fn bytes(&self, name: &str) -> Option<&[u8]> {
        self.iter().find(|(found, _)| *found == name).map(|(_, value)| value)
    }

    /// A record's key, from the parameter `key` or `key_base64`.
    ///
    /// # Errors
    /// [`HttpError`] if the client sent both, or invalid base64.
    pub fn key(&self) -> Result<Option<Bytes>, HttpError> {
        match (self.bytes("key"), self.bytes("key_base64")) {
            (Some(_), Some(_)) => Err(HttpError::invalid("use key or key_base64, not both")),
            (None, Some(encoded)) => Ok(Some(from_base64(encoded)?.into())),
            (key, None) => Ok(key.map(Bytes::copy_from_slice)),
        }
    }

    /// The value of a parameter.
    pub fn text(&self, name: &str) -> Option<&str> {
        std::str::from_utf8(self.bytes(name)?).ok()
    }

    /// A parameter that is false unless it is given.
    ///
    /// # Errors
    /// If its value is neither true nor false.
    pub fn flag(&self, name: &str) -> Result<bool, HttpError> {
        match self.text(name).map(str::to_ascii_lowercase).as_deref() {
            None | Some("false" | "0") => Ok(false),
            Some("" | "true" | "1") => Ok(true),
            Some(_) => Err(HttpError::invalid(format!("invalid {name}: use true or false"))),
        }
    }

    /// The value of a parameter that is a number.
    ///
    /// # Errors
    /// [`HttpError`] if the client sent no number, or one outside `range`.
    pub fn number<T>(&self, name: &str, range: RangeInclusive<T>) -> Result<Option<T>, HttpError>
    where
        T: FromStr + PartialOrd + std::fmt::Display,
    {
        let Some(text) = self.text(name) else { return Ok(None) };
        let number = text.parse().ok().filter(|number| range.contains(number));
        let (least, most) = range.into_inner();
        let invalid = || HttpError::invalid(format!("invalid {name} '{text}': use {least} to {most}"));
        number.ok_or_else(invalid).map(Some)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Query, HttpError> {
        Query::parse(&format!("/topics?{text}").parse().expect("a URL"), &["consumer", "wait_ms"])
    }

    #[test]
    fn values_are_decoded_and_checked() {
        let query = parse("consumer=gr%C3%B6%C3%9Fe+1&wait_ms=70").unwrap_or_else(|_| panic!("valid"));
        assert_eq!(query.text("consumer"), Some("größe 1"));
        assert_eq!(query.number("wait_ms", 0..=100), Ok(Some(70)));
        let error = query.number("wait_ms", 0..=60).expect_err("too large");
        assert_eq!(error.message, "invalid wait_ms '70': use 0 to 60");
    }

    #[test]
    fn a_misspelt_parameter_is_refused_with_the_known_names() {
        let error = parse("consumers=a").err().expect("unknown");
        assert_eq!(error.message, "unknown parameter 'consumers': this endpoint accepts consumer, wait_ms");
        assert!(parse("wait_ms=1&wait_ms=2").is_err());
        assert!(parse("consumer=%FF").is_err());
    }
}
