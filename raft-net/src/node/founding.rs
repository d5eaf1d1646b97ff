//! The beginning of a typed group: the state that a founder is given, and the adoption of existing data.

use bytes::Bytes;
use raft_core::{GroupId, LogIndex, Message, ReplicaId, Time};

use crate::node::Node;
use crate::node::group::Group;
use crate::node::host::Host;
use crate::schema::FirstState;

/// The note of a log whose group begins with existing data. Until its first snapshot is stored, only the caller has that data.
pub(crate) const ADOPTED: Bytes = Bytes::from_static(b"begins with a snapshot");

/// What is known about the state that a machine has when its group opens.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct GivenState {
    /// Identifies the state that the group began with, if this replica is a founder.
    pub(crate) first_state: Option<FirstState>,
    /// Whether the machine has another state than that, so that it must load a snapshot.
    pub(crate) is_other: bool,
}

impl Group {
    /// Whether the group began with existing data that is not in a snapshot yet. A command would be answered from a state that a
    /// crash can lose.
    pub(in crate::node) fn is_adopting(&self) -> bool {
        self.snapshots.newest == LogIndex::ZERO && self.created.1 == ADOPTED
    }

    /// Fences a group that was founded a second time, when the leader of the first one speaks to it. The two logs have entries with
    /// equal terms and indexes, so Raft would take them for one log.
    pub(in crate::node) fn check_for_twin(
        &mut self,
        host: &mut Host,
        now: Time,
        from: ReplicaId,
        message: &Message,
    ) {
        let term = match message {
            Message::Append(append) => append.term,
            Message::Snapshot(offer) => offer.term,
            _ => return,
        };

        // No other node can be elected without the vote of the only voter. A former member has led in an earlier term.
        let membership = self.core.membership();
        let is_twin = membership.voters().voters() == [self.core.me()]
            && !membership.is_joint()
            && !membership.is_member(from)
            && term >= self.core.hard_state().term
            && !self.core.is_in_doubt()
            && self.created.1 == ADOPTED;

        if is_twin && self.core.fault().is_none() {
            let why = format!(
                "node {} leads another group with this id, so one of the two was founded by mistake. Remove the mistaken group \
                 with remove_group, and let its node join the other group with host_group",
                from.node
            );
            self.machine_failed(host, now, why);
        }
    }
}

impl Node {
    /// Describes the machine with which a group opens next.
    pub(crate) fn expect_state(&mut self, group: GroupId, given: GivenState) {
        self.given.insert(group, given);
    }

    /// Lets a group that adopts existing data take its first snapshot. Returns whether it needs none any more. The snapshot is
    /// durable with the [last round](Node::last_round).
    pub(crate) fn continue_adoption(&mut self, now: Time, group: GroupId) -> Result<bool, String> {
        let Some((health, core)) = self.health(now, group).zip(self.core(group)) else {
            // The root group opens when the cluster is formed.
            return if group == GroupId::ROOT {
                Ok(false)
            } else {
                Err("it was closed in the meantime".to_owned())
            };
        };

        let is_alone = core.membership().voters().voters() == [self.me];
        if !is_alone || self.wal.states(group).is_some_and(|states| !states.is_empty()) {
            return Ok(true);
        }
        if let Some(why) = health.fenced.or(health.snapshot_failure) {
            return Err(why);
        }
        if core.is_in_doubt() {
            return Err("its log is damaged".to_owned());
        }

        if health.applied > LogIndex::ZERO {
            self.take_snapshot(group);
        }
        Ok(false)
    }
}
