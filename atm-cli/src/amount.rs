//! Amounts of money, in whole cents.
//!
//! Nothing is rounded: a text that is not a whole number of cents is refused, and a sum or difference is exact or
//! `None`.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// An amount of money, never negative. Prints as `50.00`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Cents(u64);

impl Cents {
    /// 0.00.
    pub const ZERO: Cents = Cents(0);
    /// The largest amount: 184467440737095516.15.
    pub const MAX: Cents = Cents(u64::MAX);

    /// An amount of this many cents.
    pub const fn new(cents: u64) -> Self {
        Self(cents)
    }

    /// The number of cents.
    pub const fn as_u64(self) -> u64 {
        self.0
    }

    /// The exact sum; `None` beyond [`Cents::MAX`].
    pub const fn checked_add(self, other: Cents) -> Option<Cents> {
        match self.0.checked_add(other.0) {
            Some(sum) => Some(Cents(sum)),
            None => None,
        }
    }

    /// The exact difference; `None` when `other` is the larger.
    pub const fn checked_sub(self, other: Cents) -> Option<Cents> {
        match self.0.checked_sub(other.0) {
            Some(rest) => Some(Cents(rest)),
            None => None,
        }
    }
}

impl fmt::Display for Cents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:02}", self.0 / 100, self.0 % 100)
    }
}

impl fmt::Debug for Cents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// Why a word is not a valid amount. Each variant holds the word, escaped so that it is safe to print.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AmountError {
    /// The word has a sign. To take money out, use `withdraw`, not a negative deposit.
    #[error("invalid amount '{word}': write it without a sign, as 50.00, 50 or 0.05")]
    Signed {
        /// What the person typed.
        word: String,
    },
    /// The word is not a number.
    #[error("invalid amount '{word}': write it as 50.00, 50 or 0.05")]
    NotANumber {
        /// What the person typed.
        word: String,
    },
    /// The word has more than 2 decimals.
    #[error("invalid amount '{word}': write at most 2 decimals, not {decimals}")]
    TooManyDecimals {
        /// What the person typed.
        word: String,
        /// The number of decimals.
        decimals: usize,
    },
    /// The amount is larger than [`Cents::MAX`].
    #[error("invalid amount '{word}': the largest is {max}", max = Cents::MAX)]
    TooLarge {
        /// What the person typed.
        word: String,
    },
}

impl FromStr for Cents {
    type Err = AmountError;

    /// Parses `50.00`, `50.5`, `50`, `.05`, `$1,250.75` or `1,00,000`: digits, perhaps in groups, then optionally a point and one
    /// or two more. The bank has one currency, so the only sign that it knows is `$`.
    fn from_str(word: &str) -> Result<Self, AmountError> {
        let shown = || word.escape_debug().to_string();
        let number = word.strip_prefix('$').or(word.strip_suffix('$')).unwrap_or(word);
        if number.starts_with(['-', '+']) {
            return Err(AmountError::Signed { word: shown() });
        }
        let (whole, decimals) = match number.split_once('.') {
            Some(("", decimals)) => ("0", Some(decimals)),
            Some((whole, decimals)) => (whole, Some(decimals)),
            None => (number, None),
        };
        let Some(whole) = without_commas(whole).filter(|_| decimals.is_none_or(is_digits)) else {
            return Err(AmountError::NotANumber { word: shown() });
        };
        let decimals = decimals.unwrap_or("0");
        let hundredths = match decimals.as_bytes() {
            [tenth] => u64::from(tenth - b'0') * 10,
            [tenth, hundredth] => u64::from(tenth - b'0') * 10 + u64::from(hundredth - b'0'),
            more => return Err(AmountError::TooManyDecimals { word: shown(), decimals: more.len() }),
        };
        // Both parts are digits, so only an amount that is too large can fail here.
        let whole = whole.parse::<u64>().ok().and_then(|units| units.checked_mul(100));
        let cents = whole.and_then(|cents| cents.checked_add(hundredths));
        cents.map(Cents).ok_or_else(|| AmountError::TooLarge { word: shown() })
    }
}

/// JSON has the text `"50.00"`; binary formats have the number of cents.
impl Serialize for Cents {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            serializer.serialize_u64(self.0)
        }
    }
}

impl<'de> Deserialize<'de> for Cents {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
        } else {
            u64::deserialize(deserializer).map(Cents)
        }
    }
}

/// `None` if a comma is in the wrong place: `1,25` could mean 1.25, and `0,500` could mean 0.50.
fn without_commas(whole: &str) -> Option<String> {
    let mut groups = whole.split(',');
    let first = groups.next().filter(|first| is_digits(first))?;
    let lengths: Vec<usize> = groups.clone().map(str::len).collect();
    // Thousands, or as in India: thousands, and pairs of digits before them.
    let has_groups_of = |size| {
        first.len() <= size && matches!(&lengths[..], [others @ .., 3] if others.iter().all(|it| *it == size))
    };
    let is_valid =
        !first.starts_with('0') && groups.clone().all(is_digits) && (has_groups_of(3) || has_groups_of(2));
    (is_valid || first == whole).then(|| groups.fold(first.to_owned(), |whole, group| whole + group))
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn whole_units_tenths_and_hundredths_are_amounts() {
        let read = |word: &str| word.parse::<Cents>().map(Cents::as_u64);
        assert_eq!(read("50.00"), Ok(5000));
        assert_eq!(read("50"), Ok(5000));
        assert_eq!(read("50.5"), Ok(5050));
        assert_eq!(read("0.05"), Ok(5));
        assert_eq!(read("0"), Ok(0));
        assert_eq!(read("007.10"), Ok(710));
        assert_eq!(read("1,250.75"), Ok(125_075));
        assert_eq!(read("12,345,678"), Ok(1_234_567_800));
        assert_eq!(read("184467440737095516.15"), Ok(u64::MAX));
    }

    #[test]
    fn an_invalid_amount_is_refused_with_the_reason() {
        let read = |word: &str| word.parse::<Cents>();
        assert!(matches!(read("-5"), Err(AmountError::Signed { .. })));
        assert!(matches!(read("+5"), Err(AmountError::Signed { .. })));
        assert!(matches!(read("1.234"), Err(AmountError::TooManyDecimals { decimals: 3, .. })));
        assert!(matches!(read("184467440737095516.16"), Err(AmountError::TooLarge { .. })));
        assert!(matches!(read("184467440737095517"), Err(AmountError::TooLarge { .. })));
        assert!(matches!(read("99999999999999999999999"), Err(AmountError::TooLarge { .. })));
        for word in [
            "",
            ".",
            "5.",
            "$",
            "$$5",
            "€5",
            "100,00,000",
            "1,25",
            "1234,567",
            "1,000,00",
            "0,500",
            ",100",
            "1,",
            "1.2.3",
            "1e3",
            "0x10",
            "NaN",
            "٣",
            " 5",
            "1.-2",
        ] {
            assert!(matches!(read(word), Err(AmountError::NotANumber { .. })), "{word:?}");
        }
    }

    #[test]
    fn an_error_contains_no_control_characters() {
        let Err(error) = "\u{1b}[2J".parse::<Cents>() else { panic!("an escape sequence is not an amount") };
        assert!(!error.to_string().contains('\u{1b}'));
    }

    proptest! {
        #[test]
        fn a_printed_amount_parses_to_the_same_amount(cents: u64) {
            let amount = Cents::new(cents);
            prop_assert_eq!(amount.to_string().parse(), Ok(amount));
            let json = serde_json::to_string(&amount).unwrap();
            prop_assert_eq!(serde_json::from_str::<Cents>(&json).unwrap(), amount);
            let bytes = postcard::to_allocvec(&amount).unwrap();
            prop_assert_eq!(postcard::from_bytes::<Cents>(&bytes).unwrap(), amount);
        }

        #[test]
        fn no_word_panics(word: String) {
            let _ = word.parse::<Cents>();
        }

        #[test]
        fn sums_and_differences_are_exact_or_none(a: u64, b: u64) {
            let (x, y) = (Cents::new(a), Cents::new(b));
            let exact_sum = u128::from(a) + u128::from(b);
            let sum = x.checked_add(y).map(|sum| u128::from(sum.as_u64()));
            prop_assert_eq!(sum, Some(exact_sum).filter(|sum| *sum <= u64::MAX.into()));
            prop_assert_eq!(x.checked_sub(y).is_some(), a >= b);
            if let Some(rest) = x.checked_sub(y) {
                prop_assert_eq!(rest.checked_add(y), Some(x));
            }
        }
    }

    #[test]
    fn an_amount_may_have_a_dollar_sign_no_leading_zero_and_indian_groups() {
        let cents =
            ["$50", "50$", ".5", "$1,250.75", "1,00,000.00"].map(|word| word.parse().map(Cents::as_u64));
        assert_eq!(cents, [5_000, 5_000, 50, 125_075, 10_000_000].map(Ok));
        assert!(matches!("$-5".parse::<Cents>(), Err(AmountError::Signed { .. })));
    }
}
