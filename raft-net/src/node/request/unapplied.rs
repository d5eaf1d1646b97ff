//! The commands in the log that are not applied yet, by request id.
//!
//! A node that forwarded a command sends it again when the answer takes long. The leader finds it here, or in
//! [`dedup`](crate::machine::dedup) if it is applied, and does not append it twice.
//!
//! Commands that were in the log when the group was opened are missing here. A second copy of one of those is appended,
//! but not applied.
//!
//! A *boot* is one life of a node, from its start to its end. A leader never appends a command from one boot after a
//! command from a later boot, because the group then forgets the earlier boot. Frames come only from a node's newest
//! connection, but a leader that was cut off may still hold the connection of a boot that has ended. So it accepts a
//! command only if the same boot wrote the node's last command in the log, or if the node has answered in this term. In
//! that case any later boot began in this term too, and had to connect to this leader to write anything.

use std::collections::BTreeMap;

use raft_core::{LogIndex, NodeId};

use crate::request::{Origin, RequestId};

#[derive(Debug, Default)]
pub(crate) struct Unapplied {
    /// The index of the first entry that holds each command.
    indexes: BTreeMap<(Origin, u64), LogIndex>,
    /// The boot that wrote each node's last command in the log, as far as that is known.
    boots: BTreeMap<NodeId, u64>,
}

impl Unapplied {
    pub(crate) fn contains(&self, request: RequestId) -> bool {
        self.indexes.contains_key(&(request.origin, request.sequence))
    }

    /// Whether this boot is known to have written its node's last command in the log.
    pub(crate) fn is_last_boot(&self, origin: Origin) -> bool {
        self.boots.get(&origin.node) == Some(&origin.boot)
    }

    pub(crate) fn appended(&mut self, index: LogIndex, request: RequestId) {
        self.boots.insert(request.origin.node, request.origin.boot);
        self.indexes.entry((request.origin, request.sequence)).or_insert(index);
    }

    pub(crate) fn applied(&mut self, request: RequestId) {
        self.indexes.remove(&(request.origin, request.sequence));
    }

    /// The log was cut after `after`.
    pub(crate) fn truncated(&mut self, after: LogIndex) {
        self.indexes.retain(|_, index| *index <= after);
        self.boots.clear();
    }
}
