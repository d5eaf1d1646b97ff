//! The members of a group, as the log has them.
//!
//! With them a new coordinator continues a stable group, and its members notice nothing.

use core::time::Duration;
use std::collections::BTreeSet;

use broker_core::service::group::{Generation, InstanceId, MemberId, ProtocolName, ProtocolType};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::MEMBER_BYTES;
use crate::group::subscription;

/// A generation of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredGeneration {
    /// Its number.
    pub generation: Generation,
    /// What the group does; `None` if it never had members.
    pub protocol_type: Option<ProtocolType>,
    /// Its members; `None` if it has none.
    pub membership: Option<Membership>,
}

/// The members of a generation and their assignment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// The protocol of the generation.
    pub protocol: ProtocolName,
    /// The leader.
    pub leader: MemberId,
    /// The members, sorted by id. Never empty.
    pub members: Vec<StoredMember>,
}

/// A member and its part of the work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredMember {
    /// Its id.
    pub id: MemberId,
    /// The name of a static member.
    pub instance: Option<InstanceId>,
    /// The client's `client.id`.
    pub client_id: String,
    /// The client's address.
    pub client_host: String,
    /// The member is removed when the coordinator has not heard from it for this long.
    pub session_timeout: Duration,
    /// How long the group waits for this member when it rebalances.
    pub rebalance_timeout: Duration,
    /// Its metadata for the protocol of the generation.
    pub metadata: Bytes,
    /// Its part of the work.
    pub assignment: Bytes,
}

impl StoredGeneration {
    /// The topics that the members read; `None` if that is unknown. Empty if there are no members.
    pub fn subscribed_topics(&self) -> Option<BTreeSet<&str>> {
        let members = self.membership.iter().flat_map(|membership| &membership.members);
        subscription::topics(self.protocol_type.as_ref(), members.map(|member| &member.metadata))
    }

    /// How much memory it takes, in bytes, roughly.
    pub(super) fn bytes(&self) -> u64 {
        let Some(membership) = &self.membership else { return 0 };

        let texts = |member: &StoredMember| {
            let instance = member.instance.as_ref().map_or(0, |instance| instance.as_str().len());
            let names =
                member.id.as_str().len() + instance + member.client_id.len() + member.client_host.len();
            names + member.metadata.len() + member.assignment.len()
        };

        let members = membership.members.iter().map(|member| MEMBER_BYTES + texts(member));
        members.sum::<usize>() as u64
    }
}
