//! Creates the queues that a node's settings declare, before the node reports that it is ready.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_core::service::{Intent, NewTopic, TopicError};
use broker_gateway_admin::CHANGE_WITHIN;
use broker_queues::FIFO_SUFFIX;
use manager_metadata::TopicName;
use manager_metadata::configs::sqs;
use serde_json::json;

use super::alter::{alter, refusal};
use super::attributes::{self, FIFO, REDRIVE_POLICY, Wanted};
use super::configs;
use super::create::{create, parse_name};
use super::declared::DeclaredQueue;
use super::redrive_policy::{COUNT, TARGET};
use super::tags::Tags;
use crate::call::{Call, queue_arn};
use crate::error::{Code, SqsError};

const SHORTHANDS: [&str; 2] = [DeclaredQueue::DEAD_LETTER_QUEUE, DeclaredQueue::MAX_RECEIVE_COUNT];
/// The default in AWS's reference.
const DEFAULT_RECEIVES: &str = "10";
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Declared queues that are valid, as far as that is known without a cluster.
#[derive(Clone, Debug, Default)]
pub struct InitialQueues(BTreeMap<String, InitialQueue>);

#[derive(Clone, Debug)]
struct InitialQueue {
    wanted: Wanted,
    tags: Tags,
}

impl InitialQueues {
    /// Checks the queues. Only an emulator accepts policies and encryption.
    ///
    /// # Errors
    /// A message with the queue's name and the cause.
    pub fn new(declared: &[DeclaredQueue], is_emulator: bool) -> Result<Self, String> {
        let mut queues = BTreeMap::new();
        for queue in declared {
            let invalid = |why: &str| format!("invalid queue '{:.300}': {why}", queue.name);
            let checked = InitialQueue::new(queue, is_emulator).map_err(|error| invalid(&error.message))?;

            if let Some(Some(policy)) = &checked.wanted.redrive {
                check_target(queue, &policy.target, declared).map_err(|why| invalid(&why))?;
            }
            if queues.insert(queue.name.clone(), checked).is_some() {
                return Err(invalid(
                    "the queue is declared twice in --queue, FLOTILLA_QUEUES or elasticmq.conf",
                ));
            }
        }
        Ok(Self(queues))
    }

    /// Whether no queue was declared.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Creates the missing queues, and gives the others their declared attributes. Waits while the cluster cannot.
    pub(crate) async fn create(&self, call: &Call) -> Result<(), String> {
        loop {
            let Err((name, error)) = self.try_to_create(call).await else { return Ok(()) };
            if error.code != Code::ServiceUnavailable {
                return Err(format!("cannot create queue '{name}': {}", error.message));
            }

            tracing::warn!(queue = name, why = %error.message, "start: cannot create the queue yet");
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn try_to_create(&self, call: &Call) -> Result<(), (&str, SqsError)> {
        if let Some(first) = self.0.keys().next() {
            call.catch_up().await.map_err(|error| (first.as_str(), error))?;
        }

        for (name, queue) in &self.0 {
            queue.validate(call, name).await.map_err(|error| (name.as_str(), error))?;
        }
        // The policies follow once all queues exist, so that the order of the queues does not matter.
        for (name, queue) in &self.0 {
            queue.create_without_policy(call, name).await.map_err(|error| (name.as_str(), error))?;
        }
        for (name, queue) in &self.0 {
            queue.apply(call, name).await.map_err(|error| (name.as_str(), error))?;
        }
        Ok(())
    }
}

impl InitialQueue {
    fn new(queue: &DeclaredQueue, is_emulator: bool) -> Result<Self, SqsError> {
        let is_fifo = queue.name.ends_with(FIFO_SUFFIX);
        TopicName::new(queue.name.as_str()).map_err(SqsError::invalid)?;
        if !queue.is_of_elasticmq {
            parse_name(&queue.name, is_fifo)?;
        }

        let mut wanted = Wanted::parse(&attributes_of_sqs(queue)?, is_emulator)?;
        if wanted.is_fifo().is_some_and(|chosen| chosen != is_fifo) {
            return Err(SqsError::invalid("FifoQueue must be true if and only if the name ends in .fifo"));
        }
        wanted.values.insert(FIFO, is_fifo.to_string());
        wanted
            .fit_to_type(is_fifo)
            .map_err(|error| error.followed_by(" End a FIFO queue's name in .fifo."))?;

        Ok(Self { wanted, tags: Tags::default().adding(&queue.name, &queue.tags)? })
    }

    /// Changes nothing, and refuses what this cluster would refuse.
    async fn validate(&self, call: &Call, name: &str) -> Result<(), SqsError> {
        let backend = &call.gateway.backend;
        let Some(queue) = call.known_queue(name) else {
            let settings =
                configs::new_topic(&self.wanted, &backend.cluster_configs()).map_err(SqsError::invalid)?;
            let policy = self.wanted.redrive.clone().flatten();
            let group = configs::new_group(&settings, policy.as_ref(), &backend.cluster_configs());
            call.queues().check_name(name, true).await.map_err(refusal)?;
            call.queues().check_settings(name, &group).await.map_err(refusal)?;

            let is_begun = backend.topic_configs(name).is_some_and(|it| it.set.own(&sqs::CREATED).is_some());
            let name = TopicName::new(name).map_err(SqsError::invalid)?;
            let topic = NewTopic { name, partitions: Some(1), replicas: None, settings };
            return match backend.create_topic(topic, Intent::Validate, CHANGE_WITHIN).await {
                Err(TopicError::Exists { .. }) if is_begun => Ok(()),
                Err(TopicError::Exists { .. }) => Err(SqsError::invalid(
                    "a topic of that name is not a queue. Start without this queue, and delete the topic",
                )),
                validated => Ok(validated.map(drop)?),
            };
        };

        if self.wanted.is_fifo() == Some(true) && !queue.settings.is_fifo() {
            return Err(SqsError::invalid("the queue exists, and is not a FIFO queue"));
        }
        if self.wanted.difference(&queue.settings).is_some() {
            call.queues()
                .check_settings(name, &configs::group_changes(&self.wanted))
                .await
                .map_err(refusal)?;
        }
        Ok(())
    }

    async fn create_without_policy(&self, call: &Call, name: &str) -> Result<(), SqsError> {
        if call.known_queue(name).is_none() {
            create(call, name, &Wanted { redrive: None, ..self.wanted.clone() }, &self.tags).await?;
        }
        Ok(())
    }

    async fn apply(&self, call: &Call, name: &str) -> Result<(), SqsError> {
        let settings = call.queue(name).await?.settings;
        if self.wanted.difference(&settings).is_some() {
            alter(call, name, &settings, &self.wanted).await?;
        }
        Ok(())
    }
}

/// The queue's attributes in the spelling of SQS, with a RedrivePolicy in place of the shorthands.
fn attributes_of_sqs(queue: &DeclaredQueue) -> Result<BTreeMap<String, String>, SqsError> {
    let known = || attributes::writable().chain(SHORTHANDS);
    let mut attributes = BTreeMap::new();
    let mut add = |name: &str, value: String| match attributes.insert(name.to_owned(), value) {
        None => Ok(()),
        Some(_) => Err(SqsError::invalid(format!("{name} is set twice"))),
    };

    let mut target = None;
    let mut count = None;
    for (typed, value) in &queue.attributes {
        match known().find(|name| name.eq_ignore_ascii_case(typed)) {
            Some(DeclaredQueue::DEAD_LETTER_QUEUE) => target = Some(value),
            Some(DeclaredQueue::MAX_RECEIVE_COUNT) => count = Some(value.as_str()),
            Some(name) => add(name, value.clone())?,
            None => {
                let nearest = flotilla_ops::input::nearest(typed, known()).map_or("", |(name, _)| name);
                return Err(attributes::unknown(typed).followed_by(&format!(" The closest is {nearest}.")));
            }
        }
    }

    if let Some(target) = target {
        let policy = json!({TARGET: queue_arn(target), COUNT: count.unwrap_or(DEFAULT_RECEIVES)});
        add(REDRIVE_POLICY, policy.to_string())?;
    } else if count.is_some() {
        return Err(SqsError::invalid("MaxReceiveCount needs the attribute DeadLetterQueue"));
    }
    Ok(attributes)
}

fn check_target(source: &DeclaredQueue, target: &str, declared: &[DeclaredQueue]) -> Result<(), String> {
    if target == source.name {
        return Err("a queue cannot be its own dead-letter queue".to_owned());
    }
    if declared.iter().all(|queue| queue.name != target) {
        return Err(format!("its dead-letter queue '{target}' is not declared: add that queue to the list"));
    }
    if !source.is_of_elasticmq && target.ends_with(FIFO_SUFFIX) != source.name.ends_with(FIFO_SUFFIX) {
        return Err(format!(
            "a queue and its dead-letter queue '{target}' must both end in .fifo, or neither"
        ));
    }
    Ok(())
}
