//! Prepares a partition for a named batch, and checks the deduplication ids of the batch before it is proposed.

use std::time::Duration;

use broker_core::link::CheckedCopy;
use broker_core::partition::{DeduplicationPolicy, PartitionReader};
use broker_core::record::named::BatchIds;
use broker_core::record::now_ms;
use broker_core::service::{Leadership, PartitionError, PartitionRead};
use manager_metadata::FeatureLevel;
use raft_core::GroupId;

use super::partitions::Usage;
use super::{ClusterBackend, produce};

impl ClusterBackend {
    /// Fails if the partition has committed one of the ids. The state machine checks the ids again, against the
    /// uncommitted batches too.
    pub(super) async fn check_deduplication(
        &self,
        topic: &str,
        partition: i32,
        ids: &BatchIds,
        timeout: Duration,
    ) -> Result<(), PartitionError> {
        if self.metadata().level() < FeatureLevel::ORDERED_JOBS {
            return Err(PartitionError::NoDeduplication);
        }
        let (group, reader) = self.hosted(topic.into(), partition, Usage::Write)?;
        self.date_ids(group, &reader, timeout).await?;

        reader.state().repeats(ids, None).map_or(Ok(()), |repeats| Err(PartitionError::RepeatedIds(repeats)))
    }

    /// Makes the partition remember the ids that the step of a link contains.
    pub(super) async fn date_copied_ids(
        &self,
        group: GroupId,
        reader: &PartitionReader,
        step: &CheckedCopy,
        timeout: Duration,
    ) -> Result<(), PartitionError> {
        if self.metadata().level() >= FeatureLevel::HELD_JOBS && step.has_ids() {
            self.date_ids(group, reader, timeout).await?;
        }
        Ok(())
    }

    /// Puts this leader's clock and the topic's policy into the log, unless the log has both.
    async fn date_ids(
        &self,
        group: GroupId,
        reader: &PartitionReader,
        timeout: Duration,
    ) -> Result<(), PartitionError> {
        if let Leadership::Elsewhere { .. } = reader.watch().borrow().leadership {
            return Err(self.not_leader(group));
        }

        let metadata = self.metadata();
        let (topic, _) = metadata.partition_of(group).ok_or(PartitionError::Absent)?;
        let policy = DeduplicationPolicy::of(&metadata, topic);
        let Some(command) = reader.state().dating_before_named(policy, now_ms()) else { return Ok(()) };

        match produce::done(self.handle().submit(group, command.to_bytes(), timeout).await) {
            // Only the command's outcome is unknown. The batch was not proposed.
            Err(PartitionError::Unknown) => Err(PartitionError::NoMajority),
            outcome => outcome.map(drop),
        }
    }
}
