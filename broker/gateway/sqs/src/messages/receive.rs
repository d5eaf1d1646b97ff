//! ReceiveMessage.
//!
//! A receive that the cluster cannot serve fails with ServiceUnavailable soon after its wait. The endpoint turns that
//! error into a result without messages, because any error ends a Celery worker.

use std::time::Duration;

use axum::http::StatusCode;
use broker_core::service::share::LONGEST_LOCK;
use broker_gateway::leases::{LeaseRequest, Taken};
use broker_queues::FIFO_SUFFIX;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout, timeout_at};

use super::entries::ENTRIES_MAX;
use super::handle::Handles;
use super::incoming::{Deliveries, Received, View};
use super::text::{invalid_value, seconds};
use crate::call::Call;
use crate::error::{Code, SqsError};

const LONGEST_WAIT: Duration = Duration::from_secs(20);
/// How long a receive may take beyond its wait, for example for an election.
const GRACE: Duration = Duration::from_secs(5);
/// The most names in each list of a request. Every header of every message is compared with them.
const NAMES_MAX: usize = 100;
/// A longer name matches no attribute, even if it ends in `.*`. A receive does not keep such names while it waits.
const PATTERN_BYTES_MAX: usize = 258;

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct ReceiveRequest {
    queue_url: Option<String>,
    /// The older name of the next field.
    attribute_names: Option<Vec<String>>,
    message_system_attribute_names: Option<Vec<String>>,
    message_attribute_names: Option<Vec<String>>,
    max_number_of_messages: Option<i64>,
    visibility_timeout: Option<i64>,
    wait_time_seconds: Option<i64>,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ReceiveResult {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    messages: Vec<Received>,
}

pub(crate) async fn receive(call: &Call, request: ReceiveRequest) -> Result<ReceiveResult, SqsError> {
    let begun = Instant::now();
    let name = &*call.queue_name(request.queue_url.as_deref())?.to_owned();
    drop(request.queue_url);
    let most = most(request.max_number_of_messages.unwrap_or(1))?;
    let lock =
        request.visibility_timeout.map(|it| seconds("VisibilityTimeout", it, LONGEST_LOCK)).transpose()?;
    let wait =
        request.wait_time_seconds.map(|it| seconds("WaitTimeSeconds", it, LONGEST_WAIT)).transpose()?;
    let names = checked_names("MessageAttributeNames", request.message_attribute_names)?;
    let mut system_names =
        checked_names("MessageSystemAttributeNames", request.message_system_attribute_names)?;
    system_names.extend(checked_names("AttributeNames", request.attribute_names)?);

    call.check_worker(name)?;
    let settings = timeout(GRACE, call.queue(name)).await.map_err(|_| unserved())??.settings;
    call.release_body();
    let wait = wait.unwrap_or_else(|| settings.wait_time());
    let wanted = LeaseRequest {
        topic: name,
        consumer: name,
        most,
        wait: wait.saturating_sub(begun.elapsed()),
        lock: Some(lock.unwrap_or_else(|| settings.visibility_timeout())),
        with_followers: settings.is_fifo() && name.ends_with(FIFO_SUFFIX),
    };

    let taken = match timeout_at(begun + wait + GRACE, call.leases.take(&call.principal, wanted)).await {
        Ok(Ok(Some(taken))) => taken,
        Ok(Ok(None)) => return Ok(ReceiveResult::default()),
        // A batch that is too large to read is no mistake of this worker.
        Ok(Err(error)) if error.status != StatusCode::PAYLOAD_TOO_LARGE => return Err(error.into()),
        Ok(Err(_)) | Err(_) => return Err(unserved()),
    };
    call.leases.hand_out(&call.principal, wanted, &taken).await;

    let Taken { topic, jobs, turn, .. } = taken;
    turn.into_iter().for_each(|turn| call.keep_until_answered(turn));
    let handles = Handles::of(&call.gateway, topic.id);
    let view = View { queue: name, is_fifo: settings.is_fifo(), system_names: &system_names, names: &names };
    let messages = jobs.into_iter().map(|job| {
        let deliveries = Deliveries { count: job.deliveries, first_ms: job.first_delivery_ms };
        view.show(&job.message, deliveries, handles.write(job.receipt))
    });
    Ok(ReceiveResult { messages: messages.collect() })
}

fn unserved() -> SqsError {
    SqsError::new(Code::ServiceUnavailable, "no message could be read in time; try again later")
}

fn most(value: i64) -> Result<usize, SqsError> {
    let most = usize::try_from(value).ok().filter(|most| (1..=ENTRIES_MAX).contains(most));
    most.ok_or_else(|| invalid_value("MaxNumberOfMessages", value, "Must be between 1 and 10, if provided."))
}

fn checked_names(parameter: &str, names: Option<Vec<String>>) -> Result<Vec<String>, SqsError> {
    let mut names = names.unwrap_or_default();
    if names.len() > NAMES_MAX {
        return Err(SqsError::invalid(format!("{parameter} can have at most {NAMES_MAX} names: use All.")));
    }

    names.retain(|name| name.len() <= PATTERN_BYTES_MAX);
    Ok(names)
}
