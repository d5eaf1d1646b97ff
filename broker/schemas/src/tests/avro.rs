//! Avro records, to and from JSON.

use proptest::prelude::*;

use super::Fixture;

const ORDER: &str = r#"{"type": "record", "name": "Order", "namespace": "shop", "fields": [
    {"name": "id", "type": "long"},
    {"name": "status", "type": {"type": "enum", "name": "Status", "symbols": ["NEW", "PAID"]}, "default": "NEW"},
    {"name": "to", "type": ["null", "Customer"], "default": null},
    {"name": "items", "type": {"type": "array", "items": {"type": "record", "name": "Item", "fields": [
        {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 6, "scale": 2}}]}}, "default": []}]}"#;
const CUSTOMER: &str =
    r#"{"type": "record", "name": "shop.Customer", "fields": [{"name": "country", "type": "geo.Country"}]}"#;
const COUNTRY: &str = r#"{"type": "enum", "name": "Country", "namespace": "geo", "symbols": ["DE", "FR"]}"#;
const LIST: &str =
    r#"{"type": "record", "name": "List", "fields": [{"name": "next", "type": ["null", "List"]}]}"#;
const TIMES: [(&str, &str); 5] = [
    ("int", "date"),
    ("long", "time-micros"),
    ("long", "timestamp-millis"),
    ("long", "timestamp-nanos"),
    ("long", "local-timestamp-micros"),
];

fn orders() -> Fixture {
    Fixture::new("AVRO", ORDER, &[("shop.Customer", CUSTOMER), ("geo.Country", COUNTRY)])
}

fn of(schema: &str) -> Fixture {
    Fixture::new("AVRO", schema, &[])
}

fn logical(typ: &str, name: &str) -> String {
    format!(r#"{{"type": "{typ}", "logicalType": "{name}"}}"#)
}

#[test]
fn a_record_with_references_has_the_bytes_of_the_specification() {
    let json = r#"{"id":-65,"status":"PAID","to":{"country":"FR"},"items":[{"price":"12.50"}]}"#;
    let bytes = b"\x81\x01\x02\x02\x02\x02\x04\x04\xe2\x00";
    assert_eq!(orders().decode(bytes), json);
    assert_eq!(orders().encode(json).unwrap(), bytes);
    let named = r#"{"id": -65, "status": "PAID", "to": {"shop.Customer": {"country": "FR"}}, "items": [{"price": 12.5}]}"#;
    assert_eq!(orders().encode(named).unwrap(), bytes);
    assert_eq!(orders().round_trip(r#"{"id": 1}"#), r#"{"id":1,"status":"NEW","to":null,"items":[]}"#);
}

#[test]
fn each_type_has_a_json_form_that_reads_back() {
    let fixed_decimal = r#"{"type": "fixed", "name": "D", "size": 16, "logicalType": "decimal", "precision": 38, "scale": 3}"#;
    for (schema, json) in [
        (r#""long""#, "9007199254740993"),
        (r#""float""#, "0.1"),
        (r#""double""#, r#""-Infinity""#),
        (r#"["null", "bytes"]"#, r#""AP8=""#),
        (r#"["int", "long"]"#, "4294967296"),
        (r#""float""#, "7.038531e-26"),
        (r#""float""#, "3.4028235e+38"),
        (r#"{"type": "map", "values": "boolean"}"#, r#"{"a":true,"b":false,"c":true}"#),
        (r#"{"type": "fixed", "name": "F", "size": 2}"#, r#""AP8=""#),
        (
            r#"{"type": "fixed", "name": "U", "size": 16, "logicalType": "uuid"}"#,
            r#""67e55044-10b1-426f-9247-bb680e5fe0c8""#,
        ),
        (fixed_decimal, r#""-12345678901234567890123.450""#),
        (&logical("bytes", "big-decimal"), r#""0.000001""#),
        (&logical("string", "uuid"), r#""Not a UUID""#),
        (&logical("int", "date"), r#""1969-12-31""#),
        (&logical("int", "time-millis"), r#""23:59:59.999""#),
        (&logical("long", "timestamp-micros"), r#""1969-12-31T23:59:59.000001Z""#),
        (&logical("long", "local-timestamp-millis"), r#""2026-03-01T14:30:00""#),
        (&logical("long", "timestamp-millis"), "9223372036854775807"),
    ] {
        assert_eq!(of(schema).round_trip(json), json, "{schema}");
    }
    let millis = of(&logical("long", "timestamp-millis"));
    assert_eq!(millis.round_trip("1772375400000"), r#""2026-03-01T14:30:00Z""#);
    assert_eq!(millis.round_trip(r#""2026-03-01T15:30:00+01:00""#), r#""2026-03-01T14:30:00Z""#);
    assert_eq!(of(r#""bytes""#).encode(r#""AP8=""#).unwrap(), [0, 255]);
    assert_eq!(
        ["ann", r#""ann""#, "7"].map(|key| of(r#""string""#).round_trip(key)),
        [r#""ann""#, r#""ann""#, r#""7""#]
    );
}

#[test]
fn an_error_names_the_field_that_does_not_fit() {
    let price =
        "field items[1].price: expected a string with a decimal of up to 6 digits, 2 after the point, found";
    for (json, why) in [
        (r#"{"id": "1"}"#, r#"field id: expected long, found "1""#),
        (r#"{"id": 1.5}"#, "field id: expected long, found 1.5"),
        ("{}", "field id: it is missing, and has no default"),
        (r#"{"id": 1, "Status": "NEW"}"#, "field Status: shop.Order has no such field"),
        (r#"{"id": 1, "to": {"country": "UK"}}"#, r#"field to.country: expected one of DE, FR, found "UK""#),
        (r#"{"id": 1, "to": 5}"#, "field to: expected null or shop.Customer, found 5"),
        (r#"{"id": 1, "items": [{"price": 1}, {"price": 0.125}]}"#, &format!("{price} 0.125")),
        (r#"{"id": 1, "items": [{"price": 1}, {"price": 10000}]}"#, &format!("{price} 10000")),
        ("[]", "expected shop.Order, found a list"),
        ("id=1", "it is not JSON: expected value at line 1 column 1"),
    ] {
        assert_eq!(orders().encode(json).unwrap_err(), why);
    }
    let precise = of(&logical("long", "timestamp-millis")).encode(r#""2026-03-01T14:30:00.0001Z""#);
    assert!(precise.unwrap_err().starts_with(r#"expected a time such as "2026-03-01T14:30:00.123Z""#));
    assert!(of(r#""float""#).encode("1e40").is_err());
    assert!(of(&logical("bytes", "big-decimal")).encode("0.12345678901234567890").is_err());
}

#[test]
fn schemas_that_java_accepts_are_read() {
    let fixture = of(
        r#"{"type": "record", "name": "Größe", "namespace": "db-1.public", "doc": null, "fields": [
        {"name": "höhe", "type": {"type": "enum", "name": "E", "symbols": ["in-use"]}}, {"name": "b", "type": "E"}]}"#,
    );
    assert_eq!(fixture.decode(b"\0\0"), r#"{"höhe":"in-use","b":"in-use"}"#);
    let references = [("Country", COUNTRY), ("shop.Customer", CUSTOMER), ("geo.Country", COUNTRY)];
    let either = Fixture::new("AVRO", r#"["shop.Customer", "geo.Country"]"#, &references);
    assert_eq!([r#"{"country":"FR"}"#, r#""FR""#].map(|json| either.encode(json).unwrap()), [[0, 2], [2, 2]]);
    assert_eq!(either.decode(b"\0\x02"), r#"{"country":"FR"}"#);
}

#[test]
fn defaults_are_checked_only_when_they_are_used() {
    let fixture =
        of(r#"{"type": "record", "name": "R", "fields": [{"name": "a", "type": "string", "default": null},
                         {"name": "b", "type": "bytes", "default": "\u00ff"}]}"#);
    assert_eq!(fixture.round_trip(r#"{"a": ""}"#), r#"{"a":"","b":"/w=="}"#);
    assert_eq!(fixture.round_trip("{}"), "field a: it is missing, and its default is invalid");
    let endless =
        of(r#"{"type": "record", "name": "R", "fields": [{"name": "r", "type": "R", "default": {}}]}"#);
    assert_eq!(endless.round_trip("{}"), "field r: it is missing, and its default is invalid");
    assert_eq!(endless.decode(b""), "the record cannot be decoded: it has more than 32 levels");
}

#[test]
fn a_damaged_or_excessive_record_has_a_reason() {
    let levels = |count: usize| [vec![2; count - 1], vec![0]].concat();
    assert_eq!(of(LIST).decode(&levels(32)), format!("{}null{}", r#"{"next":"#.repeat(32), "}".repeat(32)));
    let nulls = r#"{"type": "array", "items": "null"}"#;
    let long_names = format!(
        r#"{{"type": "array", "items": {{"type": "enum", "name": "E", "symbols": ["{}"]}}}}"#,
        "A".repeat(1000)
    );
    for (schema, payload, why) in [
        (LIST, vec![2], "it has fewer bytes than its schema describes"),
        (LIST, vec![0, 0], "it has more bytes than its schema describes"),
        (LIST, vec![4], "Union index 2 out of bounds: 2"),
        (LIST, levels(33), "it has more than 32 levels"),
        (LIST, levels(500_000), "it has more than 32 levels"),
        (LIST, vec![0; 1 << 20], "it has more than 1048576 bytes"),
        (nulls, b"\xfe\xff\xff\x07\0".to_vec(), "its values would take more than 33554432 bytes"),
        (&long_names, [&b"\xa0\x9c\x01"[..], &[0; 10_001]].concat(), "its JSON has more than 8388608 bytes"),
    ] {
        assert_eq!(of(schema).decode(&payload), format!("the record cannot be decoded: {why}"));
    }
}

fn record(name: &str, fields: &[(&str, &str)]) -> String {
    let fields: Vec<_> =
        fields.iter().map(|(name, typ)| format!(r#"{{"name": "{name}", "type": {typ}}}"#)).collect();
    format!(r#"{{"type": "record", "name": "{name}", "fields": [{}]}}"#, fields.join(", "))
}

#[test]
fn a_union_names_its_branch_where_the_plain_value_would_be_read_as_another() {
    let [created, deleted] =
        ["shop.Created", "shop.Deleted"].map(|name| record(name, &[("id", r#""long""#)]));
    let events = of(&format!(r#"["null", {created}, {deleted}]"#));
    events.assert_pipes(b"\x02\x0e", r#"{"id":7}"#);
    events.assert_pipes(b"\x04\x0e", r#"{"shop.Deleted":{"id":7}}"#);

    let date = logical("int", "date");
    for (schema, payload, json) in [
        (r#"["int", "long"]"#, &b"\x02\x0e"[..], r#"{"long":7}"#),
        (r#"["double", "int"]"#, b"\x02\x0e", r#"{"int":7}"#),
        (r#"["string", "int"]"#, b"\x02\x0e", "7"),
        (r#"["string", "bytes"]"#, b"\x02\x02a", r#"{"bytes":"YQ=="}"#),
        (r#"["bytes", "string"]"#, b"\x02\x08YQ==", r#"{"string":"YQ=="}"#),
        (r#"["bytes", "string"]"#, b"\x02\x02a", r#""a""#),
        (r#"["double", "string"]"#, b"\x02\x06NaN", r#"{"string":"NaN"}"#),
        (&format!(r#"["string", {date}]"#), b"\x02\0", r#"{"int":"1970-01-01"}"#),
        (r#"[{"type": "map", "values": "int"}, "int"]"#, b"\0\x02\x06int\x0e\0", r#"{"map":{"int":7}}"#),
    ] {
        of(schema).assert_pipes(payload, json);
    }
}

#[test]
fn named_branches_do_not_count_as_levels() {
    let inner = record("B", &[("next", r#"["null", "A", "B"]"#)]);
    let fixture = of(&record("A", &[("next", &format!(r#"["null", "A", {inner}]"#))]));
    let json = format!(r#"{{"next":{}null{}}}"#, r#"{"B":{"next":"#.repeat(31), "}}".repeat(31));

    fixture.assert_pipes(&[vec![4; 31], vec![0]].concat(), &json);
}

#[test]
fn an_odd_value_is_shown_as_its_bytes_beside_the_other_fields() {
    let decimal = r#"{"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 0}"#;
    let fixture =
        of(&record("R", &[("text", r#"["null", "string"]"#), ("total", decimal), ("id", r#""int""#)]));

    fixture
        .assert_pipes(b"\x02\x02\xff\0\x0e", r#"{"text":{"@base64":"/w=="},"total":{"@base64":""},"id":7}"#);
    let long = [&b"\0\xf0\x2e"[..], &[0x11; 3_000], b"\x0e"].concat();
    fixture.assert_pipes(
        &long,
        &format!(r#"{{"text":null,"total":{{"@base64":"{}"}},"id":7}}"#, "ERER".repeat(1_000)),
    );
    of(r#""string""#).assert_pipes(b"\x02\xff", r#"{"@base64":"/w=="}"#);
    // A schema that is only bytes has no length, also with a logical type.
    of(decimal).assert_pipes(b"\x01\0", r#""256""#);
}

#[test]
fn names_and_attributes_follow_the_rules_of_java() {
    let kind = r#"{"type": "enum", "name": "K", "symbols": ["X"]}"#;
    let inner = format!(
        r#"{{"type": "error", "name": "Inner", "namespace": "", "fields": [{{"name": "a", "type": {kind}}}, {{"name": "b", "type": "K"}}]}}"#
    );
    let odd = r#"{"type": "int", "logicalType": 5, "doc": 5, "aliases": 5}"#;
    let fields = [("inner", inner.as_str()), ("c", r#""K""#), ("d", r#"{"type": "Later"}"#), ("e", odd)];
    let later = r#"{"type": "fixed", "name": "Later", "size": 1}"#;

    of(&record("shop.Outer", &[&fields[..], &[("f", later)]].concat()))
        .assert_pipes(b"\0\0\0a\x0eb", r#"{"inner":{"a":"X","b":"X"},"c":"X","d":"YQ==","e":7,"f":"Yg=="}"#);
    assert_eq!(of(&inner).round_trip(r#"{"z": 1}"#), "field z: Inner has no such field");
}

#[test]
fn a_type_may_be_defined_twice_but_not_in_two_ways() {
    let tier = |symbols: &str| format!(r#"{{"type": "enum", "name": "Tier", "symbols": {symbols}}}"#);
    let buyer = record("shop.Buyer", &[("tier", &tier(r#"["BASIC", "GOLD"]"#))]);
    let sale = |symbols| {
        let sale = record("shop.Sale", &[("buyer", r#""Buyer""#), ("tier", &tier(symbols))]);
        Fixture::new("AVRO", &sale, &[("shop.Buyer", &buyer)])
    };

    sale(r#"["BASIC", "GOLD"]"#).assert_pipes(b"\x02\0", r#"{"buyer":{"tier":"GOLD"},"tier":"BASIC"}"#);
    assert_eq!(
        sale(r#"["GOLD", "BASIC"]"#).decode(b"\x02\0"),
        "the schema cannot be used: the type shop.Tier has two different definitions"
    );
}

#[test]
fn a_chain_of_definitions_has_a_limit() {
    let chain = |length: usize| {
        let links =
            (0..length).map(|at| record(&format!("R{at}"), &[("next", &format!(r#""R{}""#, at + 1))]));
        let last = record(&format!("R{length}"), &[]);
        of(&format!(r#"["null", {}, {last}]"#, links.collect::<Vec<_>>().join(", ")))
    };

    assert_eq!(chain(398).decode(b"\0"), "null");
    assert!(chain(5_000).decode(b"\0").ends_with("nested more than 400 levels deep"));
}

proptest! {
    #[test]
    fn every_number_is_a_time_or_stays_a_number(number in any::<i64>(), shift in 0..63_u32, name in prop::sample::select(&TIMES[..])) {
        let (fixture, number) = (of(&logical(name.0, name.1)), (number >> shift).to_string());
        if let Ok(bytes) = fixture.encode(&number) {
            prop_assert_eq!(fixture.encode(&fixture.decode(&bytes)), Ok(bytes));
        }
    }

    #[test]
    fn a_double_keeps_its_bits(number in prop::num::f64::NORMAL) {
        prop_assert_eq!(of(r#""double""#).encode(&format!("{number:e}")).unwrap(), number.to_le_bytes());
    }

    #[test]
    fn any_bytes_give_json_that_encodes_again_or_a_reason(payload in prop::collection::vec(0..5_u8, 0..9)) {
        let (fixture, shown) = (orders(), orders().decode(&payload));
        if !shown.starts_with("the record cannot be decoded: ") {
            prop_assert_eq!(fixture.round_trip(&shown), shown);
        }
    }
}
