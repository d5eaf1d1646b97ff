//! Protobuf. `protox` compiles schemas, and `prost-reflect` maps messages to Protobuf's JSON and back.
//!
//! A payload begins with the indexes that lead to its message in the schema's file: their number, and then each, as zigzag
//! varints. A single zero stands for the first message.

mod known;

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::prost::Message;
use prost_reflect::prost::encoding::{decode_varint, encode_varint};
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{
    Cardinality, DynamicMessage, FileDescriptor, MessageDescriptor, ReflectMessage, SerializeOptions, Value,
};
use protox::file::{File, FileResolver, GoogleFileResolver};

use crate::error::Error;
use crate::limits;
use crate::source::Source;

/// The name of the schema's own file, which the registry does not keep.
const ROOT: &str = "(schema)";
/// A filter should find fields by the names in the schema, also those that have their default.
const JSON: SerializeOptions = SerializeOptions::new().use_proto_field_name(true).skip_default_fields(false);

pub(crate) struct Schema(FileDescriptor);

impl Schema {
    pub(crate) fn compile(source: &Source) -> Result<Self, Error> {
        let files = source.references.iter().cloned().chain([(ROOT.to_owned(), source.text.clone())]);
        let mut compiler = protox::Compiler::with_file_resolver(Files(files.collect()));
        // Only this form of the error has the line.
        compiler.open_file(ROOT).map_err(|why| Error::schema(format!("{why:?}")))?;
        compiler
            .descriptor_pool()
            .get_file_by_name(ROOT)
            .map(Self)
            .ok_or_else(|| Error::schema("it is empty"))
    }

    pub(crate) fn decode(&self, mut payload: &[u8]) -> Result<String, Error> {
        let message =
            self.indexed(&mut payload).ok_or_else(|| Error::record("it names no message of its schema"))?;
        let message = DynamicMessage::decode(message, payload).map_err(Error::record)?;
        limits::json_with(|writer| message.serialize_with_options(writer, &JSON))
    }

    /// Takes the indexes from the start of a payload.
    fn indexed(&self, payload: &mut &[u8]) -> Option<MessageDescriptor> {
        let mut next = || {
            decode_varint(payload).ok().filter(|it| it % 2 == 0).and_then(|it| usize::try_from(it / 2).ok())
        };
        let count = next()?;
        let mut message = self.0.messages().nth(if count == 0 { 0 } else { next()? })?;
        for _ in 1..count {
            let index = next()?;
            // Some serializers count the entry types of maps, and others do not. No record is such an entry.
            let counted = message.child_messages().nth(index).filter(|it| !it.is_map_entry());
            let inner =
                counted.or_else(|| message.child_messages().filter(|it| !it.is_map_entry()).nth(index))?;
            message = inner;
        }
        Some(message)
    }

    /// The message with this name, with or without its package. By default the first.
    pub(crate) fn named(&self, name: Option<&str>) -> Result<MessageDescriptor, Error> {
        let own = |message: &MessageDescriptor| message.parent_file() == self.0 && !message.is_map_entry();
        let all: Vec<_> = self.0.parent_pool().all_messages().filter(own).collect();
        let Some(name) = name else {
            return self.0.messages().next().ok_or_else(|| Error::schema("it has no message"));
        };
        let qualified = format!("{}.{name}", self.0.package_name());
        all.iter().find(|message| [name, &qualified].contains(&message.full_name())).cloned().ok_or_else(
            || {
                let names: Vec<_> = all.iter().map(MessageDescriptor::full_name).collect();
                Error::schema(format!("it has no message {name}, only {}", names.join(", ")))
            },
        )
    }
}

pub(crate) fn encode(
    typ: &MessageDescriptor,
    json: serde_json::Value,
    out: &mut Vec<u8>,
) -> Result<(), Error> {
    let mut track = serde_path_to_error::Track::new();
    let message =
        DynamicMessage::deserialize(typ.clone(), serde_path_to_error::Deserializer::new(json, &mut track));
    let message = message.map_err(|why| {
        let path = track.path();
        if path.iter().len() == 0 {
            Error::mismatch(why)
        } else {
            Error::mismatch(why).in_field(&path.to_string())
        }
    })?;
    check_required(&message)?;
    // A descriptor's path has a field number before each index.
    let indexes: Vec<u64> = typ.path().iter().skip(1).step_by(2).map(|index| *index as u64).collect();
    let numbers = if indexes == [0] { indexes } else { [vec![indexes.len() as u64], indexes].concat() };
    numbers.into_iter().for_each(|number| encode_varint(2 * number, out));
    message.encode(out).map_err(Error::mismatch)
}

/// Consumers refuse a proto2 message without its required fields.
fn check_required(message: &DynamicMessage) -> Result<(), Error> {
    fn check(value: &Value) -> Result<(), Error> {
        match value {
            Value::Message(message) => check_required(message),
            Value::List(items) => {
                items.iter().enumerate().try_for_each(|(at, it)| check(it).map_err(|why| why.in_item(at)))
            }
            Value::Map(entries) => entries.values().try_for_each(check),
            _ => Ok(()),
        }
    }
    let typ = message.descriptor();
    if let Some(field) =
        typ.fields().find(|it| it.cardinality() == Cardinality::Required && !message.has_field(it))
    {
        return Err(Error::mismatch("it is missing").in_field(field.name()));
    }
    message.fields().try_for_each(|(field, value)| check(value).map_err(|why| why.in_field(field.name())))
}

/// Resolves imports to the schema's references and the well-known types, and never to a file on disk.
struct Files(BTreeMap<String, String>);

impl FileResolver for Files {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        GoogleFileResolver::new().open_file(name).or_else(|missing| {
            let text = self.0.get(name).cloned().or_else(|| known::source(name)).ok_or(missing)?;
            // Some serializers register a descriptor in base64, and some registries return it like that.
            let Ok(bytes) = STANDARD.decode(text.trim()) else { return File::from_source(name, &text) };
            let file = FileDescriptorProto::decode(&bytes[..]).map_err(protox::Error::new)?;
            Ok(File::from_file_descriptor_proto(FileDescriptorProto { name: Some(name.to_owned()), ..file }))
        })
    }
}
