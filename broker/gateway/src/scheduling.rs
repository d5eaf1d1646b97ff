//! Turns `timestamp_ms` and `delay_ms` into a message's timestamp, and refuses values that would not do what they say.

use broker_core::record::now_ms;
use broker_core::record::timestamp::unit_mistake;
use broker_core::service::Backend;
use manager_metadata::{Setting, TimestampType};

use crate::error::HttpError;

/// The time that a producer gives to a message, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Time {
    /// Since 1970.
    At(i64),
    /// From the moment at which the broker checks the message.
    FromNow(i64),
}

impl Time {
    /// `None` if the message has no time of its own.
    pub(crate) fn of(timestamp_ms: Option<i64>, delay_ms: Option<i64>) -> Result<Option<Self>, HttpError> {
        match (timestamp_ms, delay_ms) {
            (Some(_), Some(_)) => Err(HttpError::invalid("use delay_ms or timestamp_ms, not both")),
            (Some(..0), _) | (_, Some(..0)) => {
                Err(HttpError::invalid("delay_ms and timestamp_ms must not be negative"))
            }
            (Some(timestamp_ms), None) => Ok(Some(Self::At(timestamp_ms))),
            (None, delay_ms) => Ok(delay_ms.filter(|millis| *millis > 0).map(Self::FromNow)),
        }
    }
}

/// What a topic does with the timestamps of its producers.
pub(crate) struct Scheduling<'a> {
    topic: &'a str,
    replaces_timestamps: bool,
    delays_delivery: bool,
}

impl<'a> Scheduling<'a> {
    pub(crate) fn of(backend: &dyn Backend, topic: &'a str) -> Self {
        let configs = backend.topic_configs(topic).map(|configs| configs.set).unwrap_or_default();
        let replaces_timestamps =
            configs.iter().any(|it| *it == Setting::TimestampType(TimestampType::LogAppendTime));

        Self { topic, replaces_timestamps, delays_delivery: configs.delivery_delay().is_some() }
    }

    /// The timestamp of a message with this time.
    pub(crate) fn timestamp(&self, time: Time) -> Result<i64, HttpError> {
        let refused = |why: &str| Err(HttpError::invalid(format!("topic '{}' {why}", self.topic)));
        if self.replaces_timestamps {
            return refused(
                "would replace the timestamp: set its config message.timestamp.type to CreateTime",
            );
        }

        match time {
            // On other topics a timestamp is only data, and imported records may have any.
            Time::At(timestamp_ms) => match unit_mistake(timestamp_ms).filter(|_| self.delays_delivery) {
                Some(mistake) => refused(&format!("delivers each job at its timestamp, and {mistake}")),
                None => Ok(timestamp_ms),
            },
            // The clock has dropped the fraction of the present millisecond.
            Time::FromNow(millis) if self.delays_delivery => Ok(millis.saturating_add(now_ms() + 1)),
            Time::FromNow(_) => refused(
                "would deliver a delayed message at once: set its config share.delivery.delay.ms to 0",
            ),
        }
    }
}
