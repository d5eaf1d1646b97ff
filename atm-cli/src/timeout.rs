//! How long a command waits for the bank.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use flotilla_ops::input::units;

/// A timeout of 1 ms to 10 minutes, inclusive. Written as `5s`, `500ms` or `2m`. The default is 5 s.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeout(Duration);

const MAX: Duration = Duration::from_secs(600);

/// Why a word is not a valid timeout.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidTimeout {
    /// The word is not a number with a unit.
    #[error("invalid timeout '{word}': write it as 5s, 500ms or 2m")]
    Form {
        /// The word as it was typed.
        word: String,
    },
    /// The timeout is zero or too long.
    #[error("invalid timeout '{word}': use 1ms to 10m")]
    OutOfRange {
        /// The word as it was typed.
        word: String,
    },
}

impl Timeout {
    /// The valid timeout that is nearest to `wanted`, in whole milliseconds.
    pub fn nearest(wanted: Duration) -> Self {
        let wanted = wanted.clamp(Duration::from_millis(1), MAX);
        Self(Duration::from_millis(wanted.as_millis() as u64))
    }

    /// The timeout as a duration.
    pub const fn duration(self) -> Duration {
        self.0
    }
}

impl Default for Timeout {
    /// 5 s, which is enough for several elections.
    fn default() -> Self {
        Self(Duration::from_secs(5))
    }
}

impl FromStr for Timeout {
    type Err = InvalidTimeout;

    fn from_str(word: &str) -> Result<Self, InvalidTimeout> {
        let time = units::duration(word, None).map_err(|_| InvalidTimeout::Form { word: word.to_owned() })?;
        let time = Duration::from_millis(time.as_millis() as u64);
        if time.is_zero() || time > MAX {
            return Err(InvalidTimeout::OutOfRange { word: word.to_owned() });
        }
        Ok(Self(time))
    }
}

impl fmt::Display for Timeout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let millis = self.0.as_millis();
        if millis.is_multiple_of(1_000) { write!(f, "{}s", millis / 1_000) } else { write!(f, "{millis}ms") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_is_a_number_with_a_unit() {
        let read = |word: &str| word.parse::<Timeout>().map(|timeout| timeout.duration().as_millis());
        assert_eq!(read("5s"), Ok(5_000));
        assert_eq!(read("500ms"), Ok(500));
        assert_eq!(read("10m"), Ok(600_000));
        for word in ["", "5", "s", "-5s", "1,5s"] {
            assert!(matches!(read(word), Err(InvalidTimeout::Form { .. })), "{word:?}");
        }
        for word in ["0s", "601s", "5h"] {
            assert!(matches!(read(word), Err(InvalidTimeout::OutOfRange { .. })), "{word:?}");
        }
    }
}
