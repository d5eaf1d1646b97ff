//! One `RULE:PATTERN/REPLACEMENT/` of the mapping rules.

use super::java_pattern::JavaPattern;

/// Turns the subjects that match a pattern into user names.
#[derive(Clone, Debug)]
pub(super) struct Rule {
    pattern: JavaPattern,
    replacement: Vec<Piece>,
    case: Case,
}

#[derive(Clone, Copy, Debug)]
enum Piece {
    Literal(char),
    Group(usize),
}

#[derive(Clone, Copy, Debug)]
enum Case {
    Kept,
    Lower,
    Upper,
}

impl Case {
    fn apply(self, text: &str) -> String {
        match self {
            Self::Kept => text.to_owned(),
            Self::Lower => text.to_lowercase(),
            Self::Upper => text.to_uppercase(),
        }
    }
}

impl Rule {
    /// Parses the text after `RULE:`. Also returns the text after the rule's comma.
    ///
    /// # Errors
    /// The cause.
    pub(super) fn parse(text: &str) -> Result<(Self, &str), String> {
        let (pattern, rest) = until_slash(text)?;
        let (replacement, rest) = until_slash(rest)?;
        let (flags, rest) = rest.split_once(',').unwrap_or((rest, ""));

        let case = match flags.trim_end() {
            "L" => Case::Lower,
            "U" => Case::Upper,
            "" => Case::Kept,
            other => {
                return Err(format!("a rule ends with /, /L or /U, but {other:?} follows its last slash"));
            }
        };
        let pattern = JavaPattern::new(pattern)?;
        let replacement = pieces(replacement, &pattern)?;

        Ok((Self { pattern, replacement, case }, rest))
    }

    /// See [`JavaPattern::difference`].
    pub(super) fn difference(&self) -> Option<&str> {
        self.pattern.difference()
    }

    /// `None` if the pattern does not match the whole subject.
    pub(super) fn apply(&self, subject: &str) -> Option<String> {
        if !self.pattern.matches(subject) {
            return None;
        }

        let replaced = self.pattern.replace_all(subject, |captures, result| {
            for piece in &self.replacement {
                match *piece {
                    Piece::Literal(character) => result.push(character),
                    Piece::Group(group) => result.extend(captures.get(group).map(|found| found.as_str())),
                }
            }
        });
        Some(self.case.apply(&replaced))
    }

    /// Whether the rule may produce a name that has the form of a subject. A value never begins like a subject, because
    /// its equals signs are escaped.
    pub(super) fn may_produce(&self, name: &str) -> bool {
        let literal = |piece: &Piece| match piece {
            Piece::Literal(character) => Some(*character),
            Piece::Group(_) => None,
        };
        let start: String = self.replacement.iter().map_while(literal).collect();

        let begins_well = match self.replacement.first() {
            Some(Piece::Group(group)) => !self.pattern.begins_at_value(*group),
            Some(Piece::Literal(_)) => name.starts_with(&self.case.apply(&start)),
            None => false,
        };
        begins_well && self.case.apply(name) == name
    }
}

/// Splits at the first slash that no backslash escapes.
fn until_slash(text: &str) -> Result<(&str, &str), String> {
    let mut characters = text.char_indices();
    while let Some((at, character)) = characters.next() {
        match character {
            '\\' => drop(characters.next()),
            '/' => return Ok((&text[..at], &text[at + 1..])),
            _ => {}
        }
    }

    Err("a slash is missing".to_owned())
}

/// Parses a replacement as Java does. As in Kafka, a `$3` is plain text if the pattern has one or two groups.
fn pieces(mut text: &str, pattern: &JavaPattern) -> Result<Vec<Piece>, String> {
    let mut pieces = Vec::new();

    while let Some(first) = text.chars().next() {
        let rest = &text[first.len_utf8()..];
        let (piece, rest) = match (first, rest.chars().next()) {
            ('\\', Some(escaped)) => (Piece::Literal(escaped), &rest[escaped.len_utf8()..]),
            ('$', _) => reference(rest, pattern).ok_or("a $ in the replacement refers to no group")?,
            _ => (Piece::Literal(first), rest),
        };

        pieces.push(piece);
        text = rest;
    }
    Ok(pieces)
}

/// Parses the text after a `$`.
fn reference<'a>(text: &'a str, pattern: &JavaPattern) -> Option<(Piece, &'a str)> {
    if let Some(named) = text.strip_prefix('{') {
        let (name, rest) = named.split_once('}')?;
        return Some((Piece::Group(pattern.group_named(name)?), rest));
    }

    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let longest = (1..=digits).rev().find_map(|length| {
        let group = text[..length].parse().ok().filter(|group| *group <= pattern.groups())?;
        Some((Piece::Group(group), &text[length..]))
    });
    longest.or((digits > 0 && pattern.groups() > 0).then_some((Piece::Literal('$'), text)))
}
