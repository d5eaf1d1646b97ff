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
        ("Refund.Reason", r#"{"text":""}"#, b"\x04\x02\0"),
    ] {
        assert_eq!(orders().encode_as(Some(name), json).unwrap(), bytes);
        assert_eq!(orders().decode(bytes), json);
    }
    // As from a serializer that counts the entry type of the map.
    assert_eq!(orders().decode(b"\x04\x02\x02"), r#"{"text":""}"#);
    for indexes in [&b""[..], b"\x01", b"\x02\x04", b"\xfe\xff\xff\xff\x0f\0\0\0"] {
        assert_eq!(
            orders().decode(indexes),
            "the record cannot be decoded: its indexes select no message of the schema"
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
        (r#"{"to": {"name": "ann"}}"#, "field to.name: shop.Customer has no such field"),
    ] {
        let error = orders().encode(json).unwrap_err();
        assert!(error.starts_with(why), "{error}");
    }
    let proto2 =
        Fixture::new("PROTOBUF", "message A { repeated B b = 1; } message B { required int32 n = 1; }", &[]);
    assert_eq!(proto2.round_trip(r#"{"b": [{"n": 0}, {}]}"#), "field b[1].n: it is missing");
}

#[test]
fn a_map_field_takes_no_index_unless_its_entry_is_written_out() {
    let events = "message Created { string name = 1; } message Deleted { string reason = 1; }";
    let entry = "message LabelsEntry { option map_entry = true; string key = 1; string value = 2; }";

    for (labels, index) in [
        ("map<string, string> labels = 1;".to_owned(), 2),
        (format!("repeated LabelsEntry labels = 1; {entry}"), 4),
        (
            format!(
                "map<int32, int32> a = 2; repeated LabelsEntry labels = 1; {entry} map<int32, int32> b = 3;"
            ),
            4,
        ),
    ] {
        let fixture = of(&format!("message Events {{ {labels} enum E {{ A = 0; }} {events} }}"));
        let payload = [4, 0, index, 0x0a, 1, b'x'];

        assert_eq!(fixture.decode(&payload), r#"{"reason":"x"}"#);
        assert_eq!(fixture.encode_as(Some("Events.Deleted"), r#"{"reason":"x"}"#).unwrap(), payload);
    }
}

#[test]
fn a_record_names_its_message_where_it_would_be_written_as_the_first() {
    let fixture = of("package ev; message Created { int32 id = 1; } message Deleted { int32 id = 1; }");

    fixture.assert_pipes(b"\0\x08\x07", r#"{"id":7}"#);
    fixture.assert_pipes(b"\x02\x02\x08\x07", r#"{"@type":"ev.Deleted","id":7}"#);
}

#[test]
fn an_odd_value_is_shown_as_its_fields_or_bytes_beside_the_other_fields() {
    let imports = ["any", "duration", "field_mask", "struct", "timestamp", "wrappers"];
    let imports = imports.map(|name| format!("import \"google/protobuf/{name}.proto\";")).concat();
    let member = |value: &[u8]| {
        field(0x2a, &field(0x0a, &[&field(0x0a, b"@value")[..], &field(0x12, value)].concat()))
    };
    let any = |url: &[u8], value: &[u8]| [field(0x0a, url), field(0x12, value)].concat();

    for (typ, bytes, json) in [
        ("Timestamp", b"\x08\x80\xd0\xea\xb6\xb7\x33".to_vec(), r#"{"seconds":"1767225600000","nanos":0}"#),
        ("Timestamp", b"\x10\x80\x94\xeb\xdc\x03".to_vec(), r#"{"seconds":"0","nanos":1000000000}"#),
        ("Duration", [&b"\x08\x01\x10"[..], &[0xff; 9], b"\x01"].concat(), r#"{"seconds":"1","nanos":-1}"#),
        ("Duration", [&b"\x10"[..], &[0xff; 9], b"\x01"].concat(), r#""-0.000000001s""#),
        ("FieldMask", field(0x0a, b"a.b_c"), r#""a.bC""#),
        ("FieldMask", field(0x0a, b"bC"), r#"{"paths":["bC"]}"#),
        ("Value", Vec::new(), r#"{"@value":{}}"#),
        (
            "Value",
            [&[0x11][..], &f64::INFINITY.to_le_bytes()].concat(),
            r#"{"@value":{"number_value":"Infinity"}}"#,
        ),
        ("Value", member(b"\x08\0"), r#"{"@value":{"struct_value":{"@value":null}}}"#),
        ("DoubleValue", [&[0x09][..], &(-0.0_f64).to_le_bytes()].concat(), "-0.0"),
        ("FloatValue", [&[0x0d][..], &f32::NAN.to_le_bytes()].concat(), r#""NaN""#),
        ("StringValue", field(0x0a, b"\xff"), r#"{"@base64":"/w=="}"#),
        ("Any", any(b"x/other.Type", b"a"), r#"{"type_url":"x/other.Type","value":"YQ=="}"#),
        ("Any", any(b"x/A", b"\x08"), r#"{"type_url":"x/A","value":"CA=="}"#),
        ("Any", any(b"x/A", b"\x08\x01"), r#"{"@type":"x/A","id":1}"#),
        (
            "Any",
            any(b"x/google.protobuf.Duration", b"\x08\x01"),
            r#"{"@type":"x/google.protobuf.Duration","value":"1s"}"#,
        ),
    ] {
        let fixture = of(&format!("{imports} message A {{ int32 id = 1; google.protobuf.{typ} odd = 2; }}"));
        let payload = [&b"\0\x08\x07"[..], &field(0x12, &bytes)].concat();

        fixture.assert_pipes(&payload, &format!(r#"{{"id":7,"odd":{json}}}"#));
    }
}

#[test]
fn fields_that_the_schema_lacks_survive_a_pipe() {
    of("message A { int32 id = 1; }").assert_pipes(b"\0\x08\x07\x10\x01", r#"{"id":7,"@unknown":"EAE="}"#);
}

#[test]
fn proto2_keeps_groups_extensions_and_explicit_defaults() {
    let schema = "package p; message A { optional int32 n = 1 [default = 5]; optional group G = 2 { optional int32 m = 3; }
        repeated int32 loose = 4; repeated int32 tight = 5 [packed = true]; extensions 10 to max; message B { optional bool b = 1; } }
        extend A { optional string note = 10; }";
    let fixture = Fixture::new("PROTOBUF", schema, &[]);

    fixture.assert_pipes(
        b"\0\x08\0\x13\x18\x01\x14\x20\x01\x2a\x01\x02\x52\x01x",
        r#"{"n":0,"g":{"m":1},"loose":[1],"tight":[2],"[p.note]":"x"}"#,
    );
    assert_eq!(fixture.encode_as(Some("A.B"), "{}").unwrap(), [4, 0, 0]);
}

#[test]
fn produce_accepts_the_other_spellings_of_protobuf_json() {
    let fixture = of(
        r#"message A { uint32 a_b = 1; bytes c = 2 [json_name = "see"]; float f = 3; map<bool, sint64> m = 4;
        oneof o { int32 x = 5; int32 y = 6; } }"#,
    );

    assert_eq!(
        fixture.round_trip(r#"{"aB": "7", "see": "_w", "f": "1.5", "m": {"true": -1e3}, "x": null, "y": 0}"#),
        r#"{"a_b":7,"c":"/w==","f":1.5,"m":{"true":"-1000"},"y":0}"#
    );
    assert_eq!(fixture.round_trip(r#"{"x": 1, "y": 2}"#), "field y: x is set too, and both are in one oneof");
    assert_eq!(fixture.round_trip(r#"{"f": 1e39}"#), "field f: expected float, found 1e+39");
}

#[test]
fn an_import_never_reads_a_file() {
    let error = of(r#"import "Cargo.toml"; message A { B b = 1; }"#).decode(b"\0");
    assert!(error.ends_with("name 'B' is not defined; the import 'Cargo.toml' has no reference"), "{error}");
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
