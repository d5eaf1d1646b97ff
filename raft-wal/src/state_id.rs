//! How batches and the journal refer to a state file. [`crate::state`] reads and writes its bytes.

use raft_core::{GroupId, LogId, Membership};
use serde::{Deserialize, Serialize};

/// The entry that a state includes last, and the membership in force at that entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[doc(alias = "SnapshotId")]
pub struct StateId {
    /// The last entry that the state includes.
    pub last: LogId,
    /// The membership at that entry.
    pub membership: Membership,
}

/// A state file that is complete and durable, but does not count yet.
#[derive(Debug)]
#[must_use = "the state counts only after `Batch::keep_state` or `Batch::restart`"]
pub struct StateFile {
    pub(crate) group: GroupId,
    pub(crate) life: u32,
    pub(crate) id: StateId,
}

impl StateFile {
    /// The entry and the membership that the state belongs to.
    pub fn id(&self) -> &StateId {
        &self.id
    }
}
