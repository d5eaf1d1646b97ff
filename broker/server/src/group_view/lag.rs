//! How many records a consumer group has not read.
//!
//! A group reads a topic if it has an offset or an assignment in any of its partitions. Where it has committed nothing, all
//! records count. Otherwise a consumer that hangs before its first commit would look as if it had read everything.

use std::collections::BTreeMap;

use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;

use super::members::GroupView;

/// The topics that a group reads, each with the committed offsets of its partitions.
pub type Committed = BTreeMap<String, BTreeMap<i32, i64>>;

/// Reads one group of an OffsetFetch response. A negative offset, such as clients commit to reset a partition, is none.
pub fn committed(group: &OffsetFetchResponseGroup) -> Committed {
    let topics = group.topics.iter().map(|topic| {
        let offsets = topic.partitions.iter().map(|it| (it.partition_index, it.committed_offset));
        (topic.name.to_string(), offsets.filter(|(_, offset)| *offset >= 0).collect())
    });
    topics.collect()
}

/// Adds the topics that are assigned to a member, and have no offset.
pub fn add_assigned(committed: &mut Committed, group: &GroupView) {
    for (_, topic, _) in group.assignments().filter(|(_, _, partitions)| !partitions.is_empty()) {
        committed.entry(topic.to_owned()).or_default();
    }
}

/// The log start and the end of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The offset of its first record.
    pub start: i64,
    /// The offset after its last record.
    pub end: i64,
}

impl Bounds {
    /// The records from an offset on. Retention may have deleted some that a group has not read.
    pub fn lag(&self, offset: i64) -> i64 {
        (self.end - offset.max(self.start)).max(0)
    }

    /// All its records.
    pub fn records(&self) -> i64 {
        self.lag(self.start)
    }
}

/// The lag of a group in one topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicLag {
    /// The records that it has not read.
    pub records: i64,
    /// The partitions that have records, and in which it has committed nothing.
    pub uncommitted: u64,
}

/// The bounds of all partitions of a topic. The work for each group follows the number of its offsets, not of partitions.
#[derive(Clone, Debug)]
pub struct TopicBounds {
    partitions: BTreeMap<i32, Bounds>,
    /// The lag of a group without offsets.
    whole: TopicLag,
}

impl TopicBounds {
    /// `None` if the bounds of a partition are unknown.
    pub fn new(partitions: impl Iterator<Item = (i32, Option<Bounds>)>) -> Option<Self> {
        let partitions: BTreeMap<_, _> =
            partitions.map(|(number, it)| Some((number, it?))).collect::<Option<_>>()?;
        let filled = || partitions.values().map(Bounds::records).filter(|records| *records > 0);
        let whole = TopicLag { records: filled().sum(), uncommitted: filled().count() as u64 };
        Some(Self { partitions, whole })
    }

    /// The lag of a group with these offsets.
    pub fn lag(&self, committed: &BTreeMap<i32, i64>) -> TopicLag {
        let mut lag = self.whole;
        for (bounds, offset) in
            committed.iter().filter_map(|(number, it)| Some((self.partitions.get(number)?, it)))
        {
            lag.records -= bounds.records() - bounds.lag(*offset);
            lag.uncommitted -= u64::from(bounds.records() > 0);
        }
        lag
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_without_a_commit_lags_by_all_its_records() {
        let partitions = [(0, 10), (5, 25), (7, 7)].map(|(start, end)| Some(Bounds { start, end }));
        let topic = TopicBounds::new((0..).zip(partitions)).expect("all are known");
        let lag = |committed: &[(i32, i64)]| {
            let TopicLag { records, uncommitted } = topic.lag(&committed.iter().copied().collect());
            (records, uncommitted)
        };
        assert_eq!(lag(&[]), (30, 2));
        assert_eq!(lag(&[(0, 4)]), (26, 1));
        assert_eq!(lag(&[(0, 99), (1, 2), (2, 0), (9, 1)]), (20, 0));
        assert!(TopicBounds::new([(0, partitions[0]), (1, None)].into_iter()).is_none());
    }
}
