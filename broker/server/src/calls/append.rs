//! Appends a batch of this broker's own to a partition that any broker may lead.
//!
//! It goes over the peer port, which needs no login, in parts that fit into a call. `docs/internals/formats/frame.md`
//! has the format.

use std::time::Duration;

use broker_coordinators::calls::{BatchPart, Call, Caller, Receiver, Response, Way};
use broker_core::record::{CheckedBatch, MAX_BATCH_BYTES, Validated, now_ms};
use broker_core::service::{PartitionError, Partitions, TopicKey};
use bytes::Bytes;
use manager_metadata::TimestampType;
use raft_core::{GroupId, NodeId};

use crate::backend::ClusterBackend;

/// The size of all parts but the last. A call takes 128 KiB.
const PART_BYTES: usize = 120 << 10;
/// How long the leader may take to commit the batch, and to answer a call.
const APPEND_TIME: Duration = Duration::from_secs(4);
const CALL_TIME: Duration = Duration::from_secs(5);
/// How much longer a batch may take to cross a link for each full part. That is about half of 1 Mbit/s.
const PART_TIME: Duration = Duration::from_secs(2);

/// A batch that is given up on its way is usually committed all the same, so each further attempt would store a duplicate.
fn travel_time(batch: &Bytes) -> Duration {
    PART_TIME * (batch.len() / PART_BYTES) as u32
}

impl ClusterBackend {
    /// Returns once the batch is committed. After an error it may be, too.
    pub(crate) async fn append_anywhere(&self, group: GroupId, batch: Bytes, way: Way) -> Result<(), String> {
        let caller = Caller::new(&self.peer_calls, way);
        let direct = match caller.by_leader(&[group]).into_keys().next() {
            Some(leader) if leader == self.handle().id() => return self.append_here(group, batch).await,
            Some(leader) => self.transfer(&caller, (leader, Receiver::Leader), group, &batch).await,
            None => Err("the partition's leader is unreachable".to_owned()),
        };
        match direct.is_err().then(|| caller.relay()).flatten() {
            Some(relay) => self.transfer(&caller, (relay, Receiver::Relay), group, &batch).await,
            None => direct,
        }
    }

    async fn transfer(
        &self,
        caller: &Caller<'_>,
        (to, receiver): (NodeId, Receiver),
        group: GroupId,
        batch: &Bytes,
    ) -> Result<(), String> {
        let _turn = if batch.len() > PART_BYTES { Some(self.transfers.turn(to).await) } else { None };
        for at in (0..batch.len()).step_by(PART_BYTES) {
            let end = batch.len().min(at + PART_BYTES);
            let part = BatchPart { group, at, is_last: end == batch.len(), bytes: batch.slice(at..end) };

            // After the last part, a relay forwards the whole batch, and the leader replicates it.
            let within = if part.is_last { CALL_TIME + 2 * travel_time(batch) } else { CALL_TIME };
            match caller.send(to, receiver, &Call::Append(part), within).await {
                Ok(Some(Response::Append(appended))) => appended?,
                Ok(_) => return Err(format!("broker {to} sent an invalid response")),
                Err(why) => return Err(format!("call to broker {to}: {why}")),
            }
        }
        Ok(())
    }

    /// Answers [`Call::Append`].
    pub(super) async fn take_part(
        &self,
        from: NodeId,
        part: BatchPart,
        receiver: Receiver,
    ) -> Result<(), String> {
        let group = part.group;
        match self.transfers.take(from, part)? {
            Some(batch) if receiver == Receiver::Relay => {
                self.append_anywhere(group, batch, Way::Direct).await
            }
            Some(batch) => self.append_here(group, batch).await,
            None => Ok(()),
        }
    }

    /// Appends a batch under the rules of its topic, as if a producer had sent it. Its author has limited its size.
    async fn append_here(&self, group: GroupId, batch: Bytes) -> Result<(), String> {
        let within = APPEND_TIME + travel_time(&batch);
        let metadata = self.metadata();
        let (topic, partition) =
            metadata.partition_of(group).ok_or_else(|| PartitionError::Absent.to_string())?;
        let (of_batch, of_records) =
            (self.batch_rules(TopicKey::Id(topic.id)), self.record_rules(TopicKey::Id(topic.id)));
        let stamps = of_batch.timestamps == TimestampType::LogAppendTime;
        let checking = tokio::task::spawn_blocking(move || {
            CheckedBatch::parse(batch, MAX_BATCH_BYTES)?.validate(of_records, stamps, now_ms(), u64::MAX)
        });
        let Validated::Ready(batch) =
            checking.await.map_err(|why| why.to_string())?.map_err(|why| why.to_string())?
        else {
            return Err("the batch is too large to be checked".to_owned());
        };
        let index = partition.as_u32().try_into().unwrap_or(i32::MAX);
        let appending = async { self.start_produce(topic.name.as_str(), index, batch, within).await?.await };
        appending.await.map(drop).map_err(|why: PartitionError| why.to_string())
    }
}
