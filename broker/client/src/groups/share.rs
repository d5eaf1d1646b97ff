//! How far a share group has come, and the reset of its start offsets.

use std::collections::BTreeMap;

use broker_core::protocol::extensions::SHARE_PROGRESS;
use broker_core::service::share::ShareProgress;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest, GroupId,
};
use kafka_protocol::protocol::StrBytes;

use crate::api::TopicPartition;

/// The partitions of a share group. `None` if the leader has not answered.
pub type Progress = BTreeMap<TopicPartition, Option<ShareProgress>>;

/// Asks the coordinator of these groups about all their topics.
pub(super) fn progress_request(names: impl IntoIterator<Item = GroupId>) -> DescribeShareGroupOffsetsRequest {
    let all_topics =
        |name| DescribeShareGroupOffsetsRequestGroup::default().with_group_id(name).with_topics(None);
    DescribeShareGroupOffsetsRequest::default()
        .with_groups(names.into_iter().map(all_topics).collect())
        .with_unknown_tagged_fields([SHARE_PROGRESS.flag()].into())
}

/// Reads one group of the response, without the topics that the user may not see.
pub(super) fn progress(group: &DescribeShareGroupOffsetsResponseGroup) -> Progress {
    let denied = ResponseError::TopicAuthorizationFailed.code();
    let partitions = group.topics.iter().flat_map(|topic| {
        topic.partitions.iter().filter(|it| it.error_code != denied).map(|partition| {
            let at = (topic.topic_name.to_string(), partition.partition_index);
            (at, SHARE_PROGRESS.response_in(&partition.unknown_tagged_fields))
        })
    });
    partitions.collect()
}

/// The sum of several partitions, with their earliest time, their greatest age, and the most blocked ranges of any.
pub fn total(partitions: impl IntoIterator<Item = ShareProgress>) -> ShareProgress {
    partitions.into_iter().fold(ShareProgress::default(), |sum, it| ShareProgress {
        start_offset: None,
        lag: sum.lag.saturating_add(it.lag),
        locked: sum.locked.saturating_add(it.locked),
        retried: sum.retried.saturating_add(it.retried),
        archived: sum.archived.saturating_add(it.archived),
        dead_lettered: sum.dead_lettered.saturating_add(it.dead_lettered),
        archiving: sum.archiving.saturating_add(it.archiving),
        delayed: sum.delayed.saturating_add(it.delayed),
        next_due_ms: sum.next_due_ms.into_iter().chain(it.next_due_ms).min(),
        is_at_delay_bound: sum.is_at_delay_bound || it.is_at_delay_bound,
        oldest_waiting_ms: sum.oldest_waiting_ms.max(it.oldest_waiting_ms),
        held_back: sum.held_back.saturating_add(it.held_back),
        is_stalled: sum.is_stalled || it.is_stalled,
        is_paused: sum.is_paused || it.is_paused,
        awaits_promotion: sum.awaits_promotion || it.awaits_promotion,
        dropped: sum.dropped.saturating_add(it.dropped),
        last_dropped_ms: sum.last_dropped_ms.max(it.last_dropped_ms),
        clock_ms: None,
        is_ordered: sum.is_ordered || it.is_ordered,
        holds_failed: sum.holds_failed || it.holds_failed,
        blocked: sum.blocked.saturating_add(it.blocked),
        blocked_ranges: sum.blocked_ranges.max(it.blocked_ranges),
        is_at_blocked_limit: sum.is_at_blocked_limit || it.is_at_blocked_limit,
        oldest_blocked_ms: sum.oldest_blocked_ms.max(it.oldest_blocked_ms),
        held: sum.held.saturating_add(it.held),
        in_backoff: sum.in_backoff.saturating_add(it.in_backoff),
        is_at_backoff_limit: sum.is_at_backoff_limit || it.is_at_backoff_limit,
        is_at_memory_limit: sum.is_at_memory_limit || it.is_at_memory_limit,
        is_at_lock_limit: sum.is_at_lock_limit || it.is_at_lock_limit,
        limits: it.limits,
        is_at_rate_limit: sum.is_at_rate_limit || it.is_at_rate_limit,
        is_at_running_limit: sum.is_at_running_limit || it.is_at_running_limit,
        behind_transaction: sum.behind_transaction.saturating_add(it.behind_transaction),
    })
}

/// The sum of each topic. `None` where a leader has not answered.
pub(super) fn by_topic(partitions: &Progress) -> BTreeMap<String, Option<ShareProgress>> {
    let mut topics = BTreeMap::new();
    for ((topic, _), progress) in partitions {
        let sum = topics.entry(topic.clone()).or_insert(Some(ShareProgress::default()));
        *sum = sum.zip(*progress).map(|(sum, progress)| total([sum, progress]));
    }
    topics
}

/// The numbers of records by their names in JSON. `separator` joins the words of a name.
pub fn counts(progress: &ShareProgress, separator: char) -> BTreeMap<String, u64> {
    BTreeMap::from([
        ("waiting".to_owned(), progress.waiting()),
        ("blocked".to_owned(), progress.blocked),
        ("held".to_owned(), progress.held),
        ("delayed".to_owned(), progress.delayed),
        ("locked".to_owned(), progress.locked),
        ("retried".to_owned(), progress.retried),
        ("archiving".to_owned(), progress.archiving),
        ("archived".to_owned(), progress.archived),
        (format!("dead{separator}lettered"), progress.dead_lettered),
    ])
}

/// Sets start offsets. The coordinator creates the group if there is none.
pub(super) fn reset_request(
    name: GroupId,
    offsets: &BTreeMap<TopicPartition, i64>,
) -> AlterShareGroupOffsetsRequest {
    let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for ((topic, number), offset) in offsets {
        let partition = AlterShareGroupOffsetsRequestPartition::default().with_partition_index(*number);
        topics.entry(topic).or_default().push(partition.with_start_offset(*offset));
    }
    let topics = topics.into_iter().map(|(name, partitions)| {
        AlterShareGroupOffsetsRequestTopic::default()
            .with_topic_name(StrBytes::from_string(name.to_owned()).into())
            .with_partitions(partitions)
    });
    AlterShareGroupOffsetsRequest::default().with_group_id(name).with_topics(topics.collect())
}

/// The first error code in the response to a reset, or 0.
pub(super) fn reset_error(response: &AlterShareGroupOffsetsResponse) -> i16 {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let mut codes = [response.error_code].into_iter().chain(partitions.map(|it| it.error_code));
    codes.find(|code| *code != 0).unwrap_or(0)
}
