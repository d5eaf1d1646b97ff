//! Writes a message as Protobuf's JSON, with the field names of the schema.

use prost_reflect::{DynamicMessage, MapKey, Value};

use super::types::{Field, FieldType, MessageType, TYPE_KEY, Types, UNKNOWN_KEY};
use super::well_known::{Form, VALUE_KEY};
use crate::error::Error;
use crate::json_text::JsonText;

/// `type_name` becomes the first member, if it is given.
pub(super) fn write(
    types: &Types,
    typ: &MessageType,
    message: &DynamicMessage,
    type_name: Option<&str>,
) -> Result<String, Error> {
    let mut writer = ToJson { types, out: JsonText::new() };

    writer.object(typ, message, type_name)?;
    writer.out.finish()
}

struct ToJson<'t> {
    types: &'t Types,
    out: JsonText,
}

impl<'t> ToJson<'t> {
    fn message(&mut self, typ: &MessageType, message: &DynamicMessage) -> Result<(), Error> {
        let first_shown = || typ.fields.iter().find_map(|field| Some((field, field.shown(message)?)));

        match typ.form {
            Form::Fields | Form::Empty => {}
            Form::OnlyField | Form::Value => {
                if let Some((field, value)) = first_shown()
                    && (typ.form == Form::OnlyField || is_plain_json(&value))
                {
                    return self.field(field, &value);
                }

                let start = self.out.position();
                self.object(typ, message, None)?;
                self.out.wrap(start, VALUE_KEY);
                return Ok(());
            }
            Form::Any => {
                if let Some((url, inner_type, inner)) = self.unpack(message) {
                    return self.any(&url, inner_type, &inner);
                }
            }
            Form::Text(form) => {
                if let Some(text) = form.show(message) {
                    return self.out.scalar(&text);
                }
            }
        }
        self.object(typ, message, None)
    }

    fn object(
        &mut self,
        typ: &MessageType,
        message: &DynamicMessage,
        type_name: Option<&str>,
    ) -> Result<(), Error> {
        self.out.open(b'{')?;
        if let Some(name) = type_name {
            self.out.key(TYPE_KEY)?;
            self.out.scalar(name)?;
        }

        for field in &typ.fields {
            if let Some(value) = field.shown(message) {
                self.out.key(&field.name)?;
                self.field(field, &value)?;
            }
        }

        let mut unknown = Vec::new();
        message.unknown_fields().for_each(|field| field.encode(&mut unknown));
        if !unknown.is_empty() {
            self.out.key(UNKNOWN_KEY)?;
            self.out.base64(&unknown)?;
        }

        self.out.close(b'}');
        Ok(())
    }

    /// Returns `None` if the schema lacks the type in an `Any`, or the bytes do not fit that type.
    fn unpack(&self, any: &DynamicMessage) -> Option<(String, &'t MessageType, DynamicMessage)> {
        let url = String::from_utf8(any.get_field_by_number(1)?.as_bytes()?.to_vec()).ok()?;
        let typ = self.types.of_url(&url)?;
        let bytes = any.get_field_by_number(2)?.as_bytes()?.clone();

        Some((url, typ, DynamicMessage::decode(typ.descriptor.clone(), bytes).ok()?))
    }

    fn any(&mut self, url: &str, typ: &MessageType, message: &DynamicMessage) -> Result<(), Error> {
        if typ.form == Form::Fields {
            return self.object(typ, message, Some(url));
        }

        self.out.open(b'{')?;
        self.out.key(TYPE_KEY)?;
        self.out.scalar(url)?;
        self.out.key("value")?;
        self.message(typ, message)?;
        self.out.close(b'}');
        Ok(())
    }

    fn field(&mut self, field: &Field, value: &Value) -> Result<(), Error> {
        match value {
            Value::List(items) => {
                self.out.open(b'[')?;
                for item in items {
                    self.out.item();
                    self.single(&field.typ, item)?;
                }
                self.out.close(b']');
            }
            Value::Map(entries) => {
                let mut sorted: Vec<_> = entries.iter().collect();
                sorted.sort_unstable_by_key(|(key, _)| *key);

                self.out.open(b'{')?;
                for (key, value) in sorted {
                    self.out.key(&key_text(key))?;
                    self.single(&field.typ, value)?;
                }
                self.out.close(b'}');
            }
            single => self.single(&field.typ, single)?,
        }
        Ok(())
    }

    fn single(&mut self, typ: &FieldType, value: &Value) -> Result<(), Error> {
        match (value, typ) {
            (Value::Message(message), FieldType::Message(position)) => {
                self.message(self.types.at(*position), message)
            }
            (Value::EnumNumber(0), FieldType::Null) => self.out.scalar(&()),
            (Value::EnumNumber(number), FieldType::Enum(values)) => {
                match values.iter().find(|(_, known)| known == number) {
                    Some((name, _)) => self.out.scalar(name),
                    None => self.out.scalar(number),
                }
            }
            (Value::Bytes(bytes), FieldType::Text) => self.out.text(bytes),
            (Value::Bytes(bytes), _) => self.out.base64(bytes),
            (Value::String(text), _) => self.out.scalar(text),
            (Value::Bool(value), _) => self.out.scalar(value),
            (Value::I32(number) | Value::EnumNumber(number), _) => self.out.scalar(number),
            (Value::U32(number), _) => self.out.scalar(number),
            (Value::I64(number), _) => self.out.scalar(&format_args!("{number}")),
            (Value::U64(number), _) => self.out.scalar(&format_args!("{number}")),
            (Value::F32(number), _) => self.out.float(*number),
            (Value::F64(number), _) => self.out.float(*number),
            _ => Err(Error::record("a value has another type than its schema")),
        }
    }
}

/// Whether the JSON of this field of a `google.protobuf.Value` is read back as the same field.
fn is_plain_json(value: &Value) -> bool {
    match value {
        Value::F64(number) => number.is_finite(),
        Value::EnumNumber(null) => *null == 0,
        Value::Bytes(text) => std::str::from_utf8(text).is_ok(),
        Value::Message(inner) => {
            let members = inner.get_field_by_number(1);
            let members = members.as_deref().and_then(Value::as_map).filter(|members| members.len() == 1);
            members.is_none_or(|members| members.keys().all(|key| key.as_str() != Some(VALUE_KEY)))
        }
        _ => true,
    }
}

fn key_text(key: &MapKey) -> String {
    match key {
        MapKey::Bool(key) => key.to_string(),
        MapKey::I32(key) => key.to_string(),
        MapKey::I64(key) => key.to_string(),
        MapKey::U32(key) => key.to_string(),
        MapKey::U64(key) => key.to_string(),
        MapKey::String(key) => key.clone(),
    }
}
