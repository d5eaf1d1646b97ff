//! The groups of a history with links.

use super::Plan;
use crate::full::app::App;

impl Plan {
    /// The same faults, for one linked partition.
    pub(crate) fn with_links(mut self) -> Self {
        self.groups.truncate(1);
        self.groups[0].app = App::Linked;
        self
    }
}
