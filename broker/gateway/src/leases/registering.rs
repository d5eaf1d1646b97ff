//! `POST /consumers` with `"shared": true`: makes a share group, and fixes where it starts.

use std::time::Duration;

use axum::http::StatusCode;
use broker_client::groups::configs::is_default;
use broker_core::service::TopicInfo;
use broker_core::service::group::{GroupName, GroupType};
use manager_metadata::FeatureLevel;
use manager_metadata::access::{Operation, Resource};
use serde::Deserialize;

use super::acquiring::Queue;
use crate::auth::Principal;
use crate::error::HttpError;
use crate::failed::{Failed, retry_idempotent};
use crate::gateway::{Gateway, REQUEST_TIMEOUT};

const START: &str = "share.auto.offset.reset";
/// How long a broker waits for the managers before it says that it does not know a group.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Start {
    Earliest,
    Latest,
}

/// The group configs that a registration can set.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Settings {
    pub(crate) start: Option<Start>,
    pub(crate) lock_ms: Option<u32>,
    pub(crate) max_deliveries: Option<u32>,
    pub(crate) dead_letter_topic: Option<String>,
}

impl Settings {
    /// The configs under Kafka's names.
    fn changes(&self) -> Vec<(&'static str, Option<String>)> {
        let start = self.start.map(|start| if start == Start::Earliest { "earliest" } else { "latest" });
        let all = [
            (START, start.map(str::to_owned)),
            ("share.record.lock.duration.ms", self.lock_ms.map(|it| it.to_string())),
            ("share.delivery.count.limit", self.max_deliveries.map(|it| it.to_string())),
            ("errors.deadletterqueue.topic.name", self.dead_letter_topic.clone()),
            (
                "errors.deadletterqueue.copy.record.enable",
                self.dead_letter_topic.as_ref().map(|_| "true".to_owned()),
            ),
        ];
        all.into_iter().filter(|(_, value)| value.is_some()).collect()
    }
}

impl Gateway {
    /// Subscribes a share group to a topic. Where it has start offsets already, they stay.
    pub(crate) async fn register_shared(
        &self,
        principal: &Principal,
        topic: &TopicInfo,
        consumer: &str,
        settings: &Settings,
    ) -> Result<(), HttpError> {
        self.check_share_groups()?;
        let changes = settings.changes();
        if !changes.is_empty() {
            self.check(principal, Operation::AlterConfigs, Resource::Group(consumer))?;
        }
        if let Some(dead_letters) = &settings.dead_letter_topic {
            self.check_dead_letters(principal, topic, dead_letters).await?;
        }
        if self.group_view(consumer).await?.is_some_and(|group| group.group_type != GroupType::Share) {
            let why = format!("'{consumer}' is a consumer group, and not shared: choose another name");
            return Err(HttpError::new(StatusCode::CONFLICT, why));
        }
        // Like any consumer over HTTP, and unlike Kafka's default. It sets no config, which would outlive the group.
        let from_earliest = settings.start.is_none()
            && self
                .group_configs(consumer)
                .await?
                .iter()
                .any(|it| it.name.as_str() == START && is_default(it));
        if !changes.is_empty() {
            self.alter_group_configs(principal, consumer, &changes).await?;
        }
        retry_idempotent(|| self.subscribe(Queue { topic, consumer }, from_earliest)).await.map_err(|error| {
            match error.status {
                StatusCode::SERVICE_UNAVAILABLE => {
                    let why = format!("the consumer may be registered only in part: {}", error.message);
                    HttpError::new(StatusCode::GATEWAY_TIMEOUT, why)
                }
                _ => error,
            }
        })
    }

    async fn subscribe(&self, queue: Queue<'_>, from_earliest: bool) -> Result<(), Failed> {
        self.check_same(queue.topic).map_err(Failed::Refused)?;
        // Workers often register at each start, which must work without the managers.
        if !self.is_registered(queue.topic, queue.consumer) {
            let subscribing = self.backend.subscribe_share_group(
                GroupName::new(queue.consumer),
                queue.topic.id,
                from_earliest,
            );
            let subscribed =
                subscribing.await.ok_or_else(|| Failed::Again("the managers do not respond".to_owned()))?;
            subscribed.map_err(|refused| Failed::Refused(HttpError::invalid(refused.to_string())))?;
        }
        for (leader, partitions) in self.leaders(&queue.topic.name, 0..queue.topic.partitions.len() as i32)? {
            let response = self.share_fetch(queue, leader, &queue.look(&partitions), REQUEST_TIMEOUT).await?;
            let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
            let failed =
                partitions.find_map(|it| Failed::from_code(it.error_code, it.error_message.as_deref()));
            failed.map_or(Ok(()), Err)?;
        }
        Ok(())
    }

    /// Refuses a topic in which no dead letter would arrive, or from which it would come back as a job.
    async fn check_dead_letters(
        &self,
        principal: &Principal,
        jobs: &TopicInfo,
        name: &str,
    ) -> Result<(), HttpError> {
        self.check(principal, Operation::Write, Resource::Topic(name))?;
        if self.topic(name).await?.id == jobs.id {
            return Err(HttpError::invalid("dead letters need a topic of their own"));
        }
        if self.backend.topic_configs(name).is_some_and(|configs| configs.set.takes_dead_letters()) {
            return Ok(());
        }
        let why = format!(
            "topic '{name}' takes no dead letters: set its config errors.deadletterqueue.group.enable to true"
        );
        Err(HttpError::new(StatusCode::CONFLICT, why))
    }

    /// Refuses a consumer that is no share group of this topic.
    pub(super) async fn check_registered(&self, topic: &TopicInfo, consumer: &str) -> Result<(), HttpError> {
        if self.is_registered(topic, consumer) {
            return Ok(());
        }
        self.check_share_groups()?;
        // Another broker may just have registered it.
        let caught_up = self.backend.catch_up(CATCH_UP_WITHIN).await;
        if self.is_registered(topic, consumer) {
            return Ok(());
        }
        caught_up?;
        let why = format!(
            "consumer '{consumer}' is not registered as shared for topic '{}': register it with POST /consumers and \
             \"shared\": true",
            topic.name
        );
        Err(HttpError::new(StatusCode::NOT_FOUND, why))
    }

    fn is_registered(&self, topic: &TopicInfo, consumer: &str) -> bool {
        self.backend.share_group(consumer).is_some_and(|group| group.reads(topic.id))
    }

    /// Fails while some nodes would not understand share groups.
    pub(crate) fn check_share_groups(&self) -> Result<(), HttpError> {
        if self.backend.feature_level() >= FeatureLevel::SHARE_GROUPS {
            return Ok(());
        }
        let why = "share groups and group configs need feature level 9: upgrade all managers and brokers";
        Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, why))
    }
}
