//! Takes a named batch, whose jobs a partition stores only once. Only the HTTP gateway and our commands send such
//! batches.

use broker_core::record::named::{self, BatchIds, NAMED_RECORDS_MAX};
use broker_core::record::{CheckedBatch, RecordRules, Validated, now_ms};
use bytes::Bytes;
use kafka_protocol::ResponseError;
use manager_metadata::TimestampType;
use tokio::time::Instant;

use super::response::Refused;
use super::{Appending, invalid};
use crate::context::ServerContext;
use crate::error_code;
use crate::traffic::Volume;

/// Checks a batch and its ids, and gives the batch its place in the log.
pub(super) async fn start(
    context: &ServerContext,
    topic: &str,
    partition: i32,
    bytes: Bytes,
    deadline: Instant,
) -> Result<Appending, Refused> {
    let backend = &*context.backend;
    let invalid = |error| invalid(backend, topic, partition, error);
    let rules = backend.batch_rules(topic.into());
    let batch =
        CheckedBatch::parse(named::unwrap(&bytes).unwrap_or_default(), rules.max_bytes).map_err(invalid)?;
    let claims = BatchIds::of(batch.bytes()).ok_or_else(invalid_ids)?;

    // Every replica reads the ids, so the batch does not get the topic's codec.
    let record_rules = RecordRules { compression: None, ..backend.record_rules(topic.into()) };
    let stamps = rules.timestamps == TimestampType::LogAppendTime;
    let Validated::Ready(batch) =
        batch.validate(record_rules, stamps, now_ms(), u64::MAX).map_err(invalid)?
    else {
        return Err(invalid_ids());
    };

    let append_time = stamps.then_some(batch.header().max_timestamp);
    let volume = Volume {
        bytes: batch.bytes().len() as u64,
        records: batch.header().record_count.unsigned_abs().into(),
    };
    let timeout = deadline.saturating_duration_since(Instant::now());
    match backend.start_named(topic, partition, (batch, claims), timeout).await {
        Ok(pending) => Ok(Appending { pending, append_time, volume }),
        Err(error) => Err(Refused::new(error_code::of_partition(&error), &error)),
    }
}

fn invalid_ids() -> Refused {
    let why = format!(
        "a batch with job ids must be uncompressed, and have at most {NAMED_RECORDS_MAX} records with different ids"
    );
    Refused::new(ResponseError::InvalidRecord, &why)
}
