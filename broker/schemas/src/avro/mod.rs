//! Avro. `apache-avro` parses schemas and handles the bytes, and the modules here map its values to plain JSON and back.

mod from_json;
mod lenient;
mod time;
mod to_json;

use apache_avro::Schema as Type;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::{Name, ResolvedSchema};
use apache_avro::types::Value;
use apache_avro::writer::datum::GenericDatumWriter;
use serde_json::Value as Json;

use self::from_json::FromJson;
use self::to_json::AsJson;
use crate::error::Error;
use crate::limits::{self, MAX_RECORD_DEPTH};
use crate::source::Source;

/// What the values of one record may take in memory.
const MAX_VALUE_BYTES: usize = 32 << 20;
/// The library's levels for one of ours: a union, a name, and the record that has it.
const LEVELS_PER_LEVEL: usize = 3;

pub(crate) struct Schema(Cell);

self_cell::self_cell!(
    struct Cell {
        owner: Parsed,
        #[not_covariant]
        dependent: Codec,
    }
);

struct Parsed {
    root: Type,
    references: Vec<Type>,
}

struct Codec<'s> {
    root: &'s Type,
    named: Named<'s>,
    reader: GenericDatumReader<'s>,
    writer: GenericDatumWriter<'s>,
}

/// The types that a schema can name.
struct Named<'s>(ResolvedSchema<'s>);

impl<'s> Named<'s> {
    /// The type that `typ` names, or else itself.
    fn resolve(&self, typ: &'s Type) -> &'s Type {
        let find = |name: &Name| self.0.get_names().get(name).copied();
        if let Type::Ref { name } = typ { find(name).unwrap_or(typ) } else { typ }
    }
}

impl Schema {
    pub(crate) fn compile(source: &Source) -> Result<Self, Error> {
        // These hold for the whole process, from the first call on.
        apache_avro::util::max_allocation_bytes(MAX_VALUE_BYTES);
        apache_avro::util::max_decode_recursion_depth(LEVELS_PER_LEVEL * (MAX_RECORD_DEPTH + 1));
        let (root, references) = lenient::parse(source)?;
        Cell::try_new(Parsed { root, references }, |parsed| Codec::new(parsed))
            .map(Self)
            .map_err(Error::schema)
    }

    pub(crate) fn is_string(&self) -> bool {
        matches!(self.0.borrow_owner().root, Type::String)
    }

    pub(crate) fn decode(&self, mut payload: &[u8]) -> Result<String, Error> {
        self.0.with_dependent(|_, Codec { root, named, reader, .. }| {
            let value = match root {
                // Confluent's serializers leave out the length.
                Type::Bytes => Value::Bytes(std::mem::take(&mut payload).to_vec()),
                _ => reader.read_value(&mut payload).map_err(undecodable)?,
            };
            if !payload.is_empty() {
                return Err(Error::record("it has more bytes than its schema describes"));
            }
            limits::json(&AsJson { named, typ: root, value: &value })
        })
    }

    pub(crate) fn encode(&self, json: &Json, out: &mut Vec<u8>) -> Result<(), Error> {
        self.0.with_dependent(|_, Codec { root, named, writer, .. }| {
            match FromJson::new(named).value(root, json)? {
                Value::Bytes(bytes) => out.extend(bytes),
                value => drop(writer.write_value_ref(out, &value).map_err(Error::mismatch)?),
            }
            Ok(())
        })
    }
}

impl<'s> Codec<'s> {
    fn new(Parsed { root, references }: &'s Parsed) -> Result<Self, apache_avro::Error> {
        let all = ResolvedSchema::new_with_schemata(references.iter().chain([root]).collect())?;
        Ok(Self {
            root,
            reader: GenericDatumReader::builder(root).resolved_writer_schemata(all.clone()).build()?,
            writer: GenericDatumWriter::builder(root)
                .resolved_schemata(all.clone())
                .validate(false)
                .build()?,
            named: Named(all),
        })
    }
}

fn undecodable(error: apache_avro::Error) -> Error {
    use apache_avro::error::Details;
    let cause =
        std::error::Error::source(error.details()).and_then(|cause| cause.downcast_ref::<std::io::Error>());
    match error.details() {
        Details::DecodeRecursionLimit { .. } => Error::record(limits::too_deep()),
        Details::MemoryAllocation { .. } => {
            Error::record(format!("its values would take more than {MAX_VALUE_BYTES} bytes"))
        }
        _ if cause.is_some() => Error::record("it has fewer bytes than its schema describes"),
        other => Error::record(other),
    }
}
