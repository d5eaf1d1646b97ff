//! Which group the coordinator must look at next, and when.

use std::collections::BTreeSet;

use broker_core::service::group::GroupName;
use raft_core::Time;

/// The groups by their next deadline.
///
/// A heartbeat only moves a deadline back, so it leaves the timer as it is. Then the coordinator looks at the group too
/// early, finds nothing to do, and sets the timer anew.
#[derive(Debug, Default)]
pub(super) struct Timers(BTreeSet<(Time, GroupName)>);

impl Timers {
    pub(super) fn next(&self) -> Option<Time> {
        self.0.first().map(|(at, _)| *at)
    }

    /// Takes a group that is due.
    pub(super) fn pop(&mut self, now: Time) -> Option<GroupName> {
        self.next().filter(|at| *at <= now)?;
        self.0.pop_first().map(|(_, name)| name)
    }

    /// Moves the timer of a group from `wake_at` to `due`, and notes that in `wake_at`.
    pub(super) fn set(&mut self, name: &GroupName, wake_at: &mut Option<Time>, due: Option<Time>) {
        if let Some(at) = core::mem::replace(wake_at, due) {
            self.0.remove(&(at, name.clone()));
        }
        if let Some(at) = due {
            self.0.insert((at, name.clone()));
        }
    }
}
