//! Compares the types of a [remote](crate::NodeHandle::remote) caller with those of the leader, before the caller sends a command.
//!
//! A caller without a replica has never passed the comparison of [joining](crate::node::peer::joining). It asks the same question,
//! once for each group and term, and keeps the result for each of its machine types.

use raft_core::{GroupId, NodeId, Term, Time};

use crate::node::peer::note::Note;
use crate::node::request::leader_types::{Caller, Verdict};
use crate::node::{Mutant, Node, limits};
use crate::outcome::Refusal;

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

        // A leader without a typed machine would drop a query without a reply.
        let verdict = if caller.is_querying() && described.is_empty() {
            Err(Refusal::NoQueries(id))
        } else {
            (caller.types)().check_as_caller(described, node == self.me.node).map_err(Refusal::OtherTypes)
        };
        leader.verdicts.push((caller.id, verdict.clone()));
        Some(verdict)
    }
}
