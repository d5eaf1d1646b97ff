//! The crate through its public API, against a registry in memory.

mod avro;
mod headers;
mod json_schema;
mod printed;
mod protobuf;
mod registry;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::json;

use crate::{Decoder, Encoder, Error, Registry};

/// A registry with one schema, which has the id 1 and the subject `s`.
struct Fixture {
    registry: Arc<Registry>,
    /// The paths that were asked for.
    asked: Arc<Mutex<Vec<String>>>,
}

impl Fixture {
    /// Each reference refers to the next.
    fn new(format: &str, schema: &str, references: &[(&str, &str)]) -> Self {
        let body = |schema: &str, next: usize| {
            let next = references
                .get(next)
                .map(|(name, _)| json!([{"name": name, "subject": format!("r/{next}"), "version": 3}]));
            json!({"id": 1, "schemaType": format, "schema": schema, "references": next}).to_string()
        };
        let mut bodies = BTreeMap::from(
            ["/schemas/ids/1", "/subjects/s/versions/latest"].map(|path| (path.to_owned(), body(schema, 0))),
        );
        for (at, (_, text)) in references.iter().enumerate() {
            bodies.insert(format!("/subjects/r%2F{at}/versions/3?deleted=true"), body(text, at + 1));
        }
        Self::serving(move |path| Ok(bodies.get(path).cloned()))
    }

    fn serving(get: impl Fn(&str) -> Result<Option<String>, Error> + Send + Sync + 'static) -> Self {
        let asked = Arc::new(Mutex::new(Vec::new()));
        let log = asked.clone();
        let get = move |path: &str, _| {
            log.lock().unwrap().push(path.to_owned());
            get(path)
        };
        Self { registry: Arc::new(Registry::new(Box::new(get), Duration::from_secs(1))), asked }
    }

    /// The JSON of a payload, or the error. It gets half the stack of an unoptimised server's thread.
    fn decode(&self, payload: &[u8]) -> String {
        let (mut decoder, value) = (Decoder::new(self.registry.clone()), [b"\0\0\0\0\x01", payload].concat());
        let thread = std::thread::Builder::new()
            .stack_size(4 << 20)
            .spawn(move || decoder.decode(None, Some(&value), []));
        let decoded = thread.unwrap().join().unwrap();
        decoded.value.unwrap().json.unwrap_or_else(|why| why.to_string())
    }

    fn encode(&self, json: &str) -> Result<Vec<u8>, String> {
        self.encode_as(None, json)
    }

    fn encode_as(&self, message: Option<&str>, json: &str) -> Result<Vec<u8>, String> {
        let encoded = Encoder::latest(&self.registry, "s", message).and_then(|it| it.encode(json.as_bytes()));
        encoded
            .map(|bytes| bytes.strip_prefix(b"\0\0\0\0\x01").unwrap().to_vec())
            .map_err(|why| why.to_string())
    }

    /// Checks the JSON of a payload, and that a pipe into `produce` writes the same bytes.
    #[track_caller]
    fn assert_pipes(&self, payload: &[u8], json: &str) {
        assert_eq!(self.decode(payload), json);
        assert_eq!(self.encode(json).as_deref(), Ok(payload), "{json}");
    }

    /// What a consumer sees of what a producer sends, or the error.
    fn round_trip(&self, json: &str) -> String {
        self.encode(json).map_or_else(|why| why, |payload| self.decode(&payload))
    }
}
