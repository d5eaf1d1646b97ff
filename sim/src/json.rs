//! What the `--json` output of all commands shares. Each line is a struct, whose fields are the keys in their order.

use serde::Serialize;

use crate::invariant::Violation;

/// Formats a value on one line.
///
/// # Panics
///
/// If the value has no JSON form, such as a map whose keys are not strings.
pub fn line(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("all keys are strings")
}

/// Rounds seconds to whole milliseconds.
pub fn seconds(seconds: f64) -> f64 {
    (seconds * 1e3).round() / 1e3
}

/// The value of the key `breach`.
#[derive(Serialize)]
pub(crate) struct ViolationJson {
    law: String,
    at_us: u64,
    seen: String,
}

impl ViolationJson {
    pub(crate) fn new(at_us: u64, violation: &Violation) -> Self {
        Self { law: violation.invariant.to_string(), at_us, seen: violation.to_string() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariant::Invariant;

    #[test]
    fn json_strings_are_escaped() {
        let violation = Violation::new(Invariant::R1, "a \"b\" \\ \n");
        assert_eq!(
            line(&ViolationJson::new(7, &violation)),
            r#"{"law":"R1","at_us":7,"seen":"R1 (a term has one leader at most): a \"b\" \\ \n"}"#
        );
    }
}
