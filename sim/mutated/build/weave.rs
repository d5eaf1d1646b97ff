//! Puts bugs into a file: `good` becomes `if crate::mutant::is(N) { bad } else { good }`.
//!
//! The code of a bug must be found exactly once. All white space counts as one blank, so the file may be formatted
//! again. Two bugs may replace the same code, or one may replace a part of the other's, but they may not overlap
//! otherwise.

use std::fmt;
use std::ops::Range;

use crate::story::{Mutant, Place};

/// Why a bug cannot be put into a file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct WeaveError {
    /// The number of the bug.
    pub(crate) number: u16,
    /// The file, below `raft-core/src`.
    pub(crate) file: String,
    /// The reason.
    pub(crate) problem: Problem,
}

/// Why the code of a bug cannot be replaced.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Problem {
    /// The file does not exist.
    NoFile,
    /// The file has this number of functions with that name, instead of one.
    Function(String, usize),
    /// The file has this code so many times, instead of once.
    Code(String, usize),
    /// The code overlaps with that of this other bug.
    Overlap(String, u16),
}

impl fmt::Display for WeaveError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "mutant m{:02}: raft-core/src/{}: ", self.number, self.file)?;
        match &self.problem {
            Problem::NoFile => f.write_str("the file does not exist")?,
            Problem::Function(name, 0) => write!(f, "the function `{name}` does not exist")?,
            Problem::Function(name, n) => write!(f, "{n} functions are named `{name}`")?,
            Problem::Code(code, 0) => write!(f, "`{code}` was not found")?,
            Problem::Code(code, n) => write!(f, "`{code}` was found {n} times")?,
            Problem::Overlap(code, other) => write!(f, "`{code}` overlaps with the code of m{other:02}")?,
        }
        write!(f, ". Put the same bug into the new code: edit sim/mutated/mutants/m{:02}-*.edit", self.number)
    }
}

/// The text of `file` with all its bugs.
///
/// # Errors
/// One for each piece of code that cannot be replaced.
pub(crate) fn weave(file: &str, text: &str, all: &[Mutant]) -> Result<String, Vec<WeaveError>> {
    let (mut edits, mut errors) = (Vec::new(), Vec::new());
    for mutant in all {
        for place in mutant.places.iter().filter(|place| place.file == file) {
            match locate(text, place) {
                Ok(range) => edits.push(Edit { number: mutant.number, range, bad: &place.bad }),
                Err(problem) => {
                    errors.push(WeaveError { number: mutant.number, file: file.to_string(), problem })
                }
            }
        }
    }
    // If two begin at the same place, the longer one comes first.
    edits.sort_by_key(|edit| (edit.range.start, std::cmp::Reverse(edit.range.end), edit.number));
    for pair in edits.windows(2) {
        let (a, b) = (&pair[0], &pair[1]);
        if b.range.start < a.range.end && b.range.end > a.range.end {
            let code = text[b.range.clone()].to_string();
            let problem = Problem::Overlap(code, a.number);
            errors.push(WeaveError { number: b.number, file: file.to_string(), problem });
        }
    }
    if errors.is_empty() { Ok(render(text, 0..text.len(), &edits)) } else { Err(errors) }
}

/// The bugs in files that do not exist.
pub(crate) fn strays<'a>(files: &'a [String], all: &'a [Mutant]) -> impl Iterator<Item = WeaveError> + 'a {
    let places = all.iter().flat_map(|mutant| mutant.places.iter().map(|place| (mutant.number, place)));
    places.filter(|(_, place)| !files.contains(&place.file)).map(|(number, place)| WeaveError {
        number,
        file: place.file.clone(),
        problem: Problem::NoFile,
    })
}

struct Edit<'a> {
    number: u16,
    range: Range<usize>,
    bad: &'a str,
}

/// The part `within` of the text, with its edits. They are sorted, and two of them are either apart or one contains the
/// other.
fn render(text: &str, within: Range<usize>, edits: &[Edit<'_>]) -> String {
    let (mut made, mut at, mut next) = (String::new(), within.start, 0);
    while let Some(edit) = edits.get(next) {
        let inner = &edits[next + 1..];
        let inner = &inner[..inner.iter().take_while(|other| other.range.start < edit.range.end).count()];
        let good = render(text, edit.range.clone(), inner);
        let switch = format!("if crate::mutant::is({}) {{ {} }} else {{ {good} }}", edit.number, edit.bad);
        made.push_str(&text[at..edit.range.start]);
        if good.ends_with(';') {
            made.push_str(&switch)
        } else {
            made.push_str(&format!("({switch})"))
        }
        at = edit.range.end;
        next += 1 + inner.len();
    }
    made.push_str(&text[at..within.end]);
    made
}

fn locate(text: &str, place: &Place) -> Result<Range<usize>, Problem> {
    let within = match &place.function {
        None => 0..text.len(),
        Some(name) => function(text, name).map_err(|n| Problem::Function(name.clone(), n))?,
    };
    let words: Vec<&str> = place.good.split_whitespace().collect();
    let starts = text[within.clone()].match_indices(words[0]).map(|(at, _)| within.start + at);
    let ranges = starts.filter_map(|start| Some(start..read_words(&text[..within.end], start, &words)?));
    let found: Vec<Range<usize>> = ranges.collect();
    match &found[..] {
        [only] => Ok(only.clone()),
        _ => Err(Problem::Code(words.join(" "), found.len())),
    }
}

/// The end of these words, if the text has them at `start` with white space between them.
fn read_words(text: &str, start: usize, words: &[&str]) -> Option<usize> {
    let mut at = start;
    for (n, word) in words.iter().enumerate() {
        if n > 0 {
            let rest = text[at..].trim_start();
            if rest.len() == text.len() - at {
                return None;
            }
            at = text.len() - rest.len();
        }
        at += text[at..].strip_prefix(word).map(|_| word.len())?;
    }
    Some(at)
}

/// The lines of the function with this name. If there is not exactly one, the number of such functions.
fn function(text: &str, name: &str) -> Result<Range<usize>, usize> {
    let needle = format!("fn {name}");
    let is_whole = |at: &usize| text[at + needle.len()..].starts_with(['(', '<']);
    let found: Vec<usize> = text.match_indices(&needle).map(|(at, _)| at).filter(is_whole).collect();
    let [only] = found[..] else { return Err(found.len()) };
    let start = text[..only].rfind('\n').map_or(0, |at| at + 1);
    let indent = text[start..].len() - text[start..].trim_start().len();
    let end = format!("\n{}}}\n", " ".repeat(indent));
    Ok(start..text[start..].find(&end).map_or(text.len(), |at| start + at + end.len()))
}
