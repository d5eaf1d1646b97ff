//! Reads from the state files of a timeline which objects of other timelines it refers to.

use std::collections::{BTreeMap, BTreeSet};

use broker_core::partition::{ObjectId, ObjectName, TimelineId};
use broker_core::record::Offset;
use raft_core::GroupId;

use crate::object::ReadError;
use crate::state::{BrokerState, Catalog, PartitionEntry, StateFile, Timeline};

/// So many of the oldest files of each writer are read. In the very first, a broker leads nothing yet.
const OLDEST_FILES: usize = 4;

/// A table only ever loses references to other timelines, so an entry that is out of date needs too much at worst.
#[derive(Debug, Default)]
pub(super) struct Needs {
    /// The last entry of each partition that a catalog names, also of deleted topics. `None` if there is no entry.
    entries: BTreeMap<GroupId, Option<PartitionEntry>>,
    /// No state file describes a partition without a backup, but its table may still refer to tiered records.
    excluded: BTreeSet<GroupId>,
    /// The last object in each ancestor to which any entry has referred.
    branches: BTreeMap<(GroupId, TimelineId), ObjectId>,
    /// The topic and the number of each partition.
    pub(super) names: BTreeMap<GroupId, (String, usize)>,
    /// Why the timeline may need more than this.
    pub(super) doubt: Option<String>,
}

impl Needs {
    pub(super) async fn of(timeline: &Timeline) -> Result<Self, ReadError> {
        let mut needs = Self::default();
        if !timeline.has_catalog(None) && !timeline.heads.is_empty() {
            needs.doubt = Some("the timeline has no catalog yet".to_owned());
        }

        for file in sample(&timeline.files) {
            match needs.read(timeline, &file).await {
                Err(error @ (ReadError::Damaged { .. } | ReadError::Newer { .. })) => {
                    needs.doubt = Some(error.to_string());
                }
                read => read?,
            }
        }
        Ok(needs)
    }

    async fn read(&mut self, timeline: &Timeline, file: &StateFile) -> Result<(), ReadError> {
        if file.is_catalog() {
            let catalog: Catalog = timeline.folder.read_state(file).await?.unwrap_or_default();
            for topic in catalog.topics {
                for (number, group) in topic.partitions.into_iter().enumerate() {
                    self.entries.entry(group).or_default();
                    self.names.entry(group).or_insert_with(|| (topic.name.clone(), number));
                }
            }
            self.excluded.extend(catalog.excluded_partitions);
            return Ok(());
        }

        let state: BrokerState = timeline.folder.read_state(file).await?.unwrap_or_default();
        for (group, entry) in state.partitions {
            for (ancestor, id) in &entry.inherited {
                let last = self.branches.entry((group, *ancestor)).or_insert(*id);
                *last = (*id).max(*last);
            }
            self.entries.entry(group).or_default().get_or_insert(entry);
        }
        Ok(())
    }

    /// Whether every partition with a backup has an entry.
    pub(super) fn is_complete(&self) -> bool {
        self.doubt.is_none() && self.entries.values().all(Option::is_some)
    }

    /// Whether the timeline may need this object of another timeline.
    pub(super) fn refers_to(&self, group: GroupId, name: ObjectName) -> bool {
        let has_row = |entry: &PartitionEntry| {
            name.to > entry.start && entry.inherited.get(&name.timeline).is_some_and(|last| name.id <= *last)
        };
        self.excluded.contains(&group)
            || self.entries.get(&group).is_some_and(|it| it.as_ref().is_none_or(has_row))
    }

    /// Whether the records of this object of another timeline are known to belong to this history.
    pub(super) fn has_inherited(&self, group: GroupId, name: ObjectName) -> bool {
        self.branches.get(&(group, name.timeline)).is_some_and(|last| name.id <= *last)
    }

    /// The log start offset of a partition.
    pub(super) fn start(&self, group: GroupId) -> Offset {
        self.entries.get(&group).and_then(Option::as_ref).map_or(Offset::ZERO, |entry| entry.start)
    }
}

/// The last file of each hour and the oldest files, the newest first. They cover every partition that has existed since
/// the timeline began.
fn sample(files: &[StateFile]) -> Vec<StateFile> {
    let mut older = BTreeMap::new();
    for file in files {
        *older.entry(file.writer).or_insert(0) += 1;
    }

    let mut hours = BTreeSet::new();
    let is_sampled = |file: &StateFile| {
        let left = older.entry(file.writer).or_insert(1);
        *left -= 1;
        hours.insert((file.stamp.time_ms / 3_600_000, file.writer)) || *left < OLDEST_FILES
    };
    files.iter().copied().filter(is_sampled).collect()
}
