//! Compares the types of a [remote](crate::NodeHandle::remote) caller with those of the leader, before the caller sends a command.
//!
//! A caller without a replica has never passed the comparison of [joining](crate::node::peer::joining). It asks the same question,
//! once for each group and term, and keeps the result for each of its machine types.

use std::any::TypeId;
use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::{GroupId, NodeId, Term, Time};

use crate::node::peer::note::Note;
use crate::node::{Mutant, Node, limits};
use crate::schema::{Relabel, Types};

/// The machine type with which a program submits remote commands.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller {
    id: TypeId,
    types: fn() -> Types,
}

impl Caller {
    pub(crate) fn of<M: 'static>(types: fn() -> Types) -> Self {
        Self { id: TypeId::of::<M>(), types }
    }
}

/// Whether a leader reads a caller's commands, and what to do with its answers. The error says how the types differ.
type Verdict = Result<Option<Relabel>, String>;

/// The types of the leaders to which this node has sent remote commands.
#[derive(Debug, Default)]
pub(crate) struct LeaderTypes(BTreeMap<GroupId, Leader>);

#[derive(Debug)]
struct Leader {
    leads: (Term, NodeId),
    asked_at: Option<Time>,
    described: Option<Bytes>,
    verdicts: Vec<(TypeId, Verdict)>,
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

    fn of(&mut self, group: GroupId, leads: (Term, NodeId)) -> &mut Leader {
        let new = || Leader { leads, asked_at: None, described: None, verdicts: Vec::new() };
        let leader = self.0.entry(group).or_insert_with(new);
        if leader.leads != leads {
            *leader = new();
        }
        leader
    }
}

impl Node {
    /// Compares a caller's types with those of a leader. `None` until that leader has described them.
    pub(super) fn compare_with_leader(
        &mut self,
        now: Time,
        id: GroupId,
        (term, node): (Term, NodeId),
        caller: Caller,
    ) -> Option<Verdict> {
        if self.has(Mutant::RemoteWithoutTypes) {
            return Some(Ok(None));
        }

        let group = self.groups.get(&id);
        let has_first_state = group.is_none_or(|group| group.has_first_state(&self.host));
        let leader = self.host.leader_types.of(id, (term, node));
        if let Some((_, verdict)) = leader.verdicts.iter().find(|(known, _)| *known == caller.id) {
            return Some(verdict.clone());
        }

        if node == self.me.node {
            leader.described = Some(group?.describe_types().into());
        }
        let Some(described) = &leader.described else {
            if leader.asked_at.is_none_or(|at| now.since(at) >= limits::RETRY_INTERVAL) {
                leader.asked_at = Some(now);
                self.host.send_note(id, node, &Note::Join { term, has_first_state });
            }
            return None;
        };

        let verdict = (caller.types)().check_as_caller(described, node == self.me.node);
        leader.verdicts.push((caller.id, verdict.clone()));
        Some(verdict)
    }
}
