//! The filter of a search: a text that a record contains, or conditions on the fields of its JSON.

use std::cmp::Ordering;

use broker_core::record::Content;
use broker_schemas::DecodedRecord;
use serde_json::{Number, Value};

/// The fields of a longer value are not looked at. Parsed, it takes up to 32 times its size.
const MAX_JSON_BYTES: usize = 1 << 20;
/// A schema registry's serializers write a zero and the schema's id before a value.
const SCHEMA_ID_BYTES: usize = 5;
/// Longer ones come first.
const OPERATORS: [&str; 8] = ["==", "!=", "<=", ">=", "=", "<", ">", "~"];

#[derive(Debug)]
pub(crate) struct Filter {
    /// In lower case.
    text: String,
    /// What the text says if it is read as conditions. All must hold.
    conditions: Option<Vec<Condition>>,
}

/// Such as `customer.country = DE`.
#[derive(Debug)]
struct Condition {
    path: String,
    operator: &'static str,
    /// In lower case.
    operand: String,
    number: Option<Number>,
}

impl Filter {
    pub(crate) fn new(text: &str, has_fields: bool) -> Self {
        Self { text: text.to_lowercase(), conditions: has_fields.then(|| conditions(text)).flatten() }
    }

    /// A decoded key or value takes the place of its bytes.
    pub(crate) fn matches(&self, record: &Content, decoded: &DecodedRecord) -> bool {
        let key = decoded.key_json().map(str::as_bytes).or(record.key.as_deref());
        let value = decoded.value_json().map(str::as_bytes).or(record.value.as_deref());
        let headers = record.headers().flat_map(|(name, value)| [Some(name), value]);
        let mut parts = [key, value].into_iter().chain(headers).flatten();
        let holds = |conditions: &Vec<Condition>| {
            let json = value.and_then(json);
            json.is_some_and(|json| conditions.iter().all(|it| it.holds_in(&json, &it.path)))
        };
        self.text.is_empty()
            || parts.any(|part| String::from_utf8_lossy(part).to_lowercase().contains(&self.text))
            || self.conditions.as_ref().is_some_and(holds)
    }
}

fn json(value: &[u8]) -> Option<Value> {
    let value = if value.first() == Some(&0) { value.get(SCHEMA_ID_BYTES..)? } else { value };
    let value = value.strip_prefix("\u{feff}".as_bytes()).unwrap_or(value);
    (value.len() <= MAX_JSON_BYTES).then(|| serde_json::from_slice(value).ok()).flatten()
}

/// Reads `FIELD OPERATOR VALUE`, and more of them after `and`. `None` for any other text.
fn conditions(mut text: &str) -> Option<Vec<Condition>> {
    let mut all = Vec::new();
    loop {
        let (path, rest) = text.split_at(text.find(['=', '!', '<', '>', '~'])?);
        let operator = OPERATORS.into_iter().find(|operator| rest.starts_with(operator))?;
        let rest = rest[operator.len()..].trim_start();
        let (operand, rest) = match rest.chars().next()? {
            quote @ ('"' | '\'') => rest[1..].split_once(quote)?,
            _ => rest.split_at(rest.to_ascii_lowercase().find(" and ").unwrap_or(rest.trim_end().len())),
        };
        let path = path.trim().trim_matches('"').to_owned();
        all.push(Condition { path, operator, operand: operand.to_lowercase(), number: operand.parse().ok() });
        if rest.trim().is_empty() {
            return Some(all);
        }
        text = rest.trim_start().split_once(' ').filter(|(word, _)| word.eq_ignore_ascii_case("and"))?.1;
    }
}

impl Condition {
    /// A list holds it if one of its items does. A field's own name may have dots.
    fn holds_in(&self, json: &Value, path: &str) -> bool {
        match json {
            Value::Array(items) => items.iter().any(|item| self.holds_in(item, path)),
            Value::Object(fields) => fields.iter().any(|(name, field)| {
                let rest =
                    path.split_at_checked(name.len()).filter(|(start, _)| start.eq_ignore_ascii_case(name));
                let rest = rest
                    .and_then(|(_, rest)| if rest.is_empty() { Some(rest) } else { rest.strip_prefix('.') });
                rest.is_some_and(|rest| self.holds_in(field, rest))
            }),
            scalar => path.is_empty() && self.holds_for(scalar),
        }
    }

    fn holds_for(&self, scalar: &Value) -> bool {
        let text = scalar.as_str().map_or_else(|| scalar.to_string(), str::to_lowercase);
        // Amounts and 64-bit ids are often strings.
        let order = match (text.parse::<Number>(), &self.number) {
            (Ok(field), Some(operand)) => compare(&field, operand),
            (Err(_), None) if scalar.is_string() => Some(text.cmp(&self.operand)),
            _ => (text == self.operand).then_some(Ordering::Equal),
        };
        match self.operator {
            "~" => text.contains(&self.operand),
            "!=" => order != Some(Ordering::Equal),
            "<" => order.is_some_and(Ordering::is_lt),
            "<=" => order.is_some_and(Ordering::is_le),
            ">" => order.is_some_and(Ordering::is_gt),
            ">=" => order.is_some_and(Ordering::is_ge),
            _ => order == Some(Ordering::Equal),
        }
    }
}

/// Large integers differ by less than a float shows.
fn compare(one: &Number, other: &Number) -> Option<Ordering> {
    let exact = one.as_i128().zip(other.as_i128()).map(|(one, other)| one.cmp(&other));
    exact.or_else(|| one.as_f64()?.partial_cmp(&other.as_f64()?))
}

#[cfg(test)]
mod tests {
    use broker_core::record::Offset;
    use bytes::Bytes;

    use super::*;

    const ORDER: &str = r#"{"status": "PAID", "id": 9007199254740993, "total": 12.50, "price": "9.5", "note": "salt and pepper",
        "at": "2026-03-01T10:00", "gift": false, "coupon": null, "to": {"country": "DE"}, "http.code": 200,
        "items": [{"sku": "a"}, {"sku": "b"}]}"#;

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
            "status =",
            "status = 'PAID",
            "status = 'PAID' or total = 1",
            "é!é",
        ];
        for text in found.iter().chain(&missed) {
            assert_eq!(finds(&Filter::new(text, true), ORDER.as_bytes()), found.contains(text), "{text}");
            assert!(!finds(&Filter::new(text, false), ORDER.as_bytes()), "{text}");
        }
    }

    #[test]
    fn a_condition_finds_json_behind_a_schema_id_and_its_own_text_in_other_records() {
        let filter = Filter::new("status=paid", true);
        assert!(finds(&filter, &[b"\0\0\0\0\x07", ORDER.as_bytes()].concat()));
        assert!(finds(&filter, b"level=info status=PAID"));
        for other in [&b"\0\0"[..], b"", &[b'['; 30_000]] {
            assert!(!finds(&filter, other));
        }
    }
}
