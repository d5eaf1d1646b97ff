//! Reads the JSON of `to_json` as an Avro value. It also takes numbers for times and decimals, and unions as Avro's own JSON
//! has them.

use std::cell::Cell;

use apache_avro::schema::{DecimalSchema, InnerDecimalSchema, RecordSchema, SchemaKind};
use apache_avro::types::Value;
use apache_avro::{BigDecimal, Decimal, Schema as Type};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value as Json};

use super::lenient::DEFAULT;
use super::time::Clock;
use super::to_json::MAX_DIGITS;
use super::{LEVELS_PER_LEVEL, Named};
use crate::error::Error;
use crate::limits::{MAX_RECORD_DEPTH, too_deep};

/// The values that one record may try. Nested unions and defaults can multiply them.
const MAX_STEPS: usize = 10_000_000;
/// A JSON number is read as a double, which keeps this many digits.
const EXACT_DIGITS: u64 = 15;

pub(super) struct FromJson<'a, 's> {
    named: &'a Named<'s>,
    steps: Cell<usize>,
    depth: Cell<usize>,
    /// Within a default, each character of a string stands for a byte.
    is_default: Cell<bool>,
}

impl<'a, 's> FromJson<'a, 's> {
    pub(super) fn new(named: &'a Named<'s>) -> Self {
        Self { named, steps: Cell::new(0), depth: Cell::new(0), is_default: Cell::new(false) }
    }

    pub(super) fn value(&self, typ: &'s Type, json: &Json) -> Result<Value, Error> {
        self.steps.set(self.steps.get() + 1);
        if self.steps.get() > MAX_STEPS {
            return Err(Error::mismatch("it has too many values"));
        }
        // A default can contain itself.
        if self.depth.get() > LEVELS_PER_LEVEL * MAX_RECORD_DEPTH {
            return Err(Error::mismatch(too_deep()));
        }
        let (typ, depth) = (self.named.resolve(typ), self.depth.replace(self.depth.get() + 1));
        let value = match (typ, json) {
            (Type::Union(union), _) => self.union(union.variants(), json),
            (Type::Record(record), Json::Object(fields)) => self.record(record, fields),
            (Type::Array(array), Json::Array(items)) => {
                let item = |(index, item)| self.value(&array.items, item).map_err(|why| why.in_item(index));
                items.iter().enumerate().map(item).collect::<Result<_, _>>().map(Value::Array)
            }
            (Type::Map(map), Json::Object(entries)) => {
                let entry = |(key, json): (&String, _)| {
                    Ok((key.clone(), self.value(&map.types, json).map_err(|why| why.in_field(key))?))
                };
                entries.iter().map(entry).collect::<Result<_, _>>().map(Value::Map)
            }
            _ => self.scalar(typ, json).ok_or_else(|| expected(&describe(typ), json)),
        };
        self.depth.set(depth);
        value
    }

    fn record(&self, record: &'s RecordSchema, given: &Map<String, Json>) -> Result<Value, Error> {
        if let Some(name) = given.keys().find(|name| record.fields.iter().all(|field| field.name != **name)) {
            return Err(Error::mismatch(format!("{} has no such field", record.name)).in_field(name));
        }
        let mut values = Vec::with_capacity(record.fields.len());
        for field in &record.fields {
            let value = match (given.get(&field.name), field.custom_attributes.get(DEFAULT)) {
                (Some(json), _) => self.value(&field.schema, json),
                (None, Some(default)) => {
                    let was_default = self.is_default.replace(true);
                    let value = self.value(&field.schema, default);
                    self.is_default.set(was_default);
                    value.map_err(|_| Error::mismatch("it is missing, and its default is invalid"))
                }
                (None, None) => Err(Error::mismatch("it is missing, and has no default")),
            };
            values.push((field.name.clone(), value.map_err(|why| why.in_field(&field.name))?));
        }
        Ok(Value::Record(values))
    }

    /// Takes the branch that the JSON names, as in `{"string": "a"}`, or else the first that fits.
    fn union(&self, branches: &'s [Type], json: &Json) -> Result<Value, Error> {
        let only =
            json.as_object().filter(|object| object.len() == 1).and_then(|object| object.iter().next());
        let named = only.and_then(|(name, inner)| {
            let index = branches.iter().position(|typ| branch_name(self.named.resolve(typ)) == *name)?;
            Some((index, inner))
        });
        let mut failures = Vec::new();
        for (index, json) in named.into_iter().chain((0..branches.len()).map(|index| (index, json))) {
            match self.value(&branches[index], json) {
                Ok(value) => return Ok(Value::Union(index as u32, Box::new(value))),
                Err(why) => failures.push(why),
            }
        }
        // The branch that fits furthest is most likely meant.
        let reach = |why: &Error| if let Error::Mismatch { field, .. } = why { field.len() } else { 0 };
        let furthest = failures.into_iter().rev().max_by_key(reach).filter(|why| reach(why) > 0);
        Err(furthest.unwrap_or_else(|| {
            let all: Vec<_> = branches.iter().map(|typ| describe(self.named.resolve(typ))).collect();
            expected(&all.join(" or "), json)
        }))
    }

    /// Times become plain integers, which are written alike.
    fn scalar(&self, typ: &Type, json: &Json) -> Option<Value> {
        let integer = || json.as_i64().or_else(|| Clock::of(typ)?.parse(json.as_str()?));
        Some(match typ {
            Type::Null => json.as_null().map(|()| Value::Null)?,
            Type::Boolean => Value::Boolean(json.as_bool()?),
            Type::Int | Type::Date | Type::TimeMillis => Value::Int(integer()?.try_into().ok()?),
            Type::Float => {
                let (wide, narrow) = float(json).map(|wide| (wide, wide as f32))?;
                (wide.is_finite() == narrow.is_finite()).then_some(Value::Float(narrow))?
            }
            Type::Double => Value::Double(float(json)?),
            Type::String => Value::String(json.as_str()?.to_owned()),
            Type::Bytes => Value::Bytes(self.bytes(json)?),
            Type::Fixed(fixed) => {
                Value::Fixed(fixed.size, self.bytes(json).filter(|it| it.len() == fixed.size)?)
            }
            Type::Enum(symbols) => {
                let index = symbols.symbols.iter().position(|symbol| json == symbol)?;
                Value::Enum(index as u32, symbols.symbols[index].clone())
            }
            Type::Uuid(_) => Value::Uuid(json.as_str()?.parse().ok()?),
            Type::Decimal(_) if self.is_default.get() => {
                Value::Decimal(Decimal::new(self.bytes(json)?).ok()?)
            }
            Type::Decimal(typ) => Value::Decimal(scaled(&decimal(json)?, typ)?),
            Type::BigDecimal => Value::BigDecimal(decimal(json)?),
            _ if matches!(typ, Type::Long) || Clock::of(typ).is_some() => Value::Long(integer()?),
            _ => return None,
        })
    }

    fn bytes(&self, json: &Json) -> Option<Vec<u8>> {
        let text = json.as_str()?;
        if self.is_default.get() {
            return text.chars().map(|byte| byte.try_into().ok()).collect();
        }
        STANDARD.decode(text).ok()
    }
}

fn float(json: &Json) -> Option<f64> {
    let named = json.as_str().filter(|text| ["NaN", "Infinity", "-Infinity"].contains(text));
    named.map_or_else(|| json.as_f64(), |text| text.parse().ok())
}

/// `None` also for a number that may have lost digits.
fn decimal(json: &Json) -> Option<BigDecimal> {
    let text = match json {
        Json::String(text) if text.len() as u64 <= MAX_DIGITS => text.clone(),
        Json::Number(number) => number.to_string(),
        _ => return None,
    };
    let number: BigDecimal = text.parse().ok()?;
    let is_exact = !json.is_f64() || number.digits() <= EXACT_DIGITS;
    (is_exact && number.fractional_digit_count().unsigned_abs() <= MAX_DIGITS).then_some(number)
}

/// `None` if the number would have to be rounded, or has too many digits.
fn scaled(number: &BigDecimal, typ: &DecimalSchema) -> Option<Decimal> {
    let scaled =
        number.with_scale(i64::try_from(typ.scale).ok().filter(|it| it.unsigned_abs() <= MAX_DIGITS)?);
    let bytes = scaled.as_bigint_and_scale().0.to_signed_bytes_be();
    let has_room = !matches!(&typ.inner, InnerDecimalSchema::Fixed(fixed) if bytes.len() > fixed.size);
    let fits = scaled == *number && scaled.digits() <= usize::from(typ.precision) as u64 && has_room;
    Decimal::new(bytes).ok().filter(|_| fits)
}

/// What Avro's own JSON calls a branch of a union.
fn branch_name(typ: &Type) -> String {
    match typ {
        _ if typ.name().is_some() => typ.name().map(ToString::to_string).unwrap_or_default(),
        Type::Date | Type::TimeMillis => "int".to_owned(),
        _ if Clock::of(typ).is_some() => "long".to_owned(),
        _ => format!("{:?}", SchemaKind::from(typ)).to_lowercase(),
    }
}

fn describe(typ: &Type) -> String {
    match (typ, Clock::of(typ)) {
        (_, Some(clock)) => format!("a time such as \"{}\"", clock.example()),
        (Type::Enum(symbols), _) => format!("one of {}", symbols.symbols.join(", ")),
        (Type::Bytes, _) => "bytes in base64".to_owned(),
        (Type::Fixed(fixed), _) => format!("{} bytes in base64", fixed.size),
        (Type::Decimal(typ), _) => {
            format!(
                "a string with a decimal of up to {} digits, {} after the point",
                typ.precision, typ.scale
            )
        }
        (Type::Uuid(_), _) => "a UUID".to_owned(),
        _ => branch_name(typ),
    }
}

fn expected(what: &str, found: &Json) -> Error {
    match found {
        Json::Object(_) => Error::mismatch(format!("expected {what}, found an object")),
        Json::Array(_) => Error::mismatch(format!("expected {what}, found a list")),
        scalar => Error::mismatch(format!("expected {what}, found {scalar}")),
    }
}
