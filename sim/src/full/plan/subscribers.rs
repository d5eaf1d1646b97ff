//! The groups of a history with the consumer protocol.

use super::{GroupPlan, OFFSETS, Plan};
use crate::full::app::App;

impl Plan {
    /// The same faults, for the root group and the log of one group coordinator.
    pub(crate) fn with_subscribers(mut self) -> Self {
        self.groups.truncate(1);
        let members = self.groups[0].members.clone();
        self.groups.push(GroupPlan { group: OFFSETS, app: App::Subscribers, members });
        self
    }

    pub(crate) fn has_subscribers(&self) -> bool {
        self.groups.iter().any(|plan| plan.app == App::Subscribers)
    }
}
