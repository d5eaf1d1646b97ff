//! The commands in the log that are not applied yet, by request id.
//!
//! A node that forwarded a command sends it again when the answer takes long. The leader finds it here, or in
//! [`dedup`](crate::machine::dedup) if it is applied, and does not append it twice.
//!
//! Commands that were in the log when the group was opened are missing here. A second copy of one of those is appended,
//! but not applied.

use std::collections::BTreeMap;

use raft_core::LogIndex;

use crate::request::{Origin, RequestId};

#[derive(Debug, Default)]
pub(crate) struct Unapplied {
    /// The first entry that holds each command.
    places: BTreeMap<(Origin, u64), LogIndex>,
}

impl Unapplied {
    pub(crate) fn contains(&self, request: RequestId) -> bool {
        self.places.contains_key(&(request.origin, request.sequence))
    }

    pub(crate) fn appended(&mut self, index: LogIndex, request: RequestId) {
        self.places.entry((request.origin, request.sequence)).or_insert(index);
    }

    pub(crate) fn applied(&mut self, request: RequestId) {
        self.places.remove(&(request.origin, request.sequence));
    }

    /// The log was cut after `after`.
    pub(crate) fn truncated(&mut self, after: LogIndex) {
        self.places.retain(|_, index| *index <= after);
    }
}
