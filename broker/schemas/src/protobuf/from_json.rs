//! Reads the JSON of `to_json` as a message. It also accepts the other spellings of Protobuf's JSON, such as `orderId`.

use std::collections::HashMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use prost_reflect::prost::Message;
use prost_reflect::{DynamicMessage, Kind, Value};
use serde_json::{Map, Value as Json};

use super::types::{Field, FieldType, MessageType, Shape, Slot, TYPE_KEY, Types, UNKNOWN_KEY};
use super::well_known::{Form, VALUE_KEY};
use crate::error::Error;
use crate::scalars::{self, expected, only_member};

/// Up to this size, a double holds every integer.
const EXACT_DOUBLE: f64 = (1_u64 << 53) as f64;

pub(super) struct FromJson<'t>(pub(super) &'t Types);

impl FromJson<'_> {
    pub(super) fn message(&self, typ: &MessageType, json: &Json) -> Result<DynamicMessage, Error> {
        match (typ.form, json) {
            (Form::OnlyField, _) => self.with_field(typ, 0, json),
            (Form::Value, _) => match (only_member(json), json) {
                (Some((VALUE_KEY, Json::Object(fields))), _) => self.fields(typ, fields),
                // The fields of `google.protobuf.Value`, in their order.
                (_, Json::Null) => self.with_field(typ, 0, json),
                (_, Json::Number(_)) => self.with_field(typ, 1, json),
                (_, Json::String(_)) => self.with_field(typ, 2, json),
                (_, Json::Bool(_)) => self.with_field(typ, 3, json),
                (_, Json::Object(_)) => self.with_field(typ, 4, json),
                (_, Json::Array(_)) => self.with_field(typ, 5, json),
            },
            (Form::Any, Json::Object(members)) if members.contains_key(TYPE_KEY) => self.any(typ, members),
            (_, Json::Object(fields)) => self.fields(typ, fields),
            (Form::Text(form), _) => {
                let parsed = json.as_str().and_then(|text| form.parse(&typ.descriptor, text));
                parsed.ok_or_else(|| expected(form.example(), json))
            }
            _ => Err(expected(typ.descriptor.full_name(), json)),
        }
    }

    fn with_field(&self, typ: &MessageType, position: usize, json: &Json) -> Result<DynamicMessage, Error> {
        let mut message = DynamicMessage::new(typ.descriptor.clone());
        self.set(&mut message, &typ.fields[position], json)?;
        Ok(message)
    }

    fn any(&self, any: &MessageType, members: &Map<String, Json>) -> Result<DynamicMessage, Error> {
        let mut members = members.clone();
        let url = members.remove(TYPE_KEY).unwrap_or_default();
        let typ = url.as_str().and_then(|url| self.0.of_url(url));
        let typ =
            typ.ok_or_else(|| expected("the URL of a message in the schema", &url).in_field(TYPE_KEY))?;

        let inner = match members.get("value") {
            Some(value) if typ.form != Form::Fields && members.len() == 1 => {
                self.message(typ, value).map_err(|why| why.in_field("value"))?
            }
            _ => self.fields(typ, &members)?,
        };

        let mut message = self.with_field(any, 0, &url)?;
        let bytes = inner.encode_to_vec();
        if !bytes.is_empty() {
            any.fields[1].set(&mut message, Value::Bytes(bytes.into()));
        }
        Ok(message)
    }

    fn fields(&self, typ: &MessageType, members: &Map<String, Json>) -> Result<DynamicMessage, Error> {
        let mut message = DynamicMessage::new(typ.descriptor.clone());

        for (key, json) in members {
            self.member(typ, &mut message, key, json).map_err(|why| why.in_field(key))?;
        }

        // Consumers refuse a proto2 message without its required fields.
        let is_missing =
            |field: &&Field| matches!(field.shape, Shape::Required) && field.shown(&message).is_none();
        match typ.fields.iter().find(is_missing) {
            Some(field) => Err(Error::mismatch("it is missing").in_field(&field.name)),
            None => Ok(message),
        }
    }

    fn member(
        &self,
        typ: &MessageType,
        message: &mut DynamicMessage,
        key: &str,
        json: &Json,
    ) -> Result<(), Error> {
        if key == UNKNOWN_KEY {
            let bytes = bytes(json).ok_or_else(|| expected("bytes in base64", json))?;
            return message.merge(bytes.as_slice()).map_err(Error::mismatch);
        }

        let unknown = || Error::mismatch(format!("{} has no such field", typ.descriptor.full_name()));
        let field = typ.field(key).ok_or_else(unknown)?;
        if json.is_null() && !self.stores_null(field) {
            return Ok(());
        }

        if let Slot::Field(descriptor) = &field.slot
            && let Some(oneof) = descriptor.containing_oneof()
            && let Some(other) = oneof.fields().find(|other| message.has_field(other))
        {
            return Err(Error::mismatch(format!("{} is set too, and both are in one oneof", other.name())));
        }
        self.set(message, field, json)
    }

    /// For other fields, `null` means that the field is not set.
    fn stores_null(&self, field: &Field) -> bool {
        match (&field.shape, &field.typ) {
            (Shape::List | Shape::Map { .. }, _) => false,
            (_, FieldType::Message(position)) => self.0.at(*position).form == Form::Value,
            (_, typ) => matches!(typ, FieldType::Null),
        }
    }

    fn set(&self, message: &mut DynamicMessage, field: &Field, json: &Json) -> Result<(), Error> {
        let value = match (&field.shape, json) {
            (Shape::List, Json::Array(items)) => {
                let item = |(index, item)| self.single(&field.typ, item).map_err(|why| why.in_item(index));
                Value::List(items.iter().enumerate().map(item).collect::<Result<_, _>>()?)
            }
            (Shape::Map { key }, Json::Object(members)) => self.map(key, &field.typ, members)?,
            (Shape::List, _) => return Err(expected("a list", json)),
            (Shape::Map { .. }, _) => return Err(expected("an object", json)),
            _ => self.single(&field.typ, json)?,
        };

        if !matches!(field.shape, Shape::Implicit) || !is_default(&value) {
            field.set(message, value);
        }
        Ok(())
    }

    fn map(&self, key_kind: &Kind, typ: &FieldType, members: &Map<String, Json>) -> Result<Value, Error> {
        let mut entries = HashMap::new();

        for (text, json) in members {
            let quoted = Json::from(text.as_str());
            let key = match key_kind {
                Kind::Bool => text.parse().ok().map(Value::Bool),
                _ => scalar(key_kind, &quoted),
            };
            let key = key.and_then(Value::into_map_key);
            let key = key.ok_or_else(|| expected(&format!("a key of type {key_kind:?}"), &quoted))?;

            entries.insert(key, self.single(typ, json).map_err(|why| why.in_field(text))?);
        }
        Ok(Value::Map(entries))
    }

    fn single(&self, typ: &FieldType, json: &Json) -> Result<Value, Error> {
        let number = || json.as_i64()?.try_into().ok();

        match typ {
            FieldType::Message(position) => self.message(self.0.at(*position), json).map(Value::Message),
            FieldType::Text => scalars::text(json)
                .map(|text| Value::Bytes(text.into()))
                .ok_or_else(|| expected("string", json)),
            FieldType::Null if json.is_null() || json == "NULL_VALUE" => Ok(Value::EnumNumber(0)),
            FieldType::Null => number().map(Value::EnumNumber).ok_or_else(|| expected("null", json)),
            FieldType::Enum(values) => {
                let named = values.iter().find(|(name, _)| json == name).map(|(_, number)| *number);
                named.or_else(number).map(Value::EnumNumber).ok_or_else(|| {
                    let names: Vec<_> = values.iter().map(|(name, _)| name.as_str()).collect();
                    expected(&format!("one of {}", names.join(", ")), json)
                })
            }
            FieldType::Scalar(Kind::Bytes) => {
                scalar(&Kind::Bytes, json).ok_or_else(|| expected("bytes in base64", json))
            }
            FieldType::Scalar(kind) => scalar(kind, json).ok_or_else(|| expected(&format!("{kind:?}"), json)),
        }
    }
}

fn scalar(kind: &Kind, json: &Json) -> Option<Value> {
    let double = || json.as_f64().or_else(|| json.as_str()?.parse().ok());

    Some(match kind {
        Kind::Double => Value::F64(double()?),
        Kind::Float => Value::F32(scalars::narrow(double()?)?),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Value::I32(integer(json)?),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Value::I64(integer(json)?),
        Kind::Uint32 | Kind::Fixed32 => Value::U32(integer(json)?),
        Kind::Uint64 | Kind::Fixed64 => Value::U64(integer(json)?),
        Kind::Bool => Value::Bool(json.as_bool()?),
        Kind::String => Value::String(json.as_str()?.to_owned()),
        Kind::Bytes => Value::Bytes(bytes(json)?.into()),
        Kind::Message(_) | Kind::Enum(_) => return None,
    })
}

/// Accepts `7`, `7.0` and `"7"`.
fn integer<T: TryFrom<i128>>(json: &Json) -> Option<T> {
    let wide = match json {
        Json::String(text) => text.parse().ok()?,
        Json::Number(number) => number.as_i128().or_else(|| {
            let whole = number.as_f64().filter(|it| it.fract() == 0.0 && it.abs() <= EXACT_DOUBLE)?;
            Some(whole as i128)
        })?,
        _ => return None,
    };
    wide.try_into().ok()
}

/// Accepts both alphabets of base64, with or without padding.
fn bytes(json: &Json) -> Option<Vec<u8>> {
    let standard = json.as_str()?.trim_end_matches('=').replace('-', "+").replace('_', "/");
    STANDARD_NO_PAD.decode(standard).ok()
}

/// A negative zero is not the default.
fn is_default(value: &Value) -> bool {
    match value {
        Value::F32(number) => number.to_bits() == 0,
        Value::F64(number) => number.to_bits() == 0,
        Value::Bytes(bytes) => bytes.is_empty(),
        Value::String(text) => text.is_empty(),
        Value::Bool(false) | Value::EnumNumber(0) => true,
        Value::I32(0) | Value::I64(0) | Value::U32(0) | Value::U64(0) => true,
        _ => false,
    }
}
