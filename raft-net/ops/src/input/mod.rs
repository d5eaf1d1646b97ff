//! Normalizes what people type or save, for all commands and config files.
//!
//! Nothing here applies to stored names or to requests of Kafka clients, which are always taken as they are.

pub mod address;
pub mod key_format;
#[cfg(feature = "tls")]
pub mod pem;
pub mod time;
pub mod units;

use std::borrow::Cow;
use std::io::{self, Read};
use std::path::Path;

/// The byte order mark (BOM), which Windows tools put at the start of text files.
const BOM: char = '\u{feff}';

/// The bytes are not text in a supported encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the text is neither UTF-8 nor UTF-16 with a byte order mark: save it as UTF-8")]
pub struct EncodingError;

/// Whether the bytes start with the BOM of UTF-16.
pub fn is_utf16(bytes: &[u8]) -> bool {
    matches!(bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..])
}

/// Decodes UTF-8, or UTF-16 that starts with a BOM. The result has no BOM.
///
/// # Errors
/// See [`EncodingError`].
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, EncodingError> {
    let text = if is_utf16(bytes) {
        let (units, []) = bytes.as_chunks::<2>() else { return Err(EncodingError) };
        let unit = if bytes[0] == 0xff { u16::from_le_bytes } else { u16::from_be_bytes };
        let text = char::decode_utf16(units.iter().copied().map(unit)).collect::<Result<String, _>>();
        text.ok().map(|text| Cow::Owned(text.trim_start_matches(BOM).to_owned()))
    } else {
        str::from_utf8(bytes).ok().map(|text| Cow::Borrowed(text.trim_start_matches(BOM)))
    };
    // NUL characters are a sign of UTF-32, or of UTF-16 without a BOM.
    text.filter(|text| !text.contains('\0')).ok_or(EncodingError)
}

/// Removes surrounding white space, and a BOM that came along from a file.
pub fn trim(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || c == BOM)
}

/// Reads a flag's value as people write it in files and variables.
///
/// # Errors
/// The valid words.
pub fn boolean(text: &str) -> Result<bool, &'static str> {
    match trim(text).to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Ok(true),
        "false" | "no" | "off" | "0" => Ok(false),
        _ => Err("use true or false"),
    }
}

/// The user that a principal names: `ann` for `User:ann` and for ` ann `.
pub fn user_of(principal: &str) -> &str {
    let principal = trim(principal);
    match principal.split_once(':') {
        Some((kind, name)) if trim(kind).eq_ignore_ascii_case("User") => trim(name),
        _ => principal,
    }
}

/// A name is valid, but was probably meant as something else, so an ACL or a quota for it would match nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{name}' {problem}. If this is really the name, add --literal")]
pub struct AmbiguousName {
    name: String,
    problem: &'static str,
}

/// Checks that a name is neither a list nor a pattern.
///
/// # Errors
/// See [`AmbiguousName`].
pub fn check_single(name: &str) -> Result<(), AmbiguousName> {
    let problem = if name.contains(',') {
        "looks like a list, but would be treated as one name: specify each name separately"
    } else if name.contains(['*', '?']) {
        "looks like a pattern, but '*' and '?' would be matched literally"
    } else {
        return Ok(());
    };
    Err(AmbiguousName { name: name.to_owned(), problem })
}

/// Checks that the result of [`user_of`] names one user.
///
/// # Errors
/// See [`AmbiguousName`].
pub fn check_user(name: &str) -> Result<(), AmbiguousName> {
    let lower = name.to_ascii_lowercase();
    let problem = if ["user:", "group:", "role:", "redpandarole:"].iter().any(|kind| lower.starts_with(kind))
    {
        "is not a supported principal: use NAME or User:NAME"
    } else {
        return check_single(name);
    };
    Err(AmbiguousName { name: name.to_owned(), problem })
}

/// Reads a text file of at most `limit` bytes, and [`decode`]s it.
///
/// # Errors
/// If it cannot be read, is longer, or is not text.
pub fn read_text(file: &Path, limit: u64) -> io::Result<String> {
    decode(&read_bytes(file, limit)?).map(Cow::into_owned).map_err(io::Error::other)
}

/// Reads a file of at most `limit` bytes. The limit also ends a device or a pipe that has no size.
fn read_bytes(file: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    std::fs::File::open(file)?.take(limit + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > limit {
        return Err(io::Error::other(format!("the file is larger than {limit} bytes")));
    }
    Ok(bytes)
}

/// The known word that is most like `typed`, with the number of edits between the two.
pub fn nearest<'a>(typed: &str, known: impl IntoIterator<Item = &'a str>) -> Option<(&'a str, usize)> {
    let typed: String = typed.to_lowercase().chars().take(64).collect();
    let edits = |word| (word, strsim::damerau_levenshtein(&typed, word));
    let likeness = |word| strsim::jaro_winkler(&typed, word);
    // A prefix or a longer form of a word is many edits away, but is still the best guess.
    let cost = |(word, edits): &(&'a str, usize)| (*edits.min(&3), -likeness(word));
    known.into_iter().map(edits).min_by(|one, other| {
        let (one, other) = (cost(one), cost(other));
        one.0.cmp(&other.0).then(one.1.total_cmp(&other.1))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_the_same_with_and_without_a_bom() {
        let utf16 = |unit: fn(u16) -> [u8; 2]| "\u{feff}größe🔑".encode_utf16().flat_map(unit).collect();
        let (little, big): (Vec<u8>, Vec<u8>) = (utf16(u16::to_le_bytes), utf16(u16::to_be_bytes));
        for bytes in ["größe🔑".as_bytes(), "\u{feff}größe🔑".as_bytes(), &little, &big] {
            assert_eq!(decode(bytes).as_deref(), Ok("größe🔑"));
        }
    }

    #[test]
    fn other_encodings_are_refused() {
        for bytes in [&b"gr\xf6\xdfe"[..], b"a\0b\0", b"\xff\xfea", b"\xff\xfe\0\0a\0\0\0", b"\xff\xfe\0\xd8"]
        {
            assert_eq!(decode(bytes), Err(EncodingError), "{bytes:?}");
        }
    }

    #[test]
    fn a_principal_names_its_user() {
        for principal in ["ann", "User:ann", "user: ann", " ann\r", "\u{feff}USER:ann\u{a0}"] {
            assert_eq!(user_of(principal), "ann", "{principal:?}");
        }
        assert_eq!(user_of("system:serviceaccount:shop"), "system:serviceaccount:shop");
    }

    #[test]
    fn lists_patterns_and_other_principals_are_not_users() {
        for name in ["ann,bob", "ann*", "Group:devs", "User:ann"] {
            assert!(check_user(name).is_err(), "{name}");
        }
        for name in ["ann", "Ann Smith", "ann@example.com", "system:serviceaccount:shop"] {
            assert_eq!(check_user(name), Ok(()));
        }
    }

    #[test]
    fn the_nearest_word_is_found_for_a_typo_and_for_a_part() {
        let known = ["data", "managers", "default-partitions", "default-replicas"];
        assert_eq!(nearest("Mangers", known), Some(("managers", 1)));
        assert_eq!(nearest("default-replication-factor", known).map(|it| it.0), Some("default-replicas"));
        assert_eq!(nearest("data", []), None);
    }
}
