//! `produce --schema`: encodes the JSON of keys and values.

use std::sync::Arc;

use broker_core::record::builder::NewRecord;
use broker_schemas::{Encoder, KEY_SCHEMA_HEADER, VALUE_SCHEMA_HEADER};
use flotilla_ops::note;

use super::args::ProduceArgs;
use super::failure::{Failure, printable};

/// The schemas of the key and of the value.
#[derive(Clone, Default)]
pub(super) struct Encoding([Option<Subject>; 2]);

#[derive(Clone)]
struct Subject {
    name: String,
    encoder: Arc<Encoder>,
}

impl Encoding {
    /// Fetches the schemas that the flags name.
    pub(super) fn of(args: &ProduceArgs) -> Result<Self, Failure> {
        let subject = |name: &Option<String>, message: &Option<String>| {
            let Some(name) = name.clone() else { return Ok(None) };
            let registry = args.schemas.load_for_command().map_err(Failure::new)?.ok_or_else(|| {
                Failure::new("--schema and --key-schema require a schema registry")
                    .hint("specify the registry with --schema-registry URL, FLOTILLA_SCHEMA_REGISTRY, or schema-registry in \
                        a profile")
            })?;
            let encoder = Encoder::latest(&registry, &name, message.as_deref());
            let encoder = encoder.map_err(|why| Failure::new(why.to_string()))?;

            for pattern in encoder.skipped_patterns() {
                note!(
                    "Warning: records are not checked against the pattern {} of subject '{}'. The validator supports no \
                     lookaround, backreference or Java-only syntax.",
                    printable(&pattern),
                    printable(&name)
                );
            }
            Ok::<_, Failure>(Some(Subject { name, encoder: Arc::new(encoder) }))
        };
        Ok(Self([subject(&args.key_schema, &args.key_message)?, subject(&args.schema, &args.message)?]))
    }

    /// A null key and a tombstone stay null.
    pub(super) fn apply(&self, record: &mut NewRecord) -> Result<(), String> {
        let parts =
            [("key", KEY_SCHEMA_HEADER, &mut record.key), ("value", VALUE_SCHEMA_HEADER, &mut record.value)];

        for ((part, header, bytes), subject) in parts.into_iter().zip(&self.0) {
            if let (Some(bytes), Some(Subject { name, encoder })) = (bytes, subject) {
                let misfit =
                    |why| format!("the {part} does not match schema {} of '{name}': {why}", encoder.id());
                *bytes = encoder.encode(bytes).map_err(misfit)?.into();

                // A deserializer would prefer the id in a copied header to the one before the payload.
                record.headers.retain(|(key, _)| key != header);
            }
        }
        Ok(())
    }
}
