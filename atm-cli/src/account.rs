//! Names of accounts.
//!
//! A name is checked when it is typed and when it is decoded, so every [`AccountName`] is safe to print.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use flotilla_ops::table::is_hidden;
use serde::{Deserialize, Serialize, Serializer};
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

/// The longest name, inclusive, in characters.
pub const MAX_NAME_CHARACTERS: usize = 64;

/// The name of an account: 1 to 64 letters and digits of any script, `.`, `_` and `-`. Upper and lower case are different.
/// Cheap to clone: every operation names its accounts several times.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
#[serde(try_from = "String")]
pub struct AccountName(Arc<str>);

/// Why a word is not a valid account name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AccountNameError {
    /// The name is empty.
    #[error("the account name is empty: use 1 to {MAX_NAME_CHARACTERS} characters")]
    Empty,
    /// The name has more than [`MAX_NAME_CHARACTERS`].
    #[error("the account name has {characters} characters: use at most {MAX_NAME_CHARACTERS}")]
    TooLong {
        /// The length of the name.
        characters: usize,
    },
    /// The name has a character that is not allowed.
    #[error(
        "invalid account name '{name}': use letters, digits, '.', '_' and '-', not '{}'",
        .found.escape_debug()
    )]
    BadCharacter {
        /// The name, escaped so that it is safe to print.
        name: String,
        /// The first character that is not allowed.
        found: char,
    },
}

impl AccountName {
    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl AccountName {
    /// Whether this could be a mistyped `other`: one letter is missing, added or wrong, or two are swapped. Upper and lower
    /// case do not count.
    pub fn is_like(&self, other: &AccountName) -> bool {
        strsim::osa_distance(&self.folded(), &other.folded()) <= 1
    }

    /// The name without what a reader overlooks: letter case, and variants of a character such as its full-width form.
    pub fn folded(&self) -> String {
        self.0.nfkc().collect::<String>().to_uppercase().to_lowercase()
    }

    /// `is_letter` decides about the characters beyond ASCII.
    fn checked(name: String, is_letter: fn(char) -> bool) -> Result<Self, AccountNameError> {
        if name.is_empty() {
            return Err(AccountNameError::Empty);
        }
        let characters = name.chars().count();
        if characters > MAX_NAME_CHARACTERS {
            return Err(AccountNameError::TooLong { characters });
        }
        let allowed = |c: char| {
            c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-') || !c.is_ascii() && is_letter(c)
        };
        match name.chars().find(|&c| !allowed(c)) {
            Some(found) => {
                Err(AccountNameError::BadCharacter { name: name.escape_debug().to_string(), found })
            }
            None => Ok(Self(name.into())),
        }
    }
}

/// Checks a stored name. Which characters are letters depends on the version of Unicode, and all ATMs must decode the same
/// log, so this refuses only what is not safe to print.
impl TryFrom<String> for AccountName {
    type Error = AccountNameError;

    fn try_from(name: String) -> Result<Self, AccountNameError> {
        Self::checked(name, |c| !is_hidden(c) && !c.is_whitespace())
    }
}

/// Checks a typed name. Keyboards send `é` as one character or as two, and both mean the same account.
impl FromStr for AccountName {
    type Err = AccountNameError;

    fn from_str(name: &str) -> Result<Self, AccountNameError> {
        Self::checked(name.nfc().collect(), |c| c.is_alphanumeric() || is_combining_mark(c))
    }
}

impl Serialize for AccountName {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl fmt::Display for AccountName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for AccountName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_digits_and_three_signs_make_a_name() {
        for name in
            ["a", "alice", "Bob.Smith-2_x", "7", "-", "José", "अमित्", "张伟", "Ольга", &"x".repeat(64)]
        {
            assert_eq!(name.parse::<AccountName>().map(|name| name.to_string()), Ok(name.to_owned()));
        }
    }

    #[test]
    fn an_invalid_name_is_refused_with_the_reason() {
        let read = |name: &str| name.parse::<AccountName>();
        assert_eq!(read(""), Err(AccountNameError::Empty));
        assert_eq!(read(&"x".repeat(65)), Err(AccountNameError::TooLong { characters: 65 }));
        assert!(matches!(read("al ice"), Err(AccountNameError::BadCharacter { found: ' ', .. })));
        assert!(read("José€").unwrap_err().to_string().contains("'José€'"));
        assert!(["a\u{202e}b", "a\u{200d}b", "a\u{a0}b", "a\u{fffd}"].iter().all(|name| read(name).is_err()));
        assert!(matches!(read("a\u{1b}[2J"), Err(AccountNameError::BadCharacter { found: '\u{1b}', .. })));
    }

    #[test]
    fn a_name_is_like_another_with_one_mistake() {
        let is_like = |a: &str, b: &str| {
            let (a, b): (AccountName, AccountName) = (a.parse().unwrap(), b.parse().unwrap());
            assert_eq!(a.is_like(&b), b.is_like(&a));
            a.is_like(&b)
        };
        for typed in ["alice", "Alice", "alcie", "alic", "lice", "aalice", "alicee", "alixe", "laice"] {
            assert!(is_like(typed, "alice"), "{typed}");
        }
        for typed in ["ali", "bob", "alicexx", "elixe", "ecila", "alcei"] {
            assert!(!is_like(typed, "alice"), "{typed}");
        }
    }

    #[test]
    fn names_that_read_the_same_are_equal_or_fold_together() {
        let read = |name: &str| name.parse::<AccountName>().unwrap();
        assert_eq!(read("Jose\u{301}"), read("José"));
        for (one, other) in [("JOSÉ", "josé"), ("ａlice", "Alice"), ("Straße", "STRASSE")] {
            assert_eq!(read(one).folded(), read(other).folded());
        }
    }

    #[test]
    fn an_invalid_name_is_not_decoded() {
        let valid = postcard::to_allocvec("alice").unwrap();
        let invalid = postcard::to_allocvec("al ice").unwrap();
        assert!(postcard::from_bytes::<AccountName>(&valid).is_ok());
        assert!(postcard::from_bytes::<AccountName>(&invalid).is_err());
    }
}
