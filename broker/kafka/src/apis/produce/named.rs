//! Takes a named batch, whose jobs a partition stores only once. Only the HTTP gateway and our commands send such
//! batches.

use std::future::ready;

use broker_core::record::named::{self, BatchIds, NAMED_RECORDS_MAX};
use broker_core::record::{CheckedBatch, Compression, RecordRules, Validated, now_ms};
use broker_core::service::{PartitionError, Pending};
use bytes::Bytes;
use kafka_protocol::ResponseError;
use manager_metadata::TimestampType;
use manager_metadata::access::Operation;
use tokio::time::Instant;

use super::response::Refused;
use super::{Appending, Producing, invalid, keys};
use crate::error_code;
use crate::traffic::Volume;

/// Checks a batch and its ids, and gives the batch its place in the log.
pub(super) async fn start(
    producing: &Producing<'_>,
    topic: &str,
    partition: i32,
    bytes: Bytes,
) -> Result<Appending, Refused> {
    let backend = &*producing.context.backend;
    let invalid = |error| invalid(backend, topic, partition, error);
    let rules = backend.batch_rules(topic.into());
    let batch = CheckedBatch::parse_job(named::unwrap(&bytes).unwrap_or_default(), rules.max_bytes)
        .map_err(invalid)?;
    if batch.header().compression() != Ok(Compression::None) {
        return Err(invalid_ids());
    }

    // Every replica reads the ids, so the batch does not get the topic's codec.
    let record_rules = RecordRules { compression: None, ..backend.record_rules(topic.into()) };
    let stamps = rules.timestamps == TimestampType::LogAppendTime;
    let Validated::Ready(batch) =
        batch.validate(record_rules, stamps, now_ms(), u64::MAX).map_err(invalid)?
    else {
        return Err(invalid_ids());
    };

    let ids = BatchIds::of(batch.bytes()).ok_or_else(invalid_ids)?;
    if let Some(rule) = backend.key_rule(topic) {
        keys::check(producing.context, rule, topic, partition, &batch).await?;
    }

    let append_time = stamps.then_some(batch.header().max_timestamp);
    let volume = Volume {
        bytes: batch.bytes().len() as u64,
        records: batch.header().record_count.unsigned_abs().into(),
    };
    let timeout = producing.deadline.saturating_duration_since(Instant::now());
    if !ids.is_replacement() {
        let pending = backend.start_named(topic, partition, (batch, ids), timeout).await.map_err(refused)?;
        return Ok(Appending { pending, append_time, volume, replaced: None });
    }

    // These are the permissions for cancelling a job. A queue's group has the name of its topic.
    producing.authorize(Operation::Read, topic)?;
    let allowed = producing.authorizer.group(Operation::Read, topic);
    allowed.map_err(|denied| Refused::new(error_code::of_denied(denied), &denied))?;

    let (produced, replaced) =
        backend.replace_job(topic, partition, (batch, ids), timeout).await.map_err(refused)?;
    let pending: Pending = Box::pin(ready(Ok(produced)));
    Ok(Appending { pending, append_time, volume, replaced })
}

fn refused(error: PartitionError) -> Refused {
    let refused = Refused::new(error_code::of_partition(&error), &error);
    match error {
        PartitionError::RepeatedIds(repeats) => Refused { repeats: Some(repeats), ..refused },
        _ => refused,
    }
}

fn invalid_ids() -> Refused {
    let why = format!(
        "a batch with deduplication ids must be uncompressed, and have at most {NAMED_RECORDS_MAX} records with \
         different ids"
    );
    Refused::new(ResponseError::InvalidRecord, &why)
}
