//! Why a record is not decoded or encoded.

use std::fmt::Display;

/// Libraries quote schemas and records in their errors. Only this many characters of one are kept.
const MAX_CHARS: usize = 300;

/// Why a record is not decoded or encoded. The texts may quote a schema or a record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The registry does not answer, or refuses the login.
    #[error("the schema registry is unavailable: {0}")]
    Unavailable(String),
    /// It lacks this schema or subject.
    #[error("the schema registry has no {0}")]
    NotFound(String),
    /// The id was not looked up. Bytes that begin with a zero by chance have another id in each record.
    #[error("the schema was not looked up, because too many ids before it were unknown")]
    TooManyUnknown,
    /// The schema is invalid, or over a limit.
    #[error("the schema cannot be used: {0}")]
    Schema(String),
    /// The bytes are damaged, or over a limit.
    #[error("the record cannot be decoded: {0}")]
    Record(String),
    /// The JSON does not fit the schema.
    #[error("{}{why}", if .field.is_empty() { String::new() } else { format!("field {}: ", .field) })]
    Mismatch {
        /// Such as `items[2].price`, or empty for the whole.
        field: String,
        /// What the schema asks for there.
        why: String,
    },
}

impl Error {
    pub(crate) fn schema(why: impl Display) -> Self {
        Self::Schema(brief(why))
    }

    pub(crate) fn record(why: impl Display) -> Self {
        Self::Record(brief(why))
    }

    pub(crate) fn mismatch(why: impl Display) -> Self {
        Self::Mismatch { field: String::new(), why: brief(why) }
    }

    /// The same mismatch, seen from the object that has it in the field `name`.
    pub(crate) fn in_field(mut self, name: &str) -> Self {
        if let Self::Mismatch { field, .. } = &mut self {
            let dot = if field.is_empty() || field.starts_with('[') { "" } else { "." };
            *field = brief(format_args!("{name}{dot}{field}"));
        }
        self
    }

    /// The same for an item of a list.
    pub(crate) fn in_item(self, index: usize) -> Self {
        self.in_field(&format!("[{index}]"))
    }
}

/// The start of a text, in one line.
pub(crate) fn brief(text: impl Display) -> String {
    let text = text.to_string();
    let mut characters = text.trim().chars().map(|it| if it.is_control() { ' ' } else { it });
    let start: String = characters.by_ref().take(MAX_CHARS).collect();
    if characters.next().is_some() { start + "..." } else { start }
}
