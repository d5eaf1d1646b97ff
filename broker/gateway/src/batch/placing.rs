//! Checks a message against the rules of its topic, and chooses its partition.

use std::cell::OnceCell;

use broker_core::record::RecordError;
use broker_core::record::builder::NewRecord;
use broker_core::record::partitioner::partition_of;
use broker_core::service::TopicInfo;

use super::sending::Placed;
use crate::appending::check_size;
use crate::error::HttpError;
use crate::gateway::Gateway;
use crate::naming::Naming;
use crate::scheduling::{Scheduling, Time};

/// A message of a request.
#[derive(Debug)]
pub struct NewMessage {
    /// It has no timestamp yet. If the message has a deduplication id, the record has that header.
    pub record: NewRecord,
    /// `None` leaves the choice to the key, to the id, or else to the broker.
    pub partition: Option<i32>,
    /// When the message is due.
    pub time: Option<Time>,
    /// Its deduplication id.
    pub naming: Option<Naming>,
}

/// The rules of one topic, for the messages of one request.
pub(super) struct Placing<'a> {
    gateway: &'a Gateway,
    topic: &'a TopicInfo,
    size_limit: usize,
    needs_key: bool,
    scheduling: OnceCell<Scheduling<'a>>,
    /// Messages without a key share one partition, so they keep their order.
    keyless_partition: OnceCell<i32>,
}

impl<'a> Placing<'a> {
    pub(super) fn new(gateway: &'a Gateway, topic: &'a TopicInfo) -> Self {
        let name = &*topic.name;
        Self {
            gateway,
            topic,
            size_limit: gateway.backend.batch_rules(name.into()).max_bytes,
            needs_key: gateway.backend.record_rules(name.into()).needs_key,
            scheduling: OnceCell::new(),
            keyless_partition: OnceCell::new(),
        }
    }

    /// The partition of the message with this index in its request, and the message as it is to be appended.
    pub(super) fn place(&self, index: usize, message: NewMessage) -> Result<(i32, Placed), HttpError> {
        let NewMessage { mut record, partition, time, naming } = message;
        let name = &*self.topic.name;
        let partitions = self.topic.partitions.len().max(1) as i32;

        let scheduling = || self.scheduling.get_or_init(|| Scheduling::of(&*self.gateway.backend, name));
        let scheduled_ms = time.map(|time| scheduling().timestamp(time)).transpose()?;
        record.timestamp_ms = record.timestamp_ms.or(scheduled_ms);
        check_size(&record, name, self.size_limit)?;
        if self.needs_key && record.key.is_none() {
            return Err(HttpError::invalid(RecordError::NoKey));
        }

        // Only the partition that has stored an id recognises it.
        let by = record.key.as_deref().or(naming.as_ref().map(|Naming { id, .. }| id.as_str().as_bytes()));
        let by_key = || by.map(|by| partition_of(by, partitions as u32));
        let keyless = || *self.keyless_partition.get_or_init(|| self.gateway.next_partition(self.topic));
        let partition = partition.or_else(by_key).unwrap_or_else(keyless);
        if !(0..partitions).contains(&partition) {
            let last = partitions - 1;
            return Err(HttpError::invalid(format!("invalid partition {partition}: use 0 to {last}")));
        }

        Ok((partition, Placed { index, record, naming }))
    }
}
