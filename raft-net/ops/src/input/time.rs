//! Points in time, in milliseconds since 1970 as Kafka counts them.

use std::time::SystemTime;

use time::format_description::well_known::{Iso8601, Rfc3339};
use time::{Date, OffsetDateTime, PrimitiveDateTime};

use super::{trim, units};

/// The text is not a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "use a time such as 2026-03-01, 2026-03-01T14:30 (UTC) or 2026-03-01T14:30+01:00, a duration before now such as 1h, 5min or 6mo, \
     or a Unix time of 10 or 13 digits"
)]
pub struct TimeError;

/// Parses a date or a time of ISO 8601, which is in UTC unless it has an offset; a duration before now (`1h`, `-1h`,
/// `1h ago`); or a Unix time in seconds or milliseconds.
///
/// # Errors
/// See [`TimeError`]. Times before 1970 are refused, because Kafka gives negative ones other meanings.
pub fn parse(text: &str) -> Result<i64, TimeError> {
    parse_at(text, SystemTime::now().into())
}

fn parse_at(text: &str, now: OffsetDateTime) -> Result<i64, TimeError> {
    let text = trim(trim(text).trim_start_matches('@'));
    if let Ok(number) = text.parse::<u64>() {
        return match text.len() {
            10 => Ok(number as i64 * 1000),
            13 => Ok(number as i64),
            _ => Err(TimeError),
        };
    }
    let upper = text.to_ascii_uppercase();
    let (iso, before_ago) = (upper.replacen(' ', "T", 1), &text[..upper.trim_end_matches("AGO").len()]);
    let time = if let Ok(ago) = units::duration(before_ago.trim_start_matches('-'), None) {
        ago.try_into().ok().and_then(|ago| now.checked_sub(ago))
    } else if iso.contains('T') {
        let in_utc = |_| PrimitiveDateTime::parse(&iso, &Iso8601::PARSING).map(PrimitiveDateTime::assume_utc);
        OffsetDateTime::parse(&iso, &Iso8601::PARSING).or_else(in_utc).ok()
    } else {
        Date::parse(&iso, &Iso8601::PARSING).ok().map(|date| date.midnight().assume_utc())
    };
    time.map(|time| (time.unix_timestamp_nanos() / 1_000_000) as i64).filter(|ms| *ms >= 0).ok_or(TimeError)
}

/// A time in UTC, as in RFC 3339. One that has no such form stays a number.
pub fn show(time_ms: i64) -> String {
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(time_ms) * 1_000_000).ok();
    time.and_then(|time| time.format(&Rfc3339).ok()).unwrap_or_else(|| time_ms.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_absolute_or_before_now() {
        const MARCH: i64 = 1_772_323_200_000;
        let now = OffsetDateTime::from_unix_timestamp(MARCH / 1000 + 3_600).unwrap();
        let same = [
            "2026-03-01",
            "2026-03-01T00:00",
            "2026-03-01 00:00:00",
            "2026-03-01t00:00:00.000z",
            "2026-03-01T01:00+01:00",
            "1772323200",
            "@1772323200000",
            "1h",
            "-60m",
            "1 hour ago",
        ];
        for text in same {
            assert_eq!(parse_at(text, now), Ok(MARCH), "{text}");
        }
        for text in ["", "5", "20260301", "03/01/2026", "2026-13-01", "1969-12-31", "30000d", "6M", "6M ago"]
        {
            assert_eq!(parse_at(text, now), Err(TimeError), "{text}");
        }
        assert_eq!([show(MARCH + 250), show(i64::MAX)], ["2026-03-01T00:00:00.25Z", "9223372036854775807"]);
    }
}
