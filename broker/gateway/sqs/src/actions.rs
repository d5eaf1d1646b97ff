//! Finds the function of an action, and refuses the actions that have none.
//!
//! Each function has the form `async fn(&Call, XRequest) -> Result<XResult, SqsError>`. Both types use serde with the
//! names of the JSON protocol, and `wire` derives the older protocol from them. That requires:
//!
//! - `wire::model` lists each number, list and map, because a form does not show what a parameter is.
//! - A list is a `Vec`, a map is a `BTreeMap` with text as its keys, and binary data is text in base64.
//! - `QueueUrl` is optional, because the path can name the queue: see [`Call::queue_name`].
//! - A result skips its absent fields. An action without a result returns `()`.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::call::Call;
use crate::error::{Code, SqsError};
use crate::messages;
use crate::queues::{alter, create, delete, describe, list, move_tasks, permissions, tags};
use crate::wire::Exchange;

/// Runs the action of a request, and returns the body of the response.
pub(crate) async fn dispatch(call: &Call, exchange: Exchange) -> Result<Vec<u8>, SqsError> {
    match exchange.action() {
        "SendMessage" => run(call, exchange, messages::send).await,
        "SendMessageBatch" => run(call, exchange, messages::send_batch).await,
        "ReceiveMessage" => run(call, exchange, messages::receive).await,
        "DeleteMessage" => run(call, exchange, messages::delete).await,
        "DeleteMessageBatch" => run(call, exchange, messages::delete_batch).await,
        "ChangeMessageVisibility" => run(call, exchange, messages::change_visibility).await,
        "ChangeMessageVisibilityBatch" => run(call, exchange, messages::change_visibility_batch).await,
        "CreateQueue" => run(call, exchange, create::create_queue).await,
        "DeleteQueue" => run(call, exchange, delete::delete_queue).await,
        "PurgeQueue" => run(call, exchange, delete::purge_queue).await,
        "GetQueueUrl" => run(call, exchange, list::get_queue_url).await,
        "ListQueues" => run(call, exchange, list::list_queues).await,
        "ListDeadLetterSourceQueues" => run(call, exchange, list::list_dead_letter_source_queues).await,
        "GetQueueAttributes" => run(call, exchange, describe::get_queue_attributes).await,
        "SetQueueAttributes" => run(call, exchange, alter::set_queue_attributes).await,
        "TagQueue" => run(call, exchange, tags::tag_queue).await,
        "UntagQueue" => run(call, exchange, tags::untag_queue).await,
        "ListQueueTags" => run(call, exchange, tags::list_queue_tags).await,
        "AddPermission" => run(call, exchange, permissions::add_permission).await,
        "RemovePermission" => run(call, exchange, permissions::remove_permission).await,
        "StartMessageMoveTask" => run(call, exchange, move_tasks::start).await,
        "ListMessageMoveTasks" => run(call, exchange, move_tasks::list).await,
        "CancelMessageMoveTask" => run(call, exchange, move_tasks::cancel).await,
        other => Err(SqsError::new(
            Code::InvalidAction,
            format!("The action {other} is not valid for this endpoint."),
        )),
    }
}

/// Decodes the request, calls `action`, and encodes its result.
async fn run<'a, Request, Outcome, Running>(
    call: &'a Call,
    mut exchange: Exchange,
    action: impl FnOnce(&'a Call, Request) -> Running,
) -> Result<Vec<u8>, SqsError>
where
    Request: DeserializeOwned,
    Outcome: Serialize,
    Running: Future<Output = Result<Outcome, SqsError>>,
{
    let request = exchange.decode()?;
    // Without the box, every request would need the memory of the largest action.
    let outcome = Box::pin(action(call, request)).await?;
    exchange.encode(&outcome)
}
