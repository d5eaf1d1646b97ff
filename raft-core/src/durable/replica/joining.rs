//! How a replica without entries finds its group.
//!
//! A founder derives the [identity](crate::durable::identity) of its group from the list that the host passes. But that
//! list may be the present members of an older group, which is about to add this replica. So the identity of an empty
//! replica is tentative, and no record stores it. A replica with entries never changes its identity.

use alloc::vec::Vec;

use super::{DurableReplica, has_voters};
use crate::durable::identity::Label;
use crate::durable::machine::Machine;
use crate::durable::packet::Body;
use crate::durable::record::{Image, Version};
use crate::durable::snapshots::Snapshots;
use crate::id::{LogId, LogIndex, NodeId};
use crate::membership::Membership;
use crate::message::{Message, Snapshot};
use crate::raft::{Raft, Restored};

impl<M: Machine, R> DurableReplica<M, R> {
    /// Adds the membership to an append for a learner that has no entry yet. Earlier versions ignore that list of an
    /// append.
    pub(super) fn invite(&self, to: NodeId, body: &mut Body<M::Command>) {
        let membership = self.raft.membership();

        if let Body::Raft { message: Message::Append(append), .. } = body
            && membership.learners().iter().any(|learner| learner.replica.node == to)
            && self.raft.matched(to) == Some(LogIndex::ZERO)
        {
            append.memberships.push((self.raft.membership_index(), membership.clone()));
        }
    }

    /// Whether a leader has added this replica, which has no entry but takes itself for a founder or for part of
    /// another group.
    pub(super) fn is_invited_elsewhere(&self, label: Label, message: &Message) -> bool {
        let Message::Append(append) = message else { return false };
        // A true founder may be removed and added again before it has an entry. It keeps its first state.
        let is_misled = match self.group() {
            Some(own) => Some(own) != label.group(),
            None => has_voters(&self.snapshots.latest().snapshot),
        };
        let mut learners = append.memberships.iter().flat_map(|(_, membership)| membership.learners());

        self.is_empty() && is_misled && learners.any(|learner| learner.replica == self.raft.me())
    }

    /// Drops the identity and the founders, so that this replica can neither campaign nor refuse its leader. Waits for
    /// a later invitation while a write is pending, because the new core takes its vote for durable.
    pub(super) fn forget_group(&mut self) {
        if !self.writer.is_idle() || !self.is_state_usable() {
            return;
        }

        let restored = Restored { hard_state: self.raft.hard_state(), ..Restored::default() };
        let options = self.settings.options.clone();
        let seed = self.writer.run().wrapping_add(self.now.as_micros());
        self.raft = Raft::new(self.raft.me(), Membership::none(), options, restored, seed, self.now);
        self.leader = None;
        self.download = None;
        self.first_state = None;
        self.was_member = false;

        let snapshot = Snapshot { last: LogId::ZERO, membership: Membership::none() };
        self.snapshots = Snapshots::new(Image { snapshot, state: Vec::new() });
        self.writer.version = Version::V1;
        self.writer.request_checkpoint();
    }

    /// An empty replica takes the identity of its leader's group, or its lack of one.
    pub(super) fn adopt_identity(&mut self, label: Label) {
        if self.is_empty() && self.group() != label.group() {
            let has_first_state = !self.snapshots.latest().state.is_empty();
            self.writer.version =
                label.group().map_or(Version::V1, |group| Version::V2 { group, has_first_state });
        }
    }

    fn is_empty(&self) -> bool {
        self.raft.log().last_index() == LogIndex::ZERO
    }
}
