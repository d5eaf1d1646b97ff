//! Turns lines of text into records, for `produce`.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read};

use broker_core::record::MAX_BATCH_BYTES;
use broker_core::record::builder::{Header, NewRecord};
use bytes::Bytes;
use flotilla_ops::input::is_utf16;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::args::ProduceArgs;

/// A record with the number of its line.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Line {
    pub(super) number: u64,
    /// The partition that the line names.
    pub(super) partition: Option<i32>,
    pub(super) record: NewRecord,
}

/// Why a line is not a record.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum LineError {
    /// No topic could accept it.
    TooLong,
    Invalid(String),
}

/// How the flags say that a line is read.
#[derive(Clone, Default)]
pub(super) struct Syntax {
    /// The key and the headers of all records.
    common: NewRecord,
    separator: Option<String>,
    is_json: bool,
    is_raw: bool,
}

impl Syntax {
    pub(super) fn of(args: &ProduceArgs) -> Self {
        let common = NewRecord {
            key: args.key.clone().map(Bytes::from),
            headers: args.header.clone(),
            ..NewRecord::default()
        };
        Self { common, separator: args.key_separator.clone(), is_json: args.json_lines, is_raw: args.raw }
    }

    /// The record for a line without its line ending.
    pub(super) fn parse(&self, number: u64, text: Bytes) -> Result<Line, LineError> {
        let mut line = Line { number, partition: None, record: self.common.clone() };
        if self.is_json {
            JsonLine::read(&text, &mut line).map_err(LineError::Invalid)?;
        } else if let Some(separator) = &self.separator {
            let at = text.windows(separator.len()).position(|part| part == separator.as_bytes());
            let at =
                at.ok_or_else(|| LineError::Invalid(format!("it has no key separator {separator:?}")))?;
            (line.record.key, line.record.value) =
                (Some(text.slice(..at)), Some(text.slice(at + separator.len()..)));
        } else {
            line.record.value = Some(text);
        }
        Ok(line)
    }
}

/// Reads records from a file or a pipe.
pub(super) struct Lines<R> {
    input: BufReader<R>,
    syntax: Syntax,
    /// The number of the line that was read last.
    pub(super) number: u64,
}

impl<R: Read> Lines<R> {
    pub(super) fn new(input: R, syntax: Syntax) -> Self {
        Self { input: BufReader::with_capacity(1 << 16, input), syntax, number: 0 }
    }

    /// Whether [`Lines::next`] returns without waiting for input.
    pub(super) fn has_more(&self) -> bool {
        let buffer = self.input.buffer();
        let start = buffer.iter().position(|byte| self.syntax.is_raw || !byte.is_ascii_whitespace());
        start.is_some_and(|start| buffer[start..].contains(&b'\n'))
    }

    /// The next record. `None` at the end.
    pub(super) fn next(&mut self) -> Result<Option<Line>, LineError> {
        loop {
            self.number += 1;
            let mut text = Vec::new();
            let read = (&mut self.input).take(MAX_BATCH_BYTES as u64 + 1).read_until(b'\n', &mut text);
            if read.map_err(|why| LineError::Invalid(why.to_string()))? == 0 {
                return Ok(None);
            }
            text.pop_if(|last| *last == b'\n');
            if text.len() > MAX_BATCH_BYTES {
                return Err(LineError::TooLong);
            }
            if !self.syntax.is_raw {
                if self.number == 1 && is_utf16(&text) {
                    let why = "the input is UTF-16. Convert it with `iconv -f UTF-16 -t UTF-8`, or send its bytes with --raw";
                    return Err(LineError::Invalid(why.to_owned()));
                }
                // `cat` leaves the mark of each file in place.
                if text.starts_with("\u{feff}".as_bytes()) {
                    text.drain(..3);
                }
                text.pop_if(|last| *last == b'\r');
                if text.is_empty() || self.syntax.is_json && text.trim_ascii().is_empty() {
                    continue;
                }
            }
            return self.syntax.parse(self.number, text.into()).map(Some);
        }
    }
}

/// A line of `consume --json`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with a value, and optionally a key and headers")]
struct JsonLine<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    /// Required, so that a forgotten value does not delete its key.
    value: &'a RawValue,
    #[serde(default)]
    headers: BTreeMap<String, &'a RawValue>,
    /// Takes the place of `headers`, which holds each name only once.
    all_headers: Option<Vec<JsonHeader<'a>>>,
    partition: Option<i32>,
    timestamp: Option<i64>,
    #[serde(rename = "offset")]
    _offset: Option<i64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonHeader<'a> {
    key: String,
    #[serde(borrow)]
    value: &'a RawValue,
}

impl JsonLine<'_> {
    fn read(text: &[u8], line: &mut Line) -> Result<(), String> {
        let json: JsonLine<'_> = serde_json::from_slice(text)
            .map_err(|why| format!("{why}. To send each line as a value, leave out --json-lines"))?;
        let headers: Vec<_> = match json.all_headers {
            Some(all) => all.into_iter().map(|header| (header.key, header.value)).collect(),
            None => json.headers.into_iter().collect(),
        };
        let headers = headers.into_iter().map(|(name, value)| Ok((name, bytes(value)?)));
        line.record.headers.extend(headers.collect::<Result<Vec<Header>, String>>()?);
        if let Some(key) = json.key {
            line.record.key = bytes(key)?.map(Bytes::from);
        }
        line.record.value = bytes(json.value)?.map(Bytes::from);
        // Kafka's -1 means that a record has no timestamp.
        (line.partition, line.record.timestamp_ms) = (json.partition, json.timestamp.filter(|ms| *ms >= 0));
        Ok(())
    }
}

/// A string is its text, a list holds bytes, and any other value stays JSON.
fn bytes(value: &RawValue) -> Result<Option<Vec<u8>>, String> {
    let text = value.get();
    Ok(match text.as_bytes().first() {
        Some(b'n') => None,
        Some(b'"') => Some(serde_json::from_str::<String>(text).map_err(|why| why.to_string())?.into()),
        Some(b'[') => Some(
            serde_json::from_str(text)
                .map_err(|_| "a list holds bytes, from 0 to 255: put any other list in a string")?,
        ),
        _ => Some(text.into()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(input: &[u8], syntax: Syntax) -> Result<Vec<Line>, LineError> {
        let mut lines = Lines::new(input, syntax);
        std::iter::from_fn(|| lines.next().transpose()).collect()
    }

    fn values(input: &[u8], syntax: Syntax) -> Vec<(u64, Bytes)> {
        read(input, syntax)
            .unwrap()
            .into_iter()
            .map(|line| (line.number, line.record.value.unwrap()))
            .collect()
    }

    #[test]
    fn a_file_is_read_as_people_save_it_unless_it_is_raw() {
        let saved = "\u{feff}one\r\n\r\n three \r\nlast".as_bytes();
        assert_eq!(
            values(saved, Syntax::default()),
            [(1, "one".into()), (3, " three ".into()), (4, "last".into())]
        );
        let raw = values(b"a\r\n\n", Syntax { is_raw: true, ..Syntax::default() });
        assert_eq!(raw, [(1, "a\r".into()), (2, "".into())]);
        assert!(
            matches!(read(b"\xff\xfea\0", Syntax::default()), Err(LineError::Invalid(why)) if why.contains("iconv"))
        );
        assert_eq!(read(&vec![b'x'; MAX_BATCH_BYTES + 1], Syntax::default()), Err(LineError::TooLong));
    }

    #[test]
    fn a_record_is_not_held_back_by_an_empty_line() {
        let mut lines = Lines::new(&b"a\nb\n\r\nc"[..], Syntax::default());
        let waits = [(); 2].map(|()| lines.next().map(|_| lines.has_more()));
        assert_eq!(waits, [Ok(true), Ok(false)]);
    }

    #[test]
    fn the_first_separator_ends_the_key() {
        let syntax = Syntax { separator: Some("::".to_owned()), ..Syntax::default() };
        let record = read(b"k::a::b", syntax.clone()).unwrap().remove(0).record;
        assert_eq!(record, NewRecord { key: Some("k".into()), ..NewRecord::of("a::b") });
        assert!(read(b"k:a", syntax).is_err());
    }

    #[test]
    fn a_json_line_has_every_part_of_a_record() {
        let parse = |text: &str| read(text.as_bytes(), Syntax { is_json: true, ..Syntax::default() });
        let text = r#"{"key": [255], "value": {"b": 1.50, "a": 2}, "headers": {"h": null}, "partition": 2, "timestamp": 7}"#;
        let record = NewRecord {
            key: Some(vec![255].into()),
            headers: vec![("h".to_owned(), None)],
            timestamp_ms: Some(7),
            ..NewRecord::of(r#"{"b": 1.50, "a": 2}"#)
        };
        assert_eq!(parse(text), Ok(vec![Line { number: 1, partition: Some(2), record }]));
        assert_eq!(parse(r#"{"key": "k", "value": null}"#).unwrap()[0].record.value, None);
        for text in [r#"{"key": "k"}"#, r#"{"name": "ann"}"#, r#"{"value": ["a"]}"#, "text"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
