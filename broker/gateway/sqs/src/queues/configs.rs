//! The configs of a queue's topic and group that give attributes their effect. No I/O.

use std::time::{Duration, SystemTime};

use broker_queues::{Changes, NewQueue};
use manager_metadata::configs::{
    ClusterConfigs, ConfigChange, JobRetention, NO_LIMIT, group_table, sqs, table,
};
use manager_metadata::groups::GroupSettings;
use manager_metadata::{SettingError, TopicSettings};

use super::attributes::{
    ALLOW_ALL, MAX_SIZE, PROTECTIONS, REDRIVE_ALLOW_POLICY, RETENTION, STORED, STORED_FOR_FIFO, TIMEOUT,
    Wanted, promises_protection,
};
use super::queue::{HEADROOM_BYTES, SHORTEST_LOCK};
use super::redrive_policy::RedrivePolicy;

const DEFAULT_RETENTION_SECONDS: u64 = 4 * 86_400;
const MAX_LOCKS: &str = "50000";
const DEDUPLICATION_WINDOW_MS: &str = "300000";
/// The highest value of its config, which keeps the whole window at up to 3,333 sends per second.
const MAX_DEDUPLICATION_IDS: &str = "1000000";

/// The changes that give a topic with the configs `present` these attributes.
pub(super) fn topic_changes(wanted: &Wanted, present: &TopicSettings) -> Changes {
    let period = wanted.number(RETENTION).map(|seconds| expiry(present.job_retention(), seconds));
    [stored_attributes(wanted, present), period.unwrap_or_default()].concat()
}

/// The same without MessageRetentionPeriod.
fn stored_attributes(wanted: &Wanted, present: &TopicSettings) -> Changes {
    let stored = STORED.into_iter().chain(STORED_FOR_FIFO);
    let mut changes: Changes =
        stored.filter_map(|(name, config)| Some(set(config.name, wanted.values.get(name)?))).collect();

    changes.extend(wanted.number(MAX_SIZE).and_then(|bytes| make_room(present, bytes)));
    if let Some(policy) = wanted.values.get(REDRIVE_ALLOW_POLICY) {
        changes.push((sqs::REDRIVE_ALLOW_ALL.name, (policy == ALLOW_ALL).then(|| "true".to_owned())));
    }
    for (name, config) in PROTECTIONS {
        match wanted.values.get(name) {
            Some(value) if promises_protection(config, value) => changes.push(set(config.name, value)),
            // A node that knows only feature level 14 refuses even the deletion of such a config.
            Some(_) if present.own(config).is_some() => changes.push((config.name, None)),
            _ => {}
        }
    }
    if let Some(policy) = &wanted.redrive {
        changes.push((sqs::REDRIVE_POLICY.name, policy.as_ref().map(|policy| policy.text.clone())));
    }
    changes
}

/// The changes that give a group these attributes.
pub(super) fn group_changes(wanted: &Wanted) -> Changes {
    let timeout = wanted.number(TIMEOUT).map(lock);
    timeout.into_iter().chain(wanted.redrive.iter().flat_map(|policy| redrive(policy.as_ref()))).collect()
}

/// The changes after which a topic accepts the dead letters of messages with this size.
pub(super) fn dead_letter_changes(present: &TopicSettings, message_bytes: u64) -> Changes {
    let enable = (!present.takes_dead_letters()).then(|| set(table::DEAD_LETTERS_ENABLE.name, true));
    enable.into_iter().chain(make_room(present, message_bytes)).collect()
}

/// The topic of a new queue. It stores all attributes, so that any broker can derive the group's configs.
pub(super) fn new_topic(wanted: &Wanted, cluster: &ClusterConfigs) -> Result<TopicSettings, SettingError> {
    let defaults = TopicSettings::default().inheriting(cluster);
    let of_any_queue = NewQueue::default().job_topic().configs;

    // Any queue can become a dead-letter queue, and a higher limit of the cluster is kept.
    let largest = defaults.number(&sqs::MAX_MESSAGE_BYTES).unsigned_abs();
    let batch_bytes = defaults.max_message_bytes().max(largest + HEADROOM_BYTES);
    let mut own = stored_attributes(wanted, &defaults);
    own.extend(expiry(JobRetention::OF_SQS, wanted.number(RETENTION).unwrap_or(DEFAULT_RETENTION_SECONDS)));
    own.extend([
        set(table::MAX_MESSAGE_BYTES.name, batch_bytes),
        set(table::DEAD_LETTERS_ENABLE.name, true),
        set(sqs::CREATED.name, now()),
    ]);
    if wanted.is_fifo() == Some(true) {
        own.extend([
            set(table::JOB_ID_WINDOW_MS.name, DEDUPLICATION_WINDOW_MS),
            set(table::JOB_ID_MAX_COUNT.name, MAX_DEDUPLICATION_IDS),
            set(table::JOB_ID_MAX_UNFINISHED.name, 0),
        ]);
    }

    let of_any_queue = of_any_queue.iter().map(|(name, value)| ConfigChange::set(name, value));
    TopicSettings::default()
        .altered(&of_any_queue.chain(own.iter().map(ConfigChange::from)).collect::<Vec<_>>())
}

/// How the group of a new queue differs from that of `flotilla queue create`. Each config whose default the cluster can
/// change is set.
pub(super) fn new_group(
    topic: &TopicSettings,
    policy: Option<&RedrivePolicy>,
    cluster: &ClusterConfigs,
) -> Changes {
    let own = vec![
        lock(topic.number(&sqs::VISIBILITY_TIMEOUT_SECONDS).unsigned_abs()),
        set(group_table::SHARE_MAX_RECORD_LOCKS.name, most_locks(cluster)),
        set(group_table::SHARE_RENEW_ENABLE.name, true),
        // With these three, a later `flotilla queue create` does not add its own defaults either.
        set(group_table::SHARE_RETRY_BACKOFF_MS.name, 0),
        set(group_table::SHARE_RETRY_JITTER_PERCENT.name, 0),
        set(group_table::SHARE_FETCH_MAX_RECORDS.name, 0),
    ];
    [own, redrive(policy)].concat()
}

/// Records that a queue's attributes have changed.
pub(super) fn modified() -> (&'static str, Option<String>) {
    set(sqs::MODIFIED.name, now())
}

fn expiry(present: JobRetention, seconds: u64) -> Changes {
    let changes = present.changes_to(present.finished_ms, Some(seconds * 1000));
    changes.into_iter().map(|(name, value)| set(name, value)).collect()
}

fn make_room(present: &TopicSettings, message_bytes: u64) -> Option<(&'static str, Option<String>)> {
    let needed = message_bytes + HEADROOM_BYTES;
    (present.max_message_bytes() < needed).then(|| set(table::MAX_MESSAGE_BYTES.name, needed))
}

fn lock(timeout_seconds: u64) -> (&'static str, Option<String>) {
    let duration = Duration::from_secs(timeout_seconds).max(SHORTEST_LOCK);
    set(group_table::SHARE_LOCK_DURATION_MS.name, duration.as_millis())
}

fn redrive(policy: Option<&RedrivePolicy>) -> Changes {
    let limit = policy.map_or(NO_LIMIT, |policy| policy.max_receives.into());
    vec![
        set(group_table::SHARE_DELIVERY_COUNT_LIMIT.name, limit),
        (group_table::DEAD_LETTER_TOPIC.name, policy.map(|policy| policy.target.clone())),
        (group_table::DEAD_LETTER_COPY_ENABLE.name, policy.map(|_| "true".to_owned())),
    ]
}

/// As many locks as the cluster's bounds allow.
fn most_locks(cluster: &ClusterConfigs) -> String {
    let config = &group_table::SHARE_MAX_RECORD_LOCKS;
    let wanted = GroupSettings::default().altered(&[ConfigChange::set(config.name, MAX_LOCKS)]);
    wanted.ok().and_then(|wanted| wanted.in_force(config, cluster)).unwrap_or_else(|| MAX_LOCKS.to_owned())
}

fn set(name: &'static str, value: impl ToString) -> (&'static str, Option<String>) {
    (name, Some(value.to_string()))
}

/// The seconds since 1970.
fn now() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs())
}
