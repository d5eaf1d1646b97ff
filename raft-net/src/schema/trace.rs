//! Finds the shape of a type by watching what its `Deserialize` asks for.
//!
//! Each probe follows one path into the type, notes the request at its end, and fails on purpose. So it needs no value of the
//! type, which a type that validates its input might refuse. Only to get past the first items of a tuple, or the key of a map,
//! does it make up values. What lies behind a type that refuses them all stays unknown.

use std::any::type_name;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use serde::de::value::{Error, U32Deserializer, U64Deserializer};
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, Error as _, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

use super::shape::{Kind, MAX_DEPTH, Shape};

/// The most items of a tuple or array that are probed. Further ones are taken to be like the last.
const MAX_PROBED_ITEMS: usize = 64;
/// The most types in a shape. A type that contains itself without a name has no end.
const MAX_TYPES: usize = 20_000;
/// How many values are made up for a type that refuses them.
const CANDIDATES: usize = 6;
/// How often a probe is repeated with other values.
const ATTEMPTS: usize = 48;
/// The deepest nesting of a value that is made up.
const MAX_VALUE_DEPTH: usize = 16;
const TEXTS: [&str; CANDIDATES] =
    ["a", "1", "abcdefgh", "a@example.com", "https://example.com", "2020-01-01T00:00:00Z"];

pub(super) fn trace<T: DeserializeOwned>() -> Shape {
    let run = |probe: Probe<'_>| T::deserialize(probe).map(drop);
    let mut tracer =
        Tracer { run, types: Vec::new(), named: BTreeMap::new(), path: Vec::new(), notes: Notes::default() };
    let root = tracer.visit().unwrap_or_else(|| tracer.add(Kind::Unknown));
    Shape { root, types: tracer.types }
}

/// What a type asks its deserializer for. Structs and enums come with the name of their Rust type.
#[derive(Clone, Debug)]
enum Request {
    Leaf(Kind),
    Bytes,
    Option,
    Sequence,
    Map,
    Tuple(Option<&'static str>, usize),
    Struct(Option<&'static str>, &'static [&'static str]),
    Enum(&'static str, &'static [&'static str]),
    /// There is no such field or variant. Serde's lists of names include aliases.
    Absent,
}

/// What the probes of one type share.
#[derive(Default)]
struct Notes {
    found: Cell<Option<Request>>,
    /// Whether structs get their fields in order, as from postcard. Otherwise they get only the field on the path, by its
    /// number, which handwritten implementations may refuse.
    is_in_order: Cell<bool>,
    /// How many made-up values each type has refused.
    refused: RefCell<BTreeMap<&'static str, usize>>,
    /// Whether a type has refused a value in this probe, and has further ones to try.
    may_retry: Cell<bool>,
}

struct Tracer {
    run: fn(Probe<'_>) -> Result<(), Error>,
    types: Vec<Kind>,
    named: BTreeMap<&'static str, usize>,
    path: Vec<usize>,
    notes: Notes,
}

impl Tracer {
    /// Adds the type at the end of the path, and returns its position. `None` if there is none.
    fn visit(&mut self) -> Option<usize> {
        let request = self.probe();
        let name = match request {
            Request::Absent => return None,
            Request::Tuple(name, _) | Request::Struct(name, _) => name,
            Request::Enum(name, _) => Some(name),
            _ => None,
        };
        if let Some(known) = name.and_then(|name| self.named.get(name)) {
            return Some(*known);
        }
        let at = self.add(Kind::Unknown);
        self.named.extend(name.map(|name| (name, at)));
        self.types[at] = match request {
            Request::Absent => Kind::Unknown,
            Request::Leaf(kind) => kind,
            Request::Bytes => Kind::Sequence(self.add(Kind::Unsigned(8))),
            Request::Option => {
                let none = self.add(Kind::Struct(Vec::new()));
                Kind::Enum(vec![(String::new(), none), (String::new(), self.tuple(1))])
            }
            Request::Sequence => Kind::Sequence(self.child(0).unwrap_or_else(|| self.add(Kind::Unknown))),
            Request::Map => Kind::Sequence(self.tuple(2)),
            Request::Tuple(_, len) => Kind::Struct(self.children(len, &[])),
            Request::Struct(_, names) => Kind::Struct(self.children(names.len(), names)),
            Request::Enum(_, names) => Kind::Enum(self.children(names.len(), names)),
        };
        Some(at)
    }

    fn add(&mut self, kind: Kind) -> usize {
        self.types.push(kind);
        self.types.len() - 1
    }

    fn child(&mut self, nth: usize) -> Option<usize> {
        self.path.push(nth);
        let child = self.visit();
        self.path.pop();
        child
    }

    fn tuple(&mut self, len: usize) -> usize {
        let items = self.children(len, &[]);
        self.add(Kind::Struct(items))
    }

    fn children(&mut self, len: usize, names: &[&str]) -> Vec<(String, usize)> {
        let probed = if names.is_empty() { len.min(MAX_PROBED_ITEMS) } else { len };
        let mut children: Vec<usize> = (0..probed).map_while(|nth| self.child(nth)).collect();
        if let Some(last) = children.last().copied().filter(|_| probed < len) {
            children.resize(len.min(MAX_PROBED_ITEMS * MAX_PROBED_ITEMS), last);
        }
        // With aliases among the names, their positions are unknown.
        let names = if names.len() == children.len() { names } else { &[] };
        let name = |nth: usize| names.get(nth).copied().unwrap_or_default().to_owned();
        children.into_iter().enumerate().map(|(nth, child)| (name(nth), child)).collect()
    }

    fn probe(&self) -> Request {
        let is_within_bounds = self.path.len() <= MAX_DEPTH && self.types.len() < MAX_TYPES;
        for is_in_order in [false, true].into_iter().filter(|_| is_within_bounds) {
            self.notes.is_in_order.set(is_in_order);
            for _ in 0..ATTEMPTS {
                let probe = Probe { aim: Aim::Path(&self.path), notes: &self.notes };
                // A conversion may panic at a value that the program itself never writes.
                let _ = catch_unwind(AssertUnwindSafe(|| (self.run)(probe)));
                let may_retry = self.notes.may_retry.take();
                match self.notes.found.take() {
                    Some(request) => return request,
                    None if may_retry => {}
                    None => break,
                }
            }
        }
        Request::Leaf(Kind::Unknown)
    }
}

#[derive(Clone, Copy)]
enum Aim<'a> {
    /// Follow these positions of items, fields and variants.
    Path(&'a [usize]),
    /// Make up a value.
    Value { candidate: usize, depth: usize },
}

#[derive(Clone, Copy)]
struct Probe<'a> {
    aim: Aim<'a>,
    notes: &'a Notes,
}

impl<'a> Probe<'a> {
    /// Ends the probe if this is the end of its path. Otherwise returns the position to go on with, if it has a path.
    fn step(self, request: Request) -> Result<Option<usize>, Error> {
        match self.aim {
            Aim::Path([]) => Err(self.end(request)),
            Aim::Path([next, ..]) => Ok(Some(*next)),
            Aim::Value { .. } => Ok(None),
        }
    }

    fn end(self, request: Request) -> Error {
        self.notes.found.set(Some(request));
        Error::custom("the probe has ended")
    }

    /// The probe for the next position of the path.
    fn inner(self) -> Self {
        match self.aim {
            Aim::Path([_, rest @ ..]) => Self { aim: Aim::Path(rest), ..self },
            _ => self,
        }
    }

    fn candidate(self) -> usize {
        if let Aim::Value { candidate, .. } = self.aim { candidate } else { 0 }
    }

    /// Makes up a value. If its type refuses that, the innermost type that has other candidates gets its next one.
    fn make_up<'de, S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        let name = type_name::<S::Value>();
        let refused = self.notes.refused.borrow().get(name).copied().unwrap_or(0);
        let depth = if let Aim::Value { depth, .. } = self.aim { depth + 1 } else { 0 };
        if depth > MAX_VALUE_DEPTH {
            return Err(Error::custom("the value is too deep"));
        }
        let aim = Aim::Value { candidate: if refused > 0 { refused } else { self.candidate() }, depth };
        seed.deserialize(Self { aim, ..self }).inspect_err(|_| {
            if refused + 1 < CANDIDATES && !self.notes.may_retry.replace(true) {
                self.notes.refused.borrow_mut().insert(name, refused + 1);
            }
        })
    }

    /// Gives a visitor `len` items, or those up to the one on the path.
    fn items<'de, V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        let value = visitor.visit_seq(Items { probe: self, next: 0, len })?;
        if let Aim::Path(_) = self.aim { Err(self.absent()) } else { Ok(value) }
    }

    fn absent(self) -> Error {
        if let Aim::Path([_]) = self.aim {
            self.end(Request::Absent)
        } else {
            Error::custom("no such position")
        }
    }

    fn fields<'de, V: Visitor<'de>>(
        self,
        request: Request,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self.step(request)? {
            Some(field) if !self.notes.is_in_order.get() => {
                visitor.visit_map(Field { probe: self, field: Some(field) })
            }
            _ => self.items(len, visitor),
        }
    }
}

macro_rules! leaves {
    ($($method:ident: $kind:expr, $visit:ident($value:expr);)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            self.step($kind)?;
            visitor.$visit($value(self.candidate() % CANDIDATES))
        }
    )*};
}

const fn number(candidate: usize) -> u8 {
    [1, 0, 2, 10, 100, 127][candidate]
}

fn bytes(candidate: usize) -> Vec<u8> {
    vec![1; [16, 32, 1, 8, 20, 64][candidate]]
}

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = Error;

    leaves! {
        deserialize_bool: Request::Leaf(Kind::Bool), visit_bool(|it| it % 2 == 0);
        deserialize_u8: Request::Leaf(Kind::Unsigned(8)), visit_u8(number);
        deserialize_u16: Request::Leaf(Kind::Unsigned(16)), visit_u16(|it| number(it).into());
        deserialize_u32: Request::Leaf(Kind::Unsigned(32)), visit_u32(|it| number(it).into());
        deserialize_u64: Request::Leaf(Kind::Unsigned(64)), visit_u64(|it| number(it).into());
        deserialize_u128: Request::Leaf(Kind::Unsigned(128)), visit_u128(|it| number(it).into());
        deserialize_i8: Request::Leaf(Kind::Signed(8)), visit_i8(|it| number(it).cast_signed());
        deserialize_i16: Request::Leaf(Kind::Signed(16)), visit_i16(|it| number(it).into());
        deserialize_i32: Request::Leaf(Kind::Signed(32)), visit_i32(|it| number(it).into());
        deserialize_i64: Request::Leaf(Kind::Signed(64)), visit_i64(|it| number(it).into());
        deserialize_i128: Request::Leaf(Kind::Signed(128)), visit_i128(|it| number(it).into());
        deserialize_f32: Request::Leaf(Kind::Float(32)), visit_f32(|it| number(it).into());
        deserialize_f64: Request::Leaf(Kind::Float(64)), visit_f64(|it| number(it).into());
        deserialize_char: Request::Leaf(Kind::Char), visit_char(|_| 'a');
        deserialize_str: Request::Leaf(Kind::String), visit_str(|it: usize| TEXTS[it]);
        deserialize_string: Request::Leaf(Kind::String), visit_str(|it: usize| TEXTS[it]);
        deserialize_identifier: Request::Leaf(Kind::Unknown), visit_u8(number);
        deserialize_any: Request::Leaf(Kind::Unknown), visit_u8(number);
        deserialize_bytes: Request::Bytes, visit_byte_buf(bytes);
        deserialize_byte_buf: Request::Bytes, visit_byte_buf(bytes);
    }

    /// A derived struct asks for this after the number of a field that it does not have.
    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.step(Request::Absent)?;
        visitor.visit_unit()
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.step(Request::Tuple(None, 0))?;
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.step(Request::Option)?.is_some() {
            visitor.visit_some(self.inner())
        } else {
            visitor.visit_none()
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        self.step(Request::Tuple(Some(type_name::<V::Value>()), 1))?;
        visitor.visit_newtype_struct(self.inner())
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let len = if self.step(Request::Sequence)?.is_some() { 1 } else { self.candidate() % 2 };
        self.items(len, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let len = if self.step(Request::Map)?.is_some() { 2 } else { 0 };
        visitor.visit_map(Items { probe: self, next: 0, len })
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        self.step(Request::Tuple(None, len))?;
        self.items(len, visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.step(Request::Tuple(Some(type_name::<V::Value>()), len))?;
        self.items(len, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.fields(Request::Struct(Some(type_name::<V::Value>()), names), names.len(), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let variant = self.step(Request::Enum(type_name::<V::Value>(), names))?;
        // Going backwards soon finds a variant that does not contain its enum.
        let made_up = || (names.len() - self.candidate() % names.len().max(1)) % names.len().max(1);
        visitor.visit_enum(Variant { probe: self, variant: variant.unwrap_or_else(made_up) })
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// The items of a tuple or a sequence, or the key and the value of a map.
struct Items<'a> {
    probe: Probe<'a>,
    next: usize,
    len: usize,
}

impl<'de> SeqAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        let nth = self.next;
        self.next += 1;
        match self.probe.aim {
            _ if nth >= self.len => Ok(None),
            Aim::Path([next, ..]) if *next == nth => seed.deserialize(self.probe.inner()).map(Some),
            _ => self.probe.make_up(seed).map(Some),
        }
    }
}

impl<'de> MapAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        self.next_element_seed(seed)?.ok_or_else(|| Error::custom("a value without a key"))
    }
}

/// One field of a struct.
struct Field<'a> {
    probe: Probe<'a>,
    field: Option<usize>,
}

impl<'de> MapAccess<'de> for Field<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        self.field.take().map(|field| seed.deserialize(U64Deserializer::new(field as u64))).transpose()
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self.probe.inner())
    }
}

struct Variant<'a> {
    probe: Probe<'a>,
    variant: usize,
}

impl<'de, 'a> EnumAccess<'de> for Variant<'a> {
    type Error = Error;
    type Variant = Probe<'a>;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Probe<'a>), Error> {
        let variant = seed.deserialize(U32Deserializer::<Error>::new(self.variant as u32));
        Ok((variant.map_err(|_| self.probe.absent())?, self.probe.inner()))
    }
}

impl<'de> VariantAccess<'de> for Probe<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        self.step(Request::Tuple(None, 0)).map(drop)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        if let Aim::Path(_) = self.aim { seed.deserialize(self) } else { self.make_up(seed) }
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_tuple(len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.fields(Request::Struct(None, names), names.len(), visitor)
    }
}
