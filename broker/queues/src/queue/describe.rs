//! Finds a queue, and reads its settings and its numbers of jobs.

use std::collections::BTreeMap;

use broker_client::Error;
use broker_client::admin::{ConfigEntry, Detail};
use broker_client::groups::share::total;
use broker_client::groups::{GroupOffsets, GroupView};
use broker_core::protocol::ConfigResource;
use broker_core::service::group::GroupType;
use broker_core::service::share::ShareProgress;
use manager_metadata::configs::DeliveryRate;
use manager_metadata::configs::group_table::{SHARE_DELIVERY_RATE, SHARE_MAX_RUNNING, SHARE_ON_FAILURE};
use manager_metadata::configs::sqs;
use manager_metadata::configs::table::{JOB_EXPIRY_MS, RETENTION_MS};
use serde::Serialize;

use super::attempts::Attempts;
use super::create::OnFailure;
use super::limits::{MaxRunning, limits_in};
use crate::error::QueueError;
use crate::queues::Queues;
use crate::values::{job_retention, number, value};

/// A queue as it is now.
#[derive(Clone, Debug)]
pub struct Queue {
    /// Its name and its settings.
    pub settings: QueueSettings,
    /// Its jobs. `None` if a partition's leader has not answered.
    pub progress: Option<ShareProgress>,
    /// The members of its group. Workers over HTTP are no members.
    pub workers: usize,
}

/// The field names are those in JSON, and mean the same as in [`NewQueue`](crate::NewQueue).
#[derive(Clone, Debug, Serialize)]
#[allow(missing_docs, reason = "NewQueue describes the fields")]
pub struct QueueSettings {
    pub name: String,
    pub partitions: usize,
    /// `None` if finished jobs are kept forever.
    pub retention_ms: Option<u64>,
    /// `None` if unfinished jobs never expire.
    pub expire_after_ms: Option<u64>,
    pub lock_ms: u64,
    pub attempts: Attempts,
    pub backoff_ms: u64,
    pub max_backoff_ms: u64,
    /// 0 if there is no limit.
    pub max_fetch: u64,
    pub rate: DeliveryRate,
    pub max_running: MaxRunning,
    pub dead_letter_topic: Option<String>,
    pub paused: bool,
    /// The limit on delayed jobs in each partition.
    pub max_delayed: u64,
    pub ordered: bool,
    /// The limit on ranges of blocked jobs in each partition.
    pub max_blocked_ranges: u64,
    pub on_failure: OnFailure,
}

impl QueueSettings {
    /// The configs of the group that [`QueueSettings::of`] reads.
    pub(super) const OF_GROUP: Detail = Detail::Only(&[
        "errors.deadletterqueue.topic.name",
        "share.record.lock.duration.ms",
        "share.delivery.count.limit",
        "share.retry.backoff.ms",
        "share.retry.backoff.max.ms",
        "share.fetch.max.records",
        "share.delivery.paused",
        "share.partition.max.delayed.records",
        "share.delivery.order",
        "share.partition.max.blocked.ranges",
        SHARE_ON_FAILURE.name,
        SHARE_DELIVERY_RATE.name,
        SHARE_MAX_RUNNING.name,
    ]);
    /// The same of the topic.
    pub(super) const OF_TOPIC: Detail =
        Detail::Only(&[RETENTION_MS.name, JOB_EXPIRY_MS.name, sqs::CREATED.name]);

    pub(super) fn of(name: &str, partitions: usize, group: &[ConfigEntry], topic: &[ConfigEntry]) -> Self {
        let retention = job_retention(topic);
        let setting = |name| number(group, name).unwrap_or(0);
        let limits = limits_in(group);
        let letters = value(group, "errors.deadletterqueue.topic.name");

        Self {
            name: name.to_owned(),
            partitions,
            retention_ms: retention.finished_ms,
            expire_after_ms: retention.expiry_ms,
            lock_ms: setting("share.record.lock.duration.ms"),
            attempts: Attempts::of_config(value(group, "share.delivery.count.limit")),
            backoff_ms: setting("share.retry.backoff.ms"),
            max_backoff_ms: setting("share.retry.backoff.max.ms"),
            max_fetch: setting("share.fetch.max.records"),
            rate: limits.rate,
            max_running: MaxRunning(limits.max_running),
            dead_letter_topic: (!letters.is_empty()).then(|| letters.to_owned()),
            paused: value(group, "share.delivery.paused") == "true",
            max_delayed: setting("share.partition.max.delayed.records"),
            ordered: value(group, "share.delivery.order") == "key",
            max_blocked_ranges: setting("share.partition.max.blocked.ranges"),
            on_failure: OnFailure::of(group),
        }
    }
}

impl Queues {
    /// Describes a queue.
    ///
    /// # Errors
    /// [`QueueError::Absent`], or if the user may not describe the group, the topic or their configs.
    pub async fn describe(&self, name: &str) -> Result<Queue, QueueError> {
        let view = self.group(name).await?;
        let group = self.client.group_configs(name).await?;
        let topic = self.client.configs(ConfigResource::Topic, name, Detail::Values).await?;
        let settings = QueueSettings::of(name, self.client.partitions_of(name).len(), &group, &topic);
        Ok(Queue { settings, progress: self.counts(name).await?, workers: view.members.len() })
    }

    /// The jobs of all partitions. `None` if a leader has not answered.
    ///
    /// # Errors
    /// If the user may not describe the group.
    pub async fn counts(&self, name: &str) -> Result<Option<ShareProgress>, Error> {
        Ok(self.progress_in(name, name).await?.into_values().collect::<Option<Vec<_>>>().map(total))
    }

    /// The jobs of a share group in each partition of a topic. `None` where the leader has not answered.
    pub(crate) async fn progress_in(
        &self,
        group: &str,
        name: &str,
    ) -> Result<BTreeMap<i32, Option<ShareProgress>>, Error> {
        let GroupOffsets::Shared(all) = self.client.group_offsets(group, GroupType::Share).await? else {
            return Ok(BTreeMap::new());
        };
        let own = all.into_iter().filter(|((topic, _), _)| topic == name);
        Ok(own.map(|((_, partition), progress)| (partition, progress)).collect())
    }

    /// The group of a queue. It needs only the rights of a worker.
    ///
    /// # Errors
    /// [`QueueError::Absent`] unless a share group and a topic have this name.
    pub async fn group(&self, name: &str) -> Result<GroupView, QueueError> {
        let absent = || QueueError::Absent(name.chars().take(300).collect());
        if manager_metadata::TopicName::new(name).is_err() || !self.exists(name).await? {
            return Err(absent());
        }
        self.client
            .describe_group(name)
            .await?
            .filter(|it| it.group_type == GroupType::Share)
            .ok_or_else(absent)
    }

    /// Whether a share group of this name has a start in the topic.
    pub(crate) async fn share_group_reads(&self, group: &str, topic: &str) -> Result<bool, Error> {
        let is_shared =
            self.client.describe_group(group).await?.is_some_and(|it| it.group_type == GroupType::Share);
        Ok(is_shared && self.client.group_offsets(group, GroupType::Share).await?.reads(topic))
    }
}
