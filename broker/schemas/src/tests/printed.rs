//! Protobuf schemas as Karapace and Confluent's registry print them, and others that only protoc would refuse.

use proptest::prelude::*;
use serde_json::json;

use super::Fixture;

/// As Kafka Connect's converter registers a table with a `smallint`. The option has no import.
const FROM_CONNECT: &str = r#"syntax = "proto3";
package db.public.stock;

message Row {
  int32 count = 1 [(confluent.field_meta) = {
    params: [
      {
        key: "connect.type",
        value: "int16"
      }
    ]
  }];
}
"#;

/// Karapace's text for a descriptor. It merges `reserved`, and drops `allow_alias`, `map_entry` and proto2's `optional`.
const FROM_KARAPACE: &str = r#"syntax = "proto2";
package shop;

message Parcel {
  reserved 2, 7 to 9, "weight";

  .shop.State state = 1;
  repeated .shop.Parcel.NotesEntry notes = 3;

  oneof _label {
  }

  message NotesEntry {
    string key = 1;
    string value = 2;
  }
}
enum State {
  PACKED = 0;
  SENT = 1;
  SHIPPED = 1;
}
"#;

/// Confluent's text for a descriptor with a map.
const FROM_CONFLUENT: &str = r#"syntax = "proto3";
package shop;

import "confluent/meta.proto";

option (confluent.file_meta) = {
  rules: [{ name: "a", expr: "size(this) > 0; }" }]
};

message Parcel {
  reserved 2;
  reserved "weight";

  repeated .shop.Parcel.NotesEntry notes = 3;

  message NotesEntry {
    option map_entry = true;
  
    string key = 1;
    string value = 2;
  }
}
"#;

fn of(text: &str) -> Fixture {
    Fixture::new("PROTOBUF", text, &[])
}

#[test]
fn the_texts_of_real_registries_are_read() {
    let note = b"\x1a\x06\x0a\x01a\x12\x01b";

    of(FROM_CONNECT).assert_pipes(b"\0\x08\x03", r#"{"count":3}"#);
    of(FROM_CONFLUENT).assert_pipes(&[&b"\0"[..], note].concat(), r#"{"notes":{"a":"b"}}"#);
    of(FROM_KARAPACE).assert_pipes(
        &[&b"\0\x08\x01"[..], note].concat(),
        r#"{"state":"SENT","notes":[{"key":"a","value":"b"}]}"#,
    );
    assert_eq!(of(FROM_KARAPACE).encode(r#"{"state":"SHIPPED"}"#).unwrap(), b"\0\x08\x01");
}

#[test]
fn a_schema_is_not_refused_for_what_leaves_its_bytes_alone() {
    for (rest, in_message) in [
        (r#"import "validate/validate.proto";"#, "option (validate.disabled) = true;"),
        (r#"import "google/type/date.proto"; import "google/type/date.proto";"#, ""),
        ("option java_package = 5; option java_package = 6; option unknown = -inf;", ""),
        ("service S { rpc Get (Missing) returns (stream Missing) { option (a).b = { c: ';' }; } }", ""),
        ("extend google.protobuf.FieldOptions { string unit = 50000; string twice = 50000; }", ""),
        (
            "enum B { UNKNOWN = 0; } enum C { UNKNOWN = 0; } enum D { NEGATIVE = -1; ZERO = 0 [(a) = 1]; } enum F {}",
            "",
        ),
        ("/* a /* b */ // c", "reserved 1; reserved 'n'; oneof o { option (a) = 1; optional int32 x = 2; }"),
        (
            "",
            "optional int32 tx_id = 2 [default = 1]; optional int32 txId = 3 [json_name = 'n', deprecated = 5];",
        ),
        ("", "message NoEntry { option map_entry = true; double key = 1; }"),
    ] {
        let fixture = of(&format!("syntax = 'proto3';\n{rest}\nmessage A {{ int32 n = 1; {in_message} }}"));
        fixture.assert_pipes(b"\0\x08\x07", r#"{"n":7}"#);
    }
}

#[test]
fn a_syntax_error_keeps_its_line() {
    let error = of("syntax = 'proto3';\noption a = {\n};\n/* \n */ message A { int32 = 1; }").decode(b"\0");
    assert!(error.starts_with("the schema cannot be used: (schema):5:"), "{error}");
}

#[test]
fn every_built_in_import_has_its_types() {
    let google = "calendar_period color date datetime dayofweek decimal expr fraction interval latlng localized_text money
        month phone_number postal_address quaternion timeofday";
    let google = google.split_whitespace().map(|name| format!("google/type/{name}"));
    let confluent = ["meta", "type/decimal", "type/variant"].map(|name| format!("confluent/{name}"));

    for file in google.chain(confluent) {
        let error = of(&format!("import '{file}.proto'; message A {{ optional B b = 1; }}")).decode(b"\0");
        assert!(error.ends_with("name 'B' is not defined"), "{file}: {error}");
    }

    let fixture =
        of("import 'confluent/type/variant.proto'; message A { optional confluent.type.Variant v = 1; }");
    fixture.assert_pipes(b"\0\x0a\x03\x12\x01a", r#"{"v":{"metadata":"","value":"YQ=="}}"#);
}

#[test]
fn a_reference_is_found_after_its_subject_was_deleted_softly() {
    let fixture = Fixture::serving(|path| {
        let reference = json!([{"name": "b.proto", "subject": "b", "version": 1}]);
        let cart = "import 'b.proto'; message Cart { optional Buyer buyer = 1; }";

        Ok(match path {
            "/schemas/ids/1" => {
                Some(json!({"schemaType": "PROTOBUF", "schema": cart, "references": reference}))
            }
            "/subjects/b/versions/1?deleted=true" => {
                Some(json!({"schema": "message Buyer {}", "deleted": true}))
            }
            _ => None,
        }
        .map(|body| body.to_string()))
    });

    assert_eq!(fixture.decode(b"\0\x0a\0"), r#"{"buyer":{}}"#);
    assert_eq!(fixture.encode("{}").unwrap_err(), "the schema registry has no subject 's'");
    assert_eq!(fixture.asked.lock().unwrap().last().unwrap(), "/subjects/s/versions/latest");
}

proptest! {
    #[test]
    fn a_damaged_text_never_panics_the_compiler(
        text in prop::sample::select(&[FROM_CONNECT, FROM_KARAPACE, FROM_CONFLUENT][..]),
        at in any::<prop::sample::Index>(),
        removed in 0..40_usize,
        inserted in "[\\[\\]{}()<>;,='\"/*é\n]{0,3}",
    ) {
        let (before, after) = text.split_at(at.index(text.len()));
        let damaged = [before, &inserted, after.get(removed..).unwrap_or_default()].concat();

        prop_assert!(!of(&damaged).decode(b"\0").contains("its parser has failed"));
    }
}
