//! Splits each topic into consecutive ranges, one for each of its subscribers. The first ones get the larger ranges.

use broker_core::service::group::PartitionSet;
use manager_metadata::PartitionId;

use super::{Subscriber, Topics, subscribers};

pub(super) fn assign(topics: &Topics, members: &[Subscriber<'_>]) -> Vec<PartitionSet> {
    let mut assigned = vec![PartitionSet::new(); members.len()];
    for (&topic, &count) in topics {
        let takers: Vec<usize> = subscribers(topic, members).take(count as usize).collect();
        let mut partitions = (0..count).map(|number| (topic, PartitionId::new(number)));
        for (served, at) in takers.iter().enumerate() {
            let share = partitions.len().div_ceil(takers.len() - served);
            assigned[*at].extend(partitions.by_ref().take(share));
        }
    }
    assigned
}
