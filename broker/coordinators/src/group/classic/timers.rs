//! Which group the coordinator must look at next, and when.

use std::collections::BTreeSet;

use broker_core::service::group::GroupName;
use raft_core::Time;

use super::group::Group;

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

    /// Sets the timer of a group to its next deadline.
    pub(super) fn update(&mut self, group: &mut Group) {
        self.remove(group);
        group.wake_at = group.next_deadline();
        if let Some(at) = group.wake_at {
            self.0.insert((at, group.name.clone()));
        }
    }

    pub(super) fn remove(&mut self, group: &mut Group) {
        if let Some(at) = group.wake_at.take() {
            self.0.remove(&(at, group.name.clone()));
        }
    }
}
