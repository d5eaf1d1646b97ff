//! StartMessageMoveTask, ListMessageMoveTasks and CancelMessageMoveTask.
//!
//! The actions only read and change the tasks that are stored in the metadata, and a `runner` moves the messages.
//! No progress is stored: the dead-letter queue itself knows which of a task's messages are left.

mod runner;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use broker_core::record::now_ms;
use broker_core::service::{ConfigTarget, Intent};
use broker_gateway::error::HttpError;
use broker_gateway_admin::{CHANGE_WITHIN, queue_refusal};
use broker_queues::Jobs;
use broker_queues::redrive::tasks::{Status, TASKS_MAX, Task, Tasks};
use manager_metadata::TopicName;
use manager_metadata::access::{Operation, Resource};
use manager_metadata::configs::{Author, ConfigChange};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

pub use self::runner::run_move_tasks;
use super::queue::Queue;
use crate::call::{Call, name_in, queue_arn};
use crate::error::{Code, SqsError};

/// The highest MaxNumberOfMessagesPerSecond.
const RATE_MAX: u32 = 500;
const HANDLE_BYTES_MAX: usize = 1_024;

/// A TaskHandle is this in JSON and base64. It is no secret: the ACLs decide who may cancel a task.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Handle {
    task_id: Uuid,
    source_arn: String,
}

impl Handle {
    fn write(source: &Queue, task: &Task) -> String {
        let handle = Self { task_id: task.id, source_arn: queue_arn(&source.topic.name) };
        STANDARD.encode(serde_json::to_vec(&handle).unwrap_or_default())
    }

    fn read(text: &str) -> Option<Self> {
        let text = Some(text).filter(|text| text.len() <= HANDLE_BYTES_MAX)?;
        serde_json::from_slice(&STANDARD.decode(text).ok()?).ok()
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct StartRequest {
    source_arn: Option<String>,
    destination_arn: Option<String>,
    max_number_of_messages_per_second: Option<i64>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct StartResult {
    task_handle: String,
}

pub(crate) async fn start(call: &Call, request: StartRequest) -> Result<StartResult, SqsError> {
    let name = name_of("SourceArn", request.source_arn.as_deref())?;
    let destination = request.destination_arn.as_deref().filter(|arn| !arn.is_empty());
    let destination = destination.map(|arn| name_of("DestinationArn", Some(arn))).transpose()?;
    let rate = request.max_number_of_messages_per_second;
    let rate = rate.map(|rate| up_to("MaxNumberOfMessagesPerSecond", rate, RATE_MAX)).transpose()?;

    call.check_worker(name)?;
    if let Some(destination) = destination {
        call.check(Operation::Write, Resource::Topic(destination))?;
    }

    call.catch_up().await?;
    let source = named_queue(call, "SourceArn", name).await?;
    check_targets(call, &source, destination).await?;
    if tasks_of(&source).active().is_some() {
        return Err(already_running());
    }

    let task = Task {
        id: Uuid::new_v4(),
        topic: source.topic.id,
        status: Status::Running,
        started_ms: now_ms(),
        destination: destination.map(str::to_owned),
        rate,
        extent: jobs_of(call, &source).await?.extent().await.map_err(queue_refusal)?,
        moved: 0,
        failure: None,
    };
    store(call, &source, tasks_of(&source).starting(&task)).await?;

    // Another request may have started a task at the same time.
    let tasks = tasks_of(&named_queue(call, "SourceArn", name).await?);
    let is_waiting = tasks.get(task.id).is_some_and(Task::is_active);
    if is_waiting && tasks.active().is_some_and(|first| first.id != task.id) {
        store(call, &source, vec![tasks.removal_of(task.id)]).await?;
        return Err(already_running());
    }
    Ok(StartResult { task_handle: Handle::write(&source, &task) })
}

/// Checks the queues that would get the messages of `source`.
async fn check_targets(call: &Call, source: &Queue, destination: Option<&str>) -> Result<(), SqsError> {
    let mut origins = call.gateway.backend.dead_letter_sources(&source.topic.name);
    origins.retain(|origin| origin.as_str() != &*source.topic.name && call.known_queue(origin).is_some());
    if origins.is_empty() {
        return Err(SqsError::invalid("Source queue must be configured as a Dead Letter Queue."));
    }

    let Some(destination) = destination else {
        // The client may not know the names of these queues.
        return origins.iter().try_for_each(|origin| {
            let checked =
                call.gateway.check(&call.principal, Operation::Write, Resource::Topic(origin.as_str()));
            checked.map_err(|error| {
                SqsError::from(error).followed_by(" of each source of the dead-letter queue")
            })
        });
    };

    let destination = named_queue(call, "DestinationArn", destination).await?;
    if destination.topic.id == source.topic.id {
        return Err(SqsError::invalid("The destination queue must differ from the source queue."));
    }
    if destination.settings.is_fifo() != source.settings.is_fifo() {
        return Err(SqsError::invalid(
            "The source and the destination must both be FIFO queues, or both standard.",
        ));
    }
    Ok(())
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ListRequest {
    source_arn: Option<String>,
    max_results: Option<i64>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ListResult {
    results: Vec<ListedTask>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ListedTask {
    #[serde(skip_serializing_if = "Option::is_none")]
    task_handle: Option<String>,
    status: Status,
    source_arn: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    destination_arn: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_number_of_messages_per_second: Option<u32>,
    approximate_number_of_messages_moved: u64,
    approximate_number_of_messages_to_move: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    failure_reason: Option<String>,
    started_timestamp: i64,
}

pub(crate) async fn list(call: &Call, request: ListRequest) -> Result<ListResult, SqsError> {
    let name = name_of("SourceArn", request.source_arn.as_deref())?;
    let most = up_to("MaxResults", request.max_results.unwrap_or(1), TASKS_MAX as u32)?;
    call.check(Operation::Describe, Resource::Topic(name))?;

    call.catch_up().await?;
    let source = named_queue(call, "SourceArn", name).await?;
    let tasks = tasks_of(&source);
    let newest: Vec<_> = tasks.all().into_iter().rev().take(most as usize).collect();

    let mut results = Vec::new();
    for task in newest {
        results.push(ListedTask {
            approximate_number_of_messages_moved: moved(call, &source, task).await?,
            approximate_number_of_messages_to_move: task.extent.jobs,
            task_handle: (task.status == Status::Running).then(|| Handle::write(&source, task)),
            status: task.status,
            source_arn: queue_arn(name),
            destination_arn: task.destination.as_deref().map(queue_arn),
            max_number_of_messages_per_second: task.rate,
            failure_reason: task.failure.clone(),
            started_timestamp: task.started_ms,
        });
    }
    Ok(ListResult { results })
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct CancelRequest {
    task_handle: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct CancelResult {
    approximate_number_of_messages_moved: u64,
}

pub(crate) async fn cancel(call: &Call, request: CancelRequest) -> Result<CancelResult, SqsError> {
    let handle = request.task_handle.ok_or_else(|| SqsError::missing("TaskHandle"))?;
    let handle = Handle::read(&handle)
        .ok_or_else(|| SqsError::invalid("Value for parameter TaskHandle is invalid."))?;
    let name = name_of("TaskHandle", Some(&handle.source_arn))?;
    call.check_worker(name)?;

    call.catch_up().await?;
    let source = named_queue(call, "SourceArn", name).await?;
    let task = match tasks_of(&source).get(handle.task_id) {
        Some(task) if task.status == Status::Running => Task { status: Status::Cancelling, ..task.clone() },
        Some(_) => return Err(not_found("The task is not running. Only a running task can be cancelled.")),
        None => return Err(not_found("Task does not exist.")),
    };

    // The count comes first, so that an error means that nothing has changed.
    let approximate_number_of_messages_moved = moved(call, &source, &task).await?;
    store(call, &source, vec![task.addition()]).await?;
    Ok(CancelResult { approximate_number_of_messages_moved })
}

/// The name of the queue in an ARN.
fn name_of<'a>(parameter: &str, arn: Option<&'a str>) -> Result<&'a str, SqsError> {
    let arn = arn.ok_or_else(|| SqsError::missing(parameter))?;
    let name = name_in(arn).filter(|_| arn.starts_with("arn:"));
    name.ok_or_else(|| {
        SqsError::invalid(format!("Value for parameter {parameter} is invalid. Use a queue's QueueArn."))
    })
}

fn up_to(parameter: &str, value: i64, max: u32) -> Result<u32, SqsError> {
    u32::try_from(value).ok().filter(|value| (1..=max).contains(value)).ok_or_else(|| {
        SqsError::invalid(format!(
            "Value {value} for parameter {parameter} is invalid. Reason: Must be between 1 and {max}."
        ))
    })
}

async fn named_queue(call: &Call, parameter: &str, name: &str) -> Result<Queue, SqsError> {
    let absent = || {
        not_found(&format!("The resource that you specified for the {parameter} parameter doesn't exist."))
    };
    call.find_queue(name).await?.ok_or_else(absent)
}

fn tasks_of(source: &Queue) -> Tasks {
    Tasks::of(source.topic.id, &source.settings.topic)
}

async fn jobs_of(call: &Call, source: &Queue) -> Result<Jobs, HttpError> {
    Ok(call.gateway.queues.jobs(&source.topic.name, &source.topic.name).await?)
}

async fn moved(call: &Call, source: &Queue, task: &Task) -> Result<u64, SqsError> {
    if !task.is_active() {
        return Ok(task.moved);
    }
    Ok(jobs_of(call, source).await?.gone_from(&task.extent).await.map_err(queue_refusal)?)
}

/// Only a node may change the tasks, so the caller has checked the client's rights.
async fn store(call: &Call, source: &Queue, changes: Vec<ConfigChange>) -> Result<(), SqsError> {
    let target = ConfigTarget::Topic(TopicName::new(&*source.topic.name).map_err(SqsError::invalid)?);
    Ok(call.gateway.backend.alter_configs(target, changes, Author::Node, Intent::Do, CHANGE_WITHIN).await?)
}

fn not_found(message: &str) -> SqsError {
    SqsError::new(Code::ResourceNotFoundException, message)
}

fn already_running() -> SqsError {
    SqsError::invalid(
        "There is already a task running. Only one active task is allowed for a source queue arn at a given time.",
    )
}
