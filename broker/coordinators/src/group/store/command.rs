//! The commands that change the replicated state, and their answers.

use core::time::Duration;
use std::collections::BTreeMap;

use broker_core::participant::{Begin, MarkerCount};
use broker_core::service::group::{Generation, GroupName, MemberId, TopicOffsets, TopicPartitions};
use broker_core::service::transaction::Marker;
use bytes::Bytes;
use manager_metadata::TopicId;
use serde::{Deserialize, Serialize};

use super::consumers::StoredConsumer;
use super::generation::StoredGeneration;
use super::layouts::TopicLayout;
use super::parts::Part;
use crate::coordinator::{self, LogTime, encode};

/// An entry in the log of the offsets topic.
pub type Entry = coordinator::Entry<Command>;

/// Changes the replicated state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Replaces the members of a group, and makes it a classic one. Creates the group if it does not exist.
    StoreGeneration {
        /// The group.
        group: GroupName,
        /// Its new generation, or the current one after a static member got another id.
        generation: StoredGeneration,
    },
    /// Commits offsets. Creates the group if it does not exist.
    CommitOffsets {
        /// The group.
        group: GroupName,
        /// How long to keep these offsets; `None` for the retention in [`Command::Expire`].
        retention: Option<Duration>,
        /// The offsets.
        topics: Vec<TopicOffsets>,
    },
    /// Deletes offsets of a group.
    DeleteOffsets {
        /// The group.
        group: GroupName,
        /// The partitions.
        topics: Vec<TopicPartitions>,
    },
    /// Deletes a group and its offsets.
    DeleteGroup {
        /// The group.
        group: GroupName,
    },
    /// Deletes the offsets of deleted topics, in all groups.
    ForgetTopics {
        /// The topics.
        topics: Vec<TopicId>,
    },
    /// Deletes old offsets, and then the groups that have neither offsets nor members.
    Expire {
        /// The groups to look at.
        groups: Vec<GroupName>,
        /// How long offsets are kept.
        retention: Duration,
    },
    /// From this entry on, the time of the store follows a leader's clock that has been set back. Repeating the command
    /// only tells the store the time.
    FollowClock,
    /// Stores offsets that count once their transaction is committed. Creates the group if it does not exist.
    CommitTxnOffsets {
        /// The group.
        group: GroupName,
        /// The transaction, which may be open already.
        begin: Begin,
        /// The offsets.
        topics: Vec<TopicOffsets>,
    },
    /// Commits or drops the offsets of a transaction.
    EndTxn(Marker),
    /// Changes members of a group of the consumer protocol. Creates the group if it does not exist, and takes the place of
    /// a classic generation.
    ChangeMembers {
        /// The group.
        group: GroupName,
        /// Its epoch.
        epoch: Generation,
        /// The members that are new or have changed, and with `None` those that are gone. Others stay as they are.
        members: BTreeMap<MemberId, Option<StoredConsumer>>,
    },
    /// A piece of a large command.
    Part(Part),
    /// Sets the size at which the store refuses to grow, in bytes.
    Resize(u64),
    /// Notes when share groups were used, unless the store knows of a later use. `None` forgets a group.
    NoteShareUses(Vec<(GroupName, Option<LogTime>)>),
    /// Forgets so many of the first transaction markers, whose producers may be long gone.
    ForgetMarkers(MarkerCount),
    /// Notes that a group commits offsets in transactions, so that cuts contain its offsets. Needs feature level 15.
    MarkTransactional(GroupName),
    /// Adapts the offsets of all groups to added and recovered partitions. Needs
    /// [`FeatureLevel::TOPIC_CHANGES`](manager_metadata::FeatureLevel).
    FollowTopics(Vec<TopicLayout>),
}

/// The answer to a [`Command`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Applied {
    /// It has been done.
    Done,
    /// [`Command::Expire`] has been done and has deleted these groups.
    Expired {
        /// Their names.
        deleted: Vec<GroupName>,
    },
    /// There is no such group. Nothing has changed.
    NotFound,
    /// The state would become too large. Nothing has changed.
    Full,
    /// A new leader has appended a command of an old one. Nothing has changed.
    Stale,
    /// The transaction may have ended. Nothing has changed.
    NotOpen,
    /// The command lacks a part. No group has changed.
    Incomplete,
}

impl Applied {
    /// Encodes the answer. It never leaves the cluster and is never stored for long.
    pub fn to_bytes(&self) -> Bytes {
        encode(self)
    }

    /// Decodes an answer; `None` if the bytes are not one.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }
}
