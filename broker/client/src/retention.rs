//! How many records a change of a topic's configs deletes. The gateway and the commands both tell it before the change.
//!
//! The result is an upper bound, because it counts offsets, and retention deletes whole blocks.

use std::collections::BTreeMap;

use broker_core::record::{Isolation, now_ms};
use flotilla_ops::table::count;
use serde::Serialize;

use crate::client::Client;
use crate::offsets::{Bounds, OffsetSpec, partitions};

impl Client {
    /// What a topic loses if its limits change. `None` if no limit becomes lower.
    pub async fn deletion(&self, topic: &str, before: Limits, after: Limits) -> Option<Deletion> {
        let specs = after.first_kept(before, now_ms());
        if specs.is_empty() {
            return None;
        }
        let all = self.partitions_of(topic);
        let bounds = self.bounds(&all, Isolation::ReadUncommitted).await.by_number();
        let (known, mut kept) = (partitions(topic, bounds.keys().copied()), Vec::new());
        for spec in specs {
            kept.push(self.offsets(&known, spec).await.by_number());
        }
        // A user who may not describe the topic sees none of its partitions.
        Some(Deletion::count(all.len().max(1), &bounds, &kept))
    }
}

/// What a topic keeps. `None` is no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    ms: Option<u64>,
    bytes: Option<u64>,
}

impl Limits {
    /// The limits of a topic with these configs.
    pub fn of(config: impl Fn(&str) -> Option<String>) -> Self {
        let deletes = config("cleanup.policy").is_none_or(|policy| policy.contains("delete"));
        let limit = |name| config(name).filter(|_| deletes)?.trim().parse().ok();
        Self { ms: limit("retention.ms"), bytes: limit("retention.bytes") }
    }

    /// How old a record may become.
    pub fn ms(self) -> Option<u64> {
        self.ms
    }

    /// For each limit that is lower than `before`, the first offset that it keeps. Empty if none is.
    fn first_kept(self, before: Self, now_ms: i64) -> Vec<OffsetSpec> {
        let lowered = |new: Option<u64>, old: Option<u64>| new.filter(|new| old.is_none_or(|old| *new < old));
        let by_time =
            lowered(self.ms, before.ms).map(|ms| OffsetSpec::Time(now_ms.saturating_sub_unsigned(ms).max(0)));
        let by_size = lowered(self.bytes, before.bytes).map(OffsetSpec::KeepingBytes);
        by_time.into_iter().chain(by_size).collect()
    }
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
}

impl Deletion {
    /// Counts in a topic with this many partitions. `answers` has the offsets for each of [`Limits::first_kept`].
    fn count(partitions: usize, bounds: &BTreeMap<i32, Bounds>, answers: &[BTreeMap<i32, i64>]) -> Self {
        let mut deletion = Self { uncounted: partitions, ..Self::default() };
        for (number, bounds) in bounds {
            // -1 says that no record is new enough.
            let kept = |offset: &i64| if *offset < 0 { 0 } else { bounds.lag(*offset) };
            let kept: Option<Vec<i64>> = answers.iter().map(|answer| answer.get(number).map(kept)).collect();
            if let Some(kept) = kept.into_iter().flatten().min() {
                deletion.records += bounds.records() - kept;
                deletion.of += bounds.records();
                deletion.uncounted = deletion.uncounted.saturating_sub(1);
            }
        }
        deletion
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
    fn the_stricter_limit_counts_in_each_partition() {
        let bounds = (0..4).map(|number| (number, Bounds { start: 10, end: 110 })).collect();
        let by_time = [(0, 30), (1, -1), (2, 10), (3, 10)].into();
        let by_size = [(0, 50), (1, 10), (2, 10)].into();
        let deletion = Deletion::count(5, &bounds, &[by_time, by_size]);
        assert_eq!(
            deletion.to_string(),
            "140 of 300 records, and an unknown number in partitions that could not be counted"
        );
        assert_eq!(deletion.uncounted, 2);
    }
}
