//! Protobuf records, to and from JSON.

use proptest::prelude::*;
use prost_reflect::prost::encoding::encode_varint;

use super::Fixture;

const ORDER: &str = r#"syntax = "proto3";
package shop;
import "customer.proto";
import "google/protobuf/timestamp.proto";
message Order {
  int64 order_id = 1;
  Status status = 2;
  Customer to = 3;
  repeated Item items = 4;
  google.protobuf.Timestamp at = 5;
  enum Status { NEW = 0; PAID = 1; }
  message Item { uint32 count = 1; }
}
message Refund { map<string, string> tags = 1; message Reason { string text = 1; } }"#;
const CUSTOMER: &str = r#"syntax = "proto3"; package shop; import "google/type/money.proto";
message Customer { google.type.Money credit = 1; }"#;

fn orders() -> Fixture {
    Fixture::new("PROTOBUF", ORDER, &[("customer.proto", CUSTOMER)])
}

fn of(body: &str) -> Fixture {
    Fixture::new("PROTOBUF", &format!("syntax = \"proto3\"; {body}"), &[])
}

/// A field with a length.
fn field(tag: u8, bytes: &[u8]) -> Vec<u8> {
    let mut field = vec![tag];
    encode_varint(bytes.len() as u64, &mut field);
    [&field, bytes].concat()
}

#[test]
fn a_message_with_imports_has_the_names_of_its_schema_and_its_defaults() {
    let json = r#"{"order_id":"7","status":"NEW","to":{"credit":{"currency_code":"EUR","units":"0","nanos":0}},"items":[],"at":"1970-01-01T00:00:01Z"}"#;
    let bytes = b"\0\x08\x07\x1a\x07\x0a\x05\x0a\x03EUR\x2a\x02\x08\x01";
    assert_eq!(orders().decode(bytes), json);
    assert_eq!(orders().encode(json).unwrap(), bytes);
    assert_eq!(orders().encode(r#"{"orderId": 7}"#).unwrap(), bytes[..3]);
}

#[test]
fn indexes_choose_the_message() {
    for (name, json, bytes) in [
        ("Refund", r#"{"tags":{}}"#, &b"\x02\x02"[..]),
        ("shop.Order.Item", r#"{"count":1}"#, b"\x04\0\0\x08\x01"),
        ("Refund.Reason", r#"{"text":""}"#, b"\x04\x02\x02"),
    ] {
        assert_eq!(orders().encode_as(Some(name), json).unwrap(), bytes);
        assert_eq!(orders().decode(bytes), json);
    }
    assert_eq!(orders().decode(b"\x04\x02\0"), r#"{"text":""}"#);
    for indexes in [&b""[..], b"\x01", b"\x02\x04", b"\xfe\xff\xff\xff\x0f\0\0\0"] {
        assert_eq!(
            orders().decode(indexes),
            "the record cannot be decoded: it names no message of its schema"
        );
    }
    let unknown = orders().encode_as(Some("Customer"), "{}").unwrap_err();
    assert!(
        unknown.starts_with("the schema cannot be used: it has no message Customer, only shop.Order, "),
        "{unknown}"
    );
}

#[test]
fn an_error_names_the_field_that_does_not_fit() {
    for (json, why) in [
        (r#"{"items": [{}, {"count": -1}]}"#, "field items[1].count: "),
        (r#"{"status": "LOST"}"#, "field status: "),
        (r#"{"to": {"name": "ann"}}"#, "field to: unrecognized field name 'name'"),
    ] {
        let error = orders().encode(json).unwrap_err();
        assert!(error.starts_with(why), "{error}");
    }
    let proto2 =
        Fixture::new("PROTOBUF", "message A { repeated B b = 1; } message B { required int32 n = 1; }", &[]);
    assert_eq!(proto2.round_trip(r#"{"b": [{"n": 0}, {}]}"#), "field b[1].n: it is missing");
}

#[test]
fn schemas_are_read_as_confluent_prints_them() {
    let imports = ["date", "datetime", "dayofweek", "decimal", "interval", "latlng", "money", "timeofday"];
    let imports = imports.map(|name| format!("import \"google/type/{name}.proto\";")).concat();
    let fixture = of(&format!(
        r#"import "confluent/meta.proto"; import "confluent/type/decimal.proto"; {imports}
        message A {{
          int32 n = 1 [(confluent.field_meta) = {{ params: [ {{ key: "connect.type", value: "int16" }} ] }}];
          repeated .A.TagsEntry tags = 2;
          message TagsEntry {{ option map_entry = true; string key = 1; string value = 2; }}
        }}"#
    ));
    assert_eq!(fixture.round_trip(r#"{"n": 1, "tags": {"a": "b"}}"#), r#"{"n":1,"tags":{"a":"b"}}"#);
}

#[test]
fn an_import_never_reads_a_file() {
    let error = of(r#"import "Cargo.toml";"#).decode(b"\0");
    assert_eq!(error, "the schema cannot be used: (schema):1:20: import 'Cargo.toml' not found");
}

#[test]
fn a_damaged_or_excessive_record_has_a_reason() {
    let fixture =
        of(r#"import "google/protobuf/any.proto"; message A { A next = 1; google.protobuf.Any any = 2; }"#);
    let nested = |levels| (1..levels).fold(Vec::new(), |inner, _| field(0x0a, &inner));
    let packed = (0..1_000).fold(Vec::new(), |inner, _| {
        field(0x12, &[field(0x0a, b"type.googleapis.com/A"), field(0x12, &inner)].concat())
    });
    let decode = |message: &[u8]| fixture.decode(&[b"\0", message].concat());
    assert_eq!(decode(&nested(32)), format!("{}{{}}{}", r#"{"next":"#.repeat(31), "}".repeat(31)));
    for (message, why) in [
        (nested(33), "more than 32 levels"),
        (packed, "more than 32 levels"),
        (nested(5_000), "recursion limit"),
        (vec![0x0a, 5], "underflow"),
    ] {
        let error = decode(&message);
        assert!(error.starts_with("the record cannot be decoded: ") && error.contains(why), "{error}");
    }
}

proptest! {
    #[test]
    fn any_fields_give_json_that_encodes_again_or_a_reason(
        fields in prop::collection::vec((1..6_u8, prop::collection::vec(prop_oneof![Just(8), Just(10), any::<u8>()], 0..4)), 0..3),
    ) {
        let message: Vec<u8> = fields.iter().flat_map(|(number, bytes)| field(number << 3 | 2, bytes)).collect();
        let (fixture, payload) = (orders(), [&[0], &message[..]].concat());
        let shown = fixture.decode(&payload);
        if !shown.starts_with("the record cannot be decoded: ") {
            prop_assert_eq!(fixture.round_trip(&shown), shown);
        }
    }
}
