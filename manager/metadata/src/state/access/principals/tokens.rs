//! Splits one of Java's patterns into characters and escapes.

/// The classes that are ASCII in Java, with their names in the `regex` crate.
const CLASSES: [(&str, &str); 11] = [
    ("d", "digit"),
    ("s", "space"),
    ("w", "word"),
    ("p{Alnum}", "alnum"),
    ("p{Alpha}", "alpha"),
    ("p{Digit}", "digit"),
    ("p{Lower}", "lower"),
    ("p{Punct}", "punct"),
    ("p{Space}", "space"),
    ("p{Upper}", "upper"),
    ("p{XDigit}", "xdigit"),
];

/// A character of a pattern, or an escape. Texts are in the syntax of the `regex` crate.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Token {
    /// A character without a backslash, which may be an operator.
    Plain(char),
    /// An escaped or quoted character.
    Literal(char),
    /// A class such as `\d`. `has_one_case` is true for a class such as `\p{Lower}`.
    Class { text: String, has_one_case: bool },
    /// A position such as `\b`.
    Anchor(&'static str),
}

impl Token {
    pub(super) fn plain(&self) -> Option<char> {
        if let Self::Plain(character) = self { Some(*character) } else { None }
    }
}

/// # Errors
/// The first unsupported escape.
pub(super) fn tokens(mut rest: &str) -> Result<Vec<Token>, String> {
    let mut tokens = Vec::new();

    while let Some((plain, escaped)) = rest.split_once('\\') {
        tokens.extend(plain.chars().map(Token::Plain));

        if let Some(quoted) = escaped.strip_prefix('Q') {
            let (literal, after) = quoted.split_once("\\E").unwrap_or((quoted, ""));
            tokens.extend(literal.chars().map(Token::Literal));
            rest = after;
        } else {
            let (token, after) = escape(escaped).ok_or_else(|| unsupported(escaped))?;
            tokens.push(token);
            rest = after;
        }
    }

    tokens.extend(rest.chars().map(Token::Plain));
    Ok(tokens)
}

/// Translates the ASCII class that follows a backslash, and returns the rest of the pattern.
pub(super) fn ascii_class(escaped: &str) -> Option<(String, &str)> {
    CLASSES.into_iter().find_map(|(java, name)| {
        let negated = java[..1].to_ascii_uppercase() + &java[1..];
        let signs = [(java, ""), (&negated, "^")];
        signs
            .into_iter()
            .find_map(|(written, sign)| Some((format!("[[:{sign}{name}:]]"), escaped.strip_prefix(written)?)))
    })
}

/// Parses what follows a backslash, and returns the rest of the pattern.
fn escape(escaped: &str) -> Option<(Token, &str)> {
    if let Some((text, rest)) = ascii_class(escaped) {
        let has_one_case = text.contains("lower") || text.contains("upper");
        return Some((Token::Class { text, has_one_case }, rest));
    }

    let mut characters = escaped.chars();
    let first = characters.next()?;
    let rest = characters.as_str();
    let token = match first {
        'p' | 'P' => return category(first, rest),
        'x' => return code_point(rest, 2),
        'u' => return code_point(rest, 4),
        'A' => Token::Anchor(r"\A"),
        'z' => Token::Anchor(r"\z"),
        'b' => Token::Anchor(r"(?-u:\b)"),
        'B' => Token::Anchor(r"(?-u:\B)"),
        'a' => Token::Literal('\x07'),
        'f' => Token::Literal('\x0c'),
        'n' => Token::Literal('\n'),
        'r' => Token::Literal('\r'),
        't' => Token::Literal('\t'),
        _ if first.is_ascii_alphanumeric() => return None,
        _ => Token::Literal(first),
    };
    Some((token, rest))
}

/// Splits off the argument of an escape, which is in braces or has this length.
fn argument(text: &str, length: usize) -> Option<(&str, &str)> {
    match text.strip_prefix('{') {
        Some(braced) => braced.split_once('}'),
        None => text.split_at_checked(length),
    }
}

fn code_point(text: &str, digits: usize) -> Option<(Token, &str)> {
    let (number, rest) = argument(text, digits)?;
    let character = char::from_u32(u32::from_str_radix(number, 16).ok()?)?;

    Some((Token::Literal(character), rest))
}

/// Parses the name after `\p` or `\P`. Only `ASCII` and the short names of Unicode's categories mean the same in both
/// dialects.
fn category(sign: char, text: &str) -> Option<(Token, &str)> {
    let (name, rest) = argument(text, 1)?;
    let name = name.strip_prefix("Is").unwrap_or(name);
    let is_known = matches!(name.as_bytes(), b"ASCII" | [b'A'..=b'Z'] | [b'A'..=b'Z', b'a'..=b'z']);

    let class = Token::Class {
        text: format!(r"\{sign}{{{name}}}"),
        has_one_case: ["Ll", "Lt", "Lu"].contains(&name),
    };
    is_known.then_some((class, rest))
}

fn unsupported(escaped: &str) -> String {
    let written = match escaped.find('}') {
        Some(end) if escaped.starts_with(['p', 'P']) => escaped[..=end].to_owned(),
        _ => escaped.chars().take(1).collect(),
    };
    format!(r"the escape \{written} is not supported. List the characters in a class")
}
