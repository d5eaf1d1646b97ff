//! Checks the ids of a named batch before the batch is proposed.

use std::time::Duration;

use broker_core::partition::JobIdPolicy;
use broker_core::record::named::Claims;
use broker_core::record::now_ms;
use broker_core::service::{Leadership, PartitionError, PartitionRead};
use manager_metadata::FeatureLevel;

use super::partitions::Usage;
use super::{ClusterBackend, produce};

impl ClusterBackend {
    /// Puts this leader's clock into the log if necessary, and fails if the partition has committed one of the ids. The
    /// state machine checks the ids again, against the uncommitted batches too.
    pub(super) async fn check_job_ids(
        &self,
        topic: &str,
        partition: i32,
        claims: &Claims,
        timeout: Duration,
    ) -> Result<(), PartitionError> {
        let metadata = self.metadata();
        if metadata.level() < FeatureLevel::ORDERED_JOBS {
            return Err(PartitionError::NoJobIds);
        }
        let (group, reader) = self.hosted(topic.into(), partition, Usage::Write)?;
        if let Leadership::Elsewhere { .. } = reader.watch().borrow().leadership {
            return Err(self.not_leader(group));
        }

        let configs = metadata.topic_configs(metadata.topic(topic).ok_or(PartitionError::Absent)?);
        if let Some(command) = reader.state().dating_before_named(JobIdPolicy::of(configs), now_ms()) {
            match produce::done(self.handle().submit(group, command.to_bytes(), timeout).await) {
                // Only the command's outcome is unknown. The batch was not proposed.
                Err(PartitionError::Unknown) => return Err(PartitionError::NoMajority),
                outcome => outcome?,
            };
        }

        reader.state().repeats(claims).map_or(Ok(()), |repeats| Err(PartitionError::RepeatedJobIds(repeats)))
    }
}
