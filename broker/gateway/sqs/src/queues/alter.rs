//! SetQueueAttributes, and the steps that other changes of a queue share with it.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_core::service::{ConfigTarget, Intent, TopicError};
use broker_gateway_admin::{Admin, CHANGE_WITHIN};
use manager_metadata::TopicName;
use manager_metadata::access::{Operation, Resource};
use manager_metadata::configs::ConfigChange;
use serde::Deserialize;

use super::attributes::{self, FIFO, MAX_SIZE, Wanted};
use super::configs::{self, Changes};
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
    let mut wanted = Wanted::parse(&attributes.ok_or_else(|| SqsError::missing("Attribute.Name"))?)?;
    let of_group = configs::group_changes(&wanted);
    if !of_group.is_empty() {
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

    // Everything that can be refused is checked before the first change.
    let present = settings.group.dead_letter_topic.as_ref().map(TopicName::as_str);
    let target = match &wanted.redrive {
        Some(Some(policy)) if present != Some(&policy.target) => {
            call.check(Operation::Write, Resource::Topic(&policy.target))?;
            call.check_target(name, settings.is_fifo(), policy).await?;
            Some(policy.target.as_str())
        }
        Some(None) => None,
        _ => present.filter(|_| wanted.number(MAX_SIZE).is_some()),
    };
    let message_bytes = wanted.number(MAX_SIZE).unwrap_or(settings.max_message_bytes() as u64);
    let of_target = target.map(|target| call.plan_target(target, message_bytes)).transpose()?;
    call.validate_group(name, &of_group).await?;

    if let Some((target, changes)) = target.zip(of_target) {
        call.alter_topic(target, configs::config_changes(&changes)).await?;
    }
    // The topic comes before the group: see `create`.
    let mut of_topic = configs::topic_changes(&wanted, &settings.topic);
    of_topic.push(configs::modified());
    call.alter_topic(name, configs::config_changes(&of_topic)).await?;

    if !of_group.is_empty() {
        call.admin().alter_group_configs(&call.principal, name, &of_group).await?;
    }
    Ok(())
}

impl Call {
    pub(super) fn admin(&self) -> Admin {
        Admin(Arc::clone(&self.gateway))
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
    pub(super) fn plan_target(&self, topic: &str, message_bytes: u64) -> Result<Changes, SqsError> {
        let present = self.gateway.backend.topic_configs(topic);
        let changes =
            present.map(|it| configs::dead_letter_changes(&it.set, message_bytes)).unwrap_or_default();

        if !changes.is_empty() {
            // The client may not know this topic's name.
            let checked =
                self.gateway.check(&self.principal, Operation::AlterConfigs, Resource::Topic(topic));
            checked.map_err(|error| SqsError::from(error).followed_by(" of the dead-letter queue"))?;
        }
        Ok(changes)
    }

    /// Refuses group configs that the client may not set, or that exceed the bounds of the cluster.
    pub(super) async fn validate_group(&self, name: &str, changes: &Changes) -> Result<(), SqsError> {
        if changes.is_empty() {
            return Ok(());
        }
        let values = changes.iter().filter_map(|(config, value)| Some((*config, value.as_deref()?)));
        self.gateway.check_dead_letter_configs(&self.principal, name, values)?;

        let target = ConfigTarget::Group(name.to_owned());
        self.alter(target, configs::config_changes(changes), Intent::Validate).await
    }

    pub(super) async fn alter_topic(&self, name: &str, changes: Vec<ConfigChange>) -> Result<(), SqsError> {
        if changes.is_empty() {
            return Ok(());
        }
        let name = TopicName::new(name).map_err(SqsError::invalid)?;
        self.alter(ConfigTarget::Topic(name), changes, Intent::Do).await
    }

    async fn alter(
        &self,
        target: ConfigTarget,
        changes: Vec<ConfigChange>,
        intent: Intent,
    ) -> Result<(), SqsError> {
        let author = self.principal.author();
        let altered =
            self.gateway.backend.alter_configs(target, changes, author, intent, CHANGE_WITHIN).await;

        altered.map_err(|error| match error {
            TopicError::Setting(why) => SqsError::new(
                Code::InvalidAttributeValue,
                format!("the cluster refuses the queue's configs: {why}"),
            ),
            error => error.into(),
        })
    }
}
