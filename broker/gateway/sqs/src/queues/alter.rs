//! SetQueueAttributes, and the steps that other changes of a queue share with it.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_core::service::TopicError;
use broker_gateway_admin::{Admin, CHANGE_WITHIN, queue_refusal};
use broker_queues::{Changes, QueueConfigs, QueueError, Queues};
use manager_metadata::TopicName;
use manager_metadata::access::{Operation, Resource};
use serde::Deserialize;

use super::attributes::{self, FIFO, MAX_SIZE, Wanted};
use super::configs;
use super::queue::Settings;
use super::redrive_policy::RedrivePolicy;
use crate::call::Call;
use crate::error::{Code, SqsError};

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct SetQueueAttributesRequest {
    queue_url: Option<String>,
    attributes: Option<BTreeMap<String, String>>,
}

pub(crate) async fn set_queue_attributes(
    call: &Call,
    request: SetQueueAttributesRequest,
) -> Result<(), SqsError> {
    let name = call.queue_name(request.queue_url.as_deref())?;
    call.check(Operation::AlterConfigs, Resource::Topic(name))?;
    let attributes = request.attributes.filter(|attributes| !attributes.is_empty());
    let attributes = attributes.ok_or_else(|| SqsError::missing("Attribute.Name"))?;
    let mut wanted = Wanted::parse(&attributes, call.gateway.is_emulator)?;
    if !configs::group_changes(&wanted).is_empty() {
        call.check(Operation::AlterConfigs, Resource::Group(name))?;
    }

    let settings = call.current_queue(name).await?.settings;
    match (settings.is_fifo(), wanted.is_fifo()) {
        (false, Some(true)) => return Err(attributes::unknown(FIFO)),
        (true, Some(false)) => {
            return Err(attributes::invalid(FIFO, "Reason: Modifying queue type is not supported"));
        }
        (is_fifo, _) => wanted.fit_to_type(is_fifo)?,
    }

    let present = settings.group.dead_letter_topic.as_ref().map(TopicName::as_str);
    if let Some(Some(policy)) = &wanted.redrive
        && present != Some(&policy.target)
    {
        call.check(Operation::Write, Resource::Topic(&policy.target))?;
        call.check_target(name, settings.is_fifo(), policy).await?;
    }
    alter(call, name, &settings, &wanted).await
}

/// Gives the queue with these settings the wanted attributes.
pub(super) async fn alter(
    call: &Call,
    name: &str,
    settings: &Settings,
    wanted: &Wanted,
) -> Result<(), SqsError> {
    let present = settings.group.dead_letter_topic.as_ref().map(TopicName::as_str);
    let target = match &wanted.redrive {
        Some(Some(policy)) if present != Some(&policy.target) => Some(policy.target.as_str()),
        Some(None) => None,
        _ => present.filter(|_| wanted.number(MAX_SIZE).is_some()),
    };
    let message_bytes = wanted.number(MAX_SIZE).unwrap_or(settings.max_message_bytes() as u64);
    let mut changes = QueueConfigs {
        letters: target.map(|target| call.plan_target(target, message_bytes)).transpose()?,
        topic: configs::topic_changes(wanted, &settings.topic),
        group: configs::group_changes(wanted),
    };
    changes.topic.push(configs::modified());

    let values = changes.group.iter().filter_map(|(config, value)| Some((*config, value.as_deref()?)));
    call.gateway.check_dead_letter_configs(&call.principal, name, values)?;
    wanted.warn_of_protections();
    call.queues().alter(name, &changes).await.map_err(refusal)
}

/// The error for a failed creation or alteration.
pub(super) fn refusal(error: QueueError) -> SqsError {
    match error {
        QueueError::Conflict(why) => SqsError::new(Code::QueueNameExists, why),
        QueueError::InvalidSetting { .. } | QueueError::Refused(TopicError::Setting(_)) => SqsError::new(
            Code::InvalidAttributeValue,
            format!("the cluster refuses the queue's configs: {error}"),
        ),
        error => queue_refusal(error).into(),
    }
}

impl Call {
    pub(super) fn admin(&self) -> Admin {
        Admin(Arc::clone(&self.gateway))
    }

    /// The queues, for changes in the client's name.
    pub(super) fn queues(&self) -> Queues {
        let queues = self.gateway.queues.with_client(&self.gateway.client.with_timeout(CHANGE_WITHIN));
        queues.on_behalf_of(self.principal.author(), self.gateway.backend.clone())
    }

    /// Refuses a policy whose target cannot be the dead-letter queue of the queue `source`.
    pub(super) async fn check_target(
        &self,
        source: &str,
        is_fifo: bool,
        policy: &RedrivePolicy,
    ) -> Result<(), SqsError> {
        if policy.target == source {
            return Err(policy.refusal("A queue cannot be its own dead-letter queue"));
        }
        let Some(target) = self.find_queue(&policy.target).await? else {
            return Err(policy.refusal("Dead letter target does not exist"));
        };
        if target.settings.is_fifo() != is_fifo {
            return Err(policy.refusal("Dead-letter queue must be same type of queue as the source"));
        }
        Ok(())
    }

    /// The changes that a topic needs for the dead letters of messages with this size. Only a topic that
    /// `flotilla queue create` has made can need any.
    ///
    /// # Errors
    /// If the client may not make them.
    pub(super) fn plan_target(&self, topic: &str, message_bytes: u64) -> Result<(String, Changes), SqsError> {
        let present = self.gateway.backend.topic_configs(topic);
        let changes =
            present.map(|it| configs::dead_letter_changes(&it.set, message_bytes)).unwrap_or_default();

        if !changes.is_empty() {
            // The client may not know this topic's name.
            let checked =
                self.gateway.check(&self.principal, Operation::AlterConfigs, Resource::Topic(topic));
            checked.map_err(|error| SqsError::from(error).followed_by(" of the dead-letter queue"))?;
        }
        Ok((topic.to_owned(), changes))
    }
}
