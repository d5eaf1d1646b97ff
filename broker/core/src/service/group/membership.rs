//! Joining a group, sharing its work, staying in it and leaving it.

use core::time::Duration;

use bytes::Bytes;
use uuid::Uuid;

use super::names::{Generation, GroupName, InstanceId, MemberId, NAME_BYTES_MAX, ProtocolName, ProtocolType};

/// A client, as operators see it. The coordinator does not interpret it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientInfo {
    /// The client's `client.id`.
    pub id: String,
    /// Its address.
    pub host: String,
}

/// A protocol that a member supports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Protocol {
    /// Its name.
    pub name: ProtocolName,
    /// What the member tells the leader. For consumers it contains the subscribed topics.
    pub metadata: Bytes,
}

/// What the client understands. Depends on the version of its JoinGroup request. Each level includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum JoinLevel {
    /// The coordinator adds a new member at once.
    Basic,
    /// A new member first gets an id, and then joins with it. If the first answer gets lost, no member is left behind
    /// (KIP-394).
    MemberIdRequired,
    /// A leader can be told to keep the assignment (KIP-814).
    SkipAssignment,
}

/// Asks for a place in the next generation of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinGroup {
    /// The group.
    pub group: GroupName,
    /// The member's id; `None` if it has none yet.
    pub member: Option<MemberId>,
    /// The name of a static member.
    pub instance: Option<InstanceId>,
    /// The client behind the member.
    pub client: ClientInfo,
    /// The member is removed when the coordinator has not heard from it for this long.
    pub session_timeout: Duration,
    /// How long the group waits for this member when it rebalances.
    pub rebalance_timeout: Duration,
    /// What the group does.
    pub protocol_type: ProtocolType,
    /// The protocols that the member supports, the preferred one first.
    pub protocols: Vec<Protocol>,
    /// What the client understands.
    pub level: JoinLevel,
    /// Why the member joins, for the log (KIP-800).
    pub reason: Option<String>,
    /// A random number that was never used before. If the member needs an id, it becomes a part of it.
    pub random: Uuid,
}

impl JoinGroup {
    /// Whether none of its names is longer than [`NAME_BYTES_MAX`]. They come back in the answers to other clients.
    /// The client id may be as long as a request header allows.
    pub fn has_short_names(&self) -> bool {
        let protocols = self.protocols.iter().map(|protocol| protocol.name.as_str());
        let instance = self.instance.iter().map(InstanceId::as_str);
        let others = [self.group.as_str(), self.protocol_type.as_str()];
        others.into_iter().chain(instance).chain(protocols).all(|name| name.len() <= NAME_BYTES_MAX)
    }
}

/// A member's place in a generation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    /// The member's id.
    pub member: MemberId,
    /// The generation.
    pub generation: Generation,
    /// What the group does.
    pub protocol_type: ProtocolType,
    /// The protocol of this generation.
    pub protocol: ProtocolName,
    /// The member that shares out the work.
    pub leader: MemberId,
    /// All members, if this one is the leader; else empty.
    pub members: Vec<Subscription>,
    /// The group keeps its assignment, so the leader must not make a new one (KIP-814).
    pub skip_assignment: bool,
}

/// What the leader knows about a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscription {
    /// The member's id.
    pub member: MemberId,
    /// The name of a static member.
    pub instance: Option<InstanceId>,
    /// Its metadata for the protocol of this generation.
    pub metadata: Bytes,
}

/// Asks for the member's part of the work. The leader brings the assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncGroup {
    /// The group.
    pub group: GroupName,
    /// The generation that the member has joined.
    pub generation: Option<Generation>,
    /// The member's id.
    pub member: MemberId,
    /// The name of a static member.
    pub instance: Option<InstanceId>,
    /// What the member believes the group does, if it says so (KIP-559).
    pub protocol_type: Option<ProtocolType>,
    /// What the member believes the protocol is, if it says so (KIP-559).
    pub protocol: Option<ProtocolName>,
    /// Each member's part of the work, if this member is the leader; else empty.
    pub assignments: Vec<(MemberId, Bytes)>,
}

/// A member's part of the work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synced {
    /// What the group does.
    pub protocol_type: ProtocolType,
    /// The protocol of this generation.
    pub protocol: ProtocolName,
    /// What the leader has assigned to this member. Empty if it assigned nothing.
    pub assignment: Bytes,
}

/// Tells the coordinator that a member is alive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// The group.
    pub group: GroupName,
    /// The member's generation.
    pub generation: Option<Generation>,
    /// The member's id.
    pub member: MemberId,
    /// The name of a static member.
    pub instance: Option<InstanceId>,
}

/// A member that leaves its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaving {
    /// The member's id. An operator who removes a static member has only its name.
    pub member: Option<MemberId>,
    /// The name of a static member.
    pub instance: Option<InstanceId>,
    /// Why it leaves, for the log (KIP-800).
    pub reason: Option<String>,
}
