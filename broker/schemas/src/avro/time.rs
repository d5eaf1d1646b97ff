//! Avro's logical types for dates and times, as in RFC 3339.

use apache_avro::Schema as Type;
use prost_reflect::prost_types::Timestamp;

const SECOND: i128 = 1_000_000_000;
const DAY: i128 = 86_400 * SECOND;
/// The years 1 to 9999, in nanoseconds since 1970.
const YEARS: std::ops::Range<i128> = -719_162 * DAY..2_932_897 * DAY;

/// How a number stands for a date or a time.
#[derive(Clone, Copy)]
pub(super) struct Clock {
    form: Form,
    /// In nanoseconds.
    unit: i128,
}

#[derive(Clone, Copy)]
enum Form {
    Date,
    TimeOfDay,
    Utc,
    Local,
}

impl Clock {
    pub(super) fn of(typ: &Type) -> Option<Self> {
        let (form, unit) = match typ {
            Type::Date => (Form::Date, DAY),
            Type::TimeMillis => (Form::TimeOfDay, 1_000_000),
            Type::TimeMicros => (Form::TimeOfDay, 1_000),
            Type::TimestampMillis => (Form::Utc, 1_000_000),
            Type::TimestampMicros => (Form::Utc, 1_000),
            Type::TimestampNanos => (Form::Utc, 1),
            Type::LocalTimestampMillis => (Form::Local, 1_000_000),
            Type::LocalTimestampMicros => (Form::Local, 1_000),
            Type::LocalTimestampNanos => (Form::Local, 1),
            _ => return None,
        };
        Some(Self { form, unit })
    }

    /// `None` for a number that has no such form.
    pub(super) fn show(self, number: i64) -> Option<String> {
        let nanos = i128::from(number) * self.unit;
        let range = if let Form::TimeOfDay = self.form { 0..DAY } else { YEARS };
        let time =
            Timestamp { seconds: nanos.div_euclid(SECOND) as i64, nanos: nanos.rem_euclid(SECOND) as i32 };
        let text = range.contains(&nanos).then(|| time.to_string())?;
        let part = match self.form {
            Form::Utc => return Some(text),
            Form::Local => text.strip_suffix('Z')?,
            Form::Date => text.split_once('T')?.0,
            Form::TimeOfDay => text.strip_suffix('Z')?.split_once('T')?.1,
        };
        Some(part.to_owned())
    }

    /// `None` also for a time that is more precise than the unit.
    pub(super) fn parse(self, text: &str) -> Option<i64> {
        let whole = match self.form {
            Form::TimeOfDay => format!("1970-01-01T{text}Z"),
            Form::Local => format!("{text}Z"),
            Form::Date | Form::Utc => text.to_owned(),
        };
        let Timestamp { seconds, nanos } = whole.parse().ok()?;
        let nanos = i128::from(seconds) * SECOND + i128::from(nanos);
        (nanos % self.unit == 0).then(|| (nanos / self.unit).try_into().ok())?
    }

    /// A text of this form, with all the digits that it may have.
    pub(super) fn example(self) -> String {
        let nanos =
            if let Form::TimeOfDay = self.form { 0 } else { 20_513 * DAY } + 52_200 * SECOND + 123_456_789;
        self.show((nanos / self.unit) as i64).unwrap_or_default()
    }
}
