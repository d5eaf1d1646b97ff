//! Turns lines of text into records, for `produce`.

use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Read};

use broker_core::record::MAX_BATCH_BYTES;
use broker_core::record::builder::NewRecord;
use bytes::Bytes;
use flotilla_ops::input::is_utf16;
use flotilla_ops::note;

use super::args::ProduceArgs;
use super::encoding::Encoding;
use super::failure::Failure;
use super::json_lines;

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
    encoding: Encoding,
}

impl Syntax {
    pub(super) fn of(args: &ProduceArgs) -> Result<Self, Failure> {
        let common = NewRecord {
            key: args.key.clone().map(Bytes::from),
            headers: args.header.clone(),
            ..NewRecord::default()
        };
        Ok(Self {
            common,
            separator: args.key_separator.clone(),
            is_json: args.json_lines,
            is_raw: args.raw,
            encoding: Encoding::of(args)?,
        })
    }

    /// The records of a line without its line ending. Only JSON can have another number than one.
    pub(super) fn parse(
        &self,
        number: u64,
        text: Bytes,
        into: &mut impl Extend<Line>,
    ) -> Result<(), LineError> {
        if self.is_json {
            let mut records = json_lines::read(&text, &self.common).map_err(LineError::Invalid)?;
            records
                .iter_mut()
                .try_for_each(|(_, record)| self.encoding.apply(record))
                .map_err(LineError::Invalid)?;
            into.extend(records.into_iter().map(|(partition, record)| Line { number, partition, record }));
            return Ok(());
        }
        let mut line = Line { number, partition: None, record: self.common.clone() };
        if let Some(separator) = &self.separator {
            let at = text.windows(separator.len()).position(|part| part == separator.as_bytes());
            let at =
                at.ok_or_else(|| LineError::Invalid(format!("the line has no key separator {separator:?}")))?;
            (line.record.key, line.record.value) =
                (Some(text.slice(..at)), Some(text.slice(at + separator.len()..)));
        } else {
            line.record.value = Some(text);
        }
        self.encoding.apply(&mut line.record).map_err(LineError::Invalid)?;
        into.extend([line]);
        Ok(())
    }
}

/// Reads records from a file or a pipe.
pub(super) struct Lines<R> {
    input: BufReader<R>,
    syntax: Syntax,
    /// The rest of the last line.
    parsed: VecDeque<Line>,
    has_warned: bool,
    /// The number of the line that was read last.
    pub(super) number: u64,
}

impl<R: Read> Lines<R> {
    pub(super) fn new(input: R, syntax: Syntax) -> Self {
        Self {
            input: BufReader::with_capacity(1 << 16, input),
            syntax,
            parsed: VecDeque::new(),
            has_warned: false,
            number: 0,
        }
    }

    /// Whether [`Lines::next`] returns without waiting for input.
    pub(super) fn has_more(&self) -> bool {
        let buffer = self.input.buffer();
        let start = buffer.iter().position(|byte| self.syntax.is_raw || !byte.is_ascii_whitespace());
        !self.parsed.is_empty() || start.is_some_and(|start| buffer[start..].contains(&b'\n'))
    }

    /// The next record. `None` at the end.
    pub(super) fn next(&mut self) -> Result<Option<Line>, LineError> {
        while self.parsed.is_empty() {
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
                self.warn_of_whole_file(&text);
            }
            self.syntax.parse(self.number, text.into(), &mut self.parsed)?;
        }
        Ok(self.parsed.pop_front())
    }

    /// Warns once if the input does not seem to have one record in each line.
    fn warn_of_whole_file(&mut self, line: &[u8]) {
        if self.has_warned || self.syntax.is_json {
            return;
        }

        let sign = if line.contains(&0) || std::str::from_utf8(line).is_err() {
            "is binary, or not UTF-8"
        } else if self.number == 1 && matches!(line.trim_ascii(), b"{" | b"[") {
            "begins a JSON document of several lines"
        } else {
            return;
        };
        note!(
            "Warning: line {} {sign}, but each line is sent separately. To send a whole file, use --file FILE.",
            self.number
        );
        self.has_warned = true;
    }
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
    fn a_response_of_the_http_api_has_several_records() {
        let text = b"{\"messages\": [{\"value\": \"a\"}, {\"value\": \"b\"}], \"ack\": \"\"}\n{\"messages\": []}\n{\"value\": \"c\"}";
        let found = values(text, Syntax { is_json: true, ..Syntax::default() });
        assert_eq!(found, [(1, "a".into()), (1, "b".into()), (3, "c".into())]);
    }
}
