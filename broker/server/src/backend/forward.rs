//! Appends a batch of this broker's own to a partition that any broker may lead.
//!
//! It goes over the peer port, which needs no login, in parts that fit into a call. `docs/formats/frame.md` has the format.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use broker_core::record::{CheckedBatch, MAX_BATCH_BYTES, Validated, now_ms};
use broker_core::service::{PartitionError, Partitions, TopicKey};
use bytes::Bytes;
use manager_metadata::TimestampType;
use raft_core::{GroupId, NodeId};
use serde::{Deserialize, Serialize};

use super::ClusterBackend;
use crate::links::{Caller, Receiver, Way};

/// The first byte of a call with a [`Part`]. No call of a transaction begins with it.
pub(super) const PART: u8 = 64;
/// The size of all parts but the last. A call takes 128 KiB.
const PART_BYTES: usize = 120 << 10;
/// How long the leader may take to commit the batch, and to answer a call.
const APPEND_TIME: Duration = Duration::from_secs(4);
const CALL_TIME: Duration = Duration::from_secs(5);

/// The bytes `at..` of a batch for the partition with this Raft group.
#[derive(Serialize, Deserialize)]
struct Part {
    group: GroupId,
    at: usize,
    is_last: bool,
    bytes: Bytes,
}

/// The batches of several parts that are under way: one to each other broker, and one from each.
#[derive(Default)]
pub(super) struct Transfers {
    sending: Mutex<HashMap<NodeId, Arc<tokio::sync::Mutex<()>>>>,
    receiving: Mutex<HashMap<NodeId, Vec<u8>>>,
}

impl Transfers {
    async fn turn(&self, to: NodeId) -> tokio::sync::OwnedMutexGuard<()> {
        let turn = self.sending.lock().unwrap_or_else(PoisonError::into_inner).entry(to).or_default().clone();
        turn.lock_owned().await
    }

    /// Returns the whole batch after its last part. Its CRC shows whether the parts belong together.
    fn take(&self, from: NodeId, part: Part) -> Result<Option<Bytes>, String> {
        if part.at == 0 && part.is_last {
            return Ok(Some(part.bytes));
        }
        let mut receiving = self.receiving.lock().unwrap_or_else(PoisonError::into_inner);
        let mut batch = receiving.remove(&from).filter(|_| part.at > 0).unwrap_or_default();
        if batch.len() != part.at || part.at > MAX_BATCH_BYTES {
            return Err("a part of the batch is missing".to_owned());
        }
        batch.extend_from_slice(&part.bytes);
        if part.is_last {
            return Ok(Some(batch.into()));
        }
        receiving.insert(from, batch);
        Ok(None)
    }
}

impl ClusterBackend {
    /// Returns once the batch is committed. After an error it may be, too.
    pub(super) async fn append_anywhere(&self, group: GroupId, batch: Bytes, way: Way) -> Result<(), String> {
        let caller = self.courier.caller(way);
        let direct = match caller.leader(group) {
            Some(leader) if leader == self.handle().id() => return self.append_here(group, batch).await,
            Some(leader) => self.transfer(&caller, (leader, Receiver::Leader), group, &batch).await,
            None => Err("its leader cannot be reached".to_owned()),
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
            let part = Part { group, at, is_last: end == batch.len(), bytes: batch.slice(at..end) };
            let call = postcard::to_allocvec(&(PART, part)).map_err(|why| why.to_string())?;
            let response = match receiver {
                Receiver::Leader => caller.send(to, call.into(), CALL_TIME).await,
                Receiver::Relay => caller.send_through(to, &call, CALL_TIME).await,
            };
            let response = response.map_err(|why| format!("call to broker {to}: {why}"))?;
            postcard::from_bytes::<Result<(), String>>(&response).map_err(|why| why.to_string())??;
        }
        Ok(())
    }

    /// Answers a call that begins with [`PART`].
    pub(super) async fn take_part(&self, from: NodeId, call: &[u8], receiver: Receiver) -> Bytes {
        let taking = async {
            let (_, part): (u8, Part) = postcard::from_bytes(call).map_err(|why| why.to_string())?;
            let group = part.group;
            match self.transfers.take(from, part)? {
                Some(batch) if receiver == Receiver::Relay => {
                    self.append_anywhere(group, batch, Way::Direct).await
                }
                Some(batch) => self.append_here(group, batch).await,
                None => Ok(()),
            }
        };
        postcard::to_allocvec(&taking.await).unwrap_or_default().into()
    }

    /// Appends a batch under the rules of its topic, as if a producer had sent it.
    async fn append_here(&self, group: GroupId, batch: Bytes) -> Result<(), String> {
        let metadata = self.metadata();
        let (topic, partition) =
            metadata.partition_of(group).ok_or_else(|| PartitionError::Absent.to_string())?;
        let (of_batch, of_records) =
            (self.batch_rules(TopicKey::Id(topic.id)), self.record_rules(TopicKey::Id(topic.id)));
        let stamps = of_batch.timestamps == TimestampType::LogAppendTime;
        let checking = tokio::task::spawn_blocking(move || {
            CheckedBatch::parse(batch, of_batch.max_bytes)?.validate(of_records, stamps, now_ms(), u64::MAX)
        });
        let Validated::Ready(batch) =
            checking.await.map_err(|why| why.to_string())?.map_err(|why| why.to_string())?
        else {
            return Err("the batch is too large to be checked".to_owned());
        };
        let index = partition.as_u32().try_into().unwrap_or(i32::MAX);
        let appending =
            async { self.start_produce(topic.name.as_str(), index, batch, APPEND_TIME).await?.await };
        appending.await.map(drop).map_err(|why: PartitionError| why.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_put_together_only_from_consecutive_parts_of_one_broker() {
        let transfers = Transfers::default();
        let take = |from, at, is_last, bytes: &'static str| {
            transfers
                .take(NodeId::new(from), Part { group: GroupId::new(1, 1), at, is_last, bytes: bytes.into() })
        };
        assert_eq!(take(1, 0, false, "abandoned"), Ok(None));
        assert_eq!(take(1, 0, false, "ab"), Ok(None));
        assert_eq!(take(1, 0, true, "small"), Ok(Some("small".into())));
        assert!(take(2, 2, true, "xy").is_err());
        assert_eq!(take(1, 2, true, "cd"), Ok(Some("abcd".into())));
        assert!(take(1, 4, true, "ef").is_err());
    }
}
