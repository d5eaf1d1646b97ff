//! Tells a rollback from a moved disk. Both begin a timeline, but only after a rollback does the new timeline lack
//! something that its parent had. The answer chooses a message, and never which objects a restore reads.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::GroupId;

use super::reader::{Content, Reader, until};
use crate::object::ReadError;
use crate::state::{Catalog, PartitionEntry, StateFile, Timeline};

/// The time of the last state of `parent` that `child` contains. `None` if `child` contains every state.
pub(super) async fn went_back_to(parent: &Timeline, child: &Timeline) -> Result<Option<i64>, ReadError> {
    let (Some(catalog), mut unmatched) = beginning(child).await? else { return Ok(None) };
    let mut has_all_topics = false;
    let mut is_rollback = false;
    let mut time_ms = None;

    let visit = |file: StateFile, content| {
        match content {
            Content::Broker(state) => unmatched.retain(|group, first| {
                let is_lost = state.partitions.get(group).map(|entry| lacks(first, entry));
                is_rollback |= is_lost == Some(true);
                is_lost != Some(false)
            }),
            Content::Catalog(older) => {
                let named: BTreeSet<GroupId> = older.partitions().collect();
                unmatched.retain(|group, _| named.contains(group));
                has_all_topics |= !named.iter().any(|it| catalog.predates(*it));
                is_rollback |= !has_all_topics;
            }
        }
        time_ms = Some(file.stamp.time_ms);
        until(has_all_topics && unmatched.is_empty())
    };
    Reader::new(&parent.folder).scan(parent.files.iter().copied(), visit).await?;
    Ok(time_ms.filter(|_| is_rollback))
}

/// The first catalog of a timeline, and the first entry of each partition.
async fn beginning(
    timeline: &Timeline,
) -> Result<(Option<Box<Catalog>>, BTreeMap<GroupId, PartitionEntry>), ReadError> {
    let mut catalog = None;
    let mut entries = BTreeMap::new();

    let visit = |_, content| match content {
        Content::Broker(state) => {
            for (group, entry) in state.partitions {
                entries.entry(group).or_insert(entry);
            }
            until(false)
        }
        Content::Catalog(found) => {
            let is_complete = found.partitions().all(|group| entries.contains_key(&group));
            catalog.get_or_insert(found);
            until(is_complete)
        }
    };
    Reader::new(&timeline.folder).scan(timeline.files.iter().rev().copied(), visit).await?;
    Ok((catalog, entries))
}

/// Whether a partition began a timeline without records or objects that the partition had in the parent.
fn lacks(first: &PartitionEntry, earlier: &PartitionEntry) -> bool {
    // New records can hide the loss of offsets. But unless records were deleted, the last object must be inherited.
    let last_inherited = first.inherited.values().max().copied();
    let has_kept_objects = first.start <= earlier.start && earlier.start < earlier.end;

    // Both timelines can elect a leader with the same epoch, so the id of a new object can equal that of a lost one.
    let last_of_earlier_leader = first.last_object.filter(|id| id.epoch < first.epoch);
    let lacks_object = last_of_earlier_leader != earlier.last_object && last_inherited < earlier.last_object;
    first.high_watermark < earlier.high_watermark || has_kept_objects && lacks_object
}

#[cfg(test)]
mod tests {
    use broker_core::partition::{ObjectId, TimelineId};
    use broker_core::record::{LeaderEpoch, Offset};

    use super::*;

    #[test]
    fn a_new_object_with_the_id_of_a_lost_object_does_not_hide_a_rollback() {
        let id = |epoch| ObjectId { epoch: LeaderEpoch::from_wire(epoch).unwrap(), counter: 2 };
        let parent = PartitionEntry {
            epoch: id(3).epoch,
            end: Offset::new(3),
            high_watermark: Some(Offset::new(3)),
            last_object: Some(id(3)),
            ..PartitionEntry::default()
        };
        let inheriting =
            |last| PartitionEntry { inherited: [(TimelineId::FIRST, last)].into(), ..parent.clone() };

        assert!(lacks(&inheriting(id(2)), &parent));
        assert!(!lacks(&inheriting(id(3)), &parent));
    }
}
