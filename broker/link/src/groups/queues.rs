//! What a share group has beside its start offsets: its configs, and the state of its jobs.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::admin::{ConfigEntry, Detail};
use broker_client::groups::ReportedState;
use broker_client::{Client, Error, TopicPartition};
use broker_core::protocol::{ConfigResource, ConfigSource};
use broker_core::service::group::GroupType;
use broker_core::share::QueueState;
use flotilla_ops::table::count;
use futures_util::{StreamExt, stream};
use kafka_protocol::ResponseError;
use manager_metadata::configs::group_table::{GROUP_CONFIGS, SHARE_BEFORE_PROMOTION};
use manager_metadata::configs::table;
use tokio::time::{Instant, sleep};

use super::read::{Group, Groups, REQUESTS_AT_ONCE};

/// Only Flotilla lists this group config.
const FLOTILLA_CONFIG: &str = "share.retry.backoff.ms";
/// How long a leader may take to learn of a new start offset, and how often it is asked.
const LEARN_WITHIN: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(50);

/// One share group in one cluster.
#[derive(Clone)]
pub(crate) struct Queue {
    /// Every config that the cluster knows, with its value if that was set for the group.
    pub(crate) configs: Result<BTreeMap<String, Option<String>>, Error>,
    /// For each partition in which the group has a start offset.
    pub(crate) states: BTreeMap<TopicPartition, Result<ReportedState, Error>>,
}

impl Queue {
    pub(crate) async fn read(client: &Client, name: &str, partitions: Vec<&TopicPartition>) -> Self {
        let config = |entry: &ConfigEntry| {
            let is_set = entry.config_source == ConfigSource::DynamicGroup as i8;
            let value = entry.value.as_deref().filter(|_| is_set);
            // Kafka may spell a value differently from the destination.
            let normal =
                value.and_then(|value| table::find(GROUP_CONFIGS, &entry.name)?.normalize(value).ok());
            (entry.name.to_string(), normal.or_else(|| value.map(str::to_owned)))
        };
        let entries = client.configs(ConfigResource::Group, name, Detail::Values).await;
        let states =
            stream::iter(partitions).map(async |at| (at.clone(), client.queue_state(name, at).await));

        Self {
            configs: entries.map(|entries| entries.iter().map(config).collect()),
            states: states.buffer_unordered(REQUESTS_AT_ONCE).collect().await,
        }
    }

    pub(crate) fn state(&self, partition: &TopicPartition) -> Option<&QueueState> {
        match self.states.get(partition)? {
            Ok(ReportedState::Known(state)) => Some(state),
            _ => None,
        }
    }

    /// Whether the partition's leader knows only start offsets.
    pub(crate) fn is_unsupported(&self, partition: &TopicPartition) -> bool {
        matches!(self.states.get(partition), Some(Ok(ReportedState::Unsupported)))
    }

    pub(crate) fn config(&self, name: &str) -> Option<&str> {
        self.configs.as_ref().ok()?.get(name)?.as_deref()
    }

    /// The configs of `copy` to set, and with `None` to delete. In a move from Apache Kafka, the operator may add
    /// configs in the destination, so none is deleted.
    pub(crate) fn config_changes(&self, copy: &Self) -> Result<Vec<(&str, Option<&str>)>, Error> {
        let wanted = self.configs.as_ref().map_err(Clone::clone)?;
        let present = copy.configs.as_ref().map_err(Clone::clone)?;
        let deletes = wanted.contains_key(FLOTILLA_CONFIG);

        let changed = wanted.iter().filter(|(name, value)| {
            let is_copied = *name != SHARE_BEFORE_PROMOTION.name && (deletes || value.is_some());
            is_copied && present.get(*name).is_some_and(|present| present != *value)
        });
        Ok(changed.map(|(name, value)| (name.as_str(), value.as_deref())).collect())
    }
}

impl Groups {
    /// Adds the queue of each share group that has a position in a partition that `is_wanted`, or a queue in `other`.
    pub(crate) async fn add_queues(
        &mut self,
        client: &Client,
        other: Option<&Self>,
        is_wanted: impl Fn(&TopicPartition) -> bool,
    ) {
        let mut reads = Vec::new();
        for (name, group) in self.all.iter().filter(|(_, group)| group.group_type == GroupType::Share) {
            let partitions: Vec<_> = group.known().map(|(at, _)| at).filter(|at| is_wanted(at)).collect();
            if !partitions.is_empty() || other.is_some_and(|other| other.queues.contains_key(name)) {
                reads.push(async move { (name.clone(), Queue::read(client, name, partitions).await) });
            }
        }
        self.queues = stream::iter(reads).buffer_unordered(REQUESTS_AT_ONCE).collect().await;
    }

    pub(crate) fn queue_state(&self, name: &str, partition: &TopicPartition) -> Option<&QueueState> {
        self.queues.get(name)?.state(partition)
    }
}

/// Whether a group has lost its `earlier` state, because it was reset or created again.
pub(super) fn was_reset(earlier: &QueueState, later: &QueueState) -> bool {
    earlier.reset() != later.reset() || earlier.settled_beyond(later) > 0
}

/// Waits until the leader knows of the start offset that replaces `before`, which would wipe an earlier installation.
/// Returns whether the leader can install a state.
pub(super) async fn await_reset(
    client: &Client,
    name: &str,
    partition: &TopicPartition,
    before: Option<&QueueState>,
) -> Result<bool, Error> {
    let deadline = Instant::now() + LEARN_WITHIN;
    loop {
        match client.queue_state(name, partition).await {
            Ok(ReportedState::Unsupported) => return Ok(false),
            Ok(ReportedState::Known(now)) if before.is_none_or(|it| it.reset() != now.reset()) => {
                return Ok(true);
            }
            outcome if Instant::now() >= deadline => return outcome.map(|_| true),
            _ => sleep(POLL).await,
        }
    }
}

/// The rights on a group's configs are optional, so their lack is only a warning.
pub(crate) fn is_denied(error: &Error) -> bool {
    error.code() == Some(ResponseError::GroupAuthorizationFailed)
}

pub(crate) fn configs_warning(name: &str) -> String {
    format!(
        "the configs of share group '{name}', such as its dead-letter topic, may not be copied. Set them with \
         `flotilla group alter`. To copy them, a link needs DescribeConfigs on the group in both clusters, and \
         AlterConfigs in the destination cluster"
    )
}

/// Says how many jobs may run again. `end` returns the end of each partition in which only the start offset travels.
pub(crate) fn repeats_warning(
    name: &str,
    group: &Group,
    end: impl Fn(&TopicPartition) -> Option<i64>,
) -> Option<String> {
    let open = group.known().filter_map(|(at, start)| Some(end(at)?.saturating_sub(start.offset).max(0)));
    let jobs = open.fold(0, i64::saturating_add);
    (jobs > 0).then(|| {
        format!(
            "share group '{name}' keeps only its start offsets, so up to {} may run again. Apache Kafka and earlier \
             releases of Flotilla do not report which later jobs are settled",
            count(jobs, "job")
        )
    })
}
