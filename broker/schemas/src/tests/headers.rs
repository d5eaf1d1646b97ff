//! Schema ids in record headers.

use serde_json::json;

use super::Fixture;
use crate::{DecodedRecord, Decoder, KEY_SCHEMA_HEADER, VALUE_SCHEMA_HEADER};

const GUID: &str = "07070707-0707-0707-0707-070707070707";

/// Has a Protobuf schema under [`GUID`], and Avro's `bytes` as schema 2.
fn decode(key: &[u8], value: &[u8], headers: &[(&str, &[u8])]) -> DecodedRecord {
    let messages = r#"syntax = "proto3"; message A { int32 a = 1; } message B { int32 b = 1; }"#;
    let fixture = Fixture::serving(move |path| {
        Ok(match path.strip_prefix("/schemas/guids/") {
            Some(GUID) => Some(json!({"schemaType": "PROTOBUF", "schema": messages}).to_string()),
            _ => (path == "/schemas/ids/2").then(|| json!({"schema": r#""bytes""#}).to_string()),
        })
    });

    let headers = headers.iter().map(|(name, value)| (name.as_bytes(), Some(*value)));
    Decoder::new(fixture.registry).decode(Some(key), Some(value), headers)
}

#[test]
fn a_header_has_the_guid_and_the_indexes_of_the_message() {
    let header = [&[1][..], &[7; 16], &[2, 2]].concat();
    let decoded =
        decode(b"plain", b"\x08\x05", &[(VALUE_SCHEMA_HEADER, b"stale"), (VALUE_SCHEMA_HEADER, &header)]);

    assert_eq!(decoded.value_json(), Some(r#"{"b":5}"#));
    assert_eq!(decoded.key, None);
    assert_eq!(
        decoded.value.unwrap().schema_field("value"),
        Some(("value_schema_guid".to_owned(), GUID.into()))
    );
}

#[test]
fn with_a_header_the_payload_is_never_taken_for_a_frame() {
    let like_a_frame = b"\0\0\0\0\x02a";
    let decoded = decode(like_a_frame, like_a_frame, &[(KEY_SCHEMA_HEADER, b"\0\0\0\0\x02")]);
    assert_eq!(decoded.key_json(), Some(r#""AAAAAAJh""#));
    assert_eq!(decoded.value_json(), Some(r#""YQ==""#));

    let unknown = [&[1][..], &[8; 16]].concat();
    for (header, why) in
        [(&b"\x01short"[..], "neither an id nor a GUID"), (&unknown, "has no schema 08080808-")]
    {
        let error =
            decode(b"", like_a_frame, &[(VALUE_SCHEMA_HEADER, header)]).value.unwrap().json.unwrap_err();
        assert!(error.to_string().contains(why), "{error}");
    }
}
