//! What a replica reports about its own log when a peer asks.

use raft_core::{LogIndex, NodeId, RoleKind, Term};
use serde::{Deserialize, Serialize};

/// How far a member of a group is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Its role.
    pub role: RoleKind,
    /// Its term.
    pub term: Term,
    /// The last entry of its log, inclusive, durable or not.
    pub last: LogIndex,
    /// The last entry that it knows to be committed, inclusive.
    pub commit: LogIndex,
    /// Whether it has a vote and a sound log, and the members are not changing.
    pub votes: bool,
    /// Whether its disk has room for records. If not, it should not lead.
    pub has_room: bool,
    /// The nodes of all members, as its latest membership lists them. Empty while that changes, or is not committed. Also
    /// empty if its log may lack old entries that readers need.
    pub members: Vec<NodeId>,
}

impl Progress {
    /// Whether this replica vouches that it votes, and that its log reaches back as far as readers need. Check that before
    /// you give up another copy.
    pub fn is_complete(&self) -> bool {
        self.votes && !self.members.is_empty()
    }
}
