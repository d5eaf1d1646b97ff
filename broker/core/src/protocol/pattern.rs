//! The regular expression of a subscription, or of a filter. Kafka's syntax is that of RE2, and a pattern must match
//! the whole name.

use regex::bytes::{Regex, RegexBuilder};

/// The longest pattern, in bytes.
pub const PATTERN_BYTES_MAX: usize = 4096;
/// The most memory for a compiled pattern, and again for its cache. Matching takes time in proportion to it.
const COMPILED_BYTES_MAX: usize = 256 << 10;

/// A compiled pattern.
#[derive(Debug)]
pub struct Pattern(Regex);

/// Why a pattern is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidPattern(pub String);

impl Pattern {
    /// Compiles a pattern.
    ///
    /// # Errors
    /// If the pattern is invalid or too large.
    pub fn new(text: &str) -> Result<Self, InvalidPattern> {
        if text.len() > PATTERN_BYTES_MAX {
            return Err(InvalidPattern(format!("the pattern is longer than {PATTERN_BYTES_MAX} bytes")));
        }

        // RE2 has neither flag. With `u`, case folding of Unicode classes can take seconds, and `x` would allow spaces
        // that hide a `u` from this check.
        if text
            .split("(?")
            .skip(1)
            .any(|flags| flags.chars().take_while(char::is_ascii_alphabetic).any(|it| "ux".contains(it)))
        {
            return Err(InvalidPattern("unrecognized flag".to_owned()));
        }

        let text = from_re2(text);
        // Compile the bare pattern first, because `a)|(b` would become valid inside the parentheses.
        compile(&text)?;
        compile(&format!("^(?:{text})$")).map(Self)
    }

    /// Whether the pattern matches the whole name.
    pub fn matches(&self, name: &str) -> bool {
        self.0.is_match(name.as_bytes())
    }
}

fn compile(text: &str) -> Result<Regex, InvalidPattern> {
    let mut builder = RegexBuilder::new(text);
    // The names of topics are ASCII.
    builder.unicode(false).size_limit(COMPILED_BYTES_MAX).dfa_size_limit(COMPILED_BYTES_MAX);

    builder.build().map_err(|error| {
        // The lines before the last one repeat the pattern.
        let error = error.to_string();
        let cause = error.lines().last().unwrap_or_default();
        InvalidPattern(cause.trim_start_matches("error: ").to_owned())
    })
}

/// Translates the RE2 syntax that the regex crate lacks: `\Q...\E`, which Java's `Pattern.quote` produces, and a
/// literal `-` after a class, as in `[\w-.]`.
fn from_re2(mut rest: &str) -> String {
    let mut text = String::new();
    while let Some((plain, escaped)) = rest.split_once('\\') {
        text.push_str(plain);
        if let Some(quoted) = escaped.strip_prefix('Q') {
            let (literal, after) = quoted.split_once("\\E").unwrap_or((quoted, ""));
            text.push_str(&regex::escape(literal));
            rest = after;
        } else {
            let mut characters = escaped.chars();
            text.push('\\');
            text.extend(characters.next());
            rest = characters.as_str();
            if escaped.starts_with(['d', 'D', 's', 'S', 'w', 'W']) && rest.starts_with('-') {
                text.push('\\');
            }
        }
    }

    text + rest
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
