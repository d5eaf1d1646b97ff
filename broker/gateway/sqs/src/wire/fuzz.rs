//! Entry points for the fuzz targets in `broker/fuzz`. The tests below call them with random bytes.

use std::collections::BTreeMap;

use axum::http::Uri;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use serde_json::{Value, json};
use uuid::Uuid;

use super::model::{COLLECTIONS, NUMBERS};
use super::{MAX_DEPTH, form, json, too_deep, xml};

/// Spells a word of the protocols for most bytes from 128 on, because random bytes alone name no parameter.
fn spelled(input: &[u8], quote: &str) -> Vec<u8> {
    let collections = COLLECTIONS.iter().flat_map(|collection| [collection.name, collection.element]);
    let words: Vec<_> = collections.chain(NUMBERS).chain(["Name", "Key", "Value", "Id"]).collect();

    let spell = |byte: &u8| match byte.checked_sub(128).and_then(|index| words.get(usize::from(index))) {
        Some(word) => [quote, word, quote].concat().into_bytes(),
        None => vec![*byte],
    };
    input.iter().flat_map(spell).collect()
}

/// Decodes anything as a form. As the value of a parameter, the input must arrive unchanged, or be refused.
pub fn sqs_form(input: &[u8]) {
    let uri = Uri::default();
    let decode = |action: &str, body: &[u8]| form::decode(action, form::pairs(&uri, body));

    let body = spelled(input, "");
    let action = form::action(&uri, &body).unwrap_or_else(|| "CreateQueue".to_owned());
    if let Err(error) = decode(&action, &body) {
        assert!(error.code.is_sender_fault(), "{error:?}");
    }

    let body = format!("MessageBody={}", percent_encode(input, NON_ALPHANUMERIC)).replace("%20", "+");
    let expected = str::from_utf8(input).ok().map(|text| json!({"MessageBody": text}));
    assert_eq!(decode("SendMessage", body.as_bytes()).ok(), expected);
}

/// Decodes anything as JSON. The check of the nesting must agree with the decoder about where strings begin and end.
pub fn sqs_json(input: &[u8]) {
    let body = [b"{", &spelled(input, "\"")[..], b"}"].concat();

    // Few bodies have this type, so most are corrected and decoded again.
    if let Err(error) = json::decode::<BTreeMap<String, BTreeMap<String, String>>>(&body) {
        assert!(error.code.is_sender_fault(), "{error:?}");
    }

    if let Ok(value) = serde_json::from_slice::<Value>(&body) {
        // The value lacks what a repeated name has replaced, and that may have been deeper.
        let body = value.to_string();
        let expected = if depth(&value) > MAX_DEPTH { Err(too_deep()) } else { Ok(value) };
        assert_eq!(
            json::decode::<Value>(body.as_bytes()).map(|it| depth(&it)),
            expected.map(|it| depth(&it))
        );
    }
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(elements) => 1 + elements.iter().map(depth).max().unwrap_or(0),
        Value::Object(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

/// Writes any text in XML. Another parser must read the same text, except for the characters that XML forbids.
pub fn sqs_xml(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let response = xml::result("GetQueueUrl", &json!({"QueueUrl": text}), Uuid::nil());
    let response = String::from_utf8(response).expect("XML is written as text");
    if text.is_empty() {
        assert!(response.contains("<QueueUrl/>"), "{response}");
        return;
    }

    let (_, written) = response.split_once("<QueueUrl>").expect("the element begins");
    let (written, _) = written.rsplit_once("</QueueUrl>").expect("the element ends");
    assert!(!written.contains(['<', '>', '\r']), "{written:?}");

    let is_forbidden = |it: char| (it < ' ' && !"\t\n\r".contains(it)) || "\u{fffe}\u{ffff}".contains(it);
    let expected = text.replace(is_forbidden, "\u{fffd}");
    assert_eq!(quick_xml::escape::unescape(written).expect("valid references"), expected);
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::select;

    /// Mostly these characters and the bytes that stand for words.
    fn input(characters: &'static [u8]) -> impl Strategy<Value = Vec<u8>> {
        vec(prop_oneof![6 => select(characters), 3 => 128..173_u8, 1 => any::<u8>()], 0..40)
    }

    /// Valid JSON of any depth, whose strings look like JSON too.
    fn json() -> impl Strategy<Value = String> {
        let text = vec(select(&['[', ']', '{', '"', '\\', ','][..]), 0..12).prop_map(String::from_iter);
        vec(text, 0..12).prop_map(|texts| {
            let nested = texts
                .into_iter()
                .fold(serde_json::Value::Null, |inner, text| serde_json::json!([text, inner]));
            format!("\"a\":{nested}")
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(2_000) })]

        #[test]
        fn a_form_can_hold_anything(input in input(b"...==&&12%+ ")) {
            super::sqs_form(&input);
        }

        #[test]
        fn json_can_hold_anything(input in input(b"{}[]::,\"\\1"), valid in json()) {
            super::sqs_json(&input);
            super::sqs_json(valid.as_bytes());
        }

        #[test]
        fn any_text_survives_in_xml(markup in input(b"<>&;#]\r\n\0"), text in any::<String>()) {
            super::sqs_xml(&markup);
            super::sqs_xml(text.as_bytes());
        }
    }
}
