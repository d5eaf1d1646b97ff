//! Expires the deduplication ids of the partitions that this broker leads, and tells the operator how long the ids
//! are remembered.

use broker_core::partition::{DeduplicationPolicy, DeduplicationUsage};
use broker_core::record::now_ms;
use bytes::Bytes;
use flotilla_ops::metrics::MetricsText;
use flotilla_ops::table::count;
use manager_metadata::clock;
use manager_metadata::finding::Finding;
use raft_core::GroupId;

use super::record_partitions::{RecordPartition, RecordPartitions};

/// The commands that forget the ids whose window has passed.
pub(super) fn expiry(partitions: &RecordPartitions) -> Vec<(GroupId, Bytes)> {
    if !clock::is_confirmed() {
        return Vec::new();
    }

    let now_ms = now_ms();
    let due = partitions.led().filter_map(|RecordPartition { topic, group, reader, .. }| {
        reader.state().deduplication_usage(now_ms)?;
        let policy = DeduplicationPolicy::of(&partitions.metadata, topic);
        let command = reader.state().deduplication_expiry(policy, now_ms)?;
        Some((*group, command.to_bytes()))
    });
    due.collect()
}

/// The deduplication ids in the partitions that this broker leads.
#[derive(Clone, Debug, Default)]
pub(crate) struct DeduplicationReport {
    ids: u64,
    /// The most ids that one partition keeps only because their jobs are unfinished.
    most_unfinished: u64,
    /// A topic that forgets the ids of unfinished jobs, and its limit.
    overflowing: Option<(String, u64)>,
    shortest_window_ms: Option<i64>,
    /// The topic whose limit has shortened its window the most.
    shortened: Option<(String, DeduplicationUsage)>,
}

impl DeduplicationReport {
    pub(super) fn of(partitions: &RecordPartitions) -> Self {
        let now_ms = now_ms();
        let mut report = Self::default();

        for RecordPartition { topic, reader, .. } in partitions.led() {
            let Some(usage) = reader.state().deduplication_usage(now_ms) else { continue };
            report.ids += usage.count;
            report.shortest_window_ms =
                Some(report.shortest_window_ms.unwrap_or(i64::MAX).min(usage.window_ms));
            report.most_unfinished = report.most_unfinished.max(usage.unfinished);

            if usage.is_at_unfinished_limit {
                report.overflowing = Some((topic.name.to_string(), usage.unfinished));
            }
            if usage.is_shortened
                && report.shortened.as_ref().is_none_or(|(_, known)| usage.window_ms < known.window_ms)
            {
                report.shortened = Some((topic.name.to_string(), usage));
            }
        }
        report
    }

    /// The text continues "broker 1 ".
    pub(crate) fn notice(&self) -> Option<Finding> {
        if let Some((topic, ids)) = &self.overflowing {
            let text = format!(
                "forgets the deduplication ids of the oldest unfinished jobs in queue '{topic}', because a partition \
                 has reached its limit of {}. A repeat of such a job is stored again: run more workers, or raise the \
                 topic's job.id.max.unfinished",
                count(*ids, "id")
            );
            return Some(Finding::of_topic(topic.as_str(), text));
        }

        let (topic, usage) = self.shortened.as_ref()?;
        let text = format!(
            "remembers the deduplication ids of topic '{topic}' for only {}, because a partition has reached its limit \
             of {}. A later repeat of a finished job is stored again: raise the topic's job.id.max.count, or lower its \
             job.id.window.ms",
            count(seconds(usage.window_ms), "second"),
            count(usage.count - usage.unfinished, "id")
        );
        Some(Finding::of_topic(topic.as_str(), text))
    }

    pub(crate) fn add_metrics(&self, page: &mut MetricsText) {
        page.gauge(
            "flotilla_job_ids",
            "Deduplication ids that the partitions led by this broker remember.",
            self.ids,
        );
        page.gauge(
            "flotilla_job_ids_unfinished",
            "Largest number of deduplication ids that a partition led by this broker remembers beyond their window, \
             because their jobs are unfinished. At job.id.max.unfinished, the partition forgets the oldest ids.",
            self.most_unfinished,
        );
        page.gauge(
            "flotilla_job_id_window_seconds",
            "Shortest time for which a partition led by this broker remembers deduplication ids. The time is below \
             job.id.window.ms if the partition has reached job.id.max.count. 0 if no partition remembers an id.",
            self.shortest_window_ms.map_or(0, seconds),
        );
    }
}

fn seconds(millis: i64) -> u64 {
    millis.unsigned_abs().div_ceil(1_000).max(1)
}
