//! One condition of a filter, such as `customer.country = DE`, and the values of a JSON document that it compares.

use std::cmp::Ordering;
use std::fmt;

use serde_json::{Number, Value};

#[derive(Debug)]
pub(super) struct Condition {
    pub(super) path: String,
    operator: &'static str,
    /// The operand as it was typed.
    typed: String,
    operand: Scalar,
}

/// A JSON value other than a list or an object, prepared for comparisons.
#[derive(Debug)]
pub(super) struct Scalar {
    /// In lower case.
    text: String,
    /// Amounts and 64-bit ids are often strings, so a string can be a number too.
    number: Option<Number>,
    is_string: bool,
}

impl Scalar {
    fn of(json: &Value) -> Self {
        match json {
            Value::String(text) => Self::of_text(text),
            other => Self { text: other.to_string(), number: other.as_number().cloned(), is_string: false },
        }
    }

    fn of_text(text: &str) -> Self {
        Self { text: text.to_lowercase(), number: text.parse().ok(), is_string: true }
    }
}

impl Condition {
    pub(super) fn new(path: &str, operator: &'static str, operand: &str) -> Self {
        Self { path: path.to_owned(), operator, typed: operand.to_owned(), operand: Scalar::of_text(operand) }
    }

    pub(super) fn holds_for(&self, field: &Scalar) -> bool {
        let operand = &self.operand;
        let order = || match (&field.number, &operand.number) {
            (Some(field), Some(operand)) => compare(field, operand),
            (None, None) if field.is_string => Some(field.text.cmp(&operand.text)),
            _ => (field.text == operand.text).then_some(Ordering::Equal),
        };

        match self.operator {
            "~" => field.text.contains(&operand.text),
            "!=" => order() != Some(Ordering::Equal),
            "<" => order().is_some_and(Ordering::is_lt),
            "<=" => order().is_some_and(Ordering::is_le),
            ">" => order().is_some_and(Ordering::is_gt),
            ">=" => order().is_some_and(Ordering::is_ge),
            _ => order() == Some(Ordering::Equal),
        }
    }
}

/// Quotes show where a field's name and a text begin and end.
impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path_quote = if self.path.contains(char::is_whitespace) { "\"" } else { "" };
        let quote = if self.operand.number.is_some() { "" } else { "\"" };

        write!(f, "{path_quote}{}{path_quote} {} {quote}{}{quote}", self.path, self.operator, self.typed)
    }
}

/// Calls `visit` for each value at `path`, which includes each item of a list. A field's own name may contain dots.
pub(super) fn for_each_at(json: &Value, path: &str, visit: &mut impl FnMut(&Scalar)) {
    match json {
        Value::Array(items) => items.iter().for_each(|item| for_each_at(item, path, visit)),
        Value::Object(fields) => {
            for (name, field) in fields {
                if let Some(rest) = path_below(path, name) {
                    for_each_at(field, rest, visit);
                }
            }
        }
        scalar if path.is_empty() => visit(&Scalar::of(scalar)),
        _ => {}
    }
}

/// The rest of a path that begins with the field `name`.
fn path_below<'a>(path: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) =
        path.split_at_checked(name.len()).filter(|(start, _)| start.eq_ignore_ascii_case(name))?;

    if rest.is_empty() { Some(rest) } else { rest.strip_prefix('.') }
}

/// Large integers differ by less than a float shows.
fn compare(one: &Number, other: &Number) -> Option<Ordering> {
    let exact = one.as_i128().zip(other.as_i128()).map(|(one, other)| one.cmp(&other));
    exact.or_else(|| one.as_f64()?.partial_cmp(&other.as_f64()?))
}
