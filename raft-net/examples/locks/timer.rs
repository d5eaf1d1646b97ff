//! The leader's timer, which ends the leases that were not renewed. It has no I/O, so the test kit runs it too.
//!
//! The timer measures only how long *this* leader has seen a lease unchanged. No two clocks are ever compared, and each
//! new leader gives every lease its whole time again.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::machine::Command;
use crate::table::Table;

pub(crate) const INTERVAL: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(crate) struct Timer {
    checked_at: Duration,
    /// The age of each lease's last renewal.
    ages: BTreeMap<u64, Duration>,
}

impl Timer {
    /// Call this after each [`INTERVAL`], with the time since the leadership began. Returns nothing while no lease is
    /// overdue.
    pub(crate) fn check(&mut self, now: Duration, table: &Table) -> Option<Command> {
        // If the clock has jumped or the process was paused, the clients had no chance to renew.
        let elapsed = now.saturating_sub(self.checked_at).min(2 * INTERVAL);
        self.checked_at = now;

        let before = std::mem::take(&mut self.ages);
        let mut overdue = Vec::new();
        for (name, lease) in &table.leases {
            let age = before.get(&lease.renewal).map_or(Duration::ZERO, |age| *age + elapsed);
            self.ages.insert(lease.renewal, age);

            if age > Duration::from_millis(lease.ttl_millis) {
                overdue.push((name.clone(), lease.renewal));
            }
        }

        (!overdue.is_empty()).then_some(Command::Expire(overdue))
    }
}
