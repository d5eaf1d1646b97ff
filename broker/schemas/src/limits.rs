//! The limits of size and depth, which `docs/reference/schemas.md` lists.
//!
//! The libraries recurse once for each level of a schema or a record, and a few bytes can stand for much JSON.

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
pub(crate) const MAX_JSON_BYTES: usize = 8 << 20;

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
pub(crate) fn after_string(text: &str, quote: char) -> &str {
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
