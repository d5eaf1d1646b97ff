//! How long a queue keeps its jobs, and which configs say so.
//!
//! In a queue, `retention.ms` applies only to finished jobs, and `job.expiry.ms` to all jobs. A queue from SQS's
//! CreateQueue has no `job.expiry.ms`. It keeps no finished jobs, and its `retention.ms` is the expiry, as in SQS.

use super::table::{EXPIRY_UNSET, JOB_EXPIRY_MS, RETENTION_MS, SEGMENT_MS};
use super::{ConfigDef, TopicSettings, sqs};
use crate::state::{Metadata, Topic};

/// Retention deletes whole blocks, so a job can outlive its expiry by the time that one block spans.
const BLOCKS_PER_EXPIRY: u64 = 20;

/// The time limits of a queue, in milliseconds from a job's timestamp. `None` means no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JobRetention {
    /// How long a finished job is kept.
    pub finished_ms: Option<u64>,
    /// When a job is deleted even if it is unfinished.
    pub expiry_ms: Option<u64>,
    /// Whether `retention.ms` stores the expiry, as CreateQueue has left it.
    pub is_of_sqs: bool,
}

impl JobRetention {
    /// How long a new queue keeps finished jobs and dead letters.
    pub const DEFAULT_MS: u64 = 14 * 86_400_000;
    /// The limits of a new queue from CreateQueue, before it gets its MessageRetentionPeriod.
    pub const OF_SQS: Self = Self { finished_ms: Some(0), expiry_ms: None, is_of_sqs: true };

    /// The limits of a queue whose topic has these numeric configs.
    pub fn of(number: impl Fn(&ConfigDef) -> Option<i64>) -> Self {
        let limit = |config| number(config).and_then(|millis| u64::try_from(millis).ok());
        let has_expiry = number(&JOB_EXPIRY_MS).is_some_and(|millis| millis != EXPIRY_UNSET);

        if number(&sqs::CREATED).is_some_and(|seconds| seconds > 0) && !has_expiry {
            return Self { expiry_ms: limit(&RETENTION_MS), ..Self::OF_SQS };
        }
        Self { finished_ms: limit(&RETENTION_MS), expiry_ms: limit(&JOB_EXPIRY_MS), is_of_sqs: false }
    }

    /// The topic configs to set, so that the queue has these limits instead.
    pub fn changes_to(self, finished_ms: Option<u64>, expiry_ms: Option<u64>) -> Vec<(&'static str, String)> {
        let limit = |millis: Option<u64>| millis.map_or("-1".to_owned(), |millis| millis.to_string());
        let mut changes = Vec::new();

        let keeps_other = finished_ms != self.finished_ms;
        if keeps_other {
            changes.push((RETENTION_MS.name, limit(finished_ms)));
        }
        if expiry_ms != self.expiry_ms || self.is_of_sqs && keeps_other {
            let config = if self.is_of_sqs && !keeps_other { RETENTION_MS } else { JOB_EXPIRY_MS };
            changes.push((config.name, limit(expiry_ms)));
        }
        if expiry_ms != self.expiry_ms {
            let block_ms = expiry_ms.map(|millis| (millis / BLOCKS_PER_EXPIRY).max(1).to_string());
            changes.push((SEGMENT_MS.name, block_ms.unwrap_or_else(|| SEGMENT_MS.default_value())));
        }
        changes
    }

    /// How long a finished job waits for the consumer groups, the links and the backup that have not read it.
    pub fn unread_ms(self) -> Option<u64> {
        let kept_ms = self.finished_ms.map(|millis| millis.max(Self::DEFAULT_MS));
        kept_ms.into_iter().chain(self.expiry_ms).min()
    }
}

impl TopicSettings {
    /// The limits that apply if the topic is a queue.
    pub fn job_retention(&self) -> JobRetention {
        JobRetention::of(|config| Some(self.number(config)))
    }
}

impl Metadata {
    /// The limits of a topic that holds jobs: it delays their delivery, or a share group of its own name reads it.
    /// `None` for any other topic, whose retention ignores its readers, as in Kafka.
    pub fn job_retention(&self, topic: &Topic) -> Option<JobRetention> {
        let configs = self.topic_configs(topic);
        let has_own_group =
            || self.share_group(topic.name.as_str()).is_some_and(|group| group.reads(topic.id));
        let is_queue = configs.delivery_delay().is_some() || !configs.compacts() && has_own_group();

        is_queue.then(|| configs.job_retention())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configs::ConfigChange;
    use crate::state::FeatureLevel;

    fn altered(before: &TopicSettings, changes: &[(&str, String)]) -> TopicSettings {
        let changes: Vec<_> = changes.iter().map(|(name, value)| ConfigChange::set(name, value)).collect();
        before.altered(&changes).unwrap()
    }

    fn queues() -> [TopicSettings; 2] {
        let plain = altered(&TopicSettings::default(), &[("retention.ms", "500".to_owned())]);
        let of_sqs = altered(&plain, &[("sqs.created.timestamp", "1".to_owned())]);
        [plain, of_sqs]
    }

    fn limits(queue: &TopicSettings) -> (Option<u64>, Option<u64>) {
        let retention = queue.job_retention();
        (retention.finished_ms, retention.expiry_ms)
    }

    #[test]
    fn retention_is_an_expiry_only_in_a_queue_of_sqs() {
        assert_eq!(queues().each_ref().map(limits), [(Some(500), None), (Some(0), Some(500))]);
    }

    #[test]
    fn any_limits_read_back_as_they_were_set() {
        let values = [None, Some(0), Some(500), Some(9_000)];
        let all = || values.into_iter().flat_map(|finished| values.map(|expiry| (finished, expiry)));
        let change = |queue: &TopicSettings, (finished, expiry)| {
            altered(queue, &queue.job_retention().changes_to(finished, expiry))
        };

        for queue in queues() {
            for (first, second) in all().flat_map(|first| all().map(move |second| (first, second))) {
                let changed = change(&queue, first);
                assert_eq!(limits(&changed), first);
                assert_eq!(limits(&change(&changed, second)), second);
            }
        }
    }

    #[test]
    fn only_the_expiry_of_sqs_needs_no_new_feature_level() {
        let level = |queue: TopicSettings| {
            let retention = queue.job_retention();
            altered(&queue, &retention.changes_to(retention.finished_ms, Some(60_000))).level()
        };
        assert_eq!(queues().map(level), [FeatureLevel::SAFE_QUEUES, FeatureLevel::HELD_JOBS]);
    }
}
