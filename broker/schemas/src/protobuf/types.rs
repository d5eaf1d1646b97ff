//! The messages and enums of a schema, as its JSON shows them. Types refer to each other by their positions in [`Types`].

use std::borrow::Cow;
use std::collections::HashMap;

use prost_reflect::{
    Cardinality, DescriptorPool, DynamicMessage, ExtensionDescriptor, FieldDescriptor, Kind,
    MessageDescriptor, Value,
};

use super::descriptors::{EnumValues, Notes};
use super::well_known::{self, Form};

/// The key of the message's name: in an `Any`, and in a record that could be taken for the schema's first message.
pub(super) const TYPE_KEY: &str = "@type";
/// The key of the bytes of all fields that the schema does not have.
pub(super) const UNKNOWN_KEY: &str = "@unknown";

pub(super) struct Types {
    messages: Vec<MessageType>,
    positions: HashMap<String, usize>,
}

pub(super) struct MessageType {
    pub(super) descriptor: MessageDescriptor,
    pub(super) form: Form,
    /// In the order of their numbers, and then the extensions.
    pub(super) fields: Vec<Field>,
}

pub(super) struct Field {
    pub(super) name: String,
    /// The name that `produce` accepts too.
    pub(super) json_name: String,
    pub(super) shape: Shape,
    pub(super) typ: FieldType,
    pub(super) slot: Slot,
}

pub(super) enum Shape {
    /// A field of proto3 that always has a value. Its default is not stored.
    Implicit,
    Optional,
    Required,
    List,
    Map {
        key: Kind,
    },
}

/// The type of a field, of the items of a list, or of the values of a map.
pub(super) enum FieldType {
    Scalar(Kind),
    /// A string. Its value is bytes.
    Text,
    Enum(EnumValues),
    /// `google.protobuf.NullValue`.
    Null,
    Message(usize),
}

pub(super) enum Slot {
    Field(FieldDescriptor),
    Extension(ExtensionDescriptor),
}

impl Types {
    pub(super) fn new(pool: &DescriptorPool, notes: &Notes) -> Self {
        let positions = pool.all_messages().map(|message| message.full_name().to_owned()).zip(0..).collect();
        let builder = Builder { notes, positions: &positions };
        let messages = pool.all_messages().map(|message| builder.message(message)).collect();

        Self { messages, positions }
    }

    pub(super) fn at(&self, position: usize) -> &MessageType {
        &self.messages[position]
    }

    pub(super) fn named(&self, full_name: &str) -> Option<&MessageType> {
        self.positions.get(full_name).map(|position| self.at(*position))
    }

    /// The message that the URL of an `Any` ends with.
    pub(super) fn of_url(&self, url: &str) -> Option<&MessageType> {
        self.named(url.rsplit_once('/')?.1)
    }
}

impl MessageType {
    pub(super) fn field(&self, key: &str) -> Option<&Field> {
        let by_name = self.fields.iter().find(|field| field.name == key);
        by_name.or_else(|| self.fields.iter().find(|field| field.json_name == key))
    }
}

impl Field {
    /// The value that the JSON shows. A filter should also find the fields that have their default.
    pub(super) fn shown<'m>(&self, message: &'m DynamicMessage) -> Option<Cow<'m, Value>> {
        let may_be_absent = matches!(self.shape, Shape::Optional | Shape::Required);

        match &self.slot {
            Slot::Field(field) => {
                (!may_be_absent || message.has_field(field)).then(|| message.get_field(field))
            }
            Slot::Extension(field) => message.has_extension(field).then(|| message.get_extension(field)),
        }
    }

    pub(super) fn set(&self, message: &mut DynamicMessage, value: Value) {
        match &self.slot {
            Slot::Field(field) => message.set_field(field, value),
            Slot::Extension(field) => message.set_extension(field, value),
        }
    }
}

struct Builder<'a> {
    notes: &'a Notes,
    positions: &'a HashMap<String, usize>,
}

impl Builder<'_> {
    fn message(&self, descriptor: MessageDescriptor) -> MessageType {
        let mut fields: Vec<_> = descriptor.fields().map(|field| self.field(field)).collect();
        fields.extend(descriptor.extensions().map(|extension| self.extension(extension)));

        MessageType { form: Form::of(&descriptor), descriptor, fields }
    }

    fn field(&self, field: FieldDescriptor) -> Field {
        let mut typ = self.field_type(field.kind(), field.full_name());
        let is_proto3 = self.notes.proto3_files.contains(field.parent_file().name());

        let shape = match (field.kind(), field.cardinality()) {
            (Kind::Message(entry), _) if field.is_map() => {
                let value = entry.map_entry_value_field();
                typ = self.field_type(value.kind(), value.full_name());
                Shape::Map { key: entry.map_entry_key_field().kind() }
            }
            (_, Cardinality::Repeated) => Shape::List,
            (_, Cardinality::Required) => Shape::Required,
            (Kind::Message(_), _) => Shape::Optional,
            _ if is_proto3 && field.containing_oneof().is_none() => Shape::Implicit,
            _ => Shape::Optional,
        };

        let json_name = self.notes.json_names.get(field.full_name()).cloned();
        let json_name = json_name.unwrap_or_else(|| well_known::camel_case(field.name()));
        Field { name: field.name().to_owned(), json_name, shape, typ, slot: Slot::Field(field) }
    }

    fn extension(&self, extension: ExtensionDescriptor) -> Field {
        let name = format!("[{}]", extension.full_name());
        let shape = if extension.is_list() { Shape::List } else { Shape::Optional };
        let typ = self.field_type(extension.kind(), extension.full_name());

        Field { json_name: name.clone(), name, shape, typ, slot: Slot::Extension(extension) }
    }

    fn field_type(&self, kind: Kind, field_name: &str) -> FieldType {
        match kind {
            Kind::Message(message) => FieldType::Message(self.positions[message.full_name()]),
            Kind::Enum(typ) if typ.full_name() == "google.protobuf.NullValue" => FieldType::Null,
            Kind::Enum(typ) => FieldType::Enum(self.notes.enum_values[typ.full_name()].clone()),
            Kind::Bytes if self.notes.strings.contains(field_name) => FieldType::Text,
            scalar => FieldType::Scalar(scalar),
        }
    }
}
