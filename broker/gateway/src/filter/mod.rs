//! The filter of a search: a text that a record contains, or conditions on the fields of its JSON.

mod condition;
mod expression;
mod key;
mod syntax;

use std::fmt;

use broker_core::record::Content;
use broker_schemas::DecodedRecord;
use serde_json::Value;

use self::expression::Expression;
pub(crate) use self::key::ExactKey;
use self::syntax::{SyntaxError, looks_like_conditions, unquoted};
use crate::error::HttpError;

const FILTER_BYTES_MAX: usize = 16 << 10;
/// The fields of a longer value are not looked at. Parsed, it takes up to 32 times its size.
const MAX_JSON_BYTES: usize = 1 << 20;
/// A schema registry's serializers write a zero and the schema's id before a value.
const SCHEMA_ID_BYTES: usize = 5;

#[derive(Debug)]
pub(crate) struct Filter {
    /// As it was typed.
    typed: String,
    /// The same in lower case. A record that contains it matches, even if it also reads as conditions.
    text: String,
    conditions: Option<Expression>,
}

impl Filter {
    /// Without `has_fields`, every filter is a text.
    ///
    /// # Errors
    /// If the filter is too long, or looks like conditions and is not understood.
    pub(crate) fn new(filter: &str, has_fields: bool) -> Result<Self, HttpError> {
        if filter.len() > FILTER_BYTES_MAX {
            return Err(HttpError::invalid(format!(
                "the filter is {} bytes long, and the limit is {FILTER_BYTES_MAX} bytes: shorten it",
                filter.len()
            )));
        }

        let of =
            |text: &str, conditions| Self { typed: text.to_owned(), text: text.to_lowercase(), conditions };
        if !has_fields {
            return Ok(of(filter, None));
        }

        // Other quotes stay a part of the text, so that `"status"` finds only the name of a JSON field.
        let quoted = unquoted(filter.trim()).filter(|text| looks_like_conditions(text));
        match (syntax::parse(filter), quoted) {
            (Ok(conditions), _) => Ok(of(filter, Some(conditions))),
            (Err(_), Some(text)) => Ok(of(text, None)),
            (Err(error), None) if looks_like_conditions(filter) => Err(not_understood(filter, &error)),
            (Err(_), None) => Ok(of(filter, None)),
        }
    }

    /// A decoded key or value takes the place of its bytes.
    pub(crate) fn matches(&self, record: &Content, decoded: &DecodedRecord) -> bool {
        let key = decoded.key_json().map(str::as_bytes).or(record.key.as_deref());
        let value = decoded.value_json().map(str::as_bytes).or(record.value.as_deref());
        let headers = record.headers().flat_map(|(name, value)| [Some(name), value]);
        let mut parts = [key, value].into_iter().chain(headers).flatten();
        let holds =
            |conditions: &Expression| value.and_then(json).is_some_and(|json| conditions.holds_in(&json));

        self.text.is_empty()
            || parts.any(|part| String::from_utf8_lossy(part).to_lowercase().contains(&self.text))
            || self.conditions.as_ref().is_some_and(holds)
    }
}

/// How the filter was read.
impl fmt::Display for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.conditions {
            Some(conditions) => write!(f, "JSON with {conditions}, or the filter's own text"),
            None => write!(f, "the text \"{}\"", self.typed),
        }
    }
}

fn not_understood(filter: &str, error: &SyntaxError) -> HttpError {
    let (before, rest) = filter.split_at(error.at);
    let position = before.chars().count() + 1;
    let place = if rest.is_empty() { "its end".to_owned() } else { format!("`{rest:.20}`") };

    HttpError::invalid(format!(
        "cannot parse the filter at character {position} ({place}): {}. To search for the filter as plain text, put all \
         of it in quotes",
        error.cause
    ))
}

fn json(value: &[u8]) -> Option<Value> {
    let value = if value.first() == Some(&0) { value.get(SCHEMA_ID_BYTES..)? } else { value };
    let value = value.strip_prefix("\u{feff}".as_bytes()).unwrap_or(value);
    (value.len() <= MAX_JSON_BYTES).then(|| serde_json::from_slice(value).ok()).flatten()
}

#[cfg(test)]
mod tests {
    use broker_core::record::Offset;
    use bytes::Bytes;

    use super::*;

    const ORDER: &str = r#"{"status": "PAID", "id": 9007199254740993, "total": 12.50, "price": "9.5", "note": "salt and pepper",
        "at": "2026-03-01T10:00", "gift": false, "coupon": null, "to": {"country": "DE"}, "http.code": 200,
        "items": [{"sku": "a"}, {"sku": "b"}], "first name": "Ann (admin)", "link": "http://h/?a=b", "state": "OR",
        "not": 1}"#;

    fn finds(filter: &Filter, value: &[u8]) -> bool {
        let value = Some(Bytes::copy_from_slice(value));
        let record =
            Content { offset: Offset::new(0), timestamp_ms: 0, key: None, value, headers: Bytes::new() };
        filter.matches(&record, &DecodedRecord::default())
    }

    #[test]
    fn conditions_look_at_fields() {
        let found = [
            "status = PAID",
            "Status==paid ",
            "status != new",
            "total = 12.5",
            "total > 9 AND total <= 12.5 and to.country = DE",
            "price < 10",
            "id = 9007199254740993",
            "note = 'salt and pepper' and gift = false",
            "note ~ pep",
            "at >= 2026-03-01",
            "coupon = null",
            "http.code = 200",
            "items.sku = b",
            "status = NEW or status = PAID",
            "status=NEW||total>9&&gift=false",
            "status = PAID or total = 1 and gift = true",
            "(status = NEW OR total > 9) and not gift = true",
            "not(status = NEW or absent = 1)",
            "not not (to.country = DE)",
            "\"http.code\" = \u{201c}200\u{201d}",
            "first name = Ann (admin) and link = http://h/?a=b",
            "(first name = Ann (admin))",
            "state = OR or state = WA",
            "not = 1",
        ];
        let missed = [
            "status = PAI",
            "status != paid",
            "absent != x",
            "country = DE",
            "id = 9007199254740992",
            "status > 5",
            "coupon > a",
            "total > 9 and total < 10",
            "status = 'NEW' or total = 1",
            "(status = PAID or total = 1) and gift = true",
            "not status = PAID",
            "not items.sku = a",
            "not status = NEW and total = 1",
            "not found code=5",
            "é!é",
        ];
        for text in found.iter().chain(&missed) {
            assert_eq!(
                finds(&Filter::new(text, true).unwrap(), ORDER.as_bytes()),
                found.contains(text),
                "{text}"
            );
            assert!(!finds(&Filter::new(text, false).unwrap(), ORDER.as_bytes()), "{text}");
        }
    }

    #[test]
    fn conditions_that_are_not_understood_are_refused_with_cause_and_position() {
        let cases = [
            ("status =", "9 (its end): expected a value"),
            ("status = 'PAID", "10 (`'PAID`): this quote is never closed"),
            ("größe = 1 or", "13 (its end): expected a condition"),
            ("status = PAID or NEW", "21 (its end): expected one of the operators"),
            ("status=PAID or NEW", "expected one of the operators"),
            ("status <> PAID", "8 (`<> PAID`): expected one of the operators"),
            ("total => 5", "expected one of the operators"),
            ("status = = PAID", "found a second operator|expected a value"),
            ("status = PAID total > 5", "21 (`> 5`): found a second operator"),
            ("status = PAID, total > 5", "found a second operator"),
            ("a = 1 xor b = 2", "found a second operator"),
            ("1 < total < 5", "found a second operator"),
            ("status = 'PAID' total > 5", "17 (`total > 5`): expected `and` or `or`"),
            ("(a = 1 or b = 2", "16 (its end): expected `and`, `or` or `)`"),
            ("a = 1 or b = 2)", "15 (`)`): this `)` has no `(`"),
            ("a = 1 and or b = 2", "11 (`or b = 2`): expected a condition"),
            ("a = 1 and ()", "expected a condition"),
            ("!(a = 1)", "1 (`!(a = 1)`): expected a condition"),
            ("status in (A, B) and total > 5", "expected one of the operators"),
            ("status is null and total > 5", "expected one of the operators"),
        ];

        for (text, causes) in cases {
            let error = Filter::new(text, true).expect_err(text);
            assert!(
                causes.split('|').any(|cause| error.message.contains(cause)),
                "{text}: {}",
                error.message
            );

            let quoted = Filter::new(&format!("\"{text}\""), true).expect(text);
            assert!(finds(&quoted, format!("if {text} then").as_bytes()), "{text}");
        }
    }

    #[test]
    fn texts_with_operators_and_keywords_are_still_found() {
        let texts = [
            "salt and pepper",
            "not found",
            "<IMG SRC",
            "<a href=\"x\">",
            "level=info status=PAID",
            "error=could not connect and retry",
            "(id=5, name=Ann)",
            "dGVzdA==",
            "key=",
            "expected <5> but was <6>",
            "if (a == b) {",
            "{\"a\":\"b=c\"}",
            "\"status\": \"PAID\"",
            "a -> b",
            "x = y + 1",
            "Hello !",
            "((((((((((((((((((((((((((((((((",
        ];

        for text in texts {
            let filter = Filter::new(text, true).expect(text);
            assert!(finds(&filter, format!("before {text} after").as_bytes()), "{text}");
            assert!(!finds(&filter, b"{}"), "{text}");
        }
    }

    #[test]
    fn the_reading_shows_precedence_and_where_each_value_ends() {
        let read = |text| Filter::new(text, true).unwrap().to_string();

        assert_eq!(
            read("a=x y OR first name ~ b and not c>=1.5"),
            r#"JSON with a = "x y" or ("first name" ~ "b" and not (c >= 1.5)), or the filter's own text"#
        );
        assert_eq!(read("status is PAID"), r#"the text "status is PAID""#);
    }

    #[test]
    fn a_filter_has_limits() {
        let conditions = |count: usize| vec!["a=1"; count].join(" or ");
        let nested = |depth: usize| format!("{}a = 1{}", "(".repeat(depth), ")".repeat(depth));
        let refusal =
            |text: &str| Filter::new(text, true).err().map(|error| error.message).unwrap_or_default();

        assert_eq!([refusal(&conditions(64)), refusal(&nested(16))], ["", ""]);
        assert!(refusal(&conditions(65)).contains("at most 64 conditions"));
        for deep in [nested(17), nested(8_000), "not ".repeat(4_000) + "a = 1"] {
            assert!(refusal(&deep).contains("at most 16 deep"));
        }
        assert!(refusal(&"x".repeat(FILTER_BYTES_MAX + 1)).contains("the limit is 16384 bytes"));
    }

    #[test]
    fn no_short_filter_panics() {
        let pieces = ["a", "é", " ", "\u{2003}", "=", "!", "(", ")", "\u{201c}", "'", "not", " or", "&&"];
        for mut number in 0..pieces.len().pow(4) {
            let mut text = "a = 1".repeat(number % 2);
            while number > 0 {
                text += pieces[number % pieces.len()];
                number /= pieces.len();
            }
            let _ = Filter::new(&text, true).map(|filter| filter.to_string());
        }
    }

    #[test]
    fn a_condition_finds_json_behind_a_schema_id_and_its_own_text_in_other_records() {
        let filter = Filter::new("status=paid", true).unwrap();
        assert!(finds(&filter, &[b"\0\0\0\0\x07", ORDER.as_bytes()].concat()));
        assert!(finds(&filter, b"level=info status=PAID"));
        for other in [&b"\0\0"[..], b"", &[b'['; 30_000]] {
            assert!(!finds(&filter, other));
        }
    }
}
