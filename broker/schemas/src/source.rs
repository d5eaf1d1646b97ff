//! A schema as a registry has it.

/// The language of a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Avro,
    Protobuf,
    JsonSchema,
}

/// The text of a schema, and of all that it refers to.
#[derive(Debug)]
pub(crate) struct Source {
    /// Only the version of a subject has one.
    pub(crate) id: Option<u32>,
    pub(crate) format: Format,
    pub(crate) text: String,
    /// Each with the name by which it is imported, and after those that it refers to.
    pub(crate) references: Vec<(String, String)>,
}

impl Source {
    /// The references, and then the schema itself.
    pub(crate) fn texts(&self) -> impl Iterator<Item = &str> {
        self.references.iter().map(|(_, text)| text.as_str()).chain([self.text.as_str()])
    }
}
