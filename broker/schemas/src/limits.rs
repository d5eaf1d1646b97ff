//! The limits of size and depth, which `docs/schemas.md` lists.
//!
//! The libraries recurse once for each level of a schema or a record, and a few bytes can stand for much JSON.

use std::io::{self, Write};

use serde::Serialize;
use serde_json::ser::{CompactFormatter, Formatter};

use crate::error::Error;

/// The text of a schema together with its references.
pub(crate) const MAX_SCHEMA_BYTES: usize = 1 << 20;
pub(crate) const MAX_REFERENCES: usize = 100;
/// Brackets within each other. A level of Avro records takes up to four.
const MAX_SCHEMA_DEPTH: usize = 100;
/// A key or value that is decoded.
pub(crate) const MAX_RECORD_BYTES: usize = 1 << 20;
/// Objects and lists within each other.
pub(crate) const MAX_RECORD_DEPTH: usize = 32;
const MAX_JSON_BYTES: usize = 8 << 20;

/// Refuses JSON or Protobuf text with too many levels of brackets, before a parser recurses into it.
pub(crate) fn check_schema_depth(text: &str) -> Result<(), Error> {
    let (mut rest, mut closers) = (text, Vec::new());
    // `#` begins a comment only in the value of an option. Elsewhere the parser goes on, so the line may open but not close.
    let mut may_be_comment = false;
    while let Some(next) = rest.chars().next() {
        rest = &rest[next.len_utf8()..];
        match next {
            '{' => closers.push('}'),
            '[' => closers.push(']'),
            '<' => closers.push('>'),
            '\n' => may_be_comment = false,
            _ if may_be_comment => {}
            '#' => may_be_comment = true,
            '"' | '\'' => rest = after_string(rest, next),
            '/' if rest.starts_with('/') => rest = rest.split_once('\n').unwrap_or_default().1,
            '/' if rest.starts_with('*') => rest = rest[1..].split_once("*/").unwrap_or_default().1,
            _ => drop(closers.pop_if(|closer| *closer == next)),
        }
        if closers.len() > MAX_SCHEMA_DEPTH {
            return Err(Error::schema(format!("it has more than {MAX_SCHEMA_DEPTH} levels of brackets")));
        }
    }
    Ok(())
}

/// What follows the string that `text` continues. A string ends with its line at the latest.
fn after_string(text: &str, quote: char) -> &str {
    let mut is_escaped = false;
    let ends = |next: char| {
        let ends = next == '\n' || next == quote && !is_escaped;
        is_escaped = next == '\\' && !is_escaped;
        ends
    };
    text.split_once(ends).unwrap_or_default().1
}

pub(crate) fn too_deep() -> String {
    format!("it has more than {MAX_RECORD_DEPTH} levels")
}

/// A serializer that fails at the limits of a decoded record.
pub(crate) type JsonWriter = serde_json::Serializer<Text, Depth>;

/// Returns the JSON that `write` writes.
pub(crate) fn json_with(
    write: impl FnOnce(&mut JsonWriter) -> serde_json::Result<()>,
) -> Result<String, Error> {
    let mut writer = JsonWriter::with_formatter(Text(Vec::with_capacity(512)), Depth(0));
    write(&mut writer).map_err(Error::record)?;
    String::from_utf8(writer.into_inner().0).map_err(Error::record)
}

pub(crate) fn json(value: &impl Serialize) -> Result<String, Error> {
    json_with(|writer| value.serialize(writer))
}

pub(crate) struct Text(Vec<u8>);

#[cold]
fn too_long() -> io::Error {
    io::Error::other(format!("its JSON has more than {MAX_JSON_BYTES} bytes"))
}

impl Write for Text {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.0.len() + bytes.len() > MAX_JSON_BYTES {
            return Err(too_long());
        }
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(crate) struct Depth(usize);

impl Depth {
    fn enter(&mut self) -> io::Result<()> {
        self.0 += 1;
        if self.0 > MAX_RECORD_DEPTH { Err(io::Error::other(too_deep())) } else { Ok(()) }
    }
}

impl Formatter for Depth {
    fn begin_array<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.enter()?;
        CompactFormatter.begin_array(writer)
    }

    fn end_array<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0 -= 1;
        CompactFormatter.end_array(writer)
    }

    fn begin_object<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.enter()?;
        CompactFormatter.begin_object(writer)
    }

    fn end_object<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0 -= 1;
        CompactFormatter.end_object(writer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_brackets_that_a_parser_may_enter_count() {
        for level in ["{", "[<", "{>", "{\"}\"", "{'\\'}'", "{//}\n", "{/*}*/", "{#}\n", "#\"{", "\"\n{"] {
            assert!(check_schema_depth(&level.repeat(101)).is_err(), "{level}");
        }
        for flat in ["{}", "map<a, b>", "\"{\"", "\"\\\"{\"", "// don't {\n", "/* é{ */"] {
            assert_eq!(check_schema_depth(&flat.repeat(200)), Ok(()), "{flat}");
        }
        assert_eq!(check_schema_depth(&"{".repeat(100)), Ok(()));
    }
}
