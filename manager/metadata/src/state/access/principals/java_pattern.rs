//! Java's regular expressions, as far as the `regex` crate can run them. That excludes look-around and backreferences.

use regex::{Captures, Regex, RegexBuilder};

use super::{exact, tokens};

/// The most memory for a compiled pattern. Matching takes time in proportion to it.
const COMPILED_BYTES_MAX: usize = 256 << 10;
/// The exact translation of a pattern is larger than the approximate one, because its dot excludes more characters.
const EXACT_BYTES_MAX: usize = 4 * COMPILED_BYTES_MAX;

/// A compiled pattern.
#[derive(Clone, Debug)]
pub(super) struct JavaPattern {
    anywhere: Regex,
    whole: Regex,
    /// The numbers of the groups that directly follow an equals sign.
    value_groups: Vec<usize>,
    /// Why the pattern has only an approximate translation.
    difference: Option<String>,
}

impl JavaPattern {
    /// The approximate translation decides which patterns are valid. Clusters have stored such patterns, and nodes of
    /// all versions must agree on them. A pattern without an exact translation has a [difference](Self::difference).
    ///
    /// # Errors
    /// The cause, if the pattern is invalid or unsupported.
    pub(super) fn new(text: &str) -> Result<Self, String> {
        let approximate = approximate(text);
        let fallback = compile_both(&approximate, COMPILED_BYTES_MAX)?;

        let exact = exact::translate(text).and_then(|exact| compile_both(&exact, EXACT_BYTES_MAX));
        let difference = exact.as_ref().err().cloned();
        let (anywhere, whole) = exact.unwrap_or(fallback);

        Ok(Self { anywhere, whole, value_groups: value_groups(&approximate), difference })
    }

    /// Why the pattern may match other texts than in Java, and the remedy.
    pub(super) fn difference(&self) -> Option<&str> {
        self.difference.as_deref()
    }

    pub(super) fn matches(&self, text: &str) -> bool {
        self.whole.is_match(text)
    }

    pub(super) fn groups(&self) -> usize {
        self.anywhere.captures_len() - 1
    }

    pub(super) fn group_named(&self, name: &str) -> Option<usize> {
        self.anywhere.capture_names().position(|known| known == Some(name))
    }

    /// Whether a group begins at the value of an attribute, as the group in `CN=(.*)` does.
    pub(super) fn begins_at_value(&self, group: usize) -> bool {
        self.value_groups.contains(&group)
    }

    /// Java's `replaceAll`. Unlike the `regex` crate, Java also replaces an empty match directly after another match.
    pub(super) fn replace_all(&self, text: &str, expand: impl Fn(&Captures<'_>, &mut String)) -> String {
        let mut result = String::new();
        let mut copied = 0;
        let mut next = Some(0);

        while let Some(captures) = next.and_then(|from| self.anywhere.captures_at(text, from)) {
            let found = captures.get_match();
            result.push_str(&text[copied..found.start()]);
            expand(&captures, &mut result);

            copied = found.end();
            next = match found.is_empty() {
                true => text[copied..].chars().next().map(|skipped| copied + skipped.len_utf8()),
                false => Some(copied),
            };
        }
        result + &text[copied..]
    }
}

/// Compiles a pattern for searching, and for matching a whole text.
fn compile_both(text: &str, bytes_max: usize) -> Result<(Regex, Regex), String> {
    // The bare pattern comes first, because `a)|(b` would become valid inside the parentheses.
    let anywhere = compile(text, bytes_max)?;
    let whole = compile(&format!("^(?:{text})$"), bytes_max)?;

    Ok((anywhere, whole))
}

fn compile(text: &str, bytes_max: usize) -> Result<Regex, String> {
    RegexBuilder::new(text).size_limit(bytes_max).build().map_err(|error| {
        // The lines before the last one repeat the pattern.
        let error = error.to_string();
        error.lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned()
    })
}

/// Rewrites only the escapes that the `regex` crate lacks, or reads differently.
fn approximate(mut rest: &str) -> String {
    let mut text = String::new();
    while let Some((plain, escaped)) = rest.split_once('\\') {
        text.push_str(plain);
        rest = translate_escape(escaped, &mut text);
    }

    text + rest
}

/// Translates what follows a backslash, and returns the rest of the pattern.
fn translate_escape<'a>(escaped: &'a str, text: &mut String) -> &'a str {
    if let Some(quoted) = escaped.strip_prefix('Q') {
        let (literal, rest) = quoted.split_once("\\E").unwrap_or((quoted, ""));
        text.push_str(&regex::escape(literal));
        return rest;
    }

    if let Some((class, rest)) = tokens::ascii_class(escaped) {
        text.push_str(&class);
        // In `[\w-.]`, the dash is no range.
        text.extend(rest.starts_with('-').then_some('\\'));
        return rest;
    }

    let mut characters = escaped.chars();
    match characters.next() {
        Some(literal @ ('<' | '>')) => text.push(literal),
        Some(boundary @ ('b' | 'B')) => text.push_str(&format!("(?-u:\\{boundary})")),
        other => text.extend(['\\'].into_iter().chain(other)),
    }
    characters.as_str()
}

fn value_groups(text: &str) -> Vec<usize> {
    let mut found = Vec::new();
    let mut groups = 0;
    let mut class_depth = 0_usize;

    let mut characters = text.char_indices();
    while let Some((at, character)) = characters.next() {
        let rest = &text[at..];
        match character {
            '\\' => drop(characters.next()),
            '[' => class_depth += 1,
            ']' => class_depth = class_depth.saturating_sub(1),
            '(' if class_depth == 0 && (!rest.starts_with("(?") || rest.starts_with("(?<")) => {
                groups += 1;
                found.extend(text[..at].trim_end_matches('(').ends_with('=').then_some(groups));
            }
            _ => {}
        }
    }
    found
}
