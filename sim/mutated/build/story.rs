//! Reads the files in `mutants/`. Each describes a bug and the code that it replaces:
//!
//! ```text
//! number: 13
//! name: commit beyond the verified prefix
//! story: One sentence or more, on one line.
//! origin: scylla#9965
//! law: R5
//! membership: no
//!
//! at raft/follow.rs in accept
//! <<<<
//! the code as it is
//! ====
//! the code with the bug
//! >>>>
//! ```
//!
//! A file may replace code in several places. `in accept` is optional: it limits the search to the function of that
//! name.

use std::fmt;

/// A known bug.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Mutant {
    /// The number, as in `m13` on command lines.
    pub(crate) number: u16,
    /// A short name.
    pub(crate) name: String,
    /// What goes wrong.
    pub(crate) story: String,
    /// The projects that had this bug, or the literature that warns of it.
    pub(crate) origin: String,
    /// The codes of the invariants that should break.
    pub(crate) invariant: String,
    /// Whether it shows only when the membership changes.
    pub(crate) is_membership: bool,
    /// The code that it replaces.
    pub(crate) places: Vec<Place>,
}

/// A piece of code that a bug replaces.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Place {
    /// The file, below `raft-core/src`.
    pub(crate) file: String,
    /// The function to search. `None` searches the whole file.
    pub(crate) function: Option<String>,
    /// The code as it is.
    pub(crate) good: String,
    /// The code with the bug.
    pub(crate) bad: String,
}

/// Why a file in `mutants/` cannot be read.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum StoryError {
    /// The header lacks this key.
    Missing(&'static str),
    /// This line of the header has an unknown key, an empty value, or no colon.
    Header(String),
    /// The number is not between 1 and 65535.
    Number(String),
    /// `membership` is neither `yes` nor `no`.
    Membership(String),
    /// This line is not of the form `at FILE` or `at FILE in FUNCTION`.
    At(String),
    /// This marker is missing.
    Unfinished(&'static str),
    /// There is no code between `<<<<` and `====`.
    Blank,
    /// The file replaces no code.
    Nowhere,
    /// Two files have this number.
    Repeated(u16),
}

impl fmt::Display for StoryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing(key) => write!(f, "the header lacks `{key}:`; add it"),
            Self::Header(line) => {
                write!(f, "invalid header line `{line}`: use number, name, story, origin, law and membership")
            }
            Self::Number(text) => write!(f, "invalid number `{text}`: use 1 to 65535"),
            Self::Membership(text) => write!(f, "invalid membership `{text}`: use yes or no"),
            Self::At(line) => write!(f, "invalid line `{line}`: use `at FILE` or `at FILE in FUNCTION`"),
            Self::Unfinished(marker) => write!(f, "the line `{marker}` is missing"),
            Self::Blank => f.write_str("there is no code between `<<<<` and `====`; copy it from the source"),
            Self::Nowhere => f.write_str("the file replaces no code; add a part that begins with `at FILE`"),
            Self::Repeated(number) => write!(f, "two mutants have the number {number}; give each its own"),
        }
    }
}

/// Reads one file.
pub(crate) fn parse(text: &str) -> Result<Mutant, StoryError> {
    let mut lines = text.lines();
    let [mut number, mut name, mut story, mut origin, mut invariant, mut membership] = [const { None }; 6];
    for line in lines.by_ref().take_while(|line| !line.trim().is_empty()) {
        let wrong = || StoryError::Header(line.to_string());
        let (key, value) = line.split_once(':').ok_or_else(wrong)?;
        let slot = match key {
            "number" => &mut number,
            "name" => &mut name,
            "story" => &mut story,
            "origin" => &mut origin,
            "law" => &mut invariant,
            "membership" => &mut membership,
            _ => return Err(wrong()),
        };
        *slot = Some(value.trim()).filter(|value| !value.is_empty());
        slot.ok_or_else(wrong)?;
    }
    let number = number.ok_or(StoryError::Missing("number"))?;
    let membership = membership.ok_or(StoryError::Missing("membership"))?;
    let owned = |value: Option<&str>, key| value.map(str::to_string).ok_or(StoryError::Missing(key));
    Ok(Mutant {
        number: number
            .parse()
            .ok()
            .filter(|n| *n > 0)
            .ok_or_else(|| StoryError::Number(number.to_string()))?,
        name: owned(name, "name")?,
        story: owned(story, "story")?,
        origin: owned(origin, "origin")?,
        invariant: owned(invariant, "law")?,
        is_membership: match membership {
            "yes" => true,
            "no" => false,
            other => return Err(StoryError::Membership(other.to_string())),
        },
        places: places(lines)?,
    })
}

fn places<'a>(mut lines: impl Iterator<Item = &'a str>) -> Result<Vec<Place>, StoryError> {
    let mut found = Vec::new();
    while let Some(line) = lines.find(|line| !line.trim().is_empty()) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let (file, function) = match words[..] {
            ["at", file] => (file, None),
            ["at", file, "in", function] => (file, Some(function.to_string())),
            _ => return Err(StoryError::At(line.to_string())),
        };
        block(&mut lines, "<<<<")?;
        let good = block(&mut lines, "====")?;
        let bad = block(&mut lines, ">>>>")?;
        if good.is_empty() {
            return Err(StoryError::Blank);
        }
        found.push(Place { file: file.to_string(), function, good, bad });
    }
    if found.is_empty() { Err(StoryError::Nowhere) } else { Ok(found) }
}

/// The lines up to a marker, without white space around them.
fn block<'a>(lines: &mut impl Iterator<Item = &'a str>, marker: &'static str) -> Result<String, StoryError> {
    let mut text = String::new();
    for line in lines {
        if line.trim_end() == marker {
            return Ok(text.trim().to_string());
        }
        text.push_str(line);
        text.push('\n');
    }
    Err(StoryError::Unfinished(marker))
}

/// The numbers that more than one file has. `all` is sorted by number.
pub(crate) fn repeated(all: &[Mutant]) -> impl Iterator<Item = StoryError> + '_ {
    let pairs = all.windows(2).filter(|pair| pair[0].number == pair[1].number);
    pairs.map(|pair| StoryError::Repeated(pair[0].number))
}

/// The list of all mutants as a Rust expression.
pub(crate) fn table(all: &[Mutant]) -> String {
    let mut made = String::from("&[\n");
    for Mutant { number, name, story, origin, invariant, is_membership, .. } in all {
        made.push_str(&format!(
            "    MutantInfo {{ number: {number}, name: {name:?}, story: {story:?}, origin: {origin:?}, invariant: {invariant:?}, \
             is_membership: {is_membership} }},\n"
        ));
    }
    made.push(']');
    made
}
