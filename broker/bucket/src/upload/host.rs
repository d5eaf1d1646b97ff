//! What an uploader needs from the broker that runs it.

use async_trait::async_trait;
use broker_core::record::{LeaderEpoch, Offset};
use broker_core::service::{CommittedRead, PartitionError};
use bytes::Bytes;

use super::builder::{Upload, UploadError};
use super::tuning::Policy;
use crate::moment::Moment;

/// One replica of a partition, as its [`Uploader`](super::Uploader) sees it.
#[async_trait]
pub trait UploadHost: Sync {
    /// Reserves memory until it is dropped.
    type Permit: Send;

    /// Reads the clocks.
    fn now(&self) -> Moment;

    /// The configs of the topic. `None` once the topic is deleted, or the broker has replaced the uploader.
    fn policy(&self) -> Option<Policy>;

    /// The epoch in which the replica serves as the leader, as far as it knows.
    fn serving(&self) -> Option<LeaderEpoch>;

    /// A number that is greater than all earlier numbers of this process.
    fn next_counter(&self) -> u64;

    /// Waits until a job may hold about so many bytes in memory.
    async fn permit(&self, bytes: u64) -> Self::Permit;

    /// Reads committed batches from this offset on, from the log or from the bucket.
    async fn read(&self, from: Offset) -> Result<CommittedRead, PartitionError>;

    /// Calls [`Upload::feed`], which may decompress batches for milliseconds. `None` if the process stops.
    async fn feed(
        &self,
        mut upload: Box<Upload>,
        read: CommittedRead,
    ) -> Option<Result<Box<Upload>, UploadError>> {
        Some(upload.feed(read).map(|()| upload))
    }

    /// Proposes a command to the partition. Returns whether the command is known to be applied.
    async fn submit(&self, command: Bytes) -> bool;
}
