//! How many records a change of a topic's configs deletes. The commands, the gateway and the guard of config files all tell it
//! before the change.
//!
//! The result is an upper bound, because it counts offsets, and retention deletes whole blocks.

mod compaction;

use std::collections::BTreeMap;

use broker_client::offsets::{Bounds, OffsetSpec, partitions};

use broker_core::record::{Isolation, now_ms};
use flotilla_ops::table::count;
use manager_metadata::configs::JobRetention;
use serde::Serialize;

use crate::queues::Queues;

impl Queues {
    /// What a topic loses if its limits change. `None` if the topic keeps at least as much as before.
    pub async fn deletion(&self, topic: &str, before: Limits, after: Limits) -> Option<Deletion> {
        self.deletion_at(topic, before, after, now_ms()).await
    }

    /// Like [`Queues::deletion`], for the present records at a later time.
    pub async fn deletion_at(
        &self,
        topic: &str,
        before: Limits,
        after: Limits,
        time_ms: i64,
    ) -> Option<Deletion> {
        let before = before.until(after);
        let specs = after.first_kept(before, time_ms);
        let compacts = after.compacts && !before.compacts;
        let finished = after.first_finished_kept(before, time_ms);
        if specs.is_empty() && finished.is_none() && !compacts {
            return None;
        }

        // After a failure the topic has no partitions, so the deletion counts as unknown.
        let _ = self.client.find_topics(vec![topic]).await;
        let all = self.client.partitions_of(topic);
        let bounds = self.client.bounds(&all, Isolation::ReadUncommitted).await.by_number();
        let known = partitions(topic, bounds.keys().copied());
        let mut answers = Vec::new();
        for spec in specs {
            answers.push(self.client.offsets(&known, spec).await.by_number());
        }
        if let Some(spec) = finished {
            let by_time = self.client.offsets(&known, spec).await.by_number();
            answers.push(self.before_unfinished_jobs(topic, by_time).await);
        }

        // A user who may not describe the topic sees none of its partitions.
        let kept = kept_bounds(&bounds, &answers);
        let mut deletion = Deletion::count(all.len().max(1), &bounds, &kept);
        if compacts {
            deletion.records += compaction::removed_by_compaction(&self.client, topic, &kept).await;
            deletion.compacts = true;
        }
        Some(deletion)
    }

    /// Lowers the first offsets that a queue keeps to its first unfinished jobs, as far as these are known.
    async fn before_unfinished_jobs(&self, queue: &str, mut kept: BTreeMap<i32, i64>) -> BTreeMap<i32, i64> {
        for (number, progress) in self.progress_in(queue, queue).await.unwrap_or_default() {
            if let Some(first) = kept.get_mut(&number)
                && let Some(unfinished) = progress.and_then(|progress| progress.start_offset)
            {
                *first = if *first < 0 { unfinished } else { unfinished.min(*first) };
            }
        }
        kept
    }
}

/// What a topic keeps. `None` is no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    ms: Option<u64>,
    /// A lower limit for the finished jobs of a queue.
    finished_ms: Option<u64>,
    bytes: Option<u64>,
    compacts: bool,
    /// Whether it deletes the records that only the bucket stores.
    drops_remote: bool,
    is_linked: bool,
}

impl Limits {
    /// The limits of a topic with these configs.
    pub fn of(config: impl Fn(&str) -> Option<String>) -> Self {
        let policy = config("cleanup.policy");
        let deletes = policy.as_ref().is_none_or(|policy| policy.contains("delete"));
        let limit = |name| -> Option<u64> { config(name).filter(|_| deletes)?.trim().parse().ok() };
        let is_on = |name| config(name).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
        let is_queue = limit("share.delivery.delay.ms").is_some();
        let queue = is_queue.then(|| JobRetention::of(|known| config(known.name)?.trim().parse().ok()));

        Self {
            ms: queue.map_or_else(|| limit("retention.ms"), |queue| queue.expiry_ms),
            finished_ms: queue.and_then(|queue| queue.finished_ms),
            bytes: limit("retention.bytes"),
            compacts: policy.is_some_and(|policy| policy.contains("compact")),
            drops_remote: is_on("remote.log.delete.on.disable") && !is_on("remote.storage.enable"),
            is_linked: config("flotilla.link.source").is_some_and(|source| !source.is_empty()),
        }
    }

    /// How old a record may become, even if it is an unfinished job.
    pub fn ms(self) -> Option<u64> {
        self.ms
    }

    /// The same limits, without the retention of a queue's finished jobs.
    #[must_use]
    pub fn keeping_finished_jobs(self) -> Self {
        Self { finished_ms: None, ..self }
    }

    /// The limits that apply until a change to `after`. A linked topic has no retention, so the end of its link starts one.
    fn until(self, after: Self) -> Self {
        if self.is_linked && !after.is_linked {
            Self { ms: None, finished_ms: None, bytes: None, ..self }
        } else {
            self
        }
    }

    /// For each limit that is lower than `before`, the first offset that it keeps. Empty if none is.
    fn first_kept(self, before: Self, now_ms: i64) -> Vec<OffsetSpec> {
        let lowered = |new: Option<u64>, old: Option<u64>| new.filter(|new| old.is_none_or(|old| *new < old));
        let by_time =
            lowered(self.ms, before.ms).map(|ms| OffsetSpec::Time(now_ms.saturating_sub_unsigned(ms).max(0)));
        let by_size = lowered(self.bytes, before.bytes).map(OffsetSpec::KeepingBytes);
        let by_tier = (self.drops_remote && !before.drops_remote).then_some(OffsetSpec::LocalStart);
        [by_time, by_size, by_tier].into_iter().flatten().collect()
    }

    /// The first finished job that a queue keeps, if it keeps them for less time than `before`.
    fn first_finished_kept(self, before: Self, now_ms: i64) -> Option<OffsetSpec> {
        let old_ms = before.finished_ms.into_iter().chain(before.ms).min();
        let lowered_ms = self.finished_ms.filter(|new| old_ms.is_none_or(|old| *new < old))?;
        Some(OffsetSpec::Time(now_ms.saturating_sub_unsigned(lowered_ms).max(0)))
    }
}

/// The offsets that the strictest limit keeps in each partition. `answers` has the offsets for each of [`Limits::first_kept`].
/// A partition that lacks an answer is left out.
fn kept_bounds(bounds: &BTreeMap<i32, Bounds>, answers: &[BTreeMap<i32, i64>]) -> BTreeMap<i32, Bounds> {
    let kept = bounds.iter().filter_map(|(number, bounds)| {
        let mut start = bounds.start;
        for answer in answers {
            // -1 says that no record is new enough.
            let first = *answer.get(number)?;
            start = start.max(if first < 0 { bounds.end } else { bounds.nearest(first) });
        }
        Some((*number, Bounds { start, end: bounds.end }))
    });
    kept.collect()
}

/// What a change deletes. The field names are those in JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Deletion {
    /// The records that the new limits do not keep.
    pub records: i64,
    /// All records of the partitions that were counted.
    pub of: i64,
    /// The partitions that were not counted, because their leaders did not answer.
    pub uncounted: usize,
    /// Whether the change starts compaction.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub compacts: bool,
}

impl Deletion {
    /// Counts what retention deletes in a topic with this many partitions.
    fn count(partitions: usize, bounds: &BTreeMap<i32, Bounds>, kept: &BTreeMap<i32, Bounds>) -> Self {
        let of = kept.keys().map(|number| bounds[number].records()).sum();
        let kept_records: i64 = kept.values().map(Bounds::records).sum();
        Self {
            records: of - kept_records,
            of,
            uncounted: partitions.saturating_sub(kept.len()),
            compacts: false,
        }
    }

    /// Whether it is known that no record goes now.
    pub fn is_harmless(&self) -> bool {
        self.records == 0 && self.uncounted == 0
    }
}

impl std::fmt::Display for Deletion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} of {}", self.records, count(self.of, "record"))?;
        if self.uncounted > 0 {
            f.write_str(", and an unknown number in partitions that could not be counted")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits([policy, ms, bytes]: [&str; 3]) -> Limits {
        let configs =
            BTreeMap::from([("cleanup.policy", policy), ("retention.ms", ms), ("retention.bytes", bytes)]);
        Limits::of(|name| configs.get(name).map(|value| value.to_string()))
    }

    #[test]
    fn only_a_limit_that_becomes_lower_or_begins_to_count_is_asked_for() {
        let asked = |before, after| limits(after).first_kept(limits(before), 1000);
        assert_eq!(asked(["delete", "700", "-1"], ["delete", "60", "-1"]), [OffsetSpec::Time(940)]);
        assert_eq!(
            asked(["delete", "-1", "-1"], ["delete", "5000", "9"]),
            [OffsetSpec::Time(0), OffsetSpec::KeepingBytes(9)]
        );
        assert_eq!(asked(["compact", "700", "-1"], ["compact,delete", "700", "-1"]), [OffsetSpec::Time(300)]);
        assert!(asked(["delete", "700", "9"], ["delete", "701", "-1"]).is_empty());
        assert!(asked(["compact", "700", "9"], ["compact", "1", "1"]).is_empty());
    }

    #[test]
    fn the_end_of_a_link_or_of_tiering_can_delete_records() {
        let with = |configs: &[(&str, &str)]| {
            Limits::of(|name| configs.iter().find(|it| it.0 == name).map(|it| it.1.to_owned()))
        };
        let asked = |before: Limits, after: Limits| after.first_kept(before.until(after), 1000);

        let linked = with(&[("retention.ms", "60"), ("flotilla.link.source", "a,b")]);
        assert_eq!(asked(linked, with(&[("retention.ms", "60")])), [OffsetSpec::Time(940)]);
        assert!(asked(linked, linked).is_empty());

        let drops = ("remote.log.delete.on.disable", "True");
        let tiered = with(&[drops, ("remote.storage.enable", "true")]);
        assert_eq!(asked(tiered, with(&[drops])), [OffsetSpec::LocalStart]);
        assert!(asked(with(&[]), tiered).is_empty());
    }

    #[test]
    fn a_shorter_retention_of_a_queue_concerns_only_its_finished_jobs() {
        let queue = |retention_ms: &str, expiry_ms: &str| {
            let configs = [
                ("share.delivery.delay.ms", "0"),
                ("retention.ms", retention_ms),
                ("job.expiry.ms", expiry_ms),
            ];
            Limits::of(|name| configs.iter().find(|it| it.0 == name).map(|it| it.1.to_owned()))
        };
        let before = queue("700", "-2");
        let asked = |after: Limits| (after.first_kept(before, 1000), after.first_finished_kept(before, 1000));

        assert_eq!(asked(queue("60", "-2")), (vec![], Some(OffsetSpec::Time(940))));
        assert_eq!(asked(queue("700", "900")), (vec![OffsetSpec::Time(100)], None));
    }

    #[test]
    fn the_stricter_limit_counts_in_each_partition() {
        let bounds = (0..4).map(|number| (number, Bounds { start: 10, end: 110 })).collect();
        let by_time = [(0, 30), (1, -1), (2, 10), (3, 10)].into();
        let by_size = [(0, 50), (1, 10), (2, 10)].into();
        let deletion = Deletion::count(5, &bounds, &kept_bounds(&bounds, &[by_time, by_size]));
        assert_eq!(
            deletion.to_string(),
            "140 of 300 records, and an unknown number in partitions that could not be counted"
        );
        assert_eq!(deletion.uncounted, 2);
    }
}
