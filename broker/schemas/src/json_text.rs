//! Writes the JSON of a decoded record, within the limits of its size and depth.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;

use crate::error::Error;
use crate::limits::{MAX_JSON_BYTES, MAX_RECORD_DEPTH, too_deep};
use crate::scalars::RAW_BYTES;

pub(crate) struct JsonText {
    bytes: Vec<u8>,
    depth: usize,
}

impl JsonText {
    pub(crate) fn new() -> Self {
        Self { bytes: Vec::with_capacity(512), depth: 0 }
    }

    pub(crate) fn finish(self) -> Result<String, Error> {
        self.check_size()?;
        String::from_utf8(self.bytes).map_err(Error::record)
    }

    /// Begins an object with `{`, or a list with `[`.
    pub(crate) fn open(&mut self, bracket: u8) -> Result<(), Error> {
        self.depth += 1;
        if self.depth > MAX_RECORD_DEPTH {
            return Err(Error::record(too_deep()));
        }

        self.bytes.push(bracket);
        self.check_size()
    }

    pub(crate) fn close(&mut self, bracket: u8) {
        self.depth -= 1;
        self.bytes.push(bracket);
    }

    /// Begins the next item of a list.
    pub(crate) fn item(&mut self) {
        if !matches!(self.bytes.last(), Some(b'[' | b'{')) {
            self.bytes.push(b',');
        }
    }

    /// Begins the next member of an object.
    pub(crate) fn key(&mut self, key: &str) -> Result<(), Error> {
        self.item();
        self.scalar(key)?;
        self.bytes.push(b':');
        Ok(())
    }

    pub(crate) fn scalar(&mut self, value: &(impl Serialize + ?Sized)) -> Result<(), Error> {
        serde_json::to_writer(&mut self.bytes, value).map_err(Error::record)?;
        self.check_size()
    }

    /// Writes a number that is not finite as a string, as Protobuf's JSON does.
    pub(crate) fn float(&mut self, number: impl Serialize + Into<f64> + Copy) -> Result<(), Error> {
        match number.into() {
            wide if wide.is_finite() => self.scalar(&number),
            f64::INFINITY => self.scalar("Infinity"),
            f64::NEG_INFINITY => self.scalar("-Infinity"),
            _ => self.scalar("NaN"),
        }
    }

    pub(crate) fn base64(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.scalar(&STANDARD.encode(bytes))
    }

    /// Writes a string, or the raw bytes if they are not UTF-8.
    pub(crate) fn text(&mut self, bytes: &[u8]) -> Result<(), Error> {
        match std::str::from_utf8(bytes) {
            Ok(text) => self.scalar(text),
            Err(_) => self.raw_bytes(bytes),
        }
    }

    /// Writes the bytes of a value that has no form of its own type, so that the other fields are still shown.
    pub(crate) fn raw_bytes(&mut self, bytes: &[u8]) -> Result<(), Error> {
        let start = self.position();
        self.base64(bytes)?;
        self.wrap(start, RAW_BYTES);
        Ok(())
    }

    pub(crate) fn position(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn written_since(&self, start: usize) -> &[u8] {
        &self.bytes[start..]
    }

    /// Turns the value that begins at `start` into `{key: value}`. The wrapper does not count as a level of the record.
    pub(crate) fn wrap(&mut self, start: usize, key: &str) {
        let opening = format!("{{{}:", serde_json::Value::from(key));

        self.bytes.splice(start..start, opening.bytes());
        self.bytes.push(b'}');
    }

    fn check_size(&self) -> Result<(), Error> {
        if self.bytes.len() > MAX_JSON_BYTES {
            return Err(Error::record(format!("its JSON has more than {MAX_JSON_BYTES} bytes")));
        }
        Ok(())
    }
}
