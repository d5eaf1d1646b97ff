//! A queue's rate, and its limit on running jobs.

use std::fmt;
use std::str::FromStr;

use broker_client::admin::ConfigEntry;
use manager_metadata::SettingError;
use manager_metadata::configs::group_table::{SHARE_DELIVERY_RATE, SHARE_MAX_RUNNING};
use manager_metadata::configs::{DeliveryLimits, NO_LIMIT};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::create::NewQueue;
use crate::error::QueueError;
use crate::queues::Queues;
use crate::values::value;

const UNLIMITED: &str = "unlimited";
/// The group configs, each with its field in [`NewQueue`].
pub(super) const RATE: (&str, &str) = (SHARE_DELIVERY_RATE.name, "rate");
pub(super) const MAX_RUNNING: (&str, &str) = (SHARE_MAX_RUNNING.name, "max_running");

/// How many jobs of a queue run at most at the same time. In commands and in JSON, it is a number or `unlimited`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MaxRunning(pub Option<u32>);

/// The limits of a group with these configs.
pub(super) fn limits_in(group: &[ConfigEntry]) -> DeliveryLimits {
    DeliveryLimits {
        rate: value(group, RATE.0).parse().unwrap_or_default(),
        max_running: value(group, MAX_RUNNING.0).parse().ok(),
    }
}

impl NewQueue {
    pub(super) fn chooses_limits(&self) -> bool {
        self.rate.is_some() || self.max_running.is_some()
    }

    /// The limits of a group that had the `present` limits before this request.
    pub(super) fn limits_after(&self, present: DeliveryLimits) -> DeliveryLimits {
        DeliveryLimits {
            rate: self.rate.unwrap_or(present.rate),
            max_running: self.max_running.map_or(present.max_running, |chosen| chosen.0),
        }
    }
}

impl Queues {
    /// The group configs to set for the chosen limits. Leaving a queue unlimited needs no feature level.
    ///
    /// # Errors
    /// [`QueueError::InvalidSetting`] if a limit cannot be divided among the queue's partitions. The managers would
    /// refuse that too, but only once the topics exist.
    pub(super) async fn plan_limits(
        &self,
        wanted: &NewQueue,
        group: &[ConfigEntry],
    ) -> Result<Vec<(&'static str, String)>, QueueError> {
        let present = limits_in(group);
        let limits = wanted.limits_after(present);

        if limits != DeliveryLimits::default() {
            let topic =
                self.client.metadata(Some(&[wanted.name.as_str()])).await?.topics.pop().unwrap_or_default();
            let partitions = topic.partitions.len().max(wanted.partitions.unwrap_or(1).into());

            if let Err(SettingError::InvalidValue { name, expected, .. }) =
                limits.check_partitions(partitions)
            {
                let field = if name == RATE.0 { RATE.1 } else { MAX_RUNNING.1 };
                return Err(QueueError::InvalidSetting { field, why: format!("use {expected}") });
            }
        }

        let mut configs = Vec::new();
        if limits.rate != present.rate {
            configs.push((RATE.0, limits.rate.to_string()));
        }
        if limits.max_running != present.max_running {
            configs.push((MAX_RUNNING.0, limits.max_running.map_or(NO_LIMIT.into(), i64::from).to_string()));
        }
        Ok(configs)
    }
}

impl fmt::Display for MaxRunning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(jobs) => jobs.fmt(f),
            None => f.write_str(UNLIMITED),
        }
    }
}

impl FromStr for MaxRunning {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.eq_ignore_ascii_case(UNLIMITED) {
            return Ok(Self(None));
        }

        let (least, most) = SHARE_MAX_RUNNING.syntax.range().unwrap_or_default();
        let jobs = text.parse::<i32>().ok().filter(|jobs| (least..=most).contains(jobs));
        jobs.map(|jobs| Self(Some(jobs.unsigned_abs())))
            .ok_or_else(|| format!("use {least} to {most}, or {UNLIMITED}"))
    }
}

impl Serialize for MaxRunning {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Some(jobs) => serializer.serialize_u32(jobs),
            None => serializer.serialize_str(UNLIMITED),
        }
    }
}

impl<'de> Deserialize<'de> for MaxRunning {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Written {
            Number(u64),
            Word(String),
        }

        let text = match Written::deserialize(deserializer) {
            Ok(Written::Number(jobs)) => jobs.to_string(),
            Ok(Written::Word(word)) => word,
            Err(_) => String::new(),
        };
        text.parse().map_err(|why| D::Error::custom(format!("invalid max_running: {why}")))
    }
}
