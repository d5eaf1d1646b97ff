//! The limits that a user chooses for all workers of a share group together.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::group_table::{SHARE_DELIVERY_RATE, SHARE_MAX_RUNNING};
use crate::state::SettingError;

const UNLIMITED: &str = "unlimited";
const JOBS_MAX: u32 = 1_000_000;
/// The units of a rate, with their seconds.
const UNITS: [(&str, u16); 3] = [("s", 1), ("m", 60), ("h", 3_600)];

/// How many jobs a group delivers at most in a unit of time. It is written as `10/s`, `1/m`, `500/h` or `unlimited`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct DeliveryRate {
    /// The number of jobs, and the position of the unit in [`UNITS`].
    limit: Option<(u32, u8)>,
}

/// The limits apply to each topic of the group, whose partitions get equal shares.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct DeliveryLimits {
    /// `share.delivery.rate.limit`
    pub rate: DeliveryRate,
    /// `share.max.running.records`, if it is a limit.
    pub max_running: Option<u32>,
}

impl DeliveryRate {
    /// The valid values, in words.
    pub(super) const EXPECTED: &str =
        "1 to 1000000 jobs per second, minute or hour, as in 10/s, 1/m or 500/h, or unlimited";

    /// The time between two deliveries of one of so many partitions. `None` without a limit.
    pub fn interval(self, partitions: u32) -> Option<Duration> {
        let (jobs, unit) = self.limit?;
        let (_, seconds) = UNITS[usize::from(unit)];
        Some(Duration::from_secs(seconds.into()) * partitions / jobs)
    }
}

impl DeliveryLimits {
    /// Checks that each of so many partitions gets a share of at least one job. With a smaller share of the running
    /// jobs, a partition would deliver nothing. With a smaller share of the rate, the partitions together could
    /// exceed that rate several times over.
    ///
    /// # Errors
    /// [`SettingError::InvalidValue`]
    pub fn check_partitions(self, partitions: usize) -> Result<(), SettingError> {
        let (config, value) = match (self.rate.limit, self.max_running) {
            (Some((jobs, _)), _) if (jobs as usize) < partitions => {
                (SHARE_DELIVERY_RATE, self.rate.to_string())
            }
            (_, Some(jobs)) if (jobs as usize) < partitions => (SHARE_MAX_RUNNING, jobs.to_string()),
            _ => return Ok(()),
        };

        let expected =
            format!("at least {partitions} jobs, because the limit is divided among {partitions} partitions");
        Err(config.invalid(&value, expected))
    }
}

impl fmt::Display for DeliveryRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.limit {
            Some((jobs, unit)) => write!(f, "{jobs}/{}", UNITS[usize::from(unit)].0),
            None => f.write_str(UNLIMITED),
        }
    }
}

impl FromStr for DeliveryRate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.eq_ignore_ascii_case(UNLIMITED) {
            return Ok(Self::default());
        }

        let limit = text.split_once('/').and_then(|(jobs, unit)| {
            let jobs = jobs.parse().ok().filter(|jobs| (1..=JOBS_MAX).contains(jobs))?;
            Some((jobs, UNITS.iter().position(|(name, _)| *name == unit)? as u8))
        });
        if limit.is_some() { Ok(Self { limit }) } else { Err(format!("use {}", Self::EXPECTED)) }
    }
}

impl TryFrom<String> for DeliveryRate {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse().map_err(|why| format!("invalid rate: {why}"))
    }
}

impl From<DeliveryRate> for String {
    fn from(rate: DeliveryRate) -> Self {
        rate.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_a_whole_number_of_jobs_in_one_unit() {
        for (text, millis) in
            [("10/s", Some(200)), ("1/m", Some(120_000)), ("500/h", Some(14_400)), (UNLIMITED, None)]
        {
            let rate: DeliveryRate = text.parse().unwrap();
            assert_eq!(rate.to_string(), text);
            assert_eq!(rate.interval(2), millis.map(Duration::from_millis));
        }

        for text in ["", "10", "0/s", "-1/s", "0.5/s", "1000001/s", "10/", "/s", "10/d", "10/2s", "1/s/s"] {
            assert!(text.parse::<DeliveryRate>().is_err(), "{text}");
        }
    }
}
