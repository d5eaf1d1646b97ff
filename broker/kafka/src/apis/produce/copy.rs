//! Takes the steps and commands of a link, which travel in place of a record batch. Other brokers refuse those bytes.

use broker_core::link::{CheckedCopy, CutCommand};
use broker_core::record::BatchError;
use broker_core::service::{Pending, TopicKey};
use bytes::Bytes;
use kafka_protocol::ResponseError;
use tokio::time::Instant;

use super::response::Refused;
use crate::context::ServerContext;
use crate::error_code;
use crate::traffic::Volume;

/// Checks a step, and gives it its place in the log.
pub(super) async fn start(
    context: &ServerContext,
    topic: TopicKey<'_>,
    partition: i32,
    step: Bytes,
    deadline: Instant,
) -> Result<(Pending, Volume), Refused> {
    let bytes = step.len() as u64;
    let invalid = |error: BatchError| Refused::new(error_code::of_batch(&error), &error);
    let step = if CheckedCopy::is_compressed(&step) {
        let turn = context.decompressing.clone().acquire_owned().await.ok();
        let checking = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            CheckedCopy::parse(step)
        });
        checking.await.map_err(|why| Refused::new(ResponseError::UnknownServerError, &why))?
    } else {
        CheckedCopy::parse(step)
    };
    let step = step.map_err(invalid)?;
    let volume = Volume { bytes: if step.records > 0 { bytes } else { 0 }, records: step.records };
    let timeout = deadline.saturating_duration_since(Instant::now());
    match context.backend.start_copy(topic, partition, step, timeout).await {
        Ok(pending) => Ok((pending, volume)),
        Err(error) => Err(Refused::new(error_code::of_partition(&error), &error)),
    }
}

/// Submits a command about the cuts of a copy.
pub(super) fn start_cut_command(
    context: &ServerContext,
    topic: TopicKey<'_>,
    partition: i32,
    command: CutCommand,
    deadline: Instant,
) -> Result<Pending, Refused> {
    let timeout = deadline.saturating_duration_since(Instant::now());
    let started = context.backend.start_cut_command(topic, partition, command, timeout);
    started.map_err(|error| Refused::new(error_code::of_partition(&error), &error))
}
