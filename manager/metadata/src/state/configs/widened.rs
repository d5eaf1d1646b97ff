//! The values of cluster and group configs that nodes refuse below feature level 12.

use std::ops::RangeInclusive;

use super::ConfigDef;
use super::cluster::{defaults, switches};
use super::group_table::{GROUP_CONFIGS, SHARE_DELIVERY_COUNT_LIMIT, SHARE_DELIVERY_PAUSED};
use super::table::MAX_MESSAGE_BYTES;

/// Whether only nodes with feature level 12 accept this value of a cluster or group config.
pub fn needs_wider_configs(name: &str, value: &str) -> bool {
    if name == SHARE_DELIVERY_PAUSED.name || switches::CONFIGS.iter().any(|config| config.name == name) {
        return true;
    }

    let Ok(number) = value.trim().parse() else { return false };
    range_at_level_11(name).is_some_and(|range| !range.contains(&number))
}

fn range_at_level_11(name: &str) -> Option<RangeInclusive<i32>> {
    if MAX_MESSAGE_BYTES.broker_synonym == Some(name) {
        return Some(0..=defaults::MAX_BATCH_BYTES);
    }

    if let Some((config, lower, _)) =
        defaults::BOUNDED.iter().find(|(_, lower, upper)| [*lower, *upper].contains(&name))
    {
        let (min, max) = bounds_at_level_11(config)?;
        return Some(if name == *lower { 1..=max } else { min..=i32::MAX });
    }

    let config =
        GROUP_CONFIGS.iter().find(|config| config.name == name || config.broker_synonym == Some(name))?;
    bounds_at_level_11(config).map(|(min, max)| min..=max)
}

fn bounds_at_level_11(config: &ConfigDef) -> Option<(i32, i32)> {
    let (min, max) = defaults::default_bounds(config)?;
    Some((if config.name == SHARE_DELIVERY_COUNT_LIMIT.name { 2 } else { min }, max))
}
