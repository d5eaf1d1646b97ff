//! Refuses a batch if a limit on delayed records would keep one of its jobs from running on time. Only senders that ask
//! for the check get it: HTTP and `flotilla queue send`.

use std::time::Duration;

use broker_core::record::{Batches, CheckedBatch, DecodedBatch};
use broker_core::search::{examine, is_quick};
use broker_core::service::{PartitionError, TopicKey};

use super::deletions::SharedPartition;
use super::partitions::policy;
use crate::backend::ClusterBackend;
use crate::backend::partitions::Usage;

impl ClusterBackend {
    /// See [`SharePartitions::admit_jobs`](broker_core::service::share::SharePartitions::admit_jobs), and
    /// [`ShareRuntime::admit`](broker_core::share::ShareRuntime::admit) for `replaces_in`.
    pub(crate) async fn admit(
        &self,
        name: &str,
        partition: i32,
        batch: &CheckedBatch,
        replaces_in: Option<u64>,
        timeout: Duration,
    ) -> Result<(), PartitionError> {
        let metadata = self.metadata();
        let topic = metadata.topic(name).ok_or(PartitionError::Absent)?;
        let is_shared = metadata.share_groups_of(topic.id).next().is_some();
        if !is_shared || metadata.topic_configs(topic).delivery_delay().is_none() {
            return Ok(());
        }

        let (group, reader) = self.hosted(TopicKey::Id(topic.id), partition, Usage::Write)?;
        let runtime = self.share_runtime(group, &reader)?;
        let (_, partition) = metadata.partition_of(group).ok_or(PartitionError::Absent)?;
        let led = SharedPartition { topic, partition, reader, runtime };
        // The runtime knows only the groups that have begun, and a new queue has had no worker.
        led.begin_reset_groups(&metadata);

        let records = batch.header().record_count.unsigned_abs().into();
        if !led.runtime.may_refuse(records) || led.reader.state().has_sequence(batch.header()) {
            return Ok(());
        }

        // An operator may have just raised the limit.
        for share_group in metadata.share_groups_of(topic.id) {
            led.runtime.configure(share_group.number, policy(&metadata, share_group.number, group));
        }

        // Boxed, so that this rare path does not enlarge the future of every batch.
        let check = Box::pin(async {
            let timestamps = self.timestamps_of(batch).await?;
            led.runtime.admit(&timestamps, replaces_in).await.map_err(|late| {
                let why = late.to_string();
                self.shares.refusals.note(name, records, &why);
                PartitionError::LateJob(why)
            })
        });
        tokio::time::timeout(timeout, check).await.unwrap_or(Err(PartitionError::Overloaded))
    }

    async fn timestamps_of(&self, batch: &CheckedBatch) -> Result<Vec<i64>, PartitionError> {
        let Some(Ok(batch)) = Batches::new(batch.bytes().clone()).next() else { return Ok(Vec::new()) };

        examine(&self.shares.decompressions, is_quick(&batch), move || {
            let mut timestamps = Vec::new();
            // The records have been validated.
            let _ = DecodedBatch::new(&batch)
                .and_then(|records| records.for_each(|record| timestamps.push(record.timestamp_ms)));
            timestamps
        })
        .await
    }
}
