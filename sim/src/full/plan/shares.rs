//! The groups of a history with share groups.

use super::Plan;
use crate::full::app::App;

impl Plan {
    /// The same faults, for one partition. A history with transactions keeps its groups.
    pub(crate) fn with_shares(mut self) -> Self {
        if !self.has_transactions() {
            self.groups.truncate(1);
            self.groups[0].app = App::Partition;
        }
        self
    }
}
