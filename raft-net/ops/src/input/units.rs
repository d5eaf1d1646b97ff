//! Durations such as `7d` and `1h30m`, and sizes such as `1G` and `1MiB`.
//!
//! Units may have any letter case and a space before them. What people read in different ways is refused: a comma in a
//! number, as in `1,500`, and a capital `M` in a duration, which is a month in systemd and Grafana.

use std::time::Duration;

use super::trim;
use crate::table::count;

/// The text is not a duration or a size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnitError {
    /// It is no duration.
    #[error("use a duration such as 500ms, 30s, 5m, 1h30m, 7d, 6mo or 1y")]
    Duration,
    /// It is a duration in `M`.
    #[error("M could mean minutes or months: write min or mo")]
    Ambiguous,
    /// It is no size.
    #[error("use a size such as 500k, 10MB, 1MiB or 1G")]
    Size,
    /// It is valid, but out of bounds.
    #[error("use {0}")]
    Range(&'static str),
}

const SECOND: u128 = 1_000_000_000;
const MILLISECOND: u128 = 1_000_000;
/// Each unit in nanoseconds. A month has 30 days, and a year 365.
const TIMES: [(&[&str], u128); 8] = [
    (&["ms", "msec", "millisecond", "milliseconds"], MILLISECOND),
    (&["s", "sec", "secs", "second", "seconds"], SECOND),
    (&["m", "min", "mins", "minute", "minutes"], 60 * SECOND),
    (&["h", "hr", "hrs", "hour", "hours"], 3_600 * SECOND),
    (&["d", "day", "days"], 86_400 * SECOND),
    (&["w", "week", "weeks"], 7 * 86_400 * SECOND),
    (&["mo", "month", "months"], 30 * 86_400 * SECOND),
    (&["y", "yr", "yrs", "year", "years"], 365 * 86_400 * SECOND),
];

/// Parses a duration. A number alone counts in `bare`, and is refused if that is `None`.
///
/// # Errors
/// [`UnitError::Duration`], also for more than 584 years, or [`UnitError::Ambiguous`].
pub fn duration(text: &str, bare: Option<Duration>) -> Result<Duration, UnitError> {
    let has_capital_m = text.split(|c: char| !c.is_ascii_alphabetic()).any(|unit| unit == "M");
    let text = trim(text).to_ascii_lowercase();
    let total = || {
        let (mut rest, mut nanos) = (text.as_str(), 0u128);
        loop {
            let is_first = rest.len() == text.len();
            let (number, unit, after) = next_part(rest);
            let unit = match unit {
                "" => bare.filter(|_| is_first && after.is_empty())?.as_nanos(),
                unit => TIMES.iter().find(|(names, _)| names.contains(&unit))?.1,
            };
            nanos = nanos.checked_add(scaled(number, unit)?)?;
            if after.is_empty() {
                return u64::try_from(nanos).ok();
            }
            rest = after;
        }
    };
    let nanos = total().ok_or(UnitError::Duration)?;
    if has_capital_m { Err(UnitError::Ambiguous) } else { Ok(Duration::from_nanos(nanos)) }
}

/// Parses the value of a flag that counts in seconds if it has no unit.
///
/// # Errors
/// See [`UnitError`]. Zero is refused.
pub fn seconds(text: &str) -> Result<Duration, UnitError> {
    let time = duration(text, Some(Duration::from_secs(1)))?;
    if time < Duration::from_millis(1) { Err(UnitError::Range("a duration above zero")) } else { Ok(time) }
}

/// Parses a size, in bytes. `k`, `M`, `G` and `T` are powers of 1000, and `Ki`, `Mi`, `Gi` and `Ti` powers of 1024. Each may
/// end in `B`. A number alone counts in `bare` bytes.
///
/// # Errors
/// [`UnitError::Size`].
pub fn size(text: &str, bare: u64) -> Result<u64, UnitError> {
    let text = trim(text).to_ascii_lowercase();
    let bytes = || {
        let (number, unit, "") = next_part(&text) else { return None };
        let unit = match unit.strip_suffix('b').unwrap_or(unit).as_bytes() {
            _ if unit.is_empty() => bare.into(),
            b"" | b"byte" | b"bytes" => 1,
            [prefix] => 1000u128.pow(power(*prefix)?),
            [prefix, b'i'] => 1024u128.pow(power(*prefix)?),
            _ => return None,
        };
        // `1.500` bytes was probably meant as 1500.
        u64::try_from(scaled(number, unit).filter(|_| unit > 1 || !number.contains('.'))?).ok()
    };
    bytes().ok_or(UnitError::Size)
}

/// Parses a size per second, which may end in `/s`.
///
/// # Errors
/// [`UnitError::Size`].
pub fn rate(text: &str, bare: u64) -> Result<u64, UnitError> {
    size(trim(text).trim_end_matches("/s"), bare)
}

/// The value of one of Kafka's configs as Kafka wants it: `604800000` for `retention.ms=7d`. The name tells the unit.
///
/// # Errors
/// See [`UnitError`].
pub fn config_value(name: &str, value: &str) -> Result<String, UnitError> {
    let value = trim(value);
    if value.parse::<i128>().is_ok() {
        return Ok(value.to_owned());
    }
    if let Some(unit) = time_unit(name) {
        let nanos = duration(value, None)?.as_nanos();
        let inexact = UnitError::Range(
            "a whole number of the unit in the config's name, such as whole hours for \
            log.retention.hours",
        );
        return nanos.is_multiple_of(unit).then(|| (nanos / unit).to_string()).ok_or(inexact);
    }
    Ok(match name.rsplit('.').next() {
        Some("bytes") => size(value, 1)?.to_string(),
        Some("rate") if !value.eq_ignore_ascii_case("auto") => rate(value, 1)?.to_string(),
        _ => value.to_owned(),
    })
}

/// The inverse of [`config_value`], for people: `7 days` for `retention.ms=604800000`. `None` for a config that is neither a
/// duration nor a size.
pub fn config_in_words(name: &str, value: &str) -> Option<String> {
    let number: i64 = trim(value).parse().ok()?;
    let in_words = |number: u64| match time_unit(name) {
        Some(unit) => Some(show_millis(number.saturating_mul((unit / MILLISECOND) as u64))),
        None => name.ends_with(".bytes").then(|| show_size(number)),
    };
    match number {
        -1 if name.contains("retention.") => Some("no limit".to_owned()),
        i64::MAX => in_words(0).map(|_| "no limit".to_owned()),
        _ => in_words(number.try_into().ok()?),
    }
}

/// The unit of a config that is a duration, in nanoseconds.
fn time_unit(name: &str) -> Option<u128> {
    let last = name.rsplit('.').next().filter(|last| ["ms", "seconds", "minutes", "hours"].contains(last))?;
    TIMES.iter().find(|(names, _)| names.contains(&last)).map(|(_, unit)| *unit)
}

/// A duration for people, such as `1 hour 30 minutes`. As in Kafka's configs, `i64::MAX` stands for no limit.
pub fn show_millis(millis: u64) -> String {
    const NAMED: [(&str, u128); 5] = [
        ("day", 86_400 * SECOND),
        ("hour", 3_600 * SECOND),
        ("minute", 60 * SECOND),
        ("second", SECOND),
        ("millisecond", MILLISECOND),
    ];
    if millis >= i64::MAX as u64 {
        return "no limit".to_owned();
    }

    let mut nanos = u128::from(millis) * MILLISECOND;
    let mut parts = Vec::new();
    for (name, unit) in NAMED {
        if nanos >= unit {
            parts.push(count(nanos / unit, name));
            nanos %= unit;
        }
    }
    if parts.is_empty() { count(0, "second") } else { parts.join(" ") }
}

/// An estimated duration for people, such as `40 s` or `5 min`.
pub fn show_estimate(seconds: u64) -> String {
    match seconds {
        ..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", (seconds + 30) / 60),
        _ => format!("{:.1} h", seconds as f64 / 3_600.0),
    }
}

/// A size for people, such as `1.5 MB`.
pub fn show_size(bytes: u64) -> String {
    let units = [(1e12, "TB"), (1e9, "GB"), (1e6, "MB"), (1e3, "kB")];
    match units.iter().find(|(unit, _)| bytes as f64 >= *unit) {
        Some((unit, name)) => format!("{:.1} {name}", bytes as f64 / unit),
        None => format!("{bytes} B"),
    }
}

fn power(prefix: u8) -> Option<u32> {
    b"kmgt".iter().zip(1..).find(|(known, _)| **known == prefix).map(|(_, power)| power)
}

/// The leading number, its unit, and the rest.
fn next_part(text: &str) -> (&str, &str, &str) {
    let split = |text, is_part: fn(char) -> bool| {
        let (part, rest) = str::split_at(text, text.find(|c| !is_part(c)).unwrap_or(text.len()));
        (part, rest.trim_start())
    };
    let (number, rest) = split(text, |c| c.is_ascii_digit() || c == '.');
    let (unit, rest) = split(rest, |c| c.is_ascii_alphabetic());
    (number, unit, rest)
}

/// A decimal number times `unit`, rounded down.
fn scaled(number: &str, unit: u128) -> Option<u128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    Some(digits.checked_mul(unit)? / 10u128.checked_pow(fraction.len().try_into().ok()?)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_units() {
        let millis = |text| seconds(text).map(|time| time.as_millis()).ok();
        let typed = ["500ms", "2", " 2S ", "1.5s", ".5s", "5m", "5 min", "1h30m", "1h 30m", "7d"];
        let meant = [500, 2_000, 2_000, 1_500, 500, 300_000, 300_000, 5_400_000, 5_400_000, 604_800_000];
        assert_eq!(typed.map(millis), meant.map(Some));
        for text in ["", "0", "s", "-1s", "1,5s", "1h30", "1 2", "1.2.3s", "5x", "1e3", "99999999999d", "５s"]
        {
            assert_eq!(millis(text), None, "{text}");
        }
    }

    #[test]
    fn a_capital_m_is_neither_minutes_nor_months() {
        for text in ["6M", "6 M", "1.5M", "1y6M", "1H30M"] {
            assert_eq!(duration(text, None), Err(UnitError::Ambiguous), "{text}");
        }
        let seconds = |text| duration(text, None).map(|time| time.as_secs());
        let (typed, day) = (["6m", "6MIN", "6000MS", "6mo", "6 Months", "1y"], 86_400);
        assert_eq!(typed.map(seconds), [360, 360, 6, 180 * day, 180 * day, 365 * day].map(Ok));
    }

    #[test]
    fn a_config_is_said_in_words() {
        for (name, value, words) in [
            ("retention.ms", "30", Some("30 milliseconds")),
            ("retention.ms", "5400000", Some("1 hour 30 minutes")),
            ("retention.ms", "0", Some("0 seconds")),
            ("retention.ms", "-1", Some("no limit")),
            ("max.compaction.lag.ms", "9223372036854775807", Some("no limit")),
            ("offsets.retention.minutes", "10080", Some("7 days")),
            ("retention.bytes", "1500000", Some("1.5 MB")),
            ("share.delivery.count.limit", "5", None),
            ("cleanup.policy", "delete", None),
        ] {
            assert_eq!(config_in_words(name, value).as_deref(), words, "{name}={value}");
        }
    }

    #[test]
    fn sizes_are_decimal_or_binary() {
        let bytes = |text| size(text, 1).ok();
        let typed = ["7", "7B", "500k", "1 mb", "1.5M", "1MiB", "1Gi", "1G"];
        let meant = [7, 7, 500_000, 1_000_000, 1_500_000, 1 << 20, 1 << 30, 1_000_000_000];
        assert_eq!(typed.map(bytes), meant.map(Some));
        assert_eq!(["", "k", "-1", "1.500", "1,500", "1G1", "5X", "99999999999999G"].map(bytes), [None; 8]);
        assert_eq!([rate("2", 1 << 20), rate("2MB/s", 1 << 20)], [Ok(2 << 20), Ok(2_000_000)]);
    }

    #[test]
    fn the_name_of_a_config_tells_its_unit() {
        assert_eq!(config_value("retention.ms", "7d").as_deref(), Ok("604800000"));
        assert_eq!(config_value("retention.bytes", "1G").as_deref(), Ok("1000000000"));
        assert_eq!(config_value("retention.ms", "-1").as_deref(), Ok("-1"));
        assert_eq!(config_value("cleanup.policy", " compact").as_deref(), Ok("compact"));
        assert_eq!(config_value("retention.ms", "1G"), Err(UnitError::Duration));
        assert_eq!(config_value("offsets.retention.minutes", "30d").as_deref(), Ok("43200"));
        assert!(config_value("log.retention.hours", "30min").is_err(), "it would become 0");
    }
}
