//! The consumer protocol (KIP-848): the coordinator assigns the partitions, and one kind of heartbeat carries everything.

use core::net::IpAddr;
use core::time::Duration;
use std::collections::BTreeSet;

use manager_metadata::access::UserName;
use manager_metadata::{PartitionId, TopicId};
use serde::{Deserialize, Serialize};

use super::membership::ClientInfo;
use super::names::{Generation, GroupName, InstanceId, MemberId};
use super::offsets::TopicPartitions;
use super::overview::GroupState;

/// Partitions of any topics.
pub type PartitionSet = BTreeSet<(TopicId, PartitionId)>;

/// How the coordinator shares out the partitions. The log has the number of the variant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Assignor {
    /// All members get about as many partitions, and keep as many of theirs as possible.
    #[default]
    Uniform,
    /// Each member gets a range of each topic. Topics with equal partition counts and subscribers are split alike.
    Range,
}

impl Assignor {
    /// Its name in a client's `group.remote.assignor`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// The assignor with this name.
    pub fn named(name: &str) -> Option<Self> {
        [Self::Uniform, Self::Range].into_iter().find(|assignor| assignor.as_str() == name)
    }
}

/// Whose ACLs decide which topics a pattern finds.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Viewer {
    /// `None` if the client has not logged in.
    pub user: Option<UserName>,
    /// The client's address.
    pub address: IpAddr,
}

/// What a heartbeat says about its member. On the wire it is the member epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// It joins, or joins again, and owns nothing.
    Joins,
    /// It stays, and knows this epoch.
    Stays(Generation),
    /// It leaves.
    Leaves,
    /// It is a static member that stops, and wants its partitions back when it starts again.
    StepsAway,
}

/// A heartbeat. From `rack` on, `None` means "as before", unless the member joins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerHeartbeat {
    /// The group.
    pub group: GroupName,
    /// The member's id, which the client chooses.
    pub member: MemberId,
    /// The name of a static member.
    pub instance: Option<InstanceId>,
    /// Whether it comes, stays or goes.
    pub presence: Presence,
    /// The client behind the member.
    pub client: ClientInfo,
    /// `None` if the client may see all topics.
    pub viewer: Option<Viewer>,
    /// The client's `client.rack`.
    pub rack: Option<String>,
    /// How long the member may take to give up partitions.
    pub rebalance_timeout: Option<Duration>,
    /// The names of the topics that it subscribes to.
    pub topics: Option<BTreeSet<String>>,
    /// A regular expression for further topics. An empty one removes it.
    pub pattern: Option<String>,
    /// The assignor that it prefers.
    pub assignor: Option<Assignor>,
    /// The partitions that it uses now.
    pub owned: Option<PartitionSet>,
}

/// The answer to the heartbeat of a member that joins or stays.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerHeartbeatResponse {
    /// The member's epoch.
    pub epoch: Generation,
    /// The time until its next heartbeat.
    pub interval: Duration,
    /// The partitions that it may use; `None` if it knows them already.
    pub assignment: Option<PartitionSet>,
}

/// A group of the consumer protocol, as operators see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerGroupDescription {
    /// Its state.
    pub state: GroupState,
    /// The epoch of its target assignment.
    pub epoch: Generation,
    /// The assignor that most members prefer.
    pub assignor: Assignor,
    /// The members, sorted by id.
    pub members: Vec<ConsumerDescription>,
}

/// A member of such a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerDescription {
    /// Its id.
    pub member: MemberId,
    /// The name of a static member.
    pub instance: Option<InstanceId>,
    /// The client's `client.rack`.
    pub rack: Option<String>,
    /// Its epoch; `None` for a static member that has stepped away.
    pub epoch: Option<Generation>,
    /// The client behind it.
    pub client: ClientInfo,
    /// The names of the topics that it subscribes to.
    pub topics: BTreeSet<String>,
    /// Its regular expression for further topics.
    pub pattern: Option<String>,
    /// The partitions that it may use now.
    pub assignment: Vec<TopicPartitions>,
    /// The partitions that it will have once all members have followed.
    pub target: Vec<TopicPartitions>,
    /// Whether it uses JoinGroup and SyncGroup.
    pub is_classic: bool,
}
