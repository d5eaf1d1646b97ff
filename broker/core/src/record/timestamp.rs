//! Explains why a record's timestamp is refused, and recognises timestamps that are not in milliseconds.

const DAY_MS: u64 = 86_400_000;
/// The largest unit comes first.
const UNITS: [(u64, &str); 5] =
    [(DAY_MS, "day"), (3_600_000, "hour"), (60_000, "minute"), (1_000, "second"), (1, "millisecond")];
/// Begins the suggested command. The partition that refuses a batch does not know the name of its topic.
const ALTER_ANY_TOPIC: &str = "flotilla topic alter TOPIC ";

/// Describes the mistake if `timestamp` cannot be meant as milliseconds since 1970, because that would be a time before
/// 1974 or after the year 5000. Zero is no mistake: programs use it for "no particular time".
pub fn unit_mistake(timestamp: i64) -> Option<String> {
    let (looks_like, remedy) = match timestamp {
        1..100_000_000 => ("a duration", "add it to the current time"),
        100_000_000..100_000_000_000 => ("seconds", "multiply it by 1000"),
        100_000_000_000_000..100_000_000_000_000_000 => ("microseconds", "divide it by 1000"),
        100_000_000_000_000_000.. => ("nanoseconds", "divide it by 1000000"),
        _ => return None,
    };

    Some(format!(
        "the timestamp {timestamp} looks like {looks_like}, but timestamps are milliseconds since 1970: {remedy}"
    ))
}

/// Puts the topic's name into the command that a broker's error message suggests.
pub fn with_topic_name(message: &str, topic: &str) -> String {
    message.replace(ALTER_ANY_TOPIC, &format!("flotilla topic alter {topic} "))
}

/// The error message for a timestamp that is more than `limit_ms` away from the broker's clock.
pub(super) fn refusal(timestamp: i64, now: i64, limit_ms: u64) -> String {
    let distance_ms = timestamp.abs_diff(now);
    let (direction, config) = if timestamp > now {
        ("ahead", "message.timestamp.after.max.ms")
    } else {
        ("in the past", "message.timestamp.before.max.ms")
    };
    let limit = format!("the topic accepts timestamps at most {} {direction}", exactly(limit_ms));

    match unit_mistake(timestamp) {
        Some(mistake) => format!("{limit} ({config}), and {mistake}"),
        None => format!(
            "the timestamp {timestamp} is about {} {direction}, but {limit}. To raise the limit, run: \
             {ALTER_ANY_TOPIC}--config {config}={}d",
            roughly(distance_ms),
            distance_ms.div_ceil(DAY_MS) + 1
        ),
    }
}

/// Such as `90 minutes`.
fn exactly(millis: u64) -> String {
    in_first_unit(millis, |unit| millis >= unit && millis.is_multiple_of(unit))
}

/// Such as `24 hours`, for a few milliseconds less than a day.
fn roughly(millis: u64) -> String {
    in_first_unit(millis, |unit| millis >= 2 * unit)
}

fn in_first_unit(millis: u64, suits: impl Fn(u64) -> bool) -> String {
    let (unit, name) = UNITS.into_iter().find(|(unit, _)| suits(*unit)).unwrap_or((1, "millisecond"));
    let count = millis.saturating_add(unit / 2) / unit;

    format!("{count} {name}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_798_625_335_740;
    const HOUR_MS: u64 = 3_600_000;

    #[test]
    fn a_job_for_tomorrow_is_refused_with_the_limit_and_the_command_that_raises_it() {
        assert_eq!(
            with_topic_name(&refusal(NOW + 86_399_990, NOW, HOUR_MS), "mail"),
            "the timestamp 1798711735730 is about 24 hours ahead, but the topic accepts timestamps at most 1 hour \
             ahead. To raise the limit, run: flotilla topic alter mail --config message.timestamp.after.max.ms=2d"
        );

        let old = refusal(NOW - 3 * DAY_MS as i64, NOW, 90 * 60_000);
        assert!(
            old.contains("3 days in the past") && old.contains("at most 90 minutes in the past"),
            "{old}"
        );
        assert!(old.ends_with("message.timestamp.before.max.ms=4d"), "{old}");
        assert!(refusal(i64::MIN, NOW, 0).contains("at most 0 milliseconds"));
    }

    #[test]
    fn another_unit_is_recognised_and_no_higher_limit_is_suggested() {
        let mistakes = [
            (600_000, "a duration"),
            (NOW / 1000, "like seconds"),
            (NOW * 1000, "microseconds"),
            (NOW * 1_000_000, "nanoseconds"),
        ];
        for (timestamp, unit) in mistakes {
            let message = refusal(timestamp, NOW, HOUR_MS);
            assert!(message.contains(unit) && !message.contains("topic alter"), "{message}");
        }

        for timestamp in [-1, 0, NOW / 2, NOW, 10 * NOW] {
            assert_eq!(unit_mistake(timestamp), None);
        }
    }
}
