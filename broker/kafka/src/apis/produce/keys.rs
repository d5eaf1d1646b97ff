//! Checks that each job of an ordered queue is in the partition of its key. Kafka's clients disagree on that partition,
//! and two partitions would run the jobs of one key at the same time.

use broker_core::record::partitioner::check_keys;
use broker_core::record::{Batches, CheckedBatch};
use broker_core::search::{examine, is_quick};
use broker_core::service::KeyRule;

use super::invalid;
use super::response::Refused;
use crate::context::ServerContext;
use crate::error_code;

pub(super) async fn check(
    context: &ServerContext,
    rule: KeyRule,
    topic: &str,
    partition: i32,
    batch: &CheckedBatch,
) -> Result<(), Refused> {
    let Some(Ok(batch)) = Batches::new(batch.bytes().clone()).next() else { return Ok(()) };
    let checked = examine(&context.decompressing, is_quick(&batch), move || {
        check_keys(&batch, partition, rule.partitions)
    });
    let checked = checked.await.map_err(|error| Refused::new(error_code::of_partition(&error), &error))?;
    let Err(error) = checked else { return Ok(()) };

    context.backend.note_misplaced_key(topic, rule);
    if rule.refuses { Err(invalid(&*context.backend, topic, partition, error)) } else { Ok(()) }
}
