//! JSON Schema records, and their validation.

use super::Fixture;
use crate::Encoder;

const ORDER: &str = r#"{"$id": "https://example.com/schemas/order.json", "type": "object", "required": ["id"], "properties": {
    "id": {"type": "integer"}, "to": {"oneOf": [{"type": "null"}, {"$ref": "customer.json"}]},
    "tags": {"type": "array", "items": {"type": "string", "pattern": "^\\p{L}+$"}}}}"#;
const CUSTOMER: &str = r#"{"type": "object", "required": ["country"], "additionalProperties": false,
    "properties": {"country": {"$ref": "./geo/country.json"}}}"#;

fn orders() -> Fixture {
    Fixture::new(
        "JSON",
        ORDER,
        &[("customer.json", CUSTOMER), ("./geo/country.json", r#"{"enum": ["DE", "FR"]}"#)],
    )
}

#[test]
fn json_keeps_its_text_in_one_line() {
    let json = r#"{"to": {"country": "DE"}, "id": 123456789012345678901, "tags": ["größe"], "total": 1.50}"#;
    assert_eq!(orders().round_trip(json), json);
    assert_eq!(orders().decode(b"{\r\n\"id\": 1}\n"), r#"{  "id": 1}"#);
    assert!(orders().decode(b"{\"id\":").starts_with("the record cannot be decoded: EOF"));
}

#[test]
fn an_error_names_the_field_that_does_not_fit() {
    for (json, why) in [
        (r#"{"id": "1"}"#, "field id: want integer, but got string"),
        ("{}", "field id: it is missing"),
        (r#"{"id": 1, "to": {}}"#, "field to.country: it is missing"),
        (r#"{"id": 1, "to": {"country": "UK"}}"#, "field to.country: value must be one of 'DE', 'FR'"),
        (r#"{"id": 1, "tags": ["a", "1"]}"#, "field tags[1]: '1' does not match pattern"),
        (&format!("{}{}", "[".repeat(33), "]".repeat(33)), "it has more than 32 levels"),
    ] {
        let error = orders().encode(json).unwrap_err();
        assert!(error.starts_with(why), "{error}");
    }
}

#[test]
fn a_reference_never_reads_a_file() {
    let schema = format!(r#"{{"$ref": "file://{}/Cargo.toml"}}"#, env!("CARGO_MANIFEST_DIR"));
    let error = Fixture::new("JSON", &schema, &[]).encode("1").unwrap_err();
    assert!(error.ends_with("it is not among the schema's references"), "{error}");
}

#[test]
fn a_pattern_that_cannot_be_checked_is_reported_and_refuses_no_valid_record() {
    let blank = r#"{"type": "string", "pattern": "^(?=\\s*$)"}"#;
    let schema = format!(
        r##"{{"definitions": {{"blank": {blank}}}, "properties": {{
            "text": {{"type": "string", "pattern": "^(?!\\s*$).+"}}, "pattern": {{"pattern": "^a"}},
            "not": {{"not": {{"$ref": "#/definitions/blank"}}}}, "one": {{"oneOf": [{blank}, {{"type": "string"}}]}},
            "if": {{"if": {blank}, "then": false}}, "fixed": {{"const": {{"pattern": "(?=a)"}}}},
            "keys": {{"patternProperties": {{"^(.)\\1$": true}}, "additionalProperties": false}}}}}}"##
    );
    let fixture = Fixture::new("JSON", &schema, &[]);

    let valid = r#"{"text": "a", "not": "a", "one": "a", "if": "a", "fixed": {"pattern": "(?=a)"}, "keys": {"aa": 1}}"#;
    assert_eq!(fixture.round_trip(valid), valid);
    for invalid in [r#"{"text": 1}"#, r#"{"pattern": "b"}"#, r#"{"one": 1}"#] {
        assert!(fixture.encode(invalid).is_err(), "{invalid}");
    }

    let skipped = Encoder::latest(&fixture.registry, "s", None).unwrap().skipped_patterns();
    assert_eq!(skipped, [r"^(.)\1$", r"^(?!\s*$).+", r"^(?=\s*$)"]);
}
