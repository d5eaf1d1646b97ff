//! Lookups of schemas, and their limits.

use super::Fixture;
use crate::{DecodedRecord, Decoder, Error};

fn framed(id: u32) -> Vec<u8> {
    [&[0][..], &id.to_be_bytes(), &[2]].concat()
}

#[test]
fn only_bytes_that_name_a_schema_are_looked_up_and_each_id_once() {
    let fixture = Fixture::new("AVRO", "\u{feff}\"int\"", &[]);
    let mut decoder = Decoder::new(fixture.registry.clone());
    for plain in [&b""[..], b"\0\0\0\0", b"text text", &7_i64.to_be_bytes(), b"\0\xff\0\0\0"] {
        assert_eq!(decoder.decode(Some(plain), None, []), DecodedRecord::default());
    }
    for _ in 0..3 {
        let decoded = decoder.decode(Some(&framed(1)), Some(&framed(2)), []);
        assert_eq!((decoded.key_json(), decoded.value_json()), (Some("1"), None));
        assert_eq!(
            decoded.value.unwrap().json.unwrap_err().to_string(),
            "the schema registry has no schema 2"
        );
    }
    assert_eq!(*fixture.asked.lock().unwrap(), ["/schemas/ids/1", "/schemas/ids/2"]);
}

#[test]
fn keys_that_look_like_ids_by_chance_neither_flood_the_registry_nor_hold_up_values() {
    let fixture = Fixture::new("AVRO", r#""int""#, &[]);
    let mut decoder = Decoder::new(fixture.registry.clone());
    (2..100).for_each(|id| drop(decoder.decode(Some(&framed(id)), None, [])));
    let decoded = decoder.decode(Some(&framed(100)), Some(&framed(1)), []);
    assert_eq!(decoded.value_json(), Some("1"));
    assert_eq!(decoded.key.unwrap().json, Err(Error::TooManyUnknown));
    assert_eq!(fixture.asked.lock().unwrap().len(), 33);
}

#[test]
fn a_registry_that_is_away_is_not_asked_for_each_id() {
    let away = Error::Unavailable("connection refused".to_owned());
    let fixture = Fixture::serving({
        let away = away.clone();
        move |_| Err(away.clone())
    });
    let decoded = Decoder::new(fixture.registry.clone()).decode(Some(&framed(1)), Some(&framed(2)), []);
    assert_eq!(
        decoded.parts().map(|(_, part)| part.json.clone()).collect::<Vec<_>>(),
        [Err(away.clone()), Err(away)]
    );
    assert_eq!(fixture.asked.lock().unwrap().len(), 1);
}

#[test]
fn a_schema_that_cannot_be_used_has_a_reason() {
    let arrays =
        |levels| format!("{}\"int\"{}", r#"{"type": "array", "items": "#.repeat(levels), "}".repeat(levels));
    let messages = |levels| format!("{}{}", "message A {".repeat(levels), "}".repeat(levels));
    let options = format!("option (a) = {}{};", "{a ".repeat(200_000), "}".repeat(200_000));
    assert_eq!(Fixture::new("AVRO", &arrays(100), &[]).decode(b"\0"), "[]");
    assert_eq!(Fixture::new("PROTOBUF", &messages(31), &[]).decode(b"\0"), "{}");
    let names: Vec<String> = (0..101).map(|at| at.to_string()).collect();
    let many: Vec<_> = names.iter().map(|name| (name.as_str(), "{}")).collect();
    let half = " ".repeat(600_000);
    let circular = r#"{"schema": "import 'a';", "schemaType": "PROTOBUF", "references": [{"name": "a", "subject": "a", "version": 1}]}"#;
    for (fixture, why) in [
        (Fixture::new("AVRO", &arrays(101), &[]), "it has more than 100 levels of brackets"),
        (Fixture::new("PROTOBUF", &options, &[]), "it has more than 100 levels of brackets"),
        (Fixture::new("JSON", "{}", &many), "it has more than 100 references"),
        (Fixture::new("JSON", &half, &[("a", &half)]), "with its references, it has more than 1048576 bytes"),
        (Fixture::new("THRIFT", "", &[]), "its type is THRIFT"),
        (Fixture::new("AVRO", r#""Missing""#, &[]), "the type Missing is not defined"),
        (Fixture::serving(|_| Ok(Some(circular.to_owned()))), "import cycle detected: (schema) -> a -> a"),
        (
            Fixture::serving(|path| Ok(path.starts_with("/schemas").then(|| circular.to_owned()))),
            "it refers to version 1 of 'a', which is missing",
        ),
    ] {
        assert_eq!(fixture.decode(b"\0"), format!("the schema cannot be used: {why}"));
    }
    let page = Fixture::serving(|_| Ok(Some("<html>".to_owned()))).decode(b"");
    assert!(page.starts_with("the schema registry is unavailable: its response is not a schema"), "{page}");
}
