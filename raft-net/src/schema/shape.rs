//! The shape of a type in postcard, and whether one shape reads the bytes of another.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// The most fields that a struct is flattened to. It bounds the work for a damaged file, whose structs may contain themselves.
const MAX_FIELDS: usize = 4096;
/// The deepest nesting that is compared.
pub(super) const MAX_DEPTH: usize = 96;

/// A type and all types within it. They refer to each other by position, so they can be recursive.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Shape {
    pub(super) root: usize,
    pub(super) types: Vec<Kind>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Kind {
    /// The tracer did not reach it. It fits everything.
    Unknown,
    Bool,
    /// With its bits.
    Unsigned(u8),
    Signed(u8),
    Float(u8),
    Char,
    String,
    /// Also bytes, and a map as a sequence of pairs.
    Sequence(usize),
    /// Also a tuple, a newtype and the unit type. Names are empty where there are none.
    Struct(Vec<(String, usize)>),
    /// Also an option.
    Enum(Vec<(String, usize)>),
}

/// Which values of an old type a new one reads. It fails to decode the others, and misreads none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fit {
    All,
    Some,
}

impl Shape {
    /// Whether this shape reads what `old` has written.
    ///
    /// # Errors
    /// Where and how the two differ, if the bytes could get another meaning.
    pub(super) fn reads(&self, old: &Self) -> Result<Fit, String> {
        let mut comparison = Comparison { old, new: self, seen: BTreeSet::new(), fit: Fit::All };
        comparison.fields(old.root, self.root, "", 0)?;
        Ok(comparison.fit)
    }

    fn kind(&self, at: usize) -> &Kind {
        self.types.get(at).unwrap_or(&Kind::Unknown)
    }

    /// The values that postcard writes for a type, with their paths. A struct adds no bytes of its own.
    fn flatten(&self, at: usize) -> Vec<(String, usize)> {
        let (mut flat, mut todo) = (Vec::new(), vec![(String::new(), at)]);
        for _ in 0..MAX_FIELDS {
            let Some((path, at)) = todo.pop() else { break };
            match self.kind(at) {
                Kind::Struct(fields) => {
                    todo.extend(
                        fields.iter().take(MAX_FIELDS).rev().map(|(name, at)| (join(&path, name), *at)),
                    );
                }
                _ => flat.push((path, at)),
            }
        }
        flat
    }
}

struct Comparison<'a> {
    old: &'a Shape,
    new: &'a Shape,
    /// The pairs that fit, or are being compared.
    seen: BTreeSet<(usize, usize)>,
    fit: Fit,
}

impl Comparison<'_> {
    fn fields(&mut self, old: usize, new: usize, path: &str, depth: usize) -> Result<(), String> {
        if depth > MAX_DEPTH || !self.seen.insert((old, new)) {
            return Ok(());
        }
        let (old, new) = (self.old.flatten(old), self.new.flatten(new));
        check_order("field", &old, &new, path)?;
        for ((_, old), (name, new)) in old.iter().zip(&new) {
            if [self.old.kind(*old), self.new.kind(*new)].contains(&&Kind::Unknown) {
                return Ok(()); // It may stand for any number of fields.
            }
            self.value(*old, *new, &join(path, name), depth + 1)?;
        }
        let field =
            |name: &str| if name.is_empty() { "a field".to_owned() } else { format!("the field `{name}`") };
        match (old.get(new.len()), new.get(old.len())) {
            (Some((name, _)), _) => Err(format!("{} is gone{}", field(name), within(path))),
            (_, Some((name, _))) => Err(format!("{} is new{}", field(name), within(path))),
            _ => Ok(()),
        }
    }

    fn value(&mut self, old: usize, new: usize, path: &str, depth: usize) -> Result<(), String> {
        let is_byte = |shape: &Shape, at: usize| *shape.kind(at) == Kind::Unsigned(8);
        let is_narrower = match (self.old.kind(old), self.new.kind(new)) {
            (Kind::Sequence(old), Kind::Sequence(new)) => return self.fields(*old, *new, path, depth),
            (Kind::Enum(old), Kind::Enum(new)) => {
                check_order("variant", old, new, path)?;
                for ((_, old), (name, new)) in old.iter().zip(new) {
                    self.fields(*old, *new, &join(path, name), depth)?;
                }
                new.len() < old.len()
            }
            // Integers of 8 bits are plain bytes, wider ones varints.
            (Kind::Unsigned(old @ 16..), Kind::Unsigned(new @ 16..))
            | (Kind::Signed(old @ 16..), Kind::Signed(new @ 16..)) => new < old,
            (Kind::Char, Kind::String) => false,
            (Kind::String, Kind::Sequence(new)) if is_byte(self.new, *new) => false,
            (Kind::Sequence(old), Kind::String) if is_byte(self.old, *old) => true,
            (old, new) if old == new => false,
            (old, new) if path.is_empty() => return Err(format!("it was {old}, and is {new}")),
            (old, new) => return Err(format!("`{path}` was {old}, and is {new}")),
        };
        if is_narrower {
            self.fit = Fit::Some;
        }
        Ok(())
    }
}

/// A new name is harmless. But an old name in another position means that its bytes now belong to something else.
fn check_order(
    what: &str,
    old: &[(String, usize)],
    new: &[(String, usize)],
    path: &str,
) -> Result<(), String> {
    let count =
        |names: &[(String, usize)], name: &str| names.iter().filter(|(other, _)| other == name).count();
    for (before, (name, _)) in old.iter().enumerate().filter(|(_, (name, _))| !name.is_empty()) {
        let now = new.iter().position(|(other, _)| other == name);
        // The items of a tuple share the name of their field.
        if let Some(now) = now.filter(|now| *now != before && count(old, name) == 1 && count(new, name) == 1)
        {
            let (before, now, within) = (before + 1, now + 1, within(path));
            return Err(format!("the {what} `{name}`{within} has moved from position {before} to {now}"));
        }
    }
    Ok(())
}

fn join(path: &str, name: &str) -> String {
    if path.is_empty() || name.is_empty() { format!("{path}{name}") } else { format!("{path}.{name}") }
}

fn within(path: &str) -> String {
    if path.is_empty() { String::new() } else { format!(" in `{path}`") }
}

impl std::fmt::Display for Kind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Unknown => f.write_str("unknown"),
            Self::Bool => f.write_str("bool"),
            Self::Unsigned(bits) => write!(f, "u{bits}"),
            Self::Signed(bits) => write!(f, "i{bits}"),
            Self::Float(bits) => write!(f, "f{bits}"),
            Self::Char => f.write_str("char"),
            Self::String => f.write_str("a string"),
            Self::Sequence(_) => f.write_str("a collection"),
            Self::Struct(_) => f.write_str("a struct"),
            Self::Enum(_) => f.write_str("an enum or an option"),
        }
    }
}

#[cfg(test)]
mod tests;
