//! Creates a queue, completes one, or changes the settings of its group.

use std::collections::BTreeMap;
use std::str::FromStr;

use broker_client::admin::{ConfigEntry, Detail, NewTopic};
use broker_client::groups::GroupOffsets;
use broker_client::groups::configs::is_default;
use broker_client::offsets::OffsetSpec;
use broker_client::{Error, IfAbsent};
use broker_core::protocol::ConfigResource;
use broker_core::service::group::GroupType;
use broker_core::service::share::ShareProgress;
use kafka_protocol::ResponseError;
use manager_metadata::TopicName;
use manager_metadata::configs::group_table::{
    GROUP_CONFIGS, SHARE_DELIVERY_ORDER, SHARE_KEY_CHECK, SHARE_ON_FAILURE,
};
use manager_metadata::configs::{DeliveryRate, JobRetention};
use serde::{Deserialize, Serialize};

use super::alter::{Changes, QueueConfigs, borrowed, topic_name};
use super::attempts::Attempts;
use super::dead_letters::unless_denied;
use super::describe::Queue;
use super::limits::{MAX_RUNNING, MaxRunning, RATE};
use crate::error::QueueError;
use crate::queues::Queues;
use crate::values::{dead_letter_topic, is_created_by_sqs, value};

const ORDER: &str = SHARE_DELIVERY_ORDER.name;
const KEY_CHECK: &str = SHARE_KEY_CHECK.name;
/// Ends the name of a queue that is always ordered, as in SQS.
pub const FIFO_SUFFIX: &str = ".fifo";
const ON_FAILURE: &str = SHARE_ON_FAILURE.name;
/// Group configs, each with its field in [`NewQueue`].
const LOCK: (&str, &str) = ("share.record.lock.duration.ms", "lock_ms");
const ATTEMPTS: (&str, &str) = ("share.delivery.count.limit", "attempts");
const BACKOFF: (&str, &str) = ("share.retry.backoff.ms", "backoff_ms");
const MAX_BACKOFF: (&str, &str) = ("share.retry.backoff.max.ms", "max_backoff_ms");
const MAX_FETCH: (&str, &str) = ("share.fetch.max.records", "max_fetch");
const DAY_MS: u64 = 24 * 3_600_000;
/// A shorter expiry would delete the jobs before a worker can get them.
const EXPIRY_MS_MIN: u64 = 1_000;
/// How far ahead a job can be scheduled. Such a job keeps all later records on the disks until it is finished.
pub(super) const SCHEDULE_AHEAD_MS: u64 = 30 * DAY_MS;

/// A queue to create. The field names are those in JSON. A setting that is `None` keeps its value, or gets the default for queues.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewQueue {
    /// The name of its topic and of its group.
    pub name: String,
    /// The default is 1, so that all workers share every backlog.
    pub partitions: Option<u16>,
    /// The number of copies of each partition.
    pub replicas: Option<u8>,
    /// How long finished jobs are kept. Dead letters are kept as long, but for at least 14 days.
    pub retention_ms: Option<u64>,
    /// How long after its due time a job is deleted even if it is unfinished. By default, it never is.
    pub expire_after_ms: Option<u64>,
    /// How long a worker holds a job unless it renews the lock.
    pub lock_ms: Option<u64>,
    /// How often a job runs at most.
    pub attempts: Option<Attempts>,
    /// The wait after the first failure.
    pub backoff_ms: Option<u64>,
    /// Where the doubling of that wait stops.
    pub max_backoff_ms: Option<u64>,
    /// How many jobs one fetch locks at most.
    pub max_fetch: Option<u64>,
    /// How many jobs all workers together get at most in a unit of time.
    pub rate: Option<DeliveryRate>,
    /// How many jobs all workers together run at most at the same time.
    pub max_running: Option<MaxRunning>,
    /// Whether the jobs of a key run one after the other.
    pub ordered: Option<bool>,
    /// What becomes of a key whose job has failed for good. `hold` needs an ordered queue.
    pub on_failure: Option<OnFailure>,
    /// Whether to create a queue again that has lost its group, although its finished jobs then run again.
    #[serde(default)]
    pub repeat_finished: bool,
    /// Set if the caller may not change the configs of an existing topic.
    #[serde(skip)]
    pub keeps_topic_configs: bool,
    /// Set by SQS, whose attributes have other defaults.
    #[serde(skip)]
    pub exact: Option<ExactQueue>,
}

/// A queue that adopts no topic, inherits no configs from an earlier group, and gets no topic `NAME.dead`.
#[derive(Clone, Debug, Default)]
pub struct ExactQueue {
    /// The configs of the new topic. `None` completes a queue whose topic an earlier attempt has created.
    pub new_topic: Option<Vec<(String, String)>>,
    /// They replace the defaults for queues.
    pub configs: QueueConfigs,
}

impl ExactQueue {
    /// Adds the `usual` configs of a group, and deletes the rest of those that have outlived an earlier group.
    fn completed(&self, usual: Changes, found: &[ConfigEntry]) -> QueueConfigs {
        let earlier = GROUP_CONFIGS.iter().filter(|config| is_set(found, config.name));

        let mut configs = self.configs.clone();
        for change in usual.into_iter().chain(earlier.map(|config| (config.name, None))) {
            if configs.group.iter().all(|(name, _)| *name != change.0) {
                configs.group.push(change);
            }
        }
        configs
    }
}

fn is_set(group: &[ConfigEntry], name: &str) -> bool {
    group.iter().any(|config| config.name.as_str() == name && !is_default(config))
}

/// What an ordered queue does with a key whose job is rejected or out of attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OnFailure {
    /// The job becomes a dead letter, and the key's next job runs.
    Continue,
    /// The job blocks its key until an operator retries or discards it.
    Hold,
}

impl OnFailure {
    pub(super) fn of(group: &[ConfigEntry]) -> Self {
        value(group, ON_FAILURE).parse().unwrap_or(Self::Continue)
    }

    fn as_str(self) -> &'static str {
        match self {
            Self::Continue => "continue",
            Self::Hold => "hold",
        }
    }
}

impl FromStr for OnFailure {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found =
            [Self::Continue, Self::Hold].into_iter().find(|it| it.as_str().eq_ignore_ascii_case(text.trim()));
        found.ok_or("use hold or continue")
    }
}

impl NewQueue {
    /// Refuses an expiry that a user may have taken for "never".
    ///
    /// # Errors
    /// [`QueueError::InvalidSetting`]
    pub fn check_expiry(millis: Option<u64>) -> Result<(), QueueError> {
        if millis.is_none_or(|millis| millis >= EXPIRY_MS_MIN) {
            return Ok(());
        }

        let why = format!("use at least {EXPIRY_MS_MIN}, because every job would be deleted before it runs");
        Err(QueueError::InvalidSetting { field: "expire_after_ms", why })
    }

    /// How long a queue with this retention keeps its dead letters. They wait for a person, who may be away for days.
    pub(super) fn dead_letter_retention_ms(retention_ms: u64) -> u64 {
        retention_ms.max(JobRetention::DEFAULT_MS)
    }

    /// Refuses a request after which the queue would hold failed jobs without an order.
    fn check_hold(&self, present: &[ConfigEntry]) -> Result<(), QueueError> {
        let is_ordered = self.ordered.unwrap_or(value(present, ORDER) == "key");
        let why = match (self.on_failure, OnFailure::of(present)) {
            _ if is_ordered => return Ok(()),
            (Some(OnFailure::Hold), _) => "hold needs an ordered queue, so turn the order on too",
            (None, OnFailure::Hold) if self.ordered.is_some() => {
                "the queue has the value hold, which needs an ordered queue. To turn the order off, also choose \
                 continue"
            }
            _ => return Ok(()),
        };
        Err(QueueError::InvalidSetting { field: "on_failure", why: why.to_owned() })
    }

    /// The same request with the order that a name ending in `.fifo` stands for. A queue that exists without an order
    /// stays as it is.
    fn with_implied_order(&self, present: &[ConfigEntry], exists: bool) -> Result<Self, QueueError> {
        let is_implied = self.name.ends_with(FIFO_SUFFIX) && (!exists || value(present, ORDER) == "key");
        if is_implied && self.ordered == Some(false) {
            let why = "a queue whose name ends in .fifo is always ordered, as in SQS. Choose another name";
            return Err(QueueError::InvalidSetting { field: "ordered", why: why.to_owned() });
        }

        Ok(Self { ordered: self.ordered.or((is_implied && !exists).then_some(true)), ..self.clone() })
    }

    /// Refuses an order that contradicts the name of a queue that SQS has created.
    fn check_sqs_type(&self) -> Result<(), QueueError> {
        let is_fifo = self.name.ends_with(FIFO_SUFFIX);
        if self.ordered.is_none_or(|is_ordered| is_ordered == is_fifo) {
            return Ok(());
        }

        let kind = if is_fifo { "FIFO" } else { "standard" };
        Err(QueueError::Conflict(format!(
            "SQS has created '{}' as a {kind} queue, whose order cannot be changed: create another queue",
            self.name
        )))
    }

    /// Whether the group will have no limit on attempts.
    fn is_unlimited(&self, present: &[ConfigEntry]) -> bool {
        self.attempts.unwrap_or(Attempts::of_config(value(present, ATTEMPTS.0))) == Attempts::Unlimited
    }

    /// Whether a leader applies the order, the handling of failures and the limits that were chosen.
    fn is_applied(&self, progress: &ShareProgress) -> bool {
        let holds = self.on_failure.map(|chosen| chosen == OnFailure::Hold);
        self.ordered.is_none_or(|is_ordered| is_ordered == progress.is_ordered)
            && holds.is_none_or(|holds| holds == progress.holds_failed)
            && self.limits_after(progress.limits) == progress.limits
    }

    /// The group configs to set: those that were chosen, and the defaults for those that the group has not set.
    fn group_configs(&self, present: &[ConfigEntry], letters: Option<&str>) -> Vec<(&'static str, String)> {
        let all = [
            (LOCK.0, self.lock_ms, None),
            (BACKOFF.0, self.backoff_ms, Some("5000")),
            (MAX_BACKOFF.0, self.max_backoff_ms, None),
            ("share.retry.backoff.jitter.percent", None, Some("50")),
            (MAX_FETCH.0, self.max_fetch, Some("1")),
            ("share.auto.offset.reset", None, Some("earliest")),
            ("share.isolation.level", None, Some("read_committed")),
            ("errors.deadletterqueue.topic.name", None, letters),
            ("errors.deadletterqueue.copy.record.enable", None, letters.map(|_| "true")),
        ];

        let wanted = all.into_iter().filter_map(|(name, chosen, default)| match chosen {
            Some(chosen) => Some((name, chosen.to_string())),
            None => Some((name, default.filter(|_| !is_set(present, name))?.to_owned())),
        });
        let order = self.ordered.map(|is_ordered| if is_ordered { "key" } else { "none" });
        // Leaving the default in place needs no feature level.
        let order = order
            .filter(|order| *order != value(present, ORDER) && (*order == "key" || is_set(present, ORDER)));
        let on_failure = self.on_failure.filter(|chosen| *chosen != OnFailure::of(present));
        let attempts = self.attempts.map(Attempts::config_value);

        let choices = [
            (ATTEMPTS.0, attempts.as_deref()),
            (ORDER, order),
            (ON_FAILURE, on_failure.map(OnFailure::as_str)),
        ];
        wanted
            .chain(choices.into_iter().filter_map(|(name, chosen)| Some((name, chosen?.to_owned()))))
            .collect()
    }

    /// Sets every config with which a default of the cluster could delete jobs early.
    fn topic(&self, name: String, partitions: u16, more: &[(&str, String)]) -> NewTopic {
        let common = [("cleanup.policy", "delete".to_owned()), ("retention.bytes", "-1".to_owned())];
        let configs = common.iter().chain(more).map(|(name, value)| ((*name).to_owned(), value.clone()));
        NewTopic {
            name,
            partitions: Some(partitions.into()),
            replicas: self.replicas.map(Into::into),
            configs: configs.collect(),
        }
    }

    /// The topic for the queue's jobs.
    pub fn job_topic(&self) -> NewTopic {
        if let Some(configs) = self.exact.as_ref().and_then(|exact| exact.new_topic.clone()) {
            return NewTopic { configs, ..self.topic(self.name.clone(), 1, &[]) };
        }

        let finished_ms = self.retention_ms.unwrap_or(JobRetention::DEFAULT_MS);
        let mut configs = vec![
            ("retention.ms", finished_ms.to_string()),
            ("share.delivery.delay.ms", "0".to_owned()),
            ("message.timestamp.type", "CreateTime".to_owned()),
            ("message.timestamp.after.max.ms", SCHEDULE_AHEAD_MS.to_string()),
        ];

        let unlimited = JobRetention { finished_ms: None, expiry_ms: None, is_of_sqs: false };
        configs.extend(unlimited.changes_to(None, self.expire_after_ms));
        self.topic(self.name.clone(), self.partitions.unwrap_or(1), &configs)
    }

    fn letter_topic(&self) -> NewTopic {
        let retention_ms = Self::dead_letter_retention_ms(self.retention_ms.unwrap_or(0));
        let configs = [
            ("retention.ms", retention_ms.to_string()),
            ("errors.deadletterqueue.group.enable", "true".to_owned()),
        ];
        self.topic(dead_letter_topic(&self.name), 1, &configs)
    }
}

impl Queues {
    /// Creates whatever a queue lacks, and reads the result back. Also returns whether its topic is new.
    ///
    /// # Errors
    /// Invalid settings and names that are taken are refused before anything is created.
    pub async fn create(&self, wanted: &NewQueue) -> Result<(Queue, bool), QueueError> {
        let is_new = self.create_parts(wanted).await?;
        Ok((self.describe(&wanted.name).await?, is_new))
    }

    /// [`Self::create`] without the description. Only the last change, the group's subscription, makes a queue visible.
    ///
    /// # Errors
    /// As in [`Self::create`].
    pub async fn create_parts(&self, wanted: &NewQueue) -> Result<bool, QueueError> {
        let name = wanted.name.as_str();
        let letters = dead_letter_topic(name);
        topic_name(name)?;
        topic_name(&letters)?;

        let exact = wanted.exact.as_ref();
        NewQueue::check_expiry(wanted.expire_after_ms)?;
        self.check_name(name, exact.is_some()).await?;
        let found = self.client.group_configs(name).await?;
        let present = if exact.is_some() { &[] } else { found.as_slice() };
        let is_of_sqs = is_created_by_sqs(&self.visible_configs(name).await?);
        if is_of_sqs {
            wanted.check_sqs_type()?;
        }

        let exists = self.exists(name).await? && self.share_group_reads(name, name).await?;
        let wanted = &wanted.with_implied_order(present, exists)?;
        wanted.check_hold(present)?;

        // A queue of SQS gets a dead-letter topic only with a limit on attempts, which would otherwise drop jobs.
        let adds_letters = exact.is_none() && !(is_of_sqs && wanted.is_unlimited(present));
        let mut group = wanted.group_configs(present, adds_letters.then_some(&letters));
        group.extend(self.plan_limits(wanted, present).await?);
        let mut group: Changes = group.into_iter().map(|(name, value)| (name, Some(value))).collect();
        let begins_order = wanted.ordered == Some(true) && (!exists || value(present, ORDER) != "key");
        if begins_order && !is_set(present, KEY_CHECK) && self.can_refuse_keys(name).await? {
            group.push((KEY_CHECK, Some("refuse".to_owned())));
        }
        let configs = match exact {
            Some(exact) => exact.completed(group, &found),
            None => QueueConfigs { group, ..QueueConfigs::default() },
        };
        self.check_settings(name, &configs.group).await?;

        // A group that has a dead-letter topic keeps it.
        let target = match value(present, "errors.deadletterqueue.topic.name") {
            "" => letters.as_str(),
            chosen => chosen,
        };
        let has_dead_letters = self.exists(target).await?;
        if adds_letters && has_dead_letters || target != letters {
            self.check_dead_letter_topic(name, target).await?;
        }

        let is_begun = exact.is_some_and(|exact| exact.new_topic.is_none());
        let is_new =
            !is_begun && !self.exists(name).await? && self.create_if_absent(wanted.job_topic()).await?;
        match exact {
            _ if is_new => {}
            None => self.adopt(wanted, present, has_dead_letters || is_of_sqs).await?,
            Some(_) if is_begun => self.check_no_repeats(name).await?,
            Some(_) => {
                return Err(QueueError::Conflict(format!(
                    "topic '{name}' exists, and is not a queue: choose another name, or see `flotilla queue create`"
                )));
            }
        }
        if adds_letters && !has_dead_letters {
            self.create_if_absent(wanted.letter_topic()).await?;
        }
        self.write(name, &configs).await?;
        self.subscribe(name).await?;
        if exact.is_some() {
            // The group is new, so a leader that knows the group also knows its configs.
            return Ok(is_new);
        }

        if wanted.ordered.is_some() || wanted.on_failure.is_some() || wanted.chooses_limits() {
            // A leader that does not know these settings yet would deliver the wrong jobs, which cannot be undone.
            self.wait_for_leaders(name, |progress| wanted.is_applied(&progress)).await?;
        }

        if is_new && wanted.ordered == Some(true) {
            // A leader reads no keys before the group's first request, and would count blocked jobs as waiting. The
            // queue is complete even if this request fails.
            let _ = self.jobs(name, name).await?.backlogs().await;
        }

        Ok(is_new)
    }

    /// Whether the cluster has the feature level for checking keys.
    async fn can_refuse_keys(&self, name: &str) -> Result<bool, Error> {
        match self.client.validate_configs(ConfigResource::Group, name, &[(KEY_CHECK, Some("refuse"))]).await
        {
            Err(error) if error.code() == Some(ResponseError::InvalidConfig) => Ok(false),
            validated => validated.map(|()| true),
        }
    }

    /// Validates the configs of a queue's group. Names a refused value by the field that the user has set.
    ///
    /// # Errors
    /// [`QueueError::InvalidSetting`], for example if a value exceeds the bounds of the cluster.
    pub async fn check_settings(&self, name: &str, changes: &Changes) -> Result<(), QueueError> {
        let changes = borrowed(changes);
        let refusal = match self.client.validate_configs(ConfigResource::Group, name, &changes).await {
            Err(error) if error.code() == Some(ResponseError::InvalidConfig) => error,
            validated => return Ok(validated?),
        };

        // A response does not say which config is refused.
        for (config, field) in [LOCK, ATTEMPTS, BACKOFF, MAX_BACKOFF, MAX_FETCH, RATE, MAX_RUNNING] {
            if let Some(&change) = changes.iter().find(|(changed, _)| *changed == config)
                && let Err(error) = self.client.validate_configs(ConfigResource::Group, name, &[change]).await
                && error.code() == Some(ResponseError::InvalidConfig)
            {
                let message = error.to_string();
                let why = message.split_once(&format!("{config}: ")).map_or(&*message, |(_, why)| why);
                return Err(QueueError::InvalidSetting { field, why: Attempts::reworded(why) });
            }
        }
        Err(refusal.into())
    }

    /// Refuses a name that a queue's group cannot have. `replaces_configs` also protects a group of other topics.
    ///
    /// # Errors
    /// [`QueueError::Conflict`]
    pub async fn check_name(&self, name: &str, replaces_configs: bool) -> Result<(), QueueError> {
        let taken = |why| Err(QueueError::Conflict(format!("{why}: choose another name")));
        let Some(group) = self.client.describe_group(name).await? else { return Ok(()) };
        if group.group_type != GroupType::Share {
            return taken(format!("'{name}' is the name of a consumer group"));
        }

        if replaces_configs
            && let GroupOffsets::Shared(all) = self.client.group_offsets(name, GroupType::Share).await?
            && all.keys().any(|(topic, _)| topic != name)
        {
            return taken(format!("share group '{name}' reads other topics"));
        }
        Ok(())
    }

    /// Whether a topic exists. Unlike `Client::topic`, it does not wait for one that may be new.
    pub(super) async fn exists(&self, topic: &str) -> Result<bool, Error> {
        let found = self.client.metadata(Some(&[topic])).await?.topics.pop();
        Ok(found.is_some_and(|it| it.error_code != ResponseError::UnknownTopicOrPartition.code()))
    }

    /// The configs of a topic. Empty if there is no such topic, or the user may not read them.
    pub(super) async fn visible_configs(&self, topic: &str) -> Result<Vec<ConfigEntry>, Error> {
        if TopicName::new(topic).is_err() || !self.exists(topic).await? {
            return Ok(Vec::new());
        }
        let configs = self.client.configs(ConfigResource::Topic, topic, Detail::Values).await;
        Ok(unless_denied(configs)?.unwrap_or_default())
    }

    /// Kafka's protocol has no request that only subscribes a group, so this sets the group's offsets.
    pub(super) async fn subscribe_from_start(&self, name: &str) -> Result<(), Error> {
        let starts = self.client.topic(name, IfAbsent::Fail).await?.offsets(OffsetSpec::Start).await?;
        if self.share_group_reads(name, name).await? {
            return Ok(());
        }

        let starts: BTreeMap<_, _> =
            starts.into_iter().map(|(number, start)| ((name.to_owned(), number), start)).collect();
        match self.client.set_offsets(name, GroupType::Share, &starts).await {
            // Workers were waiting for the topic. They subscribe by themselves, from the earliest record.
            Err(error) if error.code() == Some(ResponseError::NonEmptyGroup) => Ok(()),
            set => set,
        }
    }
}

#[cfg(test)]
mod tests {
    use broker_client::api::text;
    use broker_core::protocol::ConfigSource;

    use super::*;

    #[test]
    fn an_exact_queue_inherits_nothing_from_an_earlier_group() {
        let set = |name, value: &str| (name, Some(value.to_owned()));
        let earlier = [LOCK.0, ORDER, "share.delivery.paused"].map(|name| {
            ConfigEntry::default().with_name(text(name)).with_config_source(ConfigSource::DynamicGroup as i8)
        });
        let mut exact = ExactQueue::default();
        exact.configs.group = vec![set(LOCK.0, "1000"), set(BACKOFF.0, "0")];

        let group = exact.completed(vec![set(BACKOFF.0, "5000"), set(ORDER, "key")], &earlier).group;
        let paused = ("share.delivery.paused", None);
        assert_eq!(group, [set(LOCK.0, "1000"), set(BACKOFF.0, "0"), set(ORDER, "key"), paused]);
    }
}
