//! Reads a TOML file as keys with text, each with its line, so that the parsers of flags can read the values.

use std::fmt;
use std::path::{Path, PathBuf};

use flotilla_ops::input;
use manager_metadata::configs::kafka_keys;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

const MAX_BYTES: u64 = 1 << 20;

/// Where a value was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    file: PathBuf,
    line: usize,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, line {}", self.file.display(), self.line)
    }
}

impl Place {
    /// A path that was written here. A relative one starts at the folder of the file, and `~/` at the user's home.
    pub(crate) fn resolve(&self, path: &str) -> String {
        let in_home = path.strip_prefix("~/").and_then(|rest| Some(std::env::home_dir()?.join(rest)));
        in_home.unwrap_or_else(|| self.file.with_file_name(path)).display().to_string()
    }
}

#[derive(Debug)]
pub(crate) struct Entry {
    /// As it was written.
    pub(crate) key: String,
    pub(crate) place: Place,
    pub(crate) value: Value,
}

#[derive(Debug)]
pub(crate) enum Value {
    /// A string, a number or a boolean. The items of a list are joined with commas.
    Text(String),
    Table(Vec<Entry>),
}

impl Entry {
    /// The key in its usual form. Letter case does not matter, and `_` and `.` count as `-`.
    pub(crate) fn name(&self) -> String {
        self.key.to_ascii_lowercase().replace(['_', '.'], "-")
    }

    /// The entry itself or, if it is the table `name`, all values inside, each under its key with dots.
    pub(crate) fn flatten_if_named(self, name: &str) -> Vec<Self> {
        if self.name() == name { self.flatten() } else { vec![self] }
    }

    fn flatten(self) -> Vec<Self> {
        let Value::Table(inner) = self.value else { return vec![self] };
        let renamed =
            inner.into_iter().map(|entry| Self { key: format!("{}.{}", self.key, entry.key), ..entry });

        renamed.flat_map(Self::flatten).collect()
    }

    /// Which of the `known` keys this is.
    pub(crate) fn known<'a>(&self, known: impl Iterator<Item = &'a str> + Clone) -> Result<&'a str, String> {
        let typed = self.name();
        known.clone().find(|key| *key == typed).ok_or_else(|| self.unknown(input::nearest(&typed, known)))
    }

    /// The error for a key that is not known.
    pub(crate) fn unknown(&self, nearest: Option<(&str, usize)>) -> String {
        let nearest = nearest.map_or("", |(key, _)| key);
        format!(
            "{}: unknown key '{}'. The closest known key is '{nearest}'",
            self.place,
            self.key.escape_debug()
        )
    }

    /// The value, unless it is a table.
    pub(crate) fn text(&self) -> Result<&str, String> {
        match &self.value {
            Value::Text(text) => Ok(text),
            Value::Table(_) => {
                Err(format!("{}: '{}' is a table: write KEY = VALUE", self.place, self.key.escape_debug()))
            }
        }
    }
}

/// What a dot in a key means.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dots {
    /// It separates the names of tables, as in TOML.
    Nest,
    /// It is a part of the name. TOML alone would refuse `max.connections` beside `max.connections.per.ip`.
    Literal,
}

/// The entries of a file, in the order of their lines.
pub(crate) fn read(file: &Path, dots: Dots) -> Result<Vec<Entry>, String> {
    let mut text =
        input::read_text(file, MAX_BYTES).map_err(|why| format!("cannot read {}: {why}", file.display()))?;
    if dots == Dots::Literal {
        text = text.split_inclusive('\n').map(quote_key).collect();
    }
    let source =
        Source { file, text: &text, line_ends: text.match_indices('\n').map(|(at, _)| at).collect() };
    let table = DeTable::parse(&text).map_err(|why| {
        let place = source.place(why.span().map_or(0, |span| span.start));
        // Kafka's server.properties has no quotes around its values, so it fails before its keys are looked up.
        let key = text.lines().nth(place.line - 1).and_then(|line| line.split_once('='));
        let of_kafka = key.and_then(|(key, _)| kafka_keys::explain(key.trim().trim_matches('"')));
        let of_kafka = of_kafka.map(|explained| format!(". Also, {explained}")).unwrap_or_default();
        format!("{place}: {}{of_kafka}", why.message().trim_end())
    })?;
    source.entries(table.get_ref())
}

/// A line whose key is in quotes, if it is a bare key with dots.
fn quote_key(line: &str) -> String {
    let is_bare =
        |key: &str| key.contains('.') && key.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    match line.split_once('=') {
        Some((key, value)) if is_bare(key.trim()) => format!("\"{}\" ={value}", key.trim()),
        _ => line.to_owned(),
    }
}

struct Source<'a> {
    file: &'a Path,
    text: &'a str,
    line_ends: Vec<usize>,
}

impl Source<'_> {
    fn place(&self, offset: usize) -> Place {
        let line = 1 + self.line_ends.partition_point(|end| *end < offset);
        Place { file: self.file.to_owned(), line }
    }

    fn entries(&self, table: &DeTable<'_>) -> Result<Vec<Entry>, String> {
        let entries = table.iter().map(|(key, value)| {
            let value = match value.get_ref() {
                DeValue::Table(table) => Value::Table(self.entries(table)?),
                DeValue::Array(items) => Value::Text(
                    items.iter().map(|item| self.scalar(item)).collect::<Result<Vec<_>, _>>()?.join(","),
                ),
                _ => Value::Text(self.scalar(value)?),
            };
            Ok(Entry { key: key.get_ref().to_string(), place: self.place(key.span().start), value })
        });
        let mut entries = entries.collect::<Result<Vec<_>, String>>()?;
        entries.sort_by_key(|entry| entry.place.line);
        Ok(entries)
    }

    fn scalar(&self, value: &Spanned<DeValue<'_>>) -> Result<String, String> {
        match value.get_ref() {
            DeValue::String(text) => Ok(text.to_string()),
            DeValue::Table(_) | DeValue::Array(_) => {
                Err(format!("{}: a list may contain only strings or numbers", self.place(value.span().start)))
            }
            _ => Ok(self.text.get(value.span()).unwrap_or_default().replace('_', "")),
        }
    }
}
