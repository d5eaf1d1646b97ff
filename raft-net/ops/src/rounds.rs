//! The pace of the tasks that look after the cluster.

use std::time::Duration;

use tokio::time::{Interval, MissedTickBehavior};

/// Ticks at once, and then every `period`. After a slow round, the missed ticks do not come in a burst.
///
/// # Panics
/// If `period` is zero.
pub fn every(period: Duration) -> Interval {
    let mut ticks = tokio::time::interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}
