//! The commands in the log that are not applied yet, by request id.
//!
//! A node that forwarded a command sends it again when the answer takes long. The leader finds it here, or in
//! [`dedup`](crate::machine::dedup) if it is applied, and does not append it twice.
//!
//! Commands that were in the log when the group was opened are missing here. A second copy of one of those is appended,
//! but not applied.
//!
//! A leader appends no command of a node's run behind one of a later run, because the group then forgets the earlier run. Frames
//! come only from a node's newest connection, but a leader that was cut off may still hold that of a run that has ended. So it
//! takes a command only if the same run wrote the node's last command in the log, or if the node has answered in this term.
//! In that case any later run began in this term too, and had to connect to this leader to write anything.

use std::collections::BTreeMap;

use raft_core::{LogIndex, NodeId};

use crate::request::{Origin, RequestId};

#[derive(Debug, Default)]
pub(crate) struct Unapplied {
    /// The first entry that holds each command.
    places: BTreeMap<(Origin, u64), LogIndex>,
    /// The run that wrote each node's last command in the log, as far as that is known.
    runs: BTreeMap<NodeId, u64>,
}

impl Unapplied {
    pub(crate) fn contains(&self, request: RequestId) -> bool {
        self.places.contains_key(&(request.origin, request.sequence))
    }

    /// Whether this run is known to have written its node's last command in the log.
    pub(crate) fn is_last_run(&self, origin: Origin) -> bool {
        self.runs.get(&origin.node) == Some(&origin.boot)
    }

    pub(crate) fn appended(&mut self, index: LogIndex, request: RequestId) {
        self.runs.insert(request.origin.node, request.origin.boot);
        self.places.entry((request.origin, request.sequence)).or_insert(index);
    }

    pub(crate) fn applied(&mut self, request: RequestId) {
        self.places.remove(&(request.origin, request.sequence));
    }

    /// The log was cut after `after`.
    pub(crate) fn truncated(&mut self, after: LogIndex) {
        self.places.retain(|_, index| *index <= after);
        self.runs.clear();
    }
}
