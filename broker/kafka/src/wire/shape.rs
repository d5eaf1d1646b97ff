//! Describes the body of a request, so that the guard can walk over it.
//!
//! The names and versions are those of Kafka's own definitions (apache/kafka:
//! `clients/src/main/resources/common/message/*Request.json`). Tagged fields are not listed, since the guard skips
//! them.

use super::cursor::Layout;

/// A field of a request, or of a struct in it.
#[derive(Debug)]
pub(crate) struct Field {
    /// Its name, for error messages.
    pub(super) name: &'static str,
    /// First version that has the field.
    since: i16,
    /// Last version that has the field.
    until: i16,
    pub(super) shape: Shape,
}

/// How a field is encoded.
#[derive(Debug)]
pub(crate) enum Shape {
    /// This many bytes.
    Fixed(usize),
    /// A string, or null.
    Text,
    /// Bytes, or null.
    Bytes,
    /// An array of numbers with this many bytes each, or null.
    Numbers(usize),
    /// An array of strings, or null.
    Texts,
    /// An array of structs, or null.
    Structs(&'static [Field]),
    /// A struct, or null.
    Optional(&'static [Field]),
    /// The name of a topic or, from this version on, its id.
    Topic(i16),
}

impl Field {
    /// A field that every version has.
    pub(crate) const fn new(name: &'static str, shape: Shape) -> Self {
        Self { name, since: 0, until: i16::MAX, shape }
    }

    /// The same field, but only from version `since` on.
    pub(crate) const fn since(self, since: i16) -> Self {
        let Self { name, until, shape, .. } = self;
        Self { name, since, until, shape }
    }

    /// The same field, but only up to version `until`.
    pub(crate) const fn until(self, until: i16) -> Self {
        let Self { name, since, shape, .. } = self;
        Self { name, since, until, shape }
    }

    pub(super) fn is_in(&self, version: i16) -> bool {
        (self.since..=self.until).contains(&version)
    }
}

/// The smallest size of a string, in bytes.
pub(super) const fn text_min(layout: Layout) -> usize {
    match layout {
        Layout::Classic => 2,
        Layout::Flexible => 1,
    }
}

/// The smallest size of a struct with these fields, in bytes.
pub(super) fn struct_min(fields: &[Field], version: i16, layout: Layout) -> usize {
    let (array, tags) = match layout {
        Layout::Classic => (4, 0),
        Layout::Flexible => (1, 1),
    };
    let present = fields.iter().filter(|field| field.is_in(version));
    let sizes = present.map(|field| match field.shape {
        Shape::Fixed(size) => size,
        Shape::Topic(ids_since) if version >= ids_since => 16,
        Shape::Text | Shape::Topic(_) => text_min(layout),
        Shape::Optional(_) => 1,
        // Bytes have a length like an array.
        Shape::Bytes | Shape::Numbers(_) | Shape::Texts | Shape::Structs(_) => array,
    });
    sizes.sum::<usize>() + tags
}
