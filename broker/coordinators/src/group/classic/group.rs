//! One group and the phase it is in.
//!
//! ```text
//!              a member joins                 all have joined, or time is up
//!   Empty ----------------------> Preparing ------------------------> Completing
//!     ^                            |     ^                             |      |
//!     |     no member is left      |     |   a member comes, leaves,   |      |  the leader's assignment
//!     +----------------------------+     +--- changes or is silent ----+      |  is committed
//!                                        +--------------------------- Stable <+
//! ```
//!
//! `rebalance` has the transitions. `join`, `sync`, `presence` and `offsets` have the rules for each request.

use std::collections::BTreeMap;

use broker_core::service::group::{
    Generation, GroupDescription, GroupName, GroupState, GroupType, Joined, ListedGroup, MemberDescription,
    MemberId, ProtocolName, ProtocolType, Subscription, Synced,
};
use bytes::Bytes;
use raft_core::Time;

use super::member::Member;
use super::members::Members;
use super::rebalance::Gathering;
use super::static_ids::StaticIds;
use crate::coordinator::ProposalId;
use crate::group::output::Outbox;
use crate::group::settings::Settings;
use crate::group::store::{Membership, StoredGeneration};

/// A group.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) name: GroupName,
    pub(super) generation: Generation,
    /// What the group does; `None` if it never had members.
    pub(super) protocol_type: Option<ProtocolType>,
    /// The protocol of the current generation; `None` before the first one and without members.
    pub(super) protocol: Option<ProtocolName>,
    pub(super) members: Members,
    /// Ids that new members have got and not used yet, and when they become invalid (KIP-394).
    pub(super) invited: BTreeMap<MemberId, Time>,
    pub(super) phase: Phase,
    /// Whether the log has this group, or soon will.
    pub(super) is_stored: bool,
    /// When the coordinator looks at this group again.
    pub(super) wake_at: Option<Time>,
    /// How much memory the coordinator has counted for its members.
    pub(super) counted: usize,
}

/// What a group is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// It has no members.
    Empty,
    /// It waits for its members to join.
    Preparing(Gathering),
    /// Its members have joined, and wait for their assignment.
    Completing {
        /// Members that have not asked for their assignment until then are removed.
        sync_by: Option<Time>,
        /// Where the assignment is, once the leader has brought it.
        storing: Option<Storing>,
    },
    /// All members can have their assignment.
    Stable {
        /// Members that have not asked for their assignment until then are removed.
        sync_by: Option<Time>,
    },
    /// It had no members, and its deletion is in flight.
    Deleting,
}

/// An assignment on its way into the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Storing {
    InFlight(ProposalId),
    /// The disks were full.
    RetryAt(Time),
}

/// What a group needs to handle an input.
pub(super) struct Turn<'a> {
    pub(super) now: Time,
    pub(super) settings: &'a Settings,
    pub(super) out: &'a mut Outbox,
    pub(super) ids: &'a mut StaticIds,
}

impl Group {
    pub(super) fn new(name: GroupName) -> Self {
        Self {
            name,
            generation: Generation::ZERO,
            protocol_type: None,
            protocol: None,
            members: Members::default(),
            invited: BTreeMap::new(),
            phase: Phase::Empty,
            is_stored: false,
            wake_at: None,
            counted: 0,
        }
    }

    /// Restores the group that the previous coordinator stored. Each member gets a full session timeout to find this
    /// coordinator.
    pub(super) fn loaded(now: Time, name: GroupName, stored: &StoredGeneration) -> Self {
        let mut group = Self::new(name);
        group.generation = stored.generation;
        group.protocol_type = stored.protocol_type.clone();
        group.is_stored = true;

        if let Some(membership) = &stored.membership {
            for member in &membership.members {
                group.members.add(member.id.clone(), Member::loaded(now, &membership.protocol, member));
            }
            group.members.set_leader(membership.leader.clone());
            group.protocol = Some(membership.protocol.clone());
            group.phase = Phase::Stable { sync_by: None };
        }

        group
    }

    /// The group as the log should have it.
    pub(super) fn stored(&self) -> StoredGeneration {
        let membership = self.protocol.as_ref().zip(self.members.leader()).map(|(protocol, leader)| {
            let members = self.members.iter().map(|(id, member)| member.stored(id, protocol));
            Membership { protocol: protocol.clone(), leader: leader.clone(), members: members.collect() }
        });

        StoredGeneration {
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            membership,
        }
    }

    /// The approximate memory that the members use, in bytes, including member ids that were issued but not used yet.
    pub(super) fn memory(&self) -> usize {
        let ids = self.invited.keys().map(|id| size_of::<(MemberId, Time)>() + id.as_str().len());
        self.members.memory() + ids.sum::<usize>()
    }

    /// Whether the coordinator can forget it.
    pub(super) fn is_unused(&self) -> bool {
        !self.is_stored && self.phase == Phase::Empty && self.invited.is_empty()
    }

    pub(super) fn state(&self) -> GroupState {
        match self.phase {
            Phase::Empty => GroupState::Empty,
            Phase::Preparing(_) => GroupState::PreparingRebalance,
            Phase::Completing { .. } => GroupState::CompletingRebalance,
            Phase::Stable { .. } => GroupState::Stable,
            Phase::Deleting => GroupState::Dead,
        }
    }

    pub(super) fn listed(&self) -> ListedGroup {
        ListedGroup {
            group: self.name.clone(),
            group_type: GroupType::Classic,
            protocol_type: self.protocol_type.clone(),
            state: self.state(),
        }
    }

    pub(super) fn describe(&self) -> GroupDescription {
        let state = self.state();
        let protocol = self.protocol.as_ref().filter(|_| state == GroupState::Stable);
        let is_committed = state != GroupState::CompletingRebalance;
        let members = self.members.iter().map(|(id, member)| MemberDescription {
            member: id.clone(),
            instance: member.instance.clone(),
            client: member.client.clone(),
            metadata: protocol.map_or_else(Bytes::new, |protocol| member.metadata(protocol)),
            assignment: if is_committed { member.assignment.clone() } else { Bytes::new() },
        });

        GroupDescription {
            state,
            protocol_type: self.protocol_type.clone(),
            protocol: protocol.cloned(),
            members: members.collect(),
        }
    }

    /// The part of the JoinGroup response that every member gets. The caller adds the fields for the leader.
    pub(super) fn place_of(&self, member: MemberId) -> Joined {
        Joined {
            leader: self.members.leader().cloned().unwrap_or_else(|| member.clone()),
            member,
            generation: self.generation,
            protocol_type: self.protocol_type.clone().unwrap_or_else(|| ProtocolType::new("")),
            protocol: self.protocol.clone().unwrap_or_else(|| ProtocolName::new("")),
            members: Vec::new(),
            skip_assignment: false,
        }
    }

    /// All members with their metadata for the current protocol.
    pub(super) fn subscriptions(&self) -> Vec<Subscription> {
        let Some(protocol) = &self.protocol else { return Vec::new() };
        let members = self.members.iter().map(|(id, member)| Subscription {
            member: id.clone(),
            instance: member.instance.clone(),
            metadata: member.metadata(protocol),
        });
        members.collect()
    }

    /// Returns a function that builds the SyncGroup response from a member's assignment.
    pub(super) fn synced(&self) -> impl Fn(Bytes) -> Synced + use<> {
        let joined = self.place_of(MemberId::new(""));
        move |assignment| Synced {
            protocol_type: joined.protocol_type.clone(),
            protocol: joined.protocol.clone(),
            assignment,
        }
    }

    /// Checks that members and phase agree.
    ///
    /// # Panics
    /// If they do not.
    #[cfg(test)]
    pub(super) fn check_invariants(&self) {
        self.members.check_invariants();
        match self.phase {
            Phase::Empty | Phase::Deleting => assert!(self.members.is_empty(), "no members: {self:?}"),
            Phase::Preparing(_) | Phase::Completing { .. } | Phase::Stable { .. } => {
                assert!(!self.members.is_empty(), "members: {self:?}");
            }
        }
    }
}
