//! Reads the JSON of `to_json` as a value of the physical schema. It also accepts numbers for times and decimals, and a named
//! branch for any union.

use std::cell::Cell;

use apache_avro::schema::{DecimalSchema, InnerDecimalSchema, RecordSchema, SchemaKind};
use apache_avro::types::Value;
use apache_avro::{BigDecimal, Schema as Type};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value as Json};
use uuid::Uuid;

use super::definitions::DEFAULT;
use super::time::Clock;
use super::{LEVELS_PER_LEVEL, MAX_DIGITS, Named, names};
use crate::error::Error;
use crate::limits::{MAX_RECORD_BYTES, MAX_RECORD_DEPTH, too_deep};
use crate::scalars::{self, expected, only_member};

/// The values that encoding one record may try. Nested unions and defaults can multiply them.
pub(super) const MAX_STEPS: usize = 10_000_000;
/// A JSON number is read as a double, which keeps this many digits.
const EXACT_DIGITS: u64 = 15;

pub(super) struct FromJson<'a, 's> {
    named: &'a Named<'s>,
    steps_left: Cell<usize>,
    depth: Cell<usize>,
    /// Within a default, each character of a string stands for a byte.
    is_default: Cell<bool>,
}

impl<'a, 's> FromJson<'a, 's> {
    pub(super) fn new(named: &'a Named<'s>, steps: usize) -> Self {
        Self { named, steps_left: Cell::new(steps), depth: Cell::new(0), is_default: Cell::new(false) }
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.steps_left.get() == 0
    }

    /// Whether `json`, which shows the branch `index` of a union, could be read as anything else.
    pub(super) fn may_misread(&self, branches: &'s [Type], index: usize, json: &Json) -> bool {
        self.named_branch(branches, json).is_some()
            || branches[..index].iter().any(|earlier| self.value(earlier, json).is_ok())
            || self.is_exhausted()
    }

    pub(super) fn value(&self, typ: &'s Type, json: &Json) -> Result<Value, Error> {
        if self.is_exhausted() {
            return Err(Error::mismatch("it has too many values"));
        }
        self.steps_left.set(self.steps_left.get() - 1);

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
            let record = names::shown(record.name.as_ref());
            return Err(Error::mismatch(format!("{record} has no such field")).in_field(name));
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

    /// The branch that the JSON names, as in `{"string": "a"}`, and its value.
    pub(super) fn named_branch<'j>(&self, branches: &'s [Type], json: &'j Json) -> Option<(usize, &'j Json)> {
        let (name, inner) = only_member(json)?;
        let index = branches.iter().position(|typ| branch_name(self.named.resolve(typ)) == name)?;
        Some((index, inner))
    }

    /// Takes the branch that the JSON names, or else the first that fits.
    fn union(&self, branches: &'s [Type], json: &Json) -> Result<Value, Error> {
        let named = self.named_branch(branches, json);
        let mut failures = Vec::new();
        for (index, json) in named.into_iter().chain((0..branches.len()).map(|index| (index, json))) {
            match self.branch(branches, index, json) {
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

    /// Beside bytes, the physical schema has a string as a string.
    fn branch(&self, branches: &'s [Type], index: usize, json: &Json) -> Result<Value, Error> {
        let is_string = matches!(branches[index], Type::String);

        match json {
            _ if !is_string || branches.iter().all(|typ| branch_name(typ) != "bytes") => {
                self.value(&branches[index], json)
            }
            Json::String(text) => Ok(Value::String(text.clone())),
            _ => Err(expected("string", json)),
        }
    }

    fn scalar(&self, typ: &Type, json: &Json) -> Option<Value> {
        let integer = || json.as_i64().or_else(|| Clock::of(typ)?.parse(json.as_str()?));
        Some(match typ {
            Type::Null => json.as_null().map(|()| Value::Null)?,
            Type::Boolean => Value::Boolean(json.as_bool()?),
            Type::Int | Type::Date | Type::TimeMillis => Value::Int(integer()?.try_into().ok()?),
            Type::Float => Value::Float(scalars::narrow(scalars::double(json)?)?),
            Type::Double => Value::Double(scalars::double(json)?),
            Type::String => Value::Bytes(scalars::text(json)?),
            Type::Bytes => Value::Bytes(self.bytes(json)?),
            Type::Fixed(fixed) => {
                Value::Fixed(fixed.size, self.bytes(json).filter(|it| it.len() == fixed.size)?)
            }
            Type::Enum(symbols) => {
                let index = symbols.symbols.iter().position(|symbol| json == symbol)?;
                Value::Enum(index as u32, symbols.symbols[index].clone())
            }
            Type::Uuid(_) if self.is_default.get() => {
                Value::Fixed(16, self.bytes(json).filter(|bytes| bytes.len() == 16)?)
            }
            Type::Uuid(_) => Value::Fixed(16, Uuid::parse_str(json.as_str()?).ok()?.into_bytes().into()),
            Type::Decimal(typ) if self.is_default.get() => stored_decimal(self.bytes(json)?, typ)?,
            Type::Decimal(typ) => {
                stored_decimal(scalars::raw_bytes(json).or_else(|| unscaled(&decimal(json)?, typ))?, typ)?
            }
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

/// The unscaled number in two's complement. `None` if the number would have to be rounded, or has too many digits.
fn unscaled(number: &BigDecimal, typ: &DecimalSchema) -> Option<Vec<u8>> {
    let scale = i64::try_from(typ.scale).ok().filter(|it| it.unsigned_abs() <= MAX_DIGITS)?;
    let scaled = number.with_scale(scale);

    let fits = scaled == *number && scaled.digits() <= usize::from(typ.precision) as u64;
    fits.then(|| scaled.as_bigint_and_scale().0.to_signed_bytes_be())
}

/// Extends the sign of a decimal that is stored in a `fixed`.
fn stored_decimal(unscaled: Vec<u8>, typ: &DecimalSchema) -> Option<Value> {
    let InnerDecimalSchema::Fixed(fixed) = &typ.inner else { return Some(Value::Bytes(unscaled)) };

    let sign = if unscaled.first().is_some_and(|first| *first >= 0x80) { 0xff } else { 0 };
    let padding = fixed.size.checked_sub(unscaled.len()).filter(|_| fixed.size <= MAX_RECORD_BYTES)?;
    Some(Value::Fixed(fixed.size, [vec![sign; padding], unscaled].concat()))
}

/// What Avro's own JSON calls a branch of a union.
pub(super) fn branch_name(typ: &Type) -> String {
    match (typ.name(), typ) {
        (Some(name), _) => names::shown(name.as_ref()).to_owned(),
        (_, Type::Date | Type::TimeMillis) => "int".to_owned(),
        (_, Type::Decimal(_) | Type::BigDecimal) => "bytes".to_owned(),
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
        (Type::BigDecimal, _) => "a string with a decimal".to_owned(),
        (Type::Uuid(_), _) => "a UUID".to_owned(),
        _ => branch_name(typ),
    }
}
