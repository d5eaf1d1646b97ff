//! Names of accounts.
//!
//! A name is checked when it is typed and when it is decoded, so every [`AccountName`] is safe to print.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize, Serializer};

/// The longest name, inclusive, in characters.
pub const MAX_NAME_CHARACTERS: usize = 64;

/// The name of an account: 1 to 64 ASCII letters, digits, `.`, `_` and `-`. Upper and lower case are different. Cheap to
/// clone: every operation names its accounts several times.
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
        "invalid account name '{name}': use a-z, A-Z, digits, '.', '_' and '-', not '{}'",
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
        let (a, b) = (self.0.to_ascii_lowercase(), other.0.to_ascii_lowercase());
        let (a, b) =
            if a.len() <= b.len() { (a.as_bytes(), b.as_bytes()) } else { (b.as_bytes(), a.as_bytes()) };
        let same = a.iter().zip(b).take_while(|(a, b)| a == b).count();
        let (a, b) = (&a[same..], &b[same..]);
        match (a, b) {
            ([], rest) => rest.len() <= 1,
            ([x, a @ ..], [y, b @ ..]) if a.len() == b.len() => {
                let is_swapped = a.first() == Some(y) && b.first() == Some(x) && a[1..] == b[1..];
                a == b || is_swapped
            }
            (a, [_, b @ ..]) => a == b,
            (_, []) => false,
        }
    }
}

impl TryFrom<String> for AccountName {
    type Error = AccountNameError;

    fn try_from(name: String) -> Result<Self, AccountNameError> {
        if name.is_empty() {
            return Err(AccountNameError::Empty);
        }
        let characters = name.chars().count();
        if characters > MAX_NAME_CHARACTERS {
            return Err(AccountNameError::TooLong { characters });
        }
        let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
        match name.chars().find(|&c| !allowed(c)) {
            Some(found) => {
                Err(AccountNameError::BadCharacter { name: name.escape_debug().to_string(), found })
            }
            None => Ok(Self(name.into())),
        }
    }
}

impl FromStr for AccountName {
    type Err = AccountNameError;

    fn from_str(name: &str) -> Result<Self, AccountNameError> {
        name.to_owned().try_into()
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
        for name in ["a", "alice", "Bob.Smith-2_x", "7", "-", &"x".repeat(64)] {
            assert_eq!(name.parse::<AccountName>().map(|name| name.to_string()), Ok(name.to_owned()));
        }
    }

    #[test]
    fn an_invalid_name_is_refused_with_the_reason() {
        let read = |name: &str| name.parse::<AccountName>();
        assert_eq!(read(""), Err(AccountNameError::Empty));
        assert_eq!(read(&"x".repeat(65)), Err(AccountNameError::TooLong { characters: 65 }));
        assert!(matches!(read("al ice"), Err(AccountNameError::BadCharacter { found: ' ', .. })));
        assert!(read("José").unwrap_err().to_string().contains("'José'"));
        assert!(matches!(read("álice"), Err(AccountNameError::BadCharacter { found: 'á', .. })));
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
    fn an_invalid_name_is_not_decoded() {
        let valid = postcard::to_allocvec("alice").unwrap();
        let invalid = postcard::to_allocvec("al ice").unwrap();
        assert!(postcard::from_bytes::<AccountName>(&valid).is_ok());
        assert!(postcard::from_bytes::<AccountName>(&invalid).is_err());
    }
}
