//! Picks the acquired messages from the batches of a ShareFetch, which may hold others too. No I/O.

use std::collections::BTreeMap;

use broker_core::protocol::extensions::FIRST_DELIVERIES;
use broker_core::record::{Batches, contents};
use broker_core::search::is_quick;
use kafka_protocol::messages::share_fetch_response::PartitionData;
use manager_metadata::TopicId;
use uuid::Uuid;

use super::acknowledgements::AcknowledgeType;
use super::receipt::{Holder, Receipt};
use crate::consuming::{FETCH_BYTES, MESSAGES_MAX, PLAIN_BYTES};
use crate::message::Message;

/// The size of the messages of one response, in bytes, unless the first one alone is larger. Only batches that decompress to
/// many times their size reach it.
const LEASED_BYTES: usize = 8 << 20;

/// A leased message.
#[derive(Debug)]
pub struct Job {
    /// The record, and its partition.
    pub message: Message,
    /// What the worker acknowledges it with.
    pub receipt: Receipt,
    /// 1 the first time.
    pub deliveries: i16,
    /// When the leader first delivered the message. Known only if the lease has its own lock duration.
    pub first_delivery_ms: Option<i64>,
}

/// The locks that one request has taken.
#[derive(Debug, Default)]
pub(super) struct Acquired {
    pub(super) jobs: Vec<Job>,
    /// The size of their messages, in bytes.
    pub(super) bytes: usize,
    /// Locks for which the worker gets no message. The broker ends them itself.
    pub(super) unused: BTreeMap<Receipt, AcknowledgeType>,
    /// The partition and the offset of a message that cannot be read.
    pub(super) unreadable: Option<(i32, i64)>,
}

impl Acquired {
    /// Whether [`Acquired::add`] takes less time than the way to another thread.
    pub(super) fn is_quick(fetched: &PartitionData) -> bool {
        let run = fetched.records.clone().unwrap_or_default();
        run.len() <= FETCH_BYTES && Batches::new(run).map_while(Result::ok).all(|batch| is_quick(&batch))
    }

    /// Adds the locks in one partition. Decompressing can take long.
    pub(super) fn add(&mut self, topic: TopicId, owner: Uuid, fetched: PartitionData) {
        let partition = fetched.partition_index;
        let holder = Holder { partition, term: fetched.current_leader.leader_epoch, owner };
        let receipt = |offset| Receipt::new(topic, holder, offset);
        let first_deliveries =
            FIRST_DELIVERIES.response_in(&fetched.unknown_tagged_fields).unwrap_or_default();
        let ranges = fetched.acquired_records.iter();
        let offsets =
            ranges.flat_map(|it| (it.first_offset..=it.last_offset).map(|at| (at, it.delivery_count)));
        let mut locked: Vec<(i64, i16)> = offsets.take(MESSAGES_MAX).collect();
        locked.sort_unstable();
        self.jobs.reserve(locked.len());

        let mut locked = locked.into_iter().peekable();
        for batch in Batches::new(fetched.records.unwrap_or_default()).map_while(Result::ok) {
            let mut records = None;
            while let Some((offset, deliveries)) = locked.next_if(|(at, _)| *at < batch.end_offset().as_i64())
            {
                if offset < batch.base_offset().as_i64() || self.bytes >= LEASED_BYTES {
                    self.unused.insert(receipt(offset), AcknowledgeType::Return);
                    continue;
                }

                let readable = || contents(&batch, PLAIN_BYTES).into_iter().flatten().map_while(Result::ok);
                let records = records.get_or_insert_with(|| readable().peekable());
                while records.next_if(|content| content.offset.as_i64() < offset).is_some() {}

                if let Some(content) = records.next_if(|content| content.offset.as_i64() == offset) {
                    let first =
                        first_deliveries.iter().find(|(offsets, _)| offsets.contains(&content.offset));
                    let first_delivery_ms = first.map(|(_, time_ms)| *time_ms);

                    let message = Message { partition, content };
                    self.bytes += message.size();
                    self.jobs.push(Job { message, receipt: receipt(offset), deliveries, first_delivery_ms });
                } else {
                    self.unreadable.get_or_insert((partition, offset));
                    // This counts as a delivery, or the record would block its partition forever.
                    self.unused.insert(receipt(offset), AcknowledgeType::Release);
                }
            }
        }
        self.unused.extend(locked.map(|(offset, _)| (receipt(offset), AcknowledgeType::Return)));
    }
}

#[cfg(test)]
mod tests {
    use broker_core::testing::sample::{self, Sample};
    use kafka_protocol::messages::share_fetch_response::AcquiredRecords;

    use super::*;

    type Picked = (Vec<i64>, Vec<(i64, AcknowledgeType)>, Option<(i32, i64)>);

    /// The offsets of the jobs, and those of the unused locks, if these ranges of one batch are acquired.
    fn pick(batch: Vec<u8>, ranges: &[(i64, i64)]) -> Picked {
        let range = |(first, last): &(i64, i64)| {
            AcquiredRecords::default().with_first_offset(*first).with_last_offset(*last)
        };
        let fetched = PartitionData::default()
            .with_records(Some(batch.into()))
            .with_acquired_records(ranges.iter().map(range).collect());
        let mut acquired = Acquired::default();
        acquired.add(TopicId::random(), Uuid::nil(), fetched);
        assert!(acquired.jobs.iter().all(|job| job.receipt.offset == job.message.content.offset.as_i64()));
        let unused = acquired.unused.iter().map(|(receipt, ack_type)| (receipt.offset, *ack_type));
        (acquired.jobs.iter().map(|job| job.receipt.offset).collect(), unused.collect(), acquired.unreadable)
    }

    fn batch(records: usize, value_bytes: usize) -> Vec<u8> {
        let (timestamps, value) = (vec![0; records], vec![0; value_bytes]);
        sample::batch(&Sample { base_offset: 10, attributes: 4, timestamps, value, ..Sample::default() })
            .to_vec()
    }

    #[test]
    fn only_acquired_records_become_jobs() {
        assert_eq!(pick(batch(6, 1), &[(11, 12), (14, 14)]), (vec![11, 12, 14], vec![], None));
    }

    #[test]
    fn records_that_do_not_fit_are_returned_and_unreadable_ones_are_released() {
        assert_eq!(
            pick(batch(3, 5 << 20), &[(10, 12)]),
            (vec![10, 11], vec![(12, AcknowledgeType::Return)], None)
        );
        assert_eq!(
            pick(batch(4, 5 << 20), &[(13, 13)]),
            (vec![], vec![(13, AcknowledgeType::Release)], Some((0, 13)))
        );
    }
}
