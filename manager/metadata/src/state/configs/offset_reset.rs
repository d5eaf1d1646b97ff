//! The values of `share.auto.offset.reset`.

use std::time::Duration;

const NANOS_PER_SECOND: i128 = 1_000_000_000;

/// Where a share group begins in a partition, unless a user has chosen an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoOffsetReset {
    /// After the last record.
    Latest,
    /// At the first record.
    Earliest,
    /// At the first record that is at most this old.
    ByDuration(Duration),
}

impl AutoOffsetReset {
    /// Reads `latest`, `earliest`, or `by_duration:` with a duration of ISO 8601, such as `P1DT2H3M4.5S`.
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "latest" => Some(Self::Latest),
            "earliest" => Some(Self::Earliest),
            _ => duration(&text.strip_prefix("by_duration:")?.to_ascii_uppercase()).map(Self::ByDuration),
        }
    }
}

/// Reads a duration as Java does: the whole and each part may have a sign. `None` if the sum is negative.
fn duration(text: &str) -> Option<Duration> {
    let sign = if text.starts_with('-') { -1 } else { 1 };
    let parts = text.strip_prefix(['+', '-']).unwrap_or(text).strip_prefix('P')?;
    if parts.is_empty() || parts.ends_with('T') {
        return None;
    }
    let (mut date, mut time) = parts.split_once('T').unwrap_or((parts, ""));
    let days = take_whole(&mut date, 'D')?;
    let (hours, minutes) = (take_whole(&mut time, 'H')?, take_whole(&mut time, 'M')?);
    let nanos = if time.is_empty() { 0 } else { seconds_as_nanos(time.strip_suffix('S')?)? };
    let nanos = sign * (((days * 24 + hours) * 60 + minutes) * 60 * NANOS_PER_SECOND + nanos);
    let seconds = i64::try_from(nanos / NANOS_PER_SECOND).ok().filter(|_| date.is_empty() && nanos >= 0)?;
    Some(Duration::new(seconds.unsigned_abs(), (nanos % NANOS_PER_SECOND) as u32))
}

/// Takes a number and its unit from the front. Without that unit, the number is 0.
fn take_whole(text: &mut &str, unit: char) -> Option<i128> {
    let Some((number, rest)) = text.split_once(unit) else { return Some(0) };
    *text = rest;
    number.parse::<i64>().ok().map(i128::from)
}

fn seconds_as_nanos(text: &str) -> Option<i128> {
    let (whole, fraction) = text.split_once(['.', ',']).unwrap_or((text, ""));
    if fraction.len() > 9 || !fraction.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let fraction: i128 = format!("{fraction:0<9}").parse().ok()?;
    let nanos = i128::from(whole.parse::<i64>().ok()?) * NANOS_PER_SECOND;
    Some(if whole.starts_with('-') { nanos - fraction } else { nanos + fraction })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn by_duration(text: &str) -> Option<AutoOffsetReset> {
        AutoOffsetReset::parse(&format!("by_duration:{text}"))
    }

    #[test]
    fn durations_are_read_as_java_reads_them() {
        let valid = [
            ("PT0S", 0),
            ("P1DT2H3M4.5S", 93_784_500),
            ("pt1m", 60_000),
            ("P2D", 172_800_000),
            ("PT1,25S", 1250),
        ];
        let signed = [("PT1H-30M", 1_800_000), ("-PT-0.5S", 500), ("+PT1.S", 1000)];
        for (text, millis) in valid.into_iter().chain(signed) {
            let expected = AutoOffsetReset::ByDuration(Duration::from_millis(millis));
            assert_eq!(by_duration(text), Some(expected), "{text}");
        }
        let malformed =
            ["", "P", "PT", "P1DT", "1H", "P1H", "P1W", "PT1M1H", "PT1.5M", "PT.5S", "PT1S1S", "PTé"];
        let out_of_bounds = ["-PT1S", "PT-0.1S", "PT0.0000000001S", "P9223372036854775807D"];
        for text in malformed.into_iter().chain(out_of_bounds) {
            assert_eq!(by_duration(text), None, "{text}");
        }
        assert_eq!(AutoOffsetReset::parse("none"), None);
    }
}
