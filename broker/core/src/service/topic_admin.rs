//! Creating, changing and deleting topics.

use std::time::Duration;

use manager_metadata::{PlacementRefused, SettingError, TopicId, TopicName, TopicSettings};
use raft_core::NodeId;

use super::assignment::AssignmentError;
use super::security::Denied;

/// A topic to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTopic {
    /// Its name.
    pub name: TopicName,
    /// Number of partitions; `None` for the broker's default.
    pub partitions: Option<u32>,
    /// Replicas of each partition; `None` for the broker's default.
    pub replicas: Option<u16>,
    /// The settings that differ from the defaults.
    pub settings: TopicSettings,
}

/// Whether to make a change, or only to check that it could be made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intent {
    /// Make the change.
    Do,
    /// Change nothing, and answer as if the change had been made.
    Validate,
}

/// A topic that was created or, with [`Intent::Validate`], could be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatedTopic {
    /// Its id; `None` if the topic was only validated.
    pub id: Option<TopicId>,
    /// Number of partitions.
    pub partitions: u32,
    /// Replicas of each partition.
    pub replicas: u16,
}

impl CreatedTopic {
    /// What the topic's creator should know. Kafka keeps a partition with two replicas available when one fails; Raft does
    /// not.
    pub fn warning(&self) -> Option<&'static str> {
        (self.replicas == 2).then_some(
            "a topic with 2 replicas cannot tolerate a broker failure: a partition needs a majority of its replicas, so it \
             is unavailable while either broker is down. Use 3 replicas",
        )
    }
}

/// Why a topic could not be created, deleted or found. Nothing was changed, except perhaps after
/// [`TopicError::Unknown`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TopicError {
    /// The user lacks a right for it.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// A topic with this name exists.
    #[error("topic '{name}' already exists")]
    Exists {
        /// The name.
        name: String,
    },
    /// No topic has this name.
    #[error("topic '{name}' does not exist")]
    Absent {
        /// The name.
        name: String,
    },
    /// No topic has this name yet, but this broker has begun to create it.
    #[error("topic '{name}' is being created; try again")]
    BeingCreated {
        /// The name.
        name: String,
    },
    /// No topic has this id.
    #[error("no topic has the id {id}")]
    AbsentId {
        /// The id.
        id: TopicId,
    },
    /// The name breaks Kafka's rules.
    #[error(transparent)]
    InvalidName(#[from] manager_metadata::TopicNameError),
    /// The name belongs to a topic that only the cluster can create.
    #[error("topic '{name}' is reserved for the offsets of consumer groups")]
    ReservedName {
        /// The name.
        name: String,
    },
    /// A setting is unknown, or has an invalid value.
    #[error(transparent)]
    Setting(#[from] SettingError),
    /// The brokers cannot hold the partitions, or not with these settings.
    #[error(transparent)]
    Placement(#[from] PlacementRefused),
    /// Too many partitions, or none.
    #[error("invalid number of partitions {requested}: use 1 to {limit}")]
    InvalidPartitions {
        /// The number in the request.
        requested: i64,
        /// The largest number allowed.
        limit: u32,
    },
    /// A broker would hold too many partitions, or no longer follows the metadata.
    #[error(transparent)]
    Unplaced(manager_metadata::placement::PlacementError),
    /// The topic has as many partitions already, or more.
    #[error("the topic has {partitions} partitions; choose a higher number")]
    NotMore {
        /// Its partitions.
        partitions: usize,
    },
    /// The topic stores the jobs of a queue, whose other parts would outlive the topic.
    #[error(
        "topic '{name}' stores the jobs of a queue. To delete the queue with its settings and its failed jobs, run: \
         flotilla queue delete {name}"
    )]
    OfQueue {
        /// The name of the topic and of the queue.
        name: String,
    },
    /// New partitions would move the keys of an ordered group.
    #[error(
        "the ordered queue '{}' {}, and new partitions would let later jobs of a key overtake them. Stop the senders, \
         wait until all jobs have finished or cancel them, and try again",
        group.escape_debug(),
        jobs.map_or_else(
            || "may have unfinished jobs in a partition that has no leader or that no worker has read".to_owned(),
            |jobs| format!("has unfinished jobs ({jobs})")
        )
    )]
    UnfinishedJobs {
        /// The share group.
        group: String,
        /// `None` if a leader has not answered, or has not counted them.
        jobs: Option<u64>,
    },
    /// Too many replicas, or none.
    #[error("invalid number of replicas {requested}: use 1 to {limit}")]
    InvalidReplicas {
        /// The number in the request.
        requested: i64,
        /// The largest number allowed.
        limit: usize,
    },
    /// Fewer replicas than `min.replication.factor`.
    #[error(
        "a replication factor of {requested} is below the cluster's min.replication.factor: use at least {least}"
    )]
    BelowMinimum {
        /// The number in the request.
        requested: usize,
        /// The value of the config.
        least: usize,
    },
    /// A new topic would be a second copy of a link's source.
    #[error(
        "topic '{existing}' already copies the source in flotilla.link.source: create the topic without the configs \
         that begin with 'flotilla.'"
    )]
    SameSource {
        /// The first copy.
        existing: String,
    },
    /// A broker config cannot be set. The text names the config and the reason.
    #[error("{0}")]
    BrokerConfig(String),
    /// The change would let its author gain rights.
    #[error("{}", manager_metadata::access::ONLY_SUPERUSERS)]
    NotSuperuser,
    /// A partition has one replica on a broker.
    #[error("broker {broker} is listed twice: a broker can hold only one replica of a partition")]
    RepeatedBroker {
        /// The broker.
        broker: NodeId,
    },
    /// The brokers that a user has chosen cannot hold the partitions.
    #[error("invalid replica assignment: {0}")]
    InvalidAssignment(#[from] AssignmentError),
    /// `delete.topic.enable` is false.
    #[error("{}", manager_metadata::DeleteTopicRefused::Disabled)]
    DeletionDisabled,
    /// The topic's last records would be lost for good.
    #[error(
        "topic '{name}' was not deleted, because its last records cannot be backed up: {why}. To delete the topic \
         without them, first set remote.log.copy.disable=true on the topic"
    )]
    NotBackedUp {
        /// The topic that was to be deleted.
        name: String,
        /// What has stopped the upload.
        why: String,
    },
    /// There is no reassignment to cancel.
    #[error("no reassignment of the partition is in progress")]
    NoReassignment,
    /// A reassignment would change the replication factor, which its request does not allow.
    #[error("the replication factor would change from {from} to {to}, which the request does not allow")]
    ReplicationFactorChange {
        /// The present number of replicas.
        from: usize,
        /// The requested number.
        to: usize,
    },
    /// Fewer brokers have registered than a partition has replicas.
    #[error(
        "{replicas} replicas need {replicas} registered brokers, found {registered}; start more brokers or use fewer \
         replicas"
    )]
    TooFewBrokers {
        /// Replicas of each partition.
        replicas: usize,
        /// Number of registered brokers, live or not.
        registered: usize,
    },
    /// So many brokers are down that a new partition would have no majority.
    #[error(
        "{replicas} replicas need {majority} live brokers, found {live} of {registered}; restart the other brokers first"
    )]
    TooFewLive {
        /// Replicas of each partition.
        replicas: usize,
        /// How many of them must be live.
        majority: usize,
        /// Number of live brokers.
        live: usize,
        /// Number of registered brokers, live or not.
        registered: usize,
    },
    /// This broker does not support a part of the request.
    #[error("{feature} is not supported")]
    Unsupported {
        /// The part, as the subject of a sentence.
        feature: &'static str,
    },
    /// The managers have no majority, or this broker cannot reach them.
    #[error("the managers have no majority or cannot be reached; try again")]
    NoManagers,
    /// This broker no longer follows the metadata.
    #[error(
        "this broker has stopped following the cluster's metadata, and its log says why; use another broker. If a newer \
         version wrote the metadata, upgrade this broker"
    )]
    OutdatedBroker,
    /// Some nodes do not know the command that this broker sent.
    #[error("some nodes of the cluster are older than this broker; upgrade them")]
    OutdatedNodes,
    /// This broker is shutting down.
    #[error("this broker is stopping; use another broker")]
    Stopping,
    /// The managers may have made the change, or may still make it.
    #[error("no response within {waited:?}, but the change may have been made; check before you try again")]
    Unknown {
        /// How long the broker waited.
        waited: Duration,
    },
}
