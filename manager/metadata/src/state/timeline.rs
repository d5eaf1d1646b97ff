//! The timeline of the cluster: the part of the bucket that its brokers write.
//!
//! A cluster that was rolled back or cloned shares its id and its counters with another history. It begins a new timeline, so
//! that the two histories never write to the same folder.

use raft_core::{LogIndex, Term};
use serde::{Deserialize, Serialize};

use super::metadata::Metadata;

/// The current timeline. The first timeline has the id 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timeline {
    /// A random number.
    pub id: u64,
    /// The id of the timeline from which this timeline has branched.
    pub parent: u64,
    /// The term of the last recovery of the managers before the timeline began.
    recovery: Term,
}

impl Metadata {
    /// The current timeline.
    pub fn timeline(&self) -> Timeline {
        self.timeline
    }

    /// Whether the managers were recovered after the current timeline began. The metadata may have gone back in time then.
    pub fn needs_timeline(&self) -> bool {
        self.timeline.recovery != self.recovery.term
    }

    /// Changes nothing unless `parent` is the current timeline, so several brokers that notice one rollback begin one timeline.
    pub(super) fn begin_timeline(&mut self, at: LogIndex, parent: u64, id: u64) {
        if parent == self.timeline.id && id != 0 && id != parent {
            self.timeline = Timeline { id, parent, recovery: self.recovery.term };
            self.changed_at = at;
        }
    }
}
