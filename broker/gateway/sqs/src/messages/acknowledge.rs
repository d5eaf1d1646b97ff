//! DeleteMessage, ChangeMessageVisibility and their batches.
//!
//! A delete accepts a job. A change of visibility renews its lock with that duration, whether the worker means "I am
//! still working" or "retry later". In a standard queue both name the message, and in a FIFO queue they name the lock.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_core::service::share::{LONGEST_LOCK, Remarks};
use broker_gateway::leases::{AcknowledgeType, Outcome, Receipt};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};

use super::entries::{BatchResult, checked_ids};
use super::handle::{Handles, InvalidHandle};
use super::text::{invalid_value, seconds};
use crate::call::Call;
use crate::error::{Code, SqsError};
use crate::queues::Queue;

/// The request of DeleteMessage or ChangeMessageVisibility, or an entry of their batches.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct AcknowledgeRequest {
    /// Not in an entry.
    queue_url: Option<String>,
    /// Only in an entry.
    id: Option<String>,
    receipt_handle: Option<String>,
    /// Not in a delete.
    visibility_timeout: Option<i64>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct AcknowledgeBatchRequest {
    queue_url: Option<String>,
    entries: Option<Vec<AcknowledgeRequest>>,
}

/// A successful entry.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Acknowledged {
    id: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Delete,
    ChangeVisibility,
}

/// What one entry asks for.
#[derive(Clone, Copy, Debug)]
struct Acknowledgement {
    receipt: Receipt,
    /// `None` for a delete.
    lock: Option<Duration>,
}

pub(crate) async fn delete(call: &Call, request: AcknowledgeRequest) -> Result<(), SqsError> {
    acknowledge_one(call, Action::Delete, request).await
}

pub(crate) async fn change_visibility(call: &Call, request: AcknowledgeRequest) -> Result<(), SqsError> {
    request.visibility_timeout.ok_or_else(|| SqsError::missing("VisibilityTimeout"))?;
    acknowledge_one(call, Action::ChangeVisibility, request).await
}

pub(crate) async fn delete_batch(
    call: &Call,
    request: AcknowledgeBatchRequest,
) -> Result<BatchResult<Acknowledged>, SqsError> {
    acknowledge_batch(call, "DeleteMessageBatch", Action::Delete, request).await
}

pub(crate) async fn change_visibility_batch(
    call: &Call,
    request: AcknowledgeBatchRequest,
) -> Result<BatchResult<Acknowledged>, SqsError> {
    acknowledge_batch(call, "ChangeMessageVisibilityBatch", Action::ChangeVisibility, request).await
}

async fn acknowledge_one(call: &Call, action: Action, request: AcknowledgeRequest) -> Result<(), SqsError> {
    let queue = queue_to_read(call, request.queue_url.as_deref()).await?;
    acknowledge_all(call, &queue, action, &[request]).await?.swap_remove(0)
}

async fn acknowledge_batch(
    call: &Call,
    name: &str,
    action: Action,
    request: AcknowledgeBatchRequest,
) -> Result<BatchResult<Acknowledged>, SqsError> {
    let queue = queue_to_read(call, request.queue_url.as_deref()).await?;
    let entries = request.entries.unwrap_or_default();
    let ids = checked_ids(name, entries.iter().map(|entry| entry.id.clone()).collect())?;

    let results = acknowledge_all(call, &queue, action, &entries).await?;
    BatchResult::of(ids, results, |id, ()| Acknowledged { id })
}

async fn queue_to_read(call: &Call, queue_url: Option<&str>) -> Result<Queue, SqsError> {
    let name = call.queue_name(queue_url)?;
    call.check_worker(name)?;
    call.queue(name).await
}

/// Applies the valid entries, and returns a result for each entry.
async fn acknowledge_all(
    call: &Call,
    queue: &Queue,
    action: Action,
    entries: &[AcknowledgeRequest],
) -> Result<Vec<Result<(), SqsError>>, SqsError> {
    let handles = Handles::of(&call.gateway, queue.topic.id);
    let names_record = !queue.settings.is_fifo();
    let checked: Vec<_> = entries.iter().map(|entry| entry.checked(action, handles, names_record)).collect();

    // One request to a leader has one duration.
    let ack_type = if action == Action::Delete { AcknowledgeType::Accept } else { AcknowledgeType::Renew };
    let mut by_lock = BTreeMap::<_, BTreeMap<_, _>>::new();
    for Acknowledgement { receipt, lock } in checked.iter().flatten() {
        by_lock.entry(*lock).or_default().insert(*receipt, ack_type);
    }
    let requests = by_lock.into_iter().map(|(lock, acks)| async move {
        let remarks = Remarks { lock, names_record, ..Remarks::default() };
        let target = (&queue.topic, &*queue.topic.name);
        call.leases.acknowledge(&call.principal, target, acks, &remarks).await.map(|answer| (lock, answer))
    });
    let answers: BTreeMap<_, _> = try_join_all(requests).await?.into_iter().collect();

    let result = |(entry, checked): (&AcknowledgeRequest, Result<Acknowledgement, SqsError>)| {
        let Acknowledgement { receipt, lock } = checked?;
        let (outcomes, trouble) = &answers[&lock];
        match outcomes.get(&receipt) {
            Some(Outcome::Done) => Ok(()),
            Some(Outcome::Lost) => Err(entry.lost(names_record)),
            _ => Err(trouble.clone().map_or_else(no_response, SqsError::from)),
        }
    };
    Ok(entries.iter().zip(checked).map(result).collect())
}

fn no_response() -> SqsError {
    SqsError::new(Code::ServiceUnavailable, "the queue's leader did not respond in time; try again later")
}

impl AcknowledgeRequest {
    fn checked(
        &self,
        action: Action,
        handles: Handles,
        names_record: bool,
    ) -> Result<Acknowledgement, SqsError> {
        let handle = self.receipt_handle.as_deref().ok_or_else(|| SqsError::missing("ReceiptHandle"))?;
        let receipt = handles.read(handle).map_err(|why| self.invalid_handle(handle, why))?;

        // An entry need not have a timeout, so some SDKs omit a timeout of 0.
        let timeout = (action == Action::ChangeVisibility).then_some(self.visibility_timeout.unwrap_or(0));
        let lock = timeout.map(|timeout| seconds("VisibilityTimeout", timeout, LONGEST_LOCK)).transpose()?;

        Ok(Acknowledgement { receipt: if names_record { receipt.without_owner() } else { receipt }, lock })
    }

    fn invalid_handle(&self, handle: &str, why: InvalidHandle) -> SqsError {
        let message = match (why, &self.id) {
            (InvalidHandle::Malformed, None) => "The input receipt handle is invalid.".to_owned(),
            (InvalidHandle::Malformed, Some(_)) => {
                format!("The input receipt handle \"{handle:.200}\" is not a valid receipt handle.")
            }
            (InvalidHandle::Foreign, _) => format!(
                "The receipt handle \"{handle:.200}\" is not valid for this queue. It was changed, or comes from \
                 another queue, or from before the queue was recreated or restored."
            ),
        };
        SqsError::new(Code::ReceiptHandleIsInvalid, message)
    }

    fn lost(&self, names_record: bool) -> SqsError {
        let reason = match names_record {
            true => "Message does not exist or is not available for visibility timeout change.",
            false => "The receipt handle has expired.",
        };
        invalid_value("ReceiptHandle", self.receipt_handle.as_deref().unwrap_or_default(), reason)
    }
}
