//! Collects the jobs of a redrive, and sends them in batches.

use std::collections::BTreeMap;

use broker_core::record::builder::NewRecord;
use broker_core::record::partitioner::partition_of;

use super::RedriveError;
use crate::producer::{Outcome, Producer};
use crate::topic::Topic;

/// The jobs that wait to be sent.
pub(super) struct Outbox {
    producer: Producer,
    batches: BTreeMap<i32, Vec<NewRecord>>,
    bytes: usize,
    /// The most bytes of records in a batch.
    max_bytes: usize,
    /// Whether an ordered group reads the topic, so that a job must join the other jobs of its key.
    pub(super) is_ordered: bool,
    pub(super) may_have_sent: bool,
}

impl Outbox {
    pub(super) fn new(topic: Topic, max_bytes: usize) -> Self {
        Self {
            producer: Producer::new(topic),
            batches: BTreeMap::new(),
            bytes: 0,
            max_bytes,
            is_ordered: false,
            may_have_sent: false,
        }
    }

    pub(super) fn topic(&self) -> &str {
        self.producer.topic().name()
    }

    pub(super) fn partitions(&self) -> i32 {
        self.producer.topic().partitions().last().map_or(1, |last| last + 1)
    }

    /// Adds a job for the partition of its key in an ordered topic. Any other job keeps the number of its `original`
    /// partition, modulo the number of partitions.
    pub(super) async fn push(&mut self, original: i32, job: NewRecord) -> Result<(), RedriveError> {
        if self.bytes + job.size() > self.max_bytes {
            self.flush().await?;
        }

        let partition = match &job.key {
            Some(key) if self.is_ordered => partition_of(key, self.partitions().unsigned_abs()),
            _ => original % self.partitions(),
        };
        self.bytes += job.size();
        self.batches.entry(partition).or_default().push(job);
        Ok(())
    }

    pub(super) async fn flush(&mut self) -> Result<(), RedriveError> {
        if self.batches.is_empty() {
            return Ok(());
        }
        self.bytes = 0;
        let mut failure = None;
        for delivery in self.producer.send(std::mem::take(&mut self.batches)).await {
            self.may_have_sent |= !matches!(delivery.outcome, Outcome::Refused(_));
            match delivery.outcome {
                Outcome::Acknowledged { .. } => {}
                Outcome::Refused(error) => {
                    failure = Some(self.producer.refusal().map_or(error.to_string(), str::to_owned))
                }
                Outcome::Unknown => {
                    failure = Some(format!("partition {} does not respond", delivery.partition))
                }
            }
        }
        let topic = self.topic().to_owned();
        failure.map_or(Ok(()), |why| Err(RedriveError::NotTaken { topic, why }))
    }
}
