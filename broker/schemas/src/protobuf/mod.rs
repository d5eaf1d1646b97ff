//! Protobuf. `protox` compiles schemas, `prost-reflect` handles the bytes, and the modules here map its messages to JSON and
//! back.

mod descriptors;
mod from_json;
mod indexes;
mod known;
mod text;
mod to_json;
mod types;
mod well_known;

use prost_reflect::prost::Message;
use prost_reflect::{DynamicMessage, MessageDescriptor};
use serde_json::Value as Json;

use self::from_json::FromJson;
use self::indexes::Indexes;
use self::types::{MessageType, TYPE_KEY, Types};
use crate::error::Error;
use crate::frame::Frame;
use crate::scalars::expected;
use crate::source::Source;

pub(crate) struct Schema {
    indexes: Indexes,
    types: Types,
}

impl Schema {
    pub(crate) fn compile(source: &Source) -> Result<Self, Error> {
        let (file, notes) = descriptors::compile(source)?;
        let types = Types::new(file.parent_pool(), &notes);

        Ok(Self { indexes: Indexes { file, undeclared: notes.undeclared }, types })
    }

    pub(crate) fn decode(&self, frame: &Frame<'_>) -> Result<String, Error> {
        let mut payload = frame.payload;
        let descriptor = match frame.indexes {
            Some(mut in_header) => self.indexes.read(&mut in_header),
            None => self.indexes.read(&mut payload),
        };
        let descriptor =
            descriptor.ok_or_else(|| Error::record("its indexes select no message of the schema"))?;

        let typ = self.type_of(&descriptor)?;
        let message = DynamicMessage::decode(descriptor, payload).map_err(Error::record)?;
        let type_name = self.resembles_first(typ, &message)?.then(|| typ.descriptor.full_name());

        to_json::write(&self.types, typ, &message, type_name)
    }

    /// Whether the schema's first message, which `produce` writes by default, is another message with all the fields shown.
    fn resembles_first(&self, typ: &MessageType, message: &DynamicMessage) -> Result<bool, Error> {
        let first = self.named(None)?;
        if first == typ.descriptor {
            return Ok(false);
        }

        let first = self.type_of(&first)?;
        Ok(typ
            .fields
            .iter()
            .all(|field| field.shown(message).is_none() || first.field(&field.name).is_some()))
    }

    /// The message with this name, with or without its package. By default the first.
    pub(crate) fn named(&self, name: Option<&str>) -> Result<MessageDescriptor, Error> {
        let Some(name) = name else {
            return self.indexes.file.messages().next().ok_or_else(|| Error::schema("it has no message"));
        };

        let all = self.indexes.all_messages();
        let qualified = format!("{}.{name}", self.indexes.file.package_name());
        let find = |name: &str| all.iter().find(|message| message.full_name() == name).cloned();

        find(name).or_else(|| find(&qualified)).ok_or_else(|| {
            let names: Vec<_> = all.iter().map(MessageDescriptor::full_name).collect();
            Error::schema(format!("it has no message {name}, only {}", names.join(", ")))
        })
    }

    /// Writes the indexes and the bytes of a message: the one that the JSON names, or else `default`.
    pub(crate) fn encode(
        &self,
        default: &MessageDescriptor,
        mut json: Json,
        out: &mut Vec<u8>,
    ) -> Result<(), Error> {
        let descriptor = match json.as_object_mut().and_then(|members| members.remove(TYPE_KEY)) {
            None => default.clone(),
            Some(name) => {
                let named = name.as_str().and_then(|name| self.named(Some(name)).ok());
                named.ok_or_else(|| expected("a message of the schema", &name).in_field(TYPE_KEY))?
            }
        };
        let message = FromJson(&self.types).message(self.type_of(&descriptor)?, &json)?;

        self.indexes.write(&descriptor, out);
        message.encode(out).map_err(Error::mismatch)
    }

    fn type_of(&self, descriptor: &MessageDescriptor) -> Result<&MessageType, Error> {
        let name = descriptor.full_name();
        self.types.named(name).ok_or_else(|| Error::schema(format!("it has no message {name}")))
    }
}
