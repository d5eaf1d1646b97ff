//! The requests of admin clients.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use manager_metadata::{TopicId, TopicName, TopicRef};
use raft_core::NodeId;

use super::catalog::TopicInfo;
use super::disk::DataDir;
use super::placement::MovingPartition;
use super::producer_ids::{ProducerIdError, ProducerIdentity};
use super::topic_admin::{CreatedTopic, Intent, NewTopic, TopicError};

/// Changes topics and their placement, allocates producer ids, and describes the data directory. Each broker forwards
/// changes to the managers.
#[async_trait]
pub trait Admin: Send + Sync + 'static {
    /// Starts to create a topic with the broker's defaults, if the broker is configured to create topics on first use.
    /// Returns at once: the client asks again until the topic is there, and meanwhile uses its connection for others.
    ///
    /// Returns why there is no topic yet: [`TopicError::BeingCreated`], or [`TopicError::Absent`] if the broker does
    /// not create topics on first use.
    fn create_on_first_use(&self, name: TopicName) -> TopicError;

    /// Creates a topic. With [`Intent::Do`] it returns once this broker knows a leader for every partition. The topic
    /// may be committed and still miss its leaders when `timeout` is over: that is [`TopicError::Unknown`].
    ///
    /// # Errors
    /// See [`TopicError`].
    async fn create_topic(
        &self,
        topic: NewTopic,
        intent: Intent,
        timeout: Duration,
    ) -> Result<CreatedTopic, TopicError>;

    /// Adds partitions to a topic, up to `partitions` in all. With [`Intent::Do`] it returns once this broker knows a
    /// leader for each new partition.
    ///
    /// # Errors
    /// See [`TopicError`].
    async fn grow_topic(
        &self,
        name: TopicName,
        partitions: u32,
        intent: Intent,
        timeout: Duration,
    ) -> Result<(), TopicError>;

    /// Like [`Admin::create_topic`], but on the brokers in `assignment`: a list for each partition, the preferred
    /// leader first. It decides the numbers of partitions and replicas.
    ///
    /// # Errors
    /// See [`TopicError`].
    async fn create_assigned_topic(
        &self,
        _topic: NewTopic,
        _assignment: Vec<Vec<NodeId>>,
        _intent: Intent,
        _timeout: Duration,
    ) -> Result<CreatedTopic, TopicError> {
        Err(TopicError::Unsupported { feature: "a replica assignment" })
    }

    /// Like [`Admin::grow_topic`], but on the brokers in `assignment`: a list for each new partition.
    ///
    /// # Errors
    /// See [`TopicError`].
    async fn grow_assigned_topic(
        &self,
        _name: TopicName,
        _partitions: u32,
        _assignment: Vec<Vec<NodeId>>,
        _intent: Intent,
        _timeout: Duration,
    ) -> Result<(), TopicError> {
        Err(TopicError::Unsupported { feature: "a replica assignment" })
    }

    /// Waits a moment if this broker has just learned of new partitions in the topics that `is_wanted` selects by name and
    /// id, and does not know their leaders yet. So a client that has created a topic through another broker finds it here.
    async fn wait_for_new_partitions(&self, _is_wanted: &(dyn for<'a> Fn(&'a str, TopicId) -> bool + Sync)) {}

    /// Uploads the last records of a topic, as its deletion would. Does nothing if the topic has no backup.
    ///
    /// # Errors
    /// [`TopicError::NotBackedUp`], or if the managers do not answer.
    async fn back_up_topic(&self, _topic: TopicRef, _timeout: Duration) -> Result<(), TopicError> {
        Ok(())
    }

    /// Deletes a topic, after its last records have reached the backup. Returns once the delete is committed and
    /// applied on this broker.
    ///
    /// # Errors
    /// See [`TopicError`].
    async fn delete_topic(&self, topic: TopicRef, timeout: Duration) -> Result<Arc<TopicInfo>, TopicError>;

    /// Says which brokers should hold a partition from now on, the preferred leader first. Returns once that is committed.
    /// Then the partition's leader replaces one replica after another, and a majority has every record all the time.
    ///
    /// # Errors
    /// See [`TopicError`].
    async fn move_partition(
        &self,
        topic: &str,
        partition: i32,
        brokers: Vec<NodeId>,
        timeout: Duration,
    ) -> Result<(), TopicError>;

    /// Cancels the reassignment of a partition, which returns to the brokers that it had before.
    ///
    /// # Errors
    /// See [`TopicError`].
    async fn cancel_move(&self, _topic: &str, _partition: i32, _timeout: Duration) -> Result<(), TopicError> {
        Err(TopicError::Unsupported { feature: "cancelling a reassignment" })
    }

    /// Gives each partition of a topic so many replicas, on brokers of the cluster's choice. Pins nothing. Returns the
    /// replicas of all partitions once that is committed.
    ///
    /// # Errors
    /// See [`TopicError`]. Some partitions may have changed, and it is safe to repeat the call.
    async fn set_replication_factor(
        &self,
        _topic: &str,
        _factor: usize,
        _timeout: Duration,
    ) -> Result<Vec<Vec<NodeId>>, TopicError> {
        Err(TopicError::Unsupported { feature: "changing the replication factor" })
    }

    /// Lets the managers balance all partitions of a topic. Returns how many were pinned.
    ///
    /// # Errors
    /// See [`TopicError`].
    async fn unpin(&self, _topic: &str, _timeout: Duration) -> Result<usize, TopicError> {
        Err(TopicError::Unsupported { feature: "unpinning a topic" })
    }

    /// The partitions of a topic whose brokers a user has chosen, in ascending order.
    fn pinned(&self, _topic: &str) -> Vec<i32> {
        Vec::new()
    }

    /// The partitions that users are reassigning, sorted by topic and number. The managers' own moves are not among them.
    async fn moving(&self) -> Vec<MovingPartition>;

    /// The brokers that lose their replicas in the move or reassignment of this partition. Empty if there is none.
    fn removing(&self, _topic: &str, _partition: i32) -> Vec<NodeId> {
        Vec::new()
    }

    /// Asks the leaders of these partitions to hand them over, and waits until the preferred broker leads each, but at most
    /// `timeout`. Does not wait for one that is away or draining.
    async fn wait_for_preferred_leaders(&self, partitions: &[(Arc<str>, i32)], timeout: Duration);

    /// The data directory, as it is now, with the partitions of these topics or of all.
    async fn data_dir(&self, topics: Option<&[&str]>) -> DataDir;

    /// Returns an id that no producer had before.
    ///
    /// # Errors
    /// See [`ProducerIdError`].
    async fn allocate_producer_id(&self) -> Result<ProducerIdentity, ProducerIdError>;
}
