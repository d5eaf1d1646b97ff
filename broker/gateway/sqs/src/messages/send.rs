//! SendMessage and SendMessageBatch.

use broker_gateway::Sent;
use broker_gateway::auth::Principal;
use manager_metadata::access::{Operation, Resource};
use serde::Deserialize;

use super::entries::{BatchResult, checked_ids};
use super::incoming::{message_id, sequence_number};
use super::outgoing::{Rules, SendRequest, SendResult, fifo_message_id};
use crate::call::Call;
use crate::error::{Code, SqsError};
use crate::queues::Queue;

/// The most bytes of all messages of a batch.
const BATCH_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct SendBatchRequest {
    queue_url: Option<String>,
    entries: Option<Vec<SendRequest>>,
}

pub(crate) async fn send(call: &Call, request: SendRequest) -> Result<SendResult, SqsError> {
    let queue = queue_to_write(call, request.queue_url.as_deref()).await?;
    send_all(call, &queue, vec![request]).await?.swap_remove(0)
}

pub(crate) async fn send_batch(
    call: &Call,
    request: SendBatchRequest,
) -> Result<BatchResult<SendResult>, SqsError> {
    let queue = queue_to_write(call, request.queue_url.as_deref()).await?;
    let mut entries = request.entries.unwrap_or_default();
    let ids = checked_ids("SendMessageBatch", entries.iter_mut().map(|entry| entry.id.take()).collect())?;

    let size: usize = entries.iter().map(SendRequest::size).sum();
    if size > BATCH_BYTES_MAX {
        let why = format!(
            "Batch requests cannot be longer than {BATCH_BYTES_MAX} bytes. You have sent {size} bytes."
        );
        return Err(SqsError::new(Code::BatchRequestTooLong, why));
    }

    // SQS reports the missing group of an entry as an invalid value.
    let results = send_all(call, &queue, entries).await.map_err(|error| match error.code {
        Code::MissingParameter => SqsError { code: Code::InvalidParameterValue, ..error },
        _ => error,
    })?;
    BatchResult::of(ids, results, |id, mut result| {
        result.id = Some(id);
        result
    })
}

async fn queue_to_write(call: &Call, queue_url: Option<&str>) -> Result<Queue, SqsError> {
    let name = call.queue_name(queue_url)?;
    call.check(Operation::Write, Resource::Topic(name))?;
    call.queue(name).await
}

/// Stores the valid messages in their order, and returns a result for each message.
async fn send_all(
    call: &Call,
    queue: &Queue,
    requests: Vec<SendRequest>,
) -> Result<Vec<Result<SendResult, SqsError>>, SqsError> {
    let sender = match &call.principal {
        Principal::Client(session) => session.user().map(|user| user.as_str()),
        Principal::Node => None,
    };
    let trace = call.trace.as_ref().and_then(|trace| trace.to_str().ok());
    let rules = Rules::of(queue, sender, trace);
    requests.iter().try_for_each(|request| request.check_ids(rules))?;

    call.gateway.pace_write(&call.principal, requests.iter().map(SendRequest::size).sum()).await;

    let mut messages = Vec::new();
    let mut results = Vec::new();
    for request in requests {
        results.push(request.into_message(rules).map(|(message, result)| {
            messages.push(message);
            result
        }));
    }

    let outcomes = call.gateway.send_each(&call.principal, &queue.topic, messages).await?;
    for (result, outcome) in results.iter_mut().filter(|result| result.is_ok()).zip(outcomes) {
        match (result, outcome) {
            (Ok(result), Ok(sent)) if queue.settings.is_fifo() => {
                add_position(call, queue, sent, result).await
            }
            (result, Err(error)) => *result = Err(error.into()),
            _ => {}
        }
    }
    Ok(results)
}

/// The sender of a duplicate gets the number and the id of the message that workers see.
async fn add_position(call: &Call, queue: &Queue, sent: Sent, result: &mut SendResult) {
    result.sequence_number = Some(sequence_number(sent.stored.offset));

    if !sent.stored.is_duplicate() {
        return;
    }

    let name = &queue.topic.name;
    if let Some(original) = call.gateway.original_of(&call.principal, &queue.topic, sent).await {
        result.message_id = message_id(name, sent.partition, &original);
    } else if let Some((job_id, timestamp_ms)) = result.job_id.as_ref().zip(sent.stored.timestamp_ms) {
        result.message_id = fifo_message_id(name, job_id, timestamp_ms);
    }
}
