//! TagQueue, UntagQueue and ListQueueTags.
//!
//! The tags are the items of a list config. A change adds and removes only its own items, so concurrent changes of
//! different keys keep each other's tags.

use std::collections::BTreeMap;

use broker_core::service::{ConfigTarget, Intent};
use broker_gateway_admin::CHANGE_WITHIN;
use manager_metadata::access::{Operation, Resource};
use manager_metadata::configs::{ConfigChange, ConfigOperation, MAX_CONFIG_VALUE_BYTES, sqs};
use manager_metadata::{TopicName, TopicSettings};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use serde::{Deserialize, Serialize};

use super::QueueRequest;
use crate::call::Call;
use crate::error::SqsError;

const MAX_TAGS: usize = 50;
const MAX_KEY_CHARS: usize = 128;
const MAX_VALUE_CHARS: usize = 256;
/// The characters that have a meaning in the config.
const RESERVED: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b',').add(b'=');

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct TagQueueRequest {
    queue_url: Option<String>,
    tags: Option<BTreeMap<String, String>>,
}

pub(crate) async fn tag_queue(call: &Call, request: TagQueueRequest) -> Result<(), SqsError> {
    let name = call.queue_name(request.queue_url.as_deref())?;
    call.check(Operation::AlterConfigs, Resource::Topic(name))?;
    let present = Tags::of(&call.current_queue(name).await?.settings.topic);

    let added = request.tags.filter(|tags| !tags.is_empty()).ok_or_else(|| SqsError::missing("Tags"))?;
    store(call, name, present.changes_to(&present.adding(name, &added)?)).await
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct UntagQueueRequest {
    queue_url: Option<String>,
    tag_keys: Option<Vec<String>>,
}

pub(crate) async fn untag_queue(call: &Call, request: UntagQueueRequest) -> Result<(), SqsError> {
    let name = call.queue_name(request.queue_url.as_deref())?;
    call.check(Operation::AlterConfigs, Resource::Topic(name))?;
    let present = Tags::of(&call.current_queue(name).await?.settings.topic);

    let keys = request.tag_keys.filter(|keys| !keys.is_empty()).ok_or_else(invalid_key)?;
    keys.iter().try_for_each(|key| check_key(key))?;
    store(call, name, present.changes_to(&present.without(|key| keys.iter().any(|it| it == key)))).await
}

async fn store(call: &Call, name: &str, changes: Vec<ConfigChange>) -> Result<(), SqsError> {
    let topic = ConfigTarget::Topic(TopicName::new(name).map_err(SqsError::invalid)?);
    let author = call.principal.author();
    Ok(call.gateway.backend.alter_configs(topic, changes, author, Intent::Do, CHANGE_WITHIN).await?)
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ListQueueTagsResult {
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    tags: BTreeMap<String, String>,
}

pub(crate) async fn list_queue_tags(
    call: &Call,
    request: QueueRequest,
) -> Result<ListQueueTagsResult, SqsError> {
    let name = call.queue_name(request.queue_url.as_deref())?;
    call.check(Operation::Describe, Resource::Topic(name))?;
    Ok(ListQueueTagsResult { tags: Tags::of(&call.current_queue(name).await?.settings.topic).by_key() })
}

/// The items of `sqs.tags`. Concurrent changes of one key can leave two items, of which the later one counts.
#[derive(Clone, Debug, Default)]
pub(super) struct Tags(Vec<String>);

impl Tags {
    pub(super) fn of(topic: &TopicSettings) -> Self {
        let items = topic.own(&sqs::TAGS).unwrap_or_default().split(',');
        Self(items.filter(|item| !item.is_empty()).map(str::to_owned).collect())
    }

    pub(super) fn by_key(&self) -> BTreeMap<String, String> {
        self.0.iter().map(|item| decode(item)).collect()
    }

    /// The value of the config. `None` if there are no tags.
    pub(super) fn config_value(&self) -> Option<String> {
        (!self.0.is_empty()).then(|| self.0.join(","))
    }

    /// These tags together with `added`, which replace those with the same keys.
    pub(super) fn adding(&self, queue: &str, added: &BTreeMap<String, String>) -> Result<Self, SqsError> {
        let mut tags = self.without(|key| added.contains_key(key));
        if tags.by_key().len() + added.len() > MAX_TAGS {
            return Err(SqsError::invalid(format!("Too many tags added for queue {queue}.")));
        }

        for (key, value) in added {
            check_key(key)?;
            if value.chars().count() > MAX_VALUE_CHARS {
                let why = format!("Tag values must be between 0 and {MAX_VALUE_CHARS} characters in length.");
                return Err(SqsError::invalid(why));
            }
            tags.0.push(format!(
                "{}={}",
                utf8_percent_encode(key, RESERVED),
                utf8_percent_encode(value, RESERVED)
            ));
        }

        if tags.config_value().is_some_and(|value| value.len() > MAX_CONFIG_VALUE_BYTES) {
            return Err(SqsError::invalid(format!(
                "the tags of queue {queue} would exceed {MAX_CONFIG_VALUE_BYTES} bytes in URL encoding: use fewer or \
                 shorter tags"
            )));
        }
        Ok(tags)
    }

    pub(super) fn without(&self, is_removed: impl Fn(&str) -> bool) -> Self {
        Self(self.0.iter().filter(|item| !is_removed(&decode(item).0)).cloned().collect())
    }

    /// The changes of the config that lead from these tags to `wanted`.
    pub(super) fn changes_to(&self, wanted: &Self) -> Vec<ConfigChange> {
        let difference = |one: &Self, other: &Self| {
            Self(one.0.iter().filter(|item| !other.0.contains(item)).cloned().collect()).config_value()
        };
        let removed = difference(self, wanted).map(ConfigOperation::Subtract);
        let added = difference(wanted, self).map(ConfigOperation::Append);

        let operations = removed.into_iter().chain(added);
        operations.map(|operation| ConfigChange { name: sqs::TAGS.name.to_owned(), operation }).collect()
    }
}

fn decode(item: &str) -> (String, String) {
    let (key, value) = item.split_once('=').unwrap_or((item, ""));
    let text = |encoded| percent_decode_str(encoded).decode_utf8_lossy().into_owned();
    (text(key), text(value))
}

fn check_key(key: &str) -> Result<(), SqsError> {
    if (1..=MAX_KEY_CHARS).contains(&key.chars().count()) { Ok(()) } else { Err(invalid_key()) }
}

fn invalid_key() -> SqsError {
    SqsError::invalid(format!("Tag keys must be between 1 and {MAX_KEY_CHARS} characters in length."))
}
