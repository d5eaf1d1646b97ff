//! A digest of a state, with which two replicas find out that their states differ.
//!
//! The encoded bytes cannot serve for that, because equal hash maps and hash sets are written in different orders. The digest
//! therefore ignores the order of the items in a collection. Equal states always have equal digests.

use serde::Serialize;
use serde::ser::{
    SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
    SerializeTupleStruct, SerializeTupleVariant, Serializer,
};

type Error = postcard::Error;

/// The digest of a value. `None` if its `Serialize` fails.
pub(crate) fn digest<T: Serialize + ?Sized>(value: &T) -> Option<u64> {
    value.serialize(Digester).ok()
}

/// Adds a number to a digest, so that the order matters. The constants are those of SplitMix64.
fn mix(digest: u64, next: u64) -> u64 {
    let mut mixed = digest.rotate_left(23).wrapping_add(0x9e37_79b9_7f4a_7c15) ^ next;
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

struct Digester;

/// The fields of a struct, a tuple or a variant, in their order.
struct Fields(u64);

/// The items of a sequence or a map, in any order.
#[derive(Default)]
struct Items {
    sum: u64,
    last_key: u64,
}

macro_rules! numbers {
    ($($method:ident: $type:ty),*) => {$(
        fn $method(self, value: $type) -> Result<u64, Error> {
            self.serialize_u128(value as u128)
        }
    )*};
}

impl Serializer for Digester {
    type Ok = u64;
    type Error = Error;
    type SerializeSeq = Items;
    type SerializeMap = Items;
    type SerializeTuple = Fields;
    type SerializeTupleStruct = Fields;
    type SerializeTupleVariant = Fields;
    type SerializeStruct = Fields;
    type SerializeStructVariant = Fields;

    numbers!(serialize_bool: bool, serialize_char: char, serialize_i128: i128);
    numbers!(serialize_i8: i8, serialize_i16: i16, serialize_i32: i32, serialize_i64: i64);
    numbers!(serialize_u8: u8, serialize_u16: u16, serialize_u32: u32, serialize_u64: u64);

    fn is_human_readable(&self) -> bool {
        false
    }

    fn serialize_u128(self, value: u128) -> Result<u64, Error> {
        Ok(mix(mix(0, (value >> 64) as u64), value as u64))
    }

    fn serialize_f32(self, value: f32) -> Result<u64, Error> {
        self.serialize_u32(value.to_bits())
    }

    fn serialize_f64(self, value: f64) -> Result<u64, Error> {
        self.serialize_u64(value.to_bits())
    }

    fn serialize_str(self, value: &str) -> Result<u64, Error> {
        self.serialize_bytes(value.as_bytes())
    }

    fn serialize_bytes(self, value: &[u8]) -> Result<u64, Error> {
        Ok(mix(value.len() as u64, crc32fast::hash(value).into()))
    }

    fn serialize_none(self) -> Result<u64, Error> {
        Ok(0)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<u64, Error> {
        Ok(mix(1, value.serialize(self)?))
    }

    fn serialize_unit(self) -> Result<u64, Error> {
        Ok(0)
    }

    fn serialize_unit_struct(self, _: &str) -> Result<u64, Error> {
        Ok(0)
    }

    fn serialize_unit_variant(self, _: &str, variant: u32, _: &str) -> Result<u64, Error> {
        self.serialize_u32(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Result<u64, Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        variant: u32,
        _: &str,
        value: &T,
    ) -> Result<u64, Error> {
        Ok(mix(variant.into(), value.serialize(self)?))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Items, Error> {
        Ok(Items::default())
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Items, Error> {
        Ok(Items::default())
    }

    fn serialize_tuple(self, _: usize) -> Result<Fields, Error> {
        Ok(Fields(0))
    }

    fn serialize_tuple_struct(self, _: &str, _: usize) -> Result<Fields, Error> {
        Ok(Fields(0))
    }

    fn serialize_tuple_variant(self, _: &str, variant: u32, _: &str, _: usize) -> Result<Fields, Error> {
        Ok(Fields(variant.into()))
    }

    fn serialize_struct(self, _: &str, _: usize) -> Result<Fields, Error> {
        Ok(Fields(0))
    }

    fn serialize_struct_variant(self, _: &str, variant: u32, _: &str, _: usize) -> Result<Fields, Error> {
        Ok(Fields(variant.into()))
    }
}

macro_rules! fields {
    ($($serializer:ident::$method:ident($($name:ty)?)),*) => {$(
        impl $serializer for Fields {
            type Ok = u64;
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $(_: $name,)? value: &T) -> Result<(), Error> {
                self.0 = mix(self.0, value.serialize(Digester)?);
                Ok(())
            }

            fn end(self) -> Result<u64, Error> {
                Ok(self.0)
            }
        }
    )*};
}

fields!(
    SerializeTuple::serialize_element(),
    SerializeTupleStruct::serialize_field(),
    SerializeTupleVariant::serialize_field(),
    SerializeStruct::serialize_field(&'static str),
    SerializeStructVariant::serialize_field(&'static str)
);

impl SerializeSeq for Items {
    type Ok = u64;
    type Error = Error;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.serialize_value(value)
    }

    fn end(self) -> Result<u64, Error> {
        Ok(self.sum)
    }
}

impl SerializeMap for Items {
    type Ok = u64;
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        self.last_key = key.serialize(Digester)?;
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.sum = self.sum.wrapping_add(mix(self.last_key, value.serialize(Digester)?));
        Ok(())
    }

    fn end(self) -> Result<u64, Error> {
        Ok(self.sum)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

    use super::*;

    #[test]
    fn equal_hash_collections_have_equal_digests() {
        let new =
            || (0..50_u32).map(|key| (key, HashSet::from_iter(0..key))).collect::<HashMap<_, HashSet<_>>>();

        assert_eq!(digest(&new()).unwrap(), digest(&new()).unwrap());
    }

    #[test]
    fn any_other_difference_changes_the_digest() {
        let state = |first: u8, second: u8, map: &[(&'static str, i32)], list: &[Option<()>]| {
            digest(&(first, second, BTreeMap::from_iter(map.iter().copied()), list)).unwrap()
        };

        let digests = [
            state(1, 2, &[], &[]),
            state(2, 1, &[], &[]),
            state(1, 2, &[("a", 1), ("b", -1)], &[]),
            state(1, 2, &[("a", -1), ("b", 1)], &[]),
            state(1, 2, &[], &[None]),
            state(1, 2, &[], &[None, None]),
            state(1, 2, &[], &[Some(())]),
        ];

        assert_eq!(BTreeSet::from(digests).len(), digests.len());
    }
}
