//! Prints records: by a format string as in kcat and rpk, or as JSON.

use std::io::{self, Write};
use std::str::FromStr;

use broker_core::record::Content;
use broker_schemas::DecodedRecord;
use flotilla_ops::input::time;
use flotilla_ops::table::is_hidden;
use serde_json::{Map, Value, json};

/// A format string. By default it prints the value on a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Format(Vec<Part>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    Key,
    Value,
    Headers,
    KeyLength,
    ValueLength,
    Topic,
    Partition,
    Offset,
    Timestamp,
    Date,
}

impl Default for Format {
    fn default() -> Self {
        Self(vec![Part::Value, Part::Text("\n".to_owned())])
    }
}

impl FromStr for Format {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (mut parts, mut rest) = (Vec::new(), text);
        while let Some((before, after)) = rest.split_once('%') {
            let mut letters = after.chars();
            let part = match letters.next() {
                Some('k') => Part::Key,
                Some('v' | 's') => Part::Value,
                Some('h') => Part::Headers,
                Some('K') => Part::KeyLength,
                Some('V' | 'S') => Part::ValueLength,
                Some('t') => Part::Topic,
                Some('p') => Part::Partition,
                Some('o') => Part::Offset,
                Some('T' | 'd') => Part::Timestamp,
                Some('D') => Part::Date,
                Some('%') => Part::Text("%".to_owned()),
                _ => return Err("after %, use one of k, v, h, K, V, t, p, o, T, D and %".to_owned()),
            };
            parts.extend([Part::Text(unescape(before)), part]);
            rest = letters.as_str();
        }
        if parts.is_empty() {
            return Err(r"include at least one placeholder, as in '%k=%v\n'. For JSON, use --json".to_owned());
        }
        parts.push(Part::Text(unescape(rest)));
        Ok(Self(parts))
    }
}

impl Format {
    /// Whether it prints the key, and whether the value.
    pub(super) fn parts(&self) -> (bool, bool) {
        (self.0.contains(&Part::Key), self.0.contains(&Part::Value))
    }

    /// Writes a record. Producers choose its bytes, so on a terminal those that could control it become `?`.
    pub(super) fn write(
        &self,
        out: &mut impl Write,
        is_terminal: bool,
        (topic, partition): (&str, i32),
        record: &Content,
        decoded: &DecodedRecord,
    ) -> io::Result<()> {
        let put = |out: &mut dyn Write, bytes: Option<&[u8]>| match bytes.unwrap_or_default() {
            bytes if is_terminal => {
                let text =
                    String::from_utf8_lossy(bytes).replace(|c| is_hidden(c) && !"\n\t".contains(c), "?");
                out.write_all(text.as_bytes())
            }
            bytes => out.write_all(bytes),
        };
        let length = |bytes: Option<&[u8]>| bytes.map_or(-1, |bytes| bytes.len() as i64);
        self.0.iter().try_for_each(|part| match part {
            Part::Text(text) => out.write_all(text.as_bytes()),
            Part::Key => put(out, decoded.key_json().map(str::as_bytes).or(record.key.as_deref())),
            Part::Value => put(out, decoded.value_json().map(str::as_bytes).or(record.value.as_deref())),
            Part::Headers => record.headers().enumerate().try_for_each(|(position, (name, value))| {
                let parts =
                    [if position == 0 { &b""[..] } else { b"," }, name, b"=", value.unwrap_or(b"NULL")];
                put(out, Some(&parts.concat()))
            }),
            Part::KeyLength => write!(out, "{}", length(record.key.as_deref())),
            Part::ValueLength => write!(out, "{}", length(record.value.as_deref())),
            Part::Topic => out.write_all(topic.as_bytes()),
            Part::Partition => write!(out, "{partition}"),
            Part::Offset => write!(out, "{}", record.offset.as_i64()),
            Part::Timestamp => write!(out, "{}", record.timestamp_ms),
            Part::Date => out.write_all(time::show(record.timestamp_ms).as_bytes()),
        })
    }
}

/// Replaces `\n`, `\r`, `\t`, `\0` and `\\` by their characters.
pub(super) fn unescape(text: &str) -> String {
    let replace =
        |part: &str| part.replace(r"\n", "\n").replace(r"\r", "\r").replace(r"\t", "\t").replace(r"\0", "\0");
    text.split(r"\\").map(replace).collect::<Vec<_>>().join("\\")
}

/// Writes a record as a line of JSON. Key and value keep their bytes, so that `produce --json-lines` sends the same record.
pub(super) fn write_json(
    out: &mut impl Write,
    partition: i32,
    record: &Content,
    decoded: &DecodedRecord,
) -> io::Result<()> {
    let mut shown = json!({"partition": partition, "offset": record.offset.as_i64(),
                           "timestamp": record.timestamp_ms,
                           "key": text(record.key.as_deref()), "value": text(record.value.as_deref())});
    if !record.headers.is_empty() {
        let headers = record.headers();
        let headers: Map<String, Value> =
            headers.map(|(name, value)| (String::from_utf8_lossy(name).into_owned(), text(value))).collect();
        // An object keeps only the last header of each name.
        if headers.len() < record.headers().count() {
            let all =
                record.headers().map(|(name, value)| json!({"key": text(Some(name)), "value": text(value)}));
            shown["all_headers"] = all.collect();
        }
        shown["headers"] = headers.into();
    }
    if decoded.parts().next().is_none() {
        return writeln!(out, "{shown}");
    }
    // Decoded JSON is copied as text, which keeps the order of its fields and the digits of its numbers.
    let mut members = Vec::new();
    for (name, part) in decoded.parts() {
        members.extend(part.schema_field(name).map(|(field, id)| format!(r#""{field}":{id}"#)));
        members.push(match &part.json {
            Ok(json) => format!(r#""{name}":{json}"#),
            Err(why) => format!(r#""{name}_error":{}"#, Value::from(why.to_string())),
        });
    }
    writeln!(out, r#"{{"decoded":{{{}}},{}"#, members.join(","), &shown.to_string()[1..])
}

/// Text as a string, and other bytes as a list of numbers.
fn text(bytes: Option<&[u8]>) -> Value {
    bytes.map_or(Value::Null, |bytes| {
        std::str::from_utf8(bytes).map_or_else(|_| json!(bytes.to_vec()), Value::from)
    })
}

#[cfg(test)]
mod tests {
    use broker_core::record::Offset;
    use bytes::Bytes;

    use super::*;

    fn record() -> Content {
        Content {
            offset: Offset::new(3),
            timestamp_ms: 1000,
            key: None,
            value: Some(Bytes::from_static(b"a\"\x1b")),
            headers: Bytes::from_static(b"\x08kind\x02\xff"),
        }
    }

    fn written(format: &Format, is_terminal: bool) -> Vec<u8> {
        let mut out = Vec::new();
        format.write(&mut out, is_terminal, ("lines", 2), &record(), &DecodedRecord::default()).unwrap();
        out
    }

    #[test]
    fn a_format_names_the_parts_of_a_record() {
        let format = r"%t/%p@%o %T %D\t%K:%k %V %h 100%%\\n\n".parse().unwrap();
        assert_eq!(
            written(&format, false),
            b"lines/2@3 1000 1970-01-01T00:00:01Z\t-1: 3 kind=\xff 100%\\n\n"
        );
        assert!(["%z", "%", "json"].iter().all(|text| text.parse::<Format>().is_err()));
    }

    #[test]
    fn a_value_reaches_a_pipe_as_it_is_but_cannot_control_a_terminal() {
        assert_eq!(written(&Format::default(), false), b"a\"\x1b\n");
        assert_eq!(written(&Format::default(), true), b"a\"?\n");
    }

    #[test]
    fn json_has_text_as_strings_and_other_bytes_as_numbers() {
        let mut out = Vec::new();
        write_json(&mut out, 2, &record(), &DecodedRecord::default()).unwrap();
        let expected = json!({"partition": 2, "offset": 3, "timestamp": 1000, "key": null, "value": "a\"\u{1b}",
                              "headers": {"kind": [255]}});
        assert_eq!(serde_json::from_slice::<Value>(&out).unwrap(), expected);
    }
}
