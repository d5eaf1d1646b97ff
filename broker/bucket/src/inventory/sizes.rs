//! Adds up the sizes of files. An inherited object counts for the timeline that uses it.

use std::collections::{BTreeMap, BTreeSet};

use broker_core::partition::{ObjectName, TimelineId};
use raft_core::GroupId;

use super::clusters::clusters;
use super::needs::Needs;
use crate::folder::ClusterFolder;
use crate::object::ReadError;
use crate::state::{Lineage, Timeline};
use crate::store::StoreError;

/// Without a change of the other timelines, their size is measured again only at every so many checks.
const CHECKS_PER_MEASUREMENT: u32 = 24;

/// The size of one timeline, in bytes.
#[derive(Debug, Default)]
pub struct Sizes {
    /// Its files and the objects that it has taken over. Each file counts for one timeline.
    pub total: u64,
    /// The files that each partition uses, including those that it shares with other timelines.
    pub partitions: BTreeMap<GroupId, u64>,
}

impl Sizes {
    /// Lists all files of the timelines of a cluster. Returns the sizes in the order of `all`.
    ///
    /// # Errors
    /// That of the store.
    pub async fn of(all: &[Timeline]) -> Result<Vec<Self>, StoreError> {
        let Some(first) = all.first() else { return Ok(Vec::new()) };
        let lineage = Lineage::read(&first.folder).await?;
        let latest: Vec<TimelineId> = Timeline::candidates(all, None).iter().map(|it| it.id()).collect();
        let mut heirs = Vec::new();
        for timeline in all {
            heirs.push(Heir::read(timeline, &lineage).await?);
        }

        let mut sizes: Vec<Self> = all.iter().map(|_| Self::default()).collect();
        for (writer, Timeline { folder, .. }) in all.iter().enumerate() {
            add(&mut sizes[writer].total, bytes_in(folder, &folder.states()).await?);
            let visit = |group, name, bytes| {
                let users = (0..all.len()).filter(|it| *it == writer || heirs[*it].uses(group, name));
                for user in users.clone() {
                    add(sizes[user].partitions.entry(group).or_default(), bytes);
                }

                // An original that lives beside its clone keeps its objects.
                let rank = |user: &usize| {
                    let is_latest = latest.contains(&all[*user].id());
                    (is_latest, is_latest && *user == writer, all[*user].last_written_ms())
                };
                add(&mut sizes[users.max_by_key(rank).unwrap_or(writer)].total, bytes);
            };
            visit_partitions(folder, visit).await?;
        }
        Ok(sizes)
    }
}

/// A timeline as the user of its ancestors' objects.
#[derive(Default)]
struct Heir {
    needs: Needs,
    /// Each ancestor, with whether the timeline owns its objects.
    ancestors: BTreeMap<TimelineId, bool>,
}

impl Heir {
    async fn read(timeline: &Timeline, lineage: &Lineage) -> Result<Self, StoreError> {
        let id = timeline.id();
        if id == TimelineId::FIRST {
            return Ok(Self::default());
        }

        let needs = Needs::of(timeline).await.map_err(|error| match error {
            ReadError::Store { why, .. } => why,
            other => StoreError::Refused(other.to_string()),
        })?;
        let ancestors = lineage.ancestors(id).into_iter().map(|it| (it, lineage.users(it) == [id])).collect();
        Ok(Self { needs, ancestors })
    }

    fn uses(&self, group: GroupId, name: Option<ObjectName>) -> bool {
        let Some(name) = name else { return false };
        self.ancestors
            .get(&name.timeline)
            .is_some_and(|is_owned| *is_owned || self.needs.refers_to(group, name))
    }
}

/// Shows each file of each partition to `visit`, with its size. Only an object with records has a name.
async fn visit_partitions(
    folder: &ClusterFolder,
    mut visit: impl FnMut(GroupId, Option<ObjectName>, u64),
) -> Result<(), StoreError> {
    for group in folder.groups().await? {
        for file in folder.files(&folder.partition(group)).await? {
            visit(group, ObjectName::parse(&file.name, folder.timeline), file.bytes);
        }
    }
    Ok(())
}

fn add(sum: &mut u64, bytes: u64) {
    *sum = sum.saturating_add(bytes);
}

async fn bytes_in(folder: &ClusterFolder, path: &str) -> Result<u64, StoreError> {
    Ok(folder.files(path).await?.iter().fold(0, |sum, file| sum.saturating_add(file.bytes)))
}

/// The size of everything in a bucket that one timeline does not use.
#[derive(Debug, Default)]
pub struct Others {
    /// The other timelines at the last measurement, each with whether it had heads. A prune deletes those.
    seen: BTreeSet<(String, TimelineId, bool)>,
    checks_left: u32,
    bytes: u64,
}

impl Others {
    /// The size in bytes. A measurement lists every partition, so it is rare.
    ///
    /// # Errors
    /// That of the store.
    pub async fn check(&mut self, own: &ClusterFolder) -> Result<u64, StoreError> {
        let mut others = Vec::new();
        let mut seen = BTreeSet::new();
        for cluster in clusters(&own.store).await? {
            for timeline in cluster.timeline_ids().await? {
                if (&cluster.cluster, timeline) != (&own.cluster, own.timeline) {
                    let folder = cluster.of(timeline);
                    let has_heads = !folder.heads().await?.is_empty();
                    seen.insert((cluster.cluster.clone(), timeline, has_heads));
                    others.push(folder);
                }
            }
        }

        if seen != self.seen || self.checks_left == 0 {
            let heir = match own.timeline {
                TimelineId::FIRST => Heir::default(),
                _ => Heir::read(&Timeline::read(own.clone()).await?, &Lineage::read(own).await?).await?,
            };
            let mut bytes = 0;
            for folder in others {
                add(&mut bytes, bytes_in(&folder, &folder.states()).await?);
                let visit = |group, name, size| {
                    if folder.cluster != own.cluster || !heir.uses(group, name) {
                        add(&mut bytes, size);
                    }
                };
                visit_partitions(&folder, visit).await?;
            }

            let checks_left = if heir.needs.is_complete() { CHECKS_PER_MEASUREMENT } else { 1 };
            *self = Self { seen, checks_left, bytes };
        }
        self.checks_left -= 1;
        Ok(self.bytes)
    }
}
