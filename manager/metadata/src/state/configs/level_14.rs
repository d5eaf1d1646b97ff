//! The configs that feature level 14 has added or changed.

use super::ConfigDef;
use super::cluster::defaults::synonyms;
use super::group_table::{SHARE_MAX_BACKOFF_RECORDS, SHARE_MAX_DELAYED_RECORDS, SHARE_ON_FAILURE};
use super::table::JOB_ID_MAX_UNFINISHED;
use crate::state::FeatureLevel;

/// The default and the maximum of `share.partition.max.delayed.records` below feature level 14. Older brokers walk
/// all delayed records, so they cannot lead a partition with more.
pub(in crate::state) const OLD_DEFAULT_DELAYED: u32 = 10_000;
pub(in crate::state) const OLD_MAX_DELAYED: u32 = 50_000;

/// Whether only nodes with feature level 14 accept this value of a config.
pub(in crate::state) fn needs_held_jobs(name: &str, value: &str) -> bool {
    name == SHARE_ON_FAILURE.name
        || name == SHARE_MAX_BACKOFF_RECORDS.name
        || name == JOB_ID_MAX_UNFINISHED.name
        || is_delay_limit(name) && exceeds_old_limit(value)
}

/// Whether this value of `share.partition.max.delayed.records` is a number that older nodes refuse.
pub(in crate::state) fn exceeds_old_limit(value: &str) -> bool {
    value.trim().parse::<u32>().is_ok_and(|limit| limit > OLD_MAX_DELAYED)
}

/// Whether this is the name of the limit on delayed records, or of its default in the cluster.
fn is_delay_limit(name: &str) -> bool {
    let config = &SHARE_MAX_DELAYED_RECORDS;
    name == config.name || synonyms(config).any(|(synonym, _)| synonym == name)
}

impl ConfigDef {
    /// The value that applies in a cluster with this feature level, unless a value is set.
    pub fn default_at(&self, level: FeatureLevel) -> String {
        if level < FeatureLevel::HELD_JOBS && is_delay_limit(self.name) {
            return OLD_DEFAULT_DELAYED.to_string();
        }
        self.default_value()
    }
}
