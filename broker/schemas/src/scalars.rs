//! Reads the JSON forms that Avro and Protobuf have in common. `json_text` writes them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value as Json;

use crate::error::Error;

/// The only key of an object that stands for a value's bytes, such as those of a string that is not UTF-8.
pub(crate) const RAW_BYTES: &str = "@base64";

/// The member of an object that has exactly one.
pub(crate) fn only_member(json: &Json) -> Option<(&str, &Json)> {
    let object = json.as_object().filter(|object| object.len() == 1)?;
    object.iter().next().map(|(key, value)| (key.as_str(), value))
}

pub(crate) fn raw_bytes(json: &Json) -> Option<Vec<u8>> {
    let (_, encoded) = only_member(json).filter(|(key, _)| *key == RAW_BYTES)?;
    STANDARD.decode(encoded.as_str()?).ok()
}

/// The bytes of a string field.
pub(crate) fn text(json: &Json) -> Option<Vec<u8>> {
    json.as_str().map(|text| text.as_bytes().to_vec()).or_else(|| raw_bytes(json))
}

pub(crate) fn double(json: &Json) -> Option<f64> {
    let named = json.as_str().filter(|text| ["NaN", "Infinity", "-Infinity"].contains(text));
    named.map_or_else(|| json.as_f64(), |text| text.parse().ok())
}

/// Returns `None` if the number is too large for a float.
pub(crate) fn narrow(wide: f64) -> Option<f32> {
    // A cast would round a second time, which turns 7.038531e-26 into the next float.
    let narrow: f32 = format!("{wide:e}").parse().ok()?;
    (wide.is_finite() == narrow.is_finite()).then_some(narrow)
}

pub(crate) fn expected(what: &str, found: &Json) -> Error {
    match found {
        Json::Object(_) => Error::mismatch(format!("expected {what}, found an object")),
        Json::Array(_) => Error::mismatch(format!("expected {what}, found a list")),
        scalar => Error::mismatch(format!("expected {what}, found {scalar}")),
    }
}
