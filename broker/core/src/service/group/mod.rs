//! Groups of clients that share the partitions of topics, and the offsets that they commit.
//!
//! These are the words of Kafka's two group protocols. The group coordinator has their rules.

mod consumer;
mod error;
mod groups;
mod membership;
mod names;
mod offsets;
mod overview;

pub use consumer::{
    Assignor, ConsumerDescription, ConsumerGroupDescription, ConsumerHeartbeat, ConsumerHeartbeatResponse,
    PartitionSet, Presence, Viewer,
};
pub use error::GroupError;
pub use groups::Groups;
pub use membership::{
    ClientInfo, Heartbeat, JoinGroup, JoinLevel, Joined, Leaving, Protocol, Subscription, SyncGroup, Synced,
};
pub use names::{Generation, GroupName, InstanceId, MemberId, NAME_BYTES_MAX, ProtocolName, ProtocolType};
pub use offsets::{
    CommitOffsets, CommittedOffset, GroupOffsets, GroupTopic, OFFSET_METADATA_BYTES_MAX, StillSubscribed,
    TopicOffsets, TopicPartitions,
};
pub use overview::{GroupDescription, GroupState, GroupType, ListedGroup, MemberDescription};
