//! Reads the committed records of a single partition, and follows its leader.

use std::sync::Arc;
use std::time::Duration;

use broker_client::offsets::OffsetSpec;
use broker_client::retry::{Retriable, Retry, RetryPolicy};
use broker_client::{Client, Error, ErrorKind, TopicPartition};
use broker_core::link::Fetched;
use broker_core::record::{Batch, BatchError, Batches, CHUNK_BYTES, Chunk, Isolation, Offset};
use uuid::Uuid;

use crate::pacer::Pacer;
use crate::requests::{self, FetchLimits, LinkedTopic, Partition};

/// How long a partition may be without a leader, and how long a leader may return no records although it has some.
pub(crate) const LEADER_RETRY: RetryPolicy = RetryPolicy::within(Duration::from_secs(30));
/// How many responses in a row a quota may empty.
pub(crate) const MAX_THROTTLED: usize = 100;

#[derive(Clone)]
pub(crate) struct Reader {
    client: Client,
    pacer: Pacer,
    partition: Partition,
    isolation: Isolation,
}

impl Reader {
    /// `id` is that of the topic in the client's cluster.
    pub(crate) fn new(client: &Client, pacer: &Pacer, (name, number): &TopicPartition, id: Uuid) -> Self {
        let topic = Arc::new(LinkedTopic::by_id(name, id, number + 1));
        let partition = Partition { topic, number: *number, leader_epoch: -1 };
        Self { client: client.clone(), pacer: pacer.clone(), partition, isolation: Isolation::ReadCommitted }
    }

    /// For a linked topic: also reads the transactions that wait for a cut.
    pub(crate) fn including_unstable(self) -> Self {
        Self { isolation: Isolation::ReadUncommitted, ..self }
    }

    /// Fetches about a megabyte. It does not wait for new records.
    pub(crate) async fn fetch(&self, from: Offset) -> Result<Fetched, Error> {
        let mut attempts = LEADER_RETRY.begin();
        let mut throttled = 0;
        loop {
            match self.fetch_once(from).await {
                Err(error) if requests::is_omitted(&error) && throttled < MAX_THROTTLED => throttled += 1,
                Err(error) if error.retry() == Retry::Safe && attempts.again_after(None).await => {
                    // If no broker answers, the next attempt says so.
                    let _ = self.client.metadata(Some(&[&self.partition.topic.name])).await;
                }
                outcome => return outcome,
            }
        }
    }

    /// The batches of committed records from `from` on, and the offset after them. `from` must be below the last stable offset.
    pub(crate) async fn batches(&self, from: Offset) -> Result<(Vec<Batch>, Offset), Error> {
        let mut attempts = LEADER_RETRY.begin();
        loop {
            let Fetched { batches, visibility, .. } = self.fetch(from).await?;
            let chunk = Chunk::of(batches, from, visibility).map_err(|why| self.damaged(from, why))?;

            if chunk.end > from {
                let batches = chunk.batches.into_iter().flat_map(Batches::new).collect::<Result<Vec<_>, _>>();
                let mut batches = batches.map_err(|why| self.damaged(from, why))?;
                batches.retain(|batch| !batch.header().is_control());
                return Ok((batches, chunk.end));
            }
            if !attempts.again_after(None).await {
                return Err(self.stalled(from));
            }
        }
    }

    /// The log start offset.
    pub(crate) async fn start(&self) -> Result<Offset, Error> {
        let partition = self.partition.key();
        let starts =
            self.client.offsets(std::slice::from_ref(&partition), OffsetSpec::Start).await.complete()?;
        Ok(Offset::new(starts[&partition]))
    }

    pub(crate) fn damaged(&self, at: Offset, why: BatchError) -> Error {
        ErrorKind::DamagedBatch { partition: self.partition.number, offset: at.as_i64(), why }.into()
    }

    pub(crate) fn stalled(&self, at: Offset) -> Error {
        let (topic, partition) = self.partition.key();
        let why = format!("its leader returns no records at offset {at}");
        ErrorKind::LeaderUnreachable { topic, partition, why }.into()
    }

    async fn fetch_once(&self, from: Offset) -> Result<Fetched, Error> {
        let (topic, partition) = self.partition.key();
        let leader =
            self.partition.leader_in(&self.client).ok_or(ErrorKind::NoLeader { topic, partition })?;
        let limits = FetchLimits { max_bytes: CHUNK_BYTES, wait: Duration::ZERO, isolation: self.isolation };

        let mut answers =
            requests::fetch(&self.client, &self.pacer, leader, &[(&self.partition, from)], limits).await?;
        answers.pop().expect("each partition has an answer")
    }
}
