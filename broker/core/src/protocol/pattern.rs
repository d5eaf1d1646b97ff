//! The regular expression of a subscription, or of a filter. Kafka's syntax is that of RE2, and a pattern must match
//! the whole name.

use regex::bytes::{Regex, RegexBuilder};

/// The longest pattern, in bytes.
pub const PATTERN_BYTES_MAX: usize = 4096;
/// The most memory for a compiled pattern, and again for its cache. Matching takes time in proportion to it.
const COMPILED_BYTES_MAX: usize = 256 << 10;
/// The most classes in a pattern for text that ignores case. Folding the case of a large class takes milliseconds.
const FOLDED_CLASSES_MAX: usize = 16;

/// A compiled pattern.
#[derive(Debug)]
pub struct Pattern(Regex);

/// Why a pattern is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidPattern(pub String);

/// What the names consist of.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Alphabet {
    Ascii,
    Unicode,
}

impl Pattern {
    /// Compiles a pattern for the names of topics, which are ASCII.
    ///
    /// # Errors
    /// If the pattern is invalid or too large.
    pub fn new(text: &str) -> Result<Self, InvalidPattern> {
        Self::with_alphabet(text, Alphabet::Ascii)
    }

    /// Compiles a pattern for names that may contain any character, such as transactional ids.
    ///
    /// # Errors
    /// If the pattern is invalid or too large.
    pub fn for_text(text: &str) -> Result<Self, InvalidPattern> {
        Self::with_alphabet(text, Alphabet::Unicode)
    }

    fn with_alphabet(text: &str, alphabet: Alphabet) -> Result<Self, InvalidPattern> {
        if text.len() > PATTERN_BYTES_MAX {
            return Err(InvalidPattern(format!("the pattern is longer than {PATTERN_BYTES_MAX} bytes")));
        }

        // RE2 has neither flag. With `u`, case folding of Unicode classes can take seconds, and `x` would allow spaces
        // that hide a `u` from this check.
        if has_flag(text, 'u') || has_flag(text, 'x') {
            return Err(InvalidPattern("unrecognized flag".to_owned()));
        }

        let classes: usize = ["[", r"\p", r"\P"].iter().map(|start| text.matches(start).count()).sum();
        if alphabet == Alphabet::Unicode && has_flag(text, 'i') && classes > FOLDED_CLASSES_MAX {
            return Err(InvalidPattern(format!("with (?i), the limit is {FOLDED_CLASSES_MAX} classes")));
        }

        let text = from_re2(text, alphabet);
        // Compile the bare pattern first, because `a)|(b` would become valid inside the parentheses.
        compile(&text, alphabet)?;
        compile(&format!("^(?:{text})$"), alphabet).map(Self)
    }

    /// Whether the pattern matches the whole name.
    pub fn matches(&self, name: &str) -> bool {
        self.0.is_match(name.as_bytes())
    }
}

fn has_flag(text: &str, flag: char) -> bool {
    let mut groups = text.split("(?").skip(1);
    groups.any(|flags| flags.chars().take_while(char::is_ascii_alphabetic).any(|it| it == flag))
}

fn compile(text: &str, alphabet: Alphabet) -> Result<Regex, InvalidPattern> {
    let mut builder = RegexBuilder::new(text);
    builder.unicode(alphabet == Alphabet::Unicode);
    builder.size_limit(COMPILED_BYTES_MAX).dfa_size_limit(COMPILED_BYTES_MAX);

    builder.build().map_err(|error| {
        // The lines before the last one repeat the pattern.
        let error = error.to_string();
        let cause = error.lines().last().unwrap_or_default();
        InvalidPattern(cause.trim_start_matches("error: ").to_owned())
    })
}

/// Translates the RE2 syntax that the regex crate lacks: `\Q...\E`, which Java's `Pattern.quote` produces, and a
/// literal `-` after a class, as in `[\w-.]`.
fn from_re2(mut rest: &str, alphabet: Alphabet) -> String {
    let mut text = String::new();
    while let Some((plain, escaped)) = rest.split_once('\\') {
        text.push_str(plain);
        if let Some(quoted) = escaped.strip_prefix('Q') {
            let (literal, after) = quoted.split_once("\\E").unwrap_or((quoted, ""));
            text.push_str(&regex::escape(literal));
            rest = after;
        } else {
            let mut characters = escaped.chars();
            let first = characters.next();
            match first.and_then(ascii_escape).filter(|_| alphabet == Alphabet::Unicode) {
                Some(ascii) => text.push_str(ascii),
                None => text.extend(['\\'].into_iter().chain(first)),
            }

            rest = characters.as_str();
            if escaped.starts_with(['d', 'D', 's', 'S', 'w', 'W']) && rest.starts_with('-') {
                text.push('\\');
            }
        }
    }

    text + rest
}

/// In RE2, these escapes know only ASCII, whatever the text is.
fn ascii_escape(letter: char) -> Option<&'static str> {
    Some(match letter {
        'd' => "[0-9]",
        'D' => "[^0-9]",
        's' => r"[\t\n\f\r ]",
        'S' => r"[^\t\n\f\r ]",
        'w' => "[0-9A-Za-z_]",
        'W' => "[^0-9A-Za-z_]",
        'b' => r"(?-u:\b)",
        'B' => r"(?-u:\B)",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_whole_names() {
        for (pattern, name, expected) in [
            ("^topic", "topic-1", false),
            ("^topic.*", "topic-1", true),
            ("a|ab", "ab", true),
            ("a|b", "ab", false),
            ("(^a.*)|(^b\\d+)", "b12", true),
            ("(?i)ORDERS", "orders", true),
            ("\\Qa.b\\E-\\w", "a.b-1", true),
            ("\\Qa.b\\E-\\w", "axb-1", false),
            ("(?:users)", "users", true),
            ("\\Qa.b", "a.b", true),
            ("[\\w-.]+", "a-b.c", true),
            ("[\\d-_]+", "A", false),
            ("\\w-\\d", "a-1", true),
            ("\\\\Q|x.", "xy", true),
        ] {
            assert_eq!(Pattern::new(pattern).expect("valid").matches(name), expected, "{pattern} and {name}");
        }
    }

    #[test]
    fn a_pattern_for_text_matches_characters() {
        for (pattern, name, expected) in [
            ("pay-.", "pay-ä", true),
            ("pay-..", "pay-ä", false),
            ("pay-[äö]", "pay-ö", true),
            ("pay-[^ä]", "pay-😀", true),
            ("(?i)PAY-Ä+", "pay-äÄ", true),
            (r"\pL+", "größe", true),
            (r"\w+", "größe", false),
            (r"[\w-.]+\b\W\d\s\S", "a-b€1 ä", true),
        ] {
            assert_eq!(
                Pattern::for_text(pattern).expect("valid").matches(name),
                expected,
                "{pattern} and {name}"
            );
        }

        let costly = format!("(?i){}", r"\p{Any}".repeat(FOLDED_CLASSES_MAX + 1));
        assert!(Pattern::for_text(&costly).expect_err("too costly").to_string().contains("16 classes"));
    }

    #[test]
    fn an_invalid_or_huge_pattern_is_refused_with_the_cause() {
        let long = "a".repeat(PATTERN_BYTES_MAX + 1);
        for (pattern, cause) in [
            ("[", "unclosed character class"),
            ("a)|(b", "unopened group"),
            ("(?=a)", "look-around"),
            ("a(?iu:\\p{Any})", "unrecognized flag"),
            ("(?x)( ?iu)\\pL", "unrecognized flag"),
            ("a\\", "incomplete escape"),
            ("(a{1000}){1000}", "size limit"),
            (&long, "longer than 4096 bytes"),
        ] {
            let error = Pattern::new(pattern).expect_err("invalid").to_string();
            assert!(error.contains(cause) && !error.contains('\n'), "{error}");
        }
        assert!(Pattern::new(&long[1..]).is_ok());
    }
}
