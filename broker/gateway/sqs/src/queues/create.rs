//! CreateQueue.
//!
//! The queue's topic stores all attributes, and only one request can create the topic. So concurrent requests, and the
//! repetition of an interrupted request, all derive the same group from the topic.

use std::collections::BTreeMap;

use broker_gateway::failed::retry_idempotent;
use broker_queues::{ExactQueue, FIFO_SUFFIX, NewQueue, QueueConfigs, QueueError};
use manager_metadata::access::{Operation, Resource};
use manager_metadata::configs::{ConfigChange, sqs};
use manager_metadata::{TopicName, TopicSettings};
use serde::Deserialize;

use super::alter::refusal;
use super::attributes::Wanted;
use super::configs;
use super::list::QueueUrlResult;
use super::queue::Queue;
use super::redrive_policy::RedrivePolicy;
use super::tags::Tags;
use crate::call::Call;
use crate::error::{Code, SqsError};

const MAX_NAME_BYTES: usize = 80;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct CreateQueueRequest {
    queue_name: Option<String>,
    attributes: Option<BTreeMap<String, String>>,
    #[serde(rename = "tags")]
    tags: Option<BTreeMap<String, String>>,
}

pub(crate) async fn create_queue(
    call: &Call,
    request: CreateQueueRequest,
) -> Result<QueueUrlResult, SqsError> {
    let name = request.queue_name.ok_or_else(|| SqsError::missing("QueueName"))?;
    let mut wanted = Wanted::parse(&request.attributes.unwrap_or_default(), call.gateway.is_emulator)?;
    let is_fifo = wanted.is_fifo().unwrap_or(false);
    let name = parse_name(&name, is_fifo)?;
    wanted.fit_to_type(is_fifo)?;
    let tags = Tags::default().adding(name.as_str(), &request.tags.unwrap_or_default())?;

    let target = wanted.redrive.iter().flatten().next().map(|policy| policy.target.as_str());
    if let Some(target) = target {
        call.check(Operation::Write, Resource::Topic(target))?;
    }
    call.admin().check_queue_creator(&call.principal, name.as_str(), target).map_err(|error| {
        SqsError::from(error).followed_by(&format!(". The queue's topic and group are named '{name}'"))
    })?;

    // A queue that another broker has just deleted must not pass for the new one.
    call.catch_up().await?;
    let queue = match call.known_queue(name.as_str()) {
        Some(queue) => queue,
        None => {
            if let Some(Some(policy)) = &wanted.redrive {
                call.check_target(name.as_str(), is_fifo, policy).await?;
            }
            create(call, name.as_str(), &wanted, &tags).await?
        }
    };

    match wanted.difference(&queue.settings) {
        None => Ok(QueueUrlResult::of(call, &queue)),
        Some(attribute) => Err(SqsError::new(
            Code::QueueNameExists,
            format!(
                "A queue already exists with the same name and a different value for attribute {attribute}"
            ),
        )),
    }
}

pub(super) fn parse_name(name: &str, is_fifo: bool) -> Result<TopicName, SqsError> {
    let stem = if is_fifo { name.strip_suffix(FIFO_SUFFIX) } else { Some(name) };
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    if stem.is_some_and(|stem| !stem.is_empty() && stem.bytes().all(is_allowed))
        && name.len() <= MAX_NAME_BYTES
    {
        return TopicName::new(name).map_err(SqsError::invalid);
    }

    Err(SqsError::invalid(if is_fifo {
        "The name of a FIFO queue can only include alphanumeric characters, hyphens, or underscores, must end with \
         .fifo suffix and be 1 to 80 in length."
    } else {
        "Can only include alphanumeric characters, hyphens, or underscores. 1 to 80 in length"
    }))
}

/// Creates a queue, or completes the queue that another request has begun.
pub(super) async fn create(call: &Call, name: &str, wanted: &Wanted, tags: &Tags) -> Result<Queue, SqsError> {
    wanted.warn_of_protections();
    let backend = &call.gateway.backend;
    let tags: Vec<_> =
        tags.config_value().iter().map(|text| ConfigChange::set(sqs::TAGS.name, text)).collect();
    let new = configs::new_topic(wanted, &backend.cluster_configs());
    let new = new.and_then(|settings| settings.altered(&tags)).map_err(SqsError::invalid)?;
    let stored = || backend.topic_configs(name).map(|it| it.set).filter(|it| it.own(&sqs::CREATED).is_some());

    // A concurrent request may create the topic first, and its client may call SetQueueAttributes before this request
    // has written the group's configs. Both change the topic, so another round restores what they have set.
    let mut begun = stored();
    let outcome = loop {
        let topic = begun.as_ref().unwrap_or(&new);
        let outcome = call.queues().create_parts(&new_queue(call, name, topic, begun.is_none())?).await;
        call.catch_up().await?;

        match stored() {
            Some(now) if !now.values().eq(topic.values()) || begun.is_none() && outcome.is_err() => {
                begun = Some(now);
            }
            _ => break outcome,
        }
    };

    match (call.known_queue(name), outcome) {
        // After a conflict, a concurrent request has finished the queue, and its client may have sent a message.
        (Some(queue), Ok(_) | Err(QueueError::Conflict(_) | QueueError::WouldRepeat(_))) => {
            // The queue's leader must know the group before the first receive.
            retry_idempotent(|| call.gateway.subscribe(&queue.topic, name, true)).await?;
            Ok(queue)
        }
        (None, Ok(_) | Err(QueueError::Absent(_))) => {
            let why = format!("queue '{name}' was deleted during its creation: try again");
            Err(SqsError::new(Code::QueueDeletedRecently, why))
        }
        (_, Err(error @ QueueError::WouldRepeat(_))) => {
            let remedy = format!(
                "Either call DeleteQueue first, or run `flotilla queue create {name} --repeat-finished`"
            );
            Err(SqsError::new(Code::QueueNameExists, format!("{error}. {remedy}")))
        }
        (_, Err(error)) => Err(refusal(error)),
    }
}

/// The queue whose attributes `topic` stores.
fn new_queue(call: &Call, name: &str, topic: &TopicSettings, is_new: bool) -> Result<NewQueue, SqsError> {
    let backend = &call.gateway.backend;
    // The dead-letter queue may have been deleted while this queue was unfinished.
    let policy = RedrivePolicy::stored(topic).filter(|policy| backend.topic_id(&policy.target).is_some());
    let target = policy.as_ref().map(|policy| policy.target.as_str());
    call.admin().check_queue_creator(&call.principal, name, target)?;

    let message_bytes = topic.number(&sqs::MAX_MESSAGE_BYTES).unsigned_abs();
    let configs = QueueConfigs {
        letters: target.map(|target| call.plan_target(target, message_bytes)).transpose()?,
        group: configs::new_group(topic, policy.as_ref(), &backend.cluster_configs()),
        ..QueueConfigs::default()
    };
    let values = topic.values().map(|(name, value)| (name.to_owned(), value.to_owned()));
    Ok(NewQueue {
        name: name.to_owned(),
        ordered: Some(name.ends_with(FIFO_SUFFIX)),
        exact: Some(ExactQueue { new_topic: is_new.then(|| values.collect()), configs }),
        ..NewQueue::default()
    })
}
