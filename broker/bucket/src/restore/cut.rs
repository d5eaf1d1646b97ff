//! Chooses the [cut](broker_core::cut) of a restore: the newest one that the objects of all chosen partitions have
//! reached.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use broker_core::cut::{CutId, PartitionCut};
use raft_core::GroupId;

use super::catalogs::{self, Choice};
use super::reader::{Content, Reader};
use crate::object::ReadError;
use crate::state::{Catalog, CatalogCut, CoordinatorEntry, PartitionEntry, StateFile};

/// A cut, and the catalog that contains it.
pub(super) struct ChosenCut {
    pub(super) file: StateFile,
    pub(super) catalog: Catalog,
    pub(super) id: CutId,
    /// Whether the cluster is known to have committed no transaction after the cut, up to its newest catalog.
    pub(super) is_newest: bool,
    /// The partitions that the cut does not cover are missing, for example because they were deleted before.
    pub(super) partitions: BTreeMap<GroupId, PartitionCut>,
    pub(super) offsets: CoordinatorEntry,
}

/// `entries` are the newest entries of the chosen partitions, and `chosen` is the catalog that lists the topics. `None`
/// if an earlier release wrote the backup, or if the uploads have reached no cut yet.
pub(super) async fn choose(
    reader: &mut Reader<'_>,
    files: &[StateFile],
    (choice, chosen): (&Choice, StateFile),
    entries: &BTreeMap<GroupId, PartitionEntry>,
) -> Result<Option<ChosenCut>, ReadError> {
    // `--at` also restores the records after the chosen catalog.
    let mut candidates = catalogs::ranked(files, choice.until_ms);
    candidates
        .retain(|file| choice.at_ms.is_some() || (file.index, file.stamp) <= (chosen.index, chosen.stamp));

    let mut newest_id = None;
    let visit = |file: StateFile, content| {
        let Content::Catalog(mut catalog) = content else { return ControlFlow::Continue(()) };
        if choice.topic.is_some() && !catalog.partitions().any(|group| entries.contains_key(&group)) {
            let is_older = entries.keys().all(|group| catalog.predates(*group));
            if !is_older {
                return ControlFlow::Continue(());
            }
        }

        let (id, partitions, offsets) = match catalog.cut.take() {
            None => return ControlFlow::Break(None),
            Some(CatalogCut::Failed(_)) => {
                newest_id.get_or_insert(None);
                return ControlFlow::Continue(());
            }
            Some(CatalogCut::NoTransactions) => {
                (CutId::default(), Some(before_transactions(entries)), CoordinatorEntry::new())
            }
            Some(CatalogCut::Taken(mut cut)) => {
                let is_known = !cut.unknown.iter().any(|group| entries.contains_key(group));
                let reached = reached(&mut cut.partitions, &catalog, entries).filter(|_| is_known);
                (cut.id, reached, cut.offsets)
            }
        };

        let is_newest = *newest_id.get_or_insert(Some(id)) == Some(id);
        match partitions {
            Some(partitions) => ControlFlow::Break(Some(ChosenCut {
                file,
                catalog: *catalog,
                id,
                is_newest,
                partitions,
                offsets,
            })),
            None => ControlFlow::Continue(()),
        }
    };
    Ok(reader.scan(candidates, visit).await?.flatten())
}

/// Before the first transaction of a cluster, only restores and links have written transactional batches.
fn before_transactions(entries: &BTreeMap<GroupId, PartitionEntry>) -> BTreeMap<GroupId, PartitionCut> {
    let part = |entry: &PartitionEntry| PartitionCut {
        end: entry.copied_end.unwrap_or_default(),
        open: BTreeMap::new(),
    };
    entries.iter().map(|(group, entry)| (*group, part(entry))).collect()
}

/// The parts of the chosen partitions, unless the objects of one of them end too early.
fn reached(
    parts: &mut BTreeMap<GroupId, PartitionCut>,
    catalog: &Catalog,
    entries: &BTreeMap<GroupId, PartitionEntry>,
) -> Option<BTreeMap<GroupId, PartitionCut>> {
    let mut chosen = BTreeMap::new();
    for (group, entry) in entries {
        let Some(part) = parts.remove(group).or_else(|| catalog.predates(*group).then(PartitionCut::default))
        else {
            continue;
        };
        if part.end > entry.end.max(entry.start) {
            return None;
        }
        chosen.insert(*group, part);
    }
    Some(chosen)
}

/// Replaces the offsets that the cut contains. The other offsets were read before the cut.
pub(super) fn replace_offsets(committed: &mut CoordinatorEntry, of_cut: CoordinatorEntry) {
    for (group, mut offsets) in of_cut {
        let earlier = committed.entry(group).or_default();
        offsets.append(earlier);

        // The sort is stable, so the offset of the cut comes first.
        offsets.sort_by_key(|it| (it.topic, it.partition));
        offsets.dedup_by_key(|it| (it.topic, it.partition));
        *earlier = offsets;
    }
}
