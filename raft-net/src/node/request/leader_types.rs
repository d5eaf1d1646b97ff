//! What a node remembers of the [comparisons](super::remote_types) between its remote callers and their leaders.

use std::any::TypeId;
use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::{GroupId, NodeId, Term, Time};

use crate::outcome::Refusal;
use crate::schema::{Relabel, Types};

/// The machine type with which a program submits remote commands, or sends queries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller {
    pub(super) id: CallerId,
    pub(super) types: fn() -> Types,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CallerId {
    machine: TypeId,
    is_querying: bool,
}

impl Caller {
    pub(crate) fn of<M: 'static>(types: fn() -> Types) -> Self {
        Self { id: CallerId { machine: TypeId::of::<M>(), is_querying: false }, types }
    }

    /// The same caller, whose commands are [queries](super::remote_queries).
    pub(crate) fn querying(self) -> Self {
        Self { id: CallerId { is_querying: true, ..self.id }, ..self }
    }

    pub(crate) fn is_querying(self) -> bool {
        self.id.is_querying
    }
}

/// Whether a leader reads a caller's commands, and what to do with its answers.
pub(super) type Verdict = Result<Option<Relabel>, Refusal>;

/// The types of the leaders to which this node has sent remote commands.
#[derive(Debug, Default)]
pub(crate) struct LeaderTypes(BTreeMap<GroupId, Leader>);

#[derive(Debug)]
pub(super) struct Leader {
    leads: (Term, NodeId),
    pub(super) asked_at: Option<Time>,
    pub(super) described: Option<Bytes>,
    pub(super) verdicts: Vec<(CallerId, Verdict)>,
}

impl LeaderTypes {
    pub(crate) fn forget(&mut self, group: GroupId) {
        self.0.remove(&group);
    }

    /// A leader has described its types. Returns whether a caller has waited for that.
    pub(crate) fn heard(&mut self, group: GroupId, leads: (Term, NodeId), described: &[u8]) -> bool {
        let asked =
            self.0.get_mut(&group).filter(|leader| leader.leads == leads && leader.described.is_none());
        asked.map(|leader| leader.described = Some(Bytes::copy_from_slice(described))).is_some()
    }

    pub(super) fn of(&mut self, group: GroupId, leads: (Term, NodeId)) -> &mut Leader {
        let new = || Leader { leads, asked_at: None, described: None, verdicts: Vec::new() };
        let leader = self.0.entry(group).or_insert_with(new);
        if leader.leads != leads {
            *leader = new();
        }
        leader
    }
}
