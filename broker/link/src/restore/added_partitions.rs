//! The offsets in a backup can be older than some of its partitions. A group must still get the records of those
//! partitions.

use std::collections::{BTreeMap, BTreeSet};

use broker_bucket::restore::Positions;
use broker_client::TopicPartition;
use broker_client::groups::Position;

use super::topics::Copies;
use super::verify::Ranges;

/// Starts a group at the first record of each partition that its topics have gained since the `positions` were read.
pub(super) fn start(
    offsets: &mut BTreeMap<TopicPartition, Position>,
    positions: &Positions,
    copies: &Copies<'_>,
    ranges: &Ranges,
) {
    let topics: BTreeSet<String> = offsets.keys().map(|(topic, _)| topic.clone()).collect();

    for name in topics {
        let partitions = &copies[&name].topic.partitions;
        let Some(last_known) = partitions.iter().rposition(|it| positions.partitions.contains_key(it)) else {
            continue;
        };

        let added = (0..).take(partitions.len()).skip(last_known + 1).map(|number| (name.clone(), number));
        for partition in added {
            if let Some(range) = ranges.get(&partition) {
                offsets.entry(partition).or_insert_with(|| Position::at(range.start));
            }
        }
    }
}
