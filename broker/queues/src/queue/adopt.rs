//! Checks a topic that exists when its queue is created, and gives the topic the configs of a queue.

use broker_client::IfAbsent;
use broker_client::admin::{ConfigEntry, Detail};
use broker_core::protocol::{ConfigResource, ConfigSource};
use broker_core::record::Isolation;
use kafka_protocol::ResponseError;

use super::create::{NewQueue, SCHEDULE_AHEAD_MS};
use crate::error::QueueError;
use crate::queues::Queues;
use crate::values::{dead_letter_topic, job_retention, number, value};

const RETENTION: &str = "retention.ms";

impl Queues {
    /// `group` lists the configs of the queue's group. `has_traces` says whether the topic may once have been a queue:
    /// its dead-letter topic exists, or SQS has created it.
    pub(super) async fn adopt(
        &self,
        wanted: &NewQueue,
        group: &[ConfigEntry],
        has_traces: bool,
    ) -> Result<(), QueueError> {
        let name = &wanted.name;
        self.client.topic(name, IfAbsent::Fail).await?;
        let configs = self.client.configs(ConfigResource::Topic, name, Detail::Values).await?;
        check_is_for_jobs(name, &configs)?;

        let missing = missing_configs(wanted, &configs);
        let retention = missing.iter().find(|(config, _)| config == RETENTION);
        let present = job_retention(&configs);
        let retention_ms = retention.map_or(present.finished_ms, |(_, millis)| millis.parse().ok());
        self.check_same_settings(wanted, retention_ms, present.expiry_ms).await?;

        // A group that has expired has lost its configs too.
        let was_queue = !value(group, "errors.deadletterqueue.topic.name").is_empty()
            || has_traces && number(&configs, "message.timestamp.after.max.ms") == Some(SCHEDULE_AHEAD_MS);
        if was_queue && !wanted.repeat_finished {
            self.check_no_repeats(name).await?;
        }

        if missing.is_empty() {
            return Ok(());
        }
        let changes: Vec<_> =
            missing.iter().map(|(name, value)| (name.as_str(), Some(value.as_str()))).collect();
        match self.client.alter_configs(ConfigResource::Topic, name, &changes).await {
            // A worker may create its queue at each start, without the right to change the topic.
            Err(error)
                if error.code() == Some(ResponseError::TopicAuthorizationFailed)
                    && wanted.retention_ms.is_none() =>
            {
                Ok(())
            }
            altered => Ok(altered?),
        }
    }

    /// Refuses a topic that differs from what was asked for.
    async fn check_same_settings(
        &self,
        wanted: &NewQueue,
        retention_ms: Option<u64>,
        expiry_ms: Option<u64>,
    ) -> Result<(), QueueError> {
        let name = &wanted.name;
        let partitions =
            self.client.metadata(Some(&[name])).await?.topics.pop().unwrap_or_default().partitions;
        let replicas = partitions.first().map(|partition| {
            // A partition that is moving also lists its new replica, which is not in sync.
            let listed = partition.replica_nodes.len() as u64;
            let may_move = partition.isr_nodes.len() < partition.replica_nodes.len();
            wanted.replicas.map(u64::from).filter(|wanted| may_move && wanted + 1 == listed).unwrap_or(listed)
        });
        let alter = format!("`flotilla topic alter {name}`");
        let alter_both = format!("{alter} and `flotilla topic alter {}`", dead_letter_topic(name));
        let create = |flag| format!("`flotilla queue create {name} {flag}`");
        let settings = [
            ("number of partitions", wanted.partitions.map(u64::from), Some(partitions.len() as u64), &alter),
            ("number of replicas", wanted.replicas.map(u64::from), replicas, &alter_both),
            ("retention", wanted.retention_ms, retention_ms, &create("--retention DURATION")),
            ("expiry", wanted.expire_after_ms, expiry_ms, &create("--expire-after DURATION")),
        ];
        match settings.iter().find(|(_, wanted, found, _)| wanted.is_some() && wanted != found) {
            Some((what, .., remedy)) => Err(QueueError::Conflict(format!(
                "queue '{name}' already exists with a different {what}. Change it with {remedy}"
            ))),
            None => Ok(()),
        }
    }

    /// Refuses to start the group at the first record of a topic whose jobs may have run.
    pub(super) async fn check_no_repeats(&self, name: &str) -> Result<(), QueueError> {
        if self.share_group_reads(name, name).await? {
            return Ok(());
        }

        self.client.find_topics(vec![name]).await?;
        let bounds = self
            .client
            .bounds(&self.client.partitions_of(name), Isolation::ReadUncommitted)
            .await
            .complete()?;
        match bounds.values().map(|bounds| bounds.end.abs_diff(bounds.start)).sum() {
            0 => Ok(()),
            records => Err(QueueError::WouldRepeat(records)),
        }
    }
}

fn check_is_for_jobs(name: &str, configs: &[ConfigEntry]) -> Result<(), QueueError> {
    if number(configs, "share.delivery.delay.ms").is_some() && value(configs, "cleanup.policy") == "delete" {
        return Ok(());
    }
    Err(QueueError::Conflict(format!(
        "topic '{name}' exists, and is not a queue. Choose another name. To make each of its records a job, first run \
         `flotilla topic alter {name} -c share.delivery.delay.ms=0 -c cleanup.policy=delete`"
    )))
}

/// The configs of a queue that the topic has not set. A longer retention of the cluster stays, so no record is deleted.
fn missing_configs(wanted: &NewQueue, present: &[ConfigEntry]) -> Vec<(String, String)> {
    let is_inherited = |name: &str| {
        let is_own = |config: &ConfigEntry| config.config_source == ConfigSource::DynamicTopic as i8;
        !present.iter().any(|config| config.name.as_str() == name && is_own(config))
    };
    let is_longer = |millis: &str| {
        number(present, RETENTION).is_some_and(|kept| millis.parse().is_ok_and(|ms: u64| ms >= kept))
    };

    let without_expiry = NewQueue { expire_after_ms: None, ..wanted.clone() };
    let configs = without_expiry.job_topic().configs.into_iter().filter(|_| !wanted.keeps_topic_configs);
    configs.filter(|(name, value)| is_inherited(name) && (name != RETENTION || is_longer(value))).collect()
}
