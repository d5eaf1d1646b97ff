//! The types of `google.protobuf` that have JSON forms of their own.
//!
//! Some of their values have no such form, for example a `Timestamp` with milliseconds in `seconds`. The JSON then has the plain
//! fields of that value.

use std::ops::RangeInclusive;

use prost_reflect::prost_types::{Duration, Timestamp};
use prost_reflect::{DynamicMessage, MessageDescriptor, Value};

/// The key of the plain fields of a `google.protobuf.Value`. Without it, the fields would look like a `Struct`.
pub(super) const VALUE_KEY: &str = "@value";

/// The years 1 to 9999.
const TIMESTAMP_SECONDS: RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;
/// 10,000 years.
const DURATION_SECONDS: RangeInclusive<i64> = -315_576_000_000..=315_576_000_000;
const MAX_NANOS: i32 = 999_999_999;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// An object with the fields.
    Fields,
    /// The same, except within an `Any`.
    Empty,
    /// The JSON of its only field: `Struct`, `ListValue`, and wrappers such as `Int32Value`.
    OnlyField,
    /// Any JSON value.
    Value,
    Any,
    Text(TextForm),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TextForm {
    Timestamp,
    Duration,
    FieldMask,
}

impl Form {
    /// A schema cannot replace these files, so their messages have the known fields.
    pub(super) fn of(message: &MessageDescriptor) -> Self {
        match message.parent_file().name().strip_prefix("google/protobuf/") {
            Some("any.proto") => Self::Any,
            Some("duration.proto") => Self::Text(TextForm::Duration),
            Some("empty.proto") => Self::Empty,
            Some("field_mask.proto") => Self::Text(TextForm::FieldMask),
            Some("struct.proto") if message.name() == "Value" => Self::Value,
            Some("struct.proto" | "wrappers.proto") if !message.is_map_entry() => Self::OnlyField,
            Some("timestamp.proto") => Self::Text(TextForm::Timestamp),
            _ => Self::Fields,
        }
    }
}

impl TextForm {
    /// Returns `None` for a value that has no text.
    pub(super) fn show(self, message: &DynamicMessage) -> Option<String> {
        let first = message.get_field_by_number(1)?;
        if self == Self::FieldMask {
            return show_paths(first.as_list()?);
        }

        let seconds = first.as_i64()?;
        let nanos = message.get_field_by_number(2)?.as_i32()?;
        match self {
            _ if !self.is_valid(seconds, nanos) => None,
            Self::Timestamp => Some(Timestamp { seconds, nanos }.to_string()),
            _ => Some(Duration { seconds, nanos }.to_string()),
        }
    }

    pub(super) fn parse(self, typ: &MessageDescriptor, text: &str) -> Option<DynamicMessage> {
        let mut message = DynamicMessage::new(typ.clone());
        let (seconds, nanos) = match self {
            Self::Timestamp => text.parse().map(|Timestamp { seconds, nanos }| (seconds, nanos)).ok()?,
            Self::Duration => text.parse().map(|Duration { seconds, nanos }| (seconds, nanos)).ok()?,
            Self::FieldMask => {
                message.set_field_by_number(1, Value::List(parse_paths(text)));
                return Some(message);
            }
        };

        if seconds != 0 {
            message.set_field_by_number(1, Value::I64(seconds));
        }
        if nanos != 0 {
            message.set_field_by_number(2, Value::I32(nanos));
        }
        self.is_valid(seconds, nanos).then_some(message)
    }

    pub(super) fn example(self) -> &'static str {
        match self {
            Self::Timestamp => r#"a time such as "2026-03-01T14:30:00Z""#,
            Self::Duration => r#"a duration such as "1.5s""#,
            Self::FieldMask => r#"paths such as "user.displayName,photo""#,
        }
    }

    fn is_valid(self, seconds: i64, nanos: i32) -> bool {
        if self == Self::Timestamp {
            return TIMESTAMP_SECONDS.contains(&seconds) && (0..=MAX_NANOS).contains(&nanos);
        }

        let have_one_sign = seconds.signum() * i64::from(nanos.signum()) >= 0;
        DURATION_SECONDS.contains(&seconds) && (-MAX_NANOS..=MAX_NANOS).contains(&nanos) && have_one_sign
    }
}

/// Returns `None` if the text would be read as other paths, for example because a path has a capital letter.
fn show_paths(paths: &[Value]) -> Option<String> {
    let shown = |path: &Value| Some(camel_case(std::str::from_utf8(path.as_bytes()?).ok()?));
    let text = paths.iter().map(shown).collect::<Option<Vec<_>>>()?.join(",");

    (parse_paths(&text) == paths).then_some(text)
}

fn parse_paths(text: &str) -> Vec<Value> {
    let paths = text.split(',').filter(|path| !path.is_empty());
    paths.map(|path| Value::Bytes(snake_case(path).into())).collect()
}

pub(super) fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut camel = words.next().unwrap_or_default().to_owned();

    for word in words {
        let mut letters = word.chars();
        camel.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        camel.extend(letters);
    }
    camel
}

fn snake_case(name: &str) -> String {
    let mut snake = String::new();

    for letter in name.chars() {
        if letter.is_ascii_uppercase() {
            snake.push('_');
        }
        snake.push(letter.to_ascii_lowercase());
    }
    snake
}
