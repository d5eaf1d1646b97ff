//! Writes an Avro value as plain JSON: a union is its branch, bytes are base64, and decimals and times are strings.
//!
//! The value comes from the physical schema, and its JSON form from the logical one.

use apache_avro::schema::DecimalSchema;
use apache_avro::types::Value;
use apache_avro::{BigDecimal, Decimal, Schema as Type};
use uuid::Uuid;

use super::from_json::{FromJson, branch_name};
use super::time::Clock;
use super::{MAX_DIGITS, Named};
use crate::error::Error;
use crate::json_text::JsonText;

/// The values that one record may try against earlier branches of its unions. After that, later branches are always named.
const MAX_CHECK_STEPS: usize = 100_000;

pub(super) fn write<'s>(named: &Named<'s>, typ: &'s Type, value: &Value) -> Result<String, Error> {
    let mut writer = ToJson { named, reader: FromJson::new(named, MAX_CHECK_STEPS), out: JsonText::new() };

    writer.value(typ, value)?;
    writer.out.finish()
}

struct ToJson<'a, 's> {
    named: &'a Named<'s>,
    /// Finds out how `produce` would read the JSON of a union.
    reader: FromJson<'a, 's>,
    out: JsonText,
}

impl<'s> ToJson<'_, 's> {
    fn value(&mut self, typ: &'s Type, value: &Value) -> Result<(), Error> {
        match (value, self.named.resolve(typ)) {
            (Value::Union(index, value), Type::Union(union)) => {
                return self.union(union.variants(), *index as usize, value);
            }
            (Value::Array(items), Type::Array(array)) => {
                self.out.open(b'[')?;
                for item in items {
                    self.out.item();
                    self.value(&array.items, item)?;
                }
                self.out.close(b']');
            }
            (Value::Map(entries), Type::Map(map)) => {
                let mut sorted: Vec<_> = entries.iter().collect();
                sorted.sort_unstable_by_key(|(key, _)| *key);

                self.out.open(b'{')?;
                for (key, value) in sorted {
                    self.out.key(key)?;
                    self.value(&map.types, value)?;
                }
                self.out.close(b'}');
            }
            (Value::Record(values), Type::Record(record)) => {
                self.out.open(b'{')?;
                for ((name, value), field) in values.iter().zip(&record.fields) {
                    self.out.key(name)?;
                    self.value(&field.schema, value)?;
                }
                self.out.close(b'}');
            }
            (scalar, typ) => self.scalar(typ, scalar)?,
        }
        Ok(())
    }

    /// Names the branch, as in `{"shop.Deleted": {...}}`, if the plain value would be read as another branch.
    fn union(&mut self, branches: &'s [Type], index: usize, value: &Value) -> Result<(), Error> {
        let branch = branches.get(index).ok_or_else(wrong_type)?;
        let start = self.out.position();
        self.value(branch, value)?;

        // Most unions are optional values, which need no check. An object with a single key may look like a named branch.
        let has_single_key = match value {
            Value::Record(fields) => fields.len() == 1,
            Value::Map(entries) => entries.len() == 1,
            _ => false,
        };
        let has_rival = branches[..index].iter().any(|earlier| !matches!(earlier, Type::Null));
        if matches!(value, Value::Null) || !has_single_key && !has_rival {
            return Ok(());
        }

        let written = serde_json::from_slice(self.out.written_since(start)).map_err(Error::record)?;
        let needs_name = if has_rival {
            self.reader.may_misread(branches, index, &written)
        } else {
            self.reader.named_branch(branches, &written).is_some()
        };
        if needs_name {
            self.out.wrap(start, &branch_name(self.named.resolve(branch)));
        }
        Ok(())
    }

    fn scalar(&mut self, typ: &Type, value: &Value) -> Result<(), Error> {
        match (value, typ) {
            (Value::Null, _) => self.out.scalar(&()),
            (Value::Boolean(value), _) => self.out.scalar(value),
            (Value::Int(number), _) => self.integer((*number).into(), typ),
            (Value::Long(number), _) => self.integer(*number, typ),
            (Value::Float(number), _) => self.out.float(*number),
            (Value::Double(number), _) => self.out.float(*number),
            (Value::String(text) | Value::Enum(_, text), _) => self.out.scalar(text),
            (Value::Bytes(bytes), Type::String) => self.out.text(bytes),
            (Value::Bytes(bytes) | Value::Fixed(_, bytes), Type::Decimal(typ)) => match decimal(bytes, typ) {
                Some(text) => self.out.scalar(&text),
                None => self.out.raw_bytes(bytes),
            },
            (Value::Fixed(_, bytes), Type::Uuid(_)) => {
                self.out.scalar(&Uuid::from_slice(bytes).map_err(Error::record)?.to_string())
            }
            (Value::Bytes(bytes) | Value::Fixed(_, bytes), _) => self.out.base64(bytes),
            (Value::BigDecimal(number), _) => {
                let too_long = || Error::record(format!("a big-decimal has more than {MAX_DIGITS} digits"));
                self.out.scalar(&plain(number).ok_or_else(too_long)?)
            }
            _ => Err(wrong_type()),
        }
    }

    fn integer(&mut self, number: i64, typ: &Type) -> Result<(), Error> {
        match Clock::of(typ).and_then(|clock| clock.show(number)) {
            Some(time) => self.out.scalar(&time),
            None => self.out.scalar(&number),
        }
    }
}

/// Returns `None` for a decimal without any byte, or with too many digits.
fn decimal(unscaled: &[u8], typ: &DecimalSchema) -> Option<String> {
    plain(&BigDecimal::new(Decimal::new(unscaled).ok()?.into(), typ.scale.try_into().ok()?))
}

fn plain(number: &BigDecimal) -> Option<String> {
    let (unscaled, scale) = number.as_bigint_and_scale();

    // A digit takes 10/3 bits.
    let is_short = unscaled.bits() <= MAX_DIGITS * 10 / 3 && scale.unsigned_abs() <= MAX_DIGITS;
    is_short.then(|| number.to_plain_string())
}

fn wrong_type() -> Error {
    Error::record("a value has another type than its schema")
}
