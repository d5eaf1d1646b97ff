//! Avro. `apache-avro` parses schemas and handles the bytes, and the modules here map its values to plain JSON and back.

mod definitions;
mod from_json;
mod names;
mod time;
mod to_json;

use apache_avro::Schema as Type;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::{DecimalSchema, InnerDecimalSchema, Name, ResolvedSchema};
use apache_avro::writer::datum::GenericDatumWriter;
use prost_reflect::prost::encoding::{decode_varint, encode_varint};
use serde_json::Value as Json;

use self::definitions::{Definitions, View};
use self::from_json::FromJson;
use crate::error::Error;
use crate::limits::{self, MAX_RECORD_DEPTH};
use crate::source::Source;

/// What the values of one record may take in memory.
const MAX_VALUE_BYTES: usize = 32 << 20;
/// The library's levels for one of ours: a union, a name, and the record that has it.
const LEVELS_PER_LEVEL: usize = 3;
/// The digits of a decimal, before and after its point each. The time to print a number grows with the square of its length.
const MAX_DIGITS: u64 = 1_000;

pub(crate) struct Schema(Cell);

self_cell::self_cell!(
    struct Cell {
        owner: Parsed,
        #[not_covariant]
        dependent: Codec,
    }
);

struct Parsed {
    logical: Type,
    physical: Type,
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
        names::accept_any();

        let definitions = Definitions::of(source)?;
        let parse = |view| Type::parse(definitions.merged(view)?).map_err(Error::schema);
        let parsed = Parsed { logical: parse(View::Logical)?, physical: parse(View::Physical)? };

        Cell::try_new(parsed, |parsed| Codec::new(parsed)).map(Self).map_err(Error::schema)
    }

    pub(crate) fn is_string(&self) -> bool {
        matches!(self.0.borrow_owner().logical, Type::String)
    }

    /// If the whole schema is `bytes`, Confluent's serializers leave out the length.
    fn omits_length(&self) -> bool {
        matches!(
            self.0.borrow_owner().logical,
            Type::Bytes
                | Type::BigDecimal
                | Type::Decimal(DecimalSchema { inner: InnerDecimalSchema::Bytes, .. })
        )
    }

    pub(crate) fn decode(&self, payload: &[u8]) -> Result<String, Error> {
        let mut with_length = Vec::new();
        let mut rest = payload;
        if self.omits_length() {
            encode_varint(2 * payload.len() as u64, &mut with_length);
            with_length.extend(payload);
            rest = &with_length;
        }

        self.0.with_dependent(|_, Codec { root, named, reader, .. }| {
            let value = reader.read_value(&mut rest).map_err(undecodable)?;
            if !rest.is_empty() {
                return Err(Error::record("it has more bytes than its schema describes"));
            }

            to_json::write(named, root, &value)
        })
    }

    pub(crate) fn encode(&self, json: &Json, out: &mut Vec<u8>) -> Result<(), Error> {
        let mut written = Vec::new();
        self.0.with_dependent(|_, Codec { root, named, writer, .. }| {
            let value = FromJson::new(named, from_json::MAX_STEPS).value(root, json)?;
            writer.write_value_ref(&mut written, &value).map_err(Error::mismatch)
        })?;

        let mut payload = written.as_slice();
        if self.omits_length() {
            decode_varint(&mut payload).map_err(Error::mismatch)?;
        }
        out.extend(payload);
        Ok(())
    }
}

impl<'s> Codec<'s> {
    fn new(Parsed { logical, physical }: &'s Parsed) -> Result<Self, apache_avro::Error> {
        Ok(Self {
            root: logical,
            named: Named(ResolvedSchema::try_from(logical)?),
            reader: GenericDatumReader::builder(physical).build()?,
            writer: GenericDatumWriter::builder(physical).validate(false).build()?,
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
