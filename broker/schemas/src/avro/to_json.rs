//! An Avro value as plain JSON: a union is its branch, bytes are base64, and decimals and times are strings.

use std::collections::BTreeMap;

use apache_avro::types::Value;
use apache_avro::{BigDecimal, Schema as Type};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::ser::Error as _;
use serde::{Serialize, Serializer};

use super::Named;
use super::time::Clock;

/// Before and after the decimal point each. The time to print a number grows with the square of its length.
pub(super) const MAX_DIGITS: u64 = 1_000;

pub(super) struct AsJson<'a, 's> {
    pub(super) named: &'a Named<'s>,
    pub(super) typ: &'s Type,
    pub(super) value: &'a Value,
}

impl Serialize for AsJson<'_, '_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let (named, typ) = (self.named, self.named.resolve(self.typ));
        let inner = |typ, value| AsJson { named, typ, value };
        match (self.value, typ) {
            (Value::Null, _) => out.serialize_unit(),
            (Value::Boolean(value), _) => out.serialize_bool(*value),
            (Value::Int(number) | Value::Date(number) | Value::TimeMillis(number), _) => {
                integer((*number).into(), typ, out)
            }
            (
                Value::Long(number)
                | Value::TimeMicros(number)
                | Value::TimestampMillis(number)
                | Value::TimestampMicros(number)
                | Value::TimestampNanos(number)
                | Value::LocalTimestampMillis(number)
                | Value::LocalTimestampMicros(number)
                | Value::LocalTimestampNanos(number),
                _,
            ) => integer(*number, typ, out),
            (Value::Float(number), _) if number.is_finite() => out.serialize_f32(*number),
            (Value::Double(number), _) if number.is_finite() => out.serialize_f64(*number),
            (Value::Float(number), _) => out.serialize_str(not_finite((*number).into())),
            (Value::Double(number), _) => out.serialize_str(not_finite(*number)),
            (Value::String(text) | Value::Enum(_, text), _) => out.serialize_str(text),
            (Value::Bytes(bytes) | Value::Fixed(_, bytes), _) => out.serialize_str(&STANDARD.encode(bytes)),
            (Value::Uuid(uuid), _) => out.collect_str(uuid),
            (Value::BigDecimal(number), _) => decimal(number, out),
            (Value::Decimal(unscaled), Type::Decimal(typ)) => decimal(
                &BigDecimal::new(unscaled.clone().into(), typ.scale.try_into().unwrap_or(i64::MAX)),
                out,
            ),
            (Value::Union(index, value), Type::Union(union)) => {
                inner(union.get_variant(*index as usize).map_err(S::Error::custom)?, value).serialize(out)
            }
            (Value::Array(items), Type::Array(array)) => {
                out.collect_seq(items.iter().map(|it| inner(&array.items, it)))
            }
            (Value::Map(entries), Type::Map(map)) => {
                let mut sorted = BTreeMap::new();
                sorted.extend(entries.iter().map(|(key, value)| (key, inner(&map.types, value))));
                out.collect_map(sorted)
            }
            (Value::Record(values), Type::Record(record)) => {
                let fields = values.iter().zip(&record.fields);
                out.collect_map(fields.map(|((name, value), field)| (name, inner(&field.schema, value))))
            }
            _ => Err(S::Error::custom("a value has another type than its schema")),
        }
    }
}

fn integer<S: Serializer>(number: i64, typ: &Type, out: S) -> Result<S::Ok, S::Error> {
    match Clock::of(typ).and_then(|clock| clock.show(number)) {
        Some(time) => out.serialize_str(&time),
        None => out.serialize_i64(number),
    }
}

/// As in Protobuf's JSON.
fn not_finite(number: f64) -> &'static str {
    match number {
        f64::INFINITY => "Infinity",
        f64::NEG_INFINITY => "-Infinity",
        _ => "NaN",
    }
}

fn decimal<S: Serializer>(number: &BigDecimal, out: S) -> Result<S::Ok, S::Error> {
    let (unscaled, scale) = number.as_bigint_and_scale();
    // A digit takes 10/3 bits.
    if unscaled.bits() > MAX_DIGITS * 10 / 3 || scale.unsigned_abs() > MAX_DIGITS {
        return Err(S::Error::custom(format!("a decimal has more than {MAX_DIGITS} digits")));
    }
    out.serialize_str(&number.to_plain_string())
}
