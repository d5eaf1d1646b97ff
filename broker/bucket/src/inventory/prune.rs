//! Deletes an old timeline, or the whole backup of a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_core::partition::{ObjectName, TimelineId};
use broker_core::record::Offset;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use raft_core::GroupId;
use serde::Serialize;

use super::needs::Needs;
use crate::folder::ClusterFolder;
use crate::object::ReadError;
use crate::state::{Lineage, Timeline};
use crate::store::{Listed, StoreError};

const DELETES_AT_ONCE: usize = 16;
/// The time between two state files with the default `backup-interval`, in milliseconds.
const DEFAULT_PERIOD_MS: u64 = 60_000;
/// What a round may take beyond its period.
const ROUND_MS: u64 = 3_000;

/// Why nothing can be pruned.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each message says what its fields are")]
pub enum PruneError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("the cluster has no timeline {0}")]
    UnknownTimeline(TimelineId),
    #[error("a cluster is still writing to timeline {0}")]
    InUse(TimelineId),
    #[error("cannot determine which objects timeline {timeline} needs: {why}")]
    UnknownNeeds { timeline: TimelineId, why: String },
    #[error("{0} still exists after it was deleted")]
    Remains(String),
}

/// The files that a prune deletes.
#[derive(Debug)]
pub struct Prune {
    cluster: ClusterFolder,
    /// `None` for the whole cluster.
    timeline: Option<TimelineId>,
    /// The doomed timelines, as they were when the plan was made.
    doomed: Vec<Timeline>,
    kept: Vec<TimelineId>,
    /// The offsets of each [`OnlyCopy`], by its other fields.
    only_copies: BTreeMap<(String, usize, bool), (Offset, Offset)>,
    /// The folders in the order of their deletion, each with its files. State files come first, so that an interrupted prune
    /// leaves no backup that looks whole.
    folders: Vec<(String, BTreeSet<String>)>,
    /// The size of those files.
    pub bytes: u64,
    /// The size of the objects that remain, because another timeline refers to them.
    pub spared_bytes: u64,
    /// Whether the timeline is already marked as pruned.
    pub is_repeated: bool,
}

/// Records of one partition that a prune deletes, and that no remaining timeline is known to contain.
#[derive(Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct OnlyCopy<'a> {
    /// The name of the topic, or the folder of the partition if no catalog names it.
    pub topic: &'a str,
    /// The number of the partition.
    pub partition: usize,
    /// The first offset.
    pub start: Offset,
    /// The offset after the last one.
    pub end: Offset,
    /// Whether a remaining timeline had the records, and has deleted them.
    pub is_deleted: bool,
}

impl Prune {
    /// Finds the files of one timeline, or with `None` of the whole cluster. Deletes nothing.
    ///
    /// # Errors
    /// See [`PruneError`].
    pub async fn plan(cluster: &ClusterFolder, timeline: Option<TimelineId>) -> Result<Self, PruneError> {
        let all = cluster.read_timelines().await?;
        let (mut doomed, kept): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|it| timeline.is_none_or(|id| id == it.id()));
        if let Some(id) = timeline.filter(|_| doomed.is_empty()) {
            return Err(PruneError::UnknownTimeline(id));
        }
        let mut needs = Vec::new();
        for other in kept.iter().filter(|other| other.id() != TimelineId::FIRST) {
            let mut of_other = Needs::of(other).await?;
            if let Some(why) = of_other.doubt.take() {
                return Err(PruneError::UnknownNeeds { timeline: other.id(), why });
            }
            needs.push(of_other);
        }
        let lineage = Lineage::read(cluster).await?;

        let mut prune = Self {
            cluster: cluster.clone(),
            timeline,
            doomed: Vec::new(),
            kept: kept.iter().map(Timeline::id).collect(),
            only_copies: BTreeMap::new(),
            folders: Vec::new(),
            bytes: 0,
            spared_bytes: 0,
            is_repeated: timeline.is_some_and(|id| lineage.is_pruned(id)),
        };
        let mut emptied = BTreeSet::new();
        // A timeline with state files comes first, because it knows the names of the topics.
        doomed.sort_by_key(|it| it.files.is_empty());
        for old in &doomed {
            prune.add(old.folder.states(), |_| false).await?;
        }
        for old in &doomed {
            let folder = &old.folder;
            let own = Needs::of(old).await?;
            // An earlier prune may have spared objects for this timeline alone.
            let pruned = lineage.ancestors(old.id()).into_iter().filter(|id| lineage.is_pruned(*id));
            for id in pruned.chain([old.id()]).filter(|id| emptied.insert(*id)) {
                prune.add_objects(&cluster.of(id), &own, &needs).await?;
            }
            prune.add(folder.heads_folder(), |_| false).await?;
            if folder.timeline != TimelineId::FIRST {
                prune.add(folder.root(), |_| false).await?;
            }
        }
        if timeline.is_none() {
            prune.add(cluster.of(TimelineId::FIRST).root(), |_| false).await?;
        }
        Ok(Self { doomed, ..prune })
    }

    /// Adds the partitions of a folder, without the objects that a `kept` timeline needs.
    async fn add_objects(
        &mut self,
        folder: &ClusterFolder,
        own: &Needs,
        kept: &[Needs],
    ) -> Result<(), StoreError> {
        for group in folder.groups().await? {
            let mut unneeded = Vec::new();
            let is_spared = |file: &Listed| {
                let Some(name) = ObjectName::parse(&file.name, folder.timeline) else { return false };
                let is_needed = kept.iter().any(|needs| needs.refers_to(group, name));
                unneeded.extend((!is_needed).then_some(name));
                is_needed
            };
            self.add(folder.partition(group), is_spared).await?;

            for name in unneeded {
                self.note_only_copy(group, name, own, kept);
            }
        }
        Ok(())
    }

    /// A timeline that has inherited an object and no longer needs it has uploaded its remaining records again.
    fn note_only_copy(&mut self, group: GroupId, name: ObjectName, own: &Needs, kept: &[Needs]) {
        let heirs = kept.iter().filter(|needs| needs.has_inherited(group, name));
        let copied_from = heirs.map(|needs| needs.start(group)).min();
        let start = name.from.max(own.start(group));
        let end = copied_from.map_or(name.to, |from| from.min(name.to));
        if start >= end {
            return;
        }

        let named = [own].into_iter().chain(kept).find_map(|needs| needs.names.get(&group).cloned());
        let (topic, partition) = named.unwrap_or_else(|| (format!("partitions/{group}"), 0));
        let range = self.only_copies.entry((topic, partition, copied_from.is_some())).or_insert((start, end));
        *range = (range.0.min(start), range.1.max(end));
    }

    /// The records that can no longer be restored after the prune.
    pub fn only_copies(&self) -> impl Iterator<Item = OnlyCopy<'_>> {
        self.only_copies.iter().map(|((topic, partition, is_deleted), &(start, end))| OnlyCopy {
            topic,
            partition: *partition,
            start,
            end,
            is_deleted: *is_deleted,
        })
    }

    async fn add(
        &mut self,
        folder: String,
        mut is_spared: impl FnMut(&Listed) -> bool,
    ) -> Result<(), StoreError> {
        let mut names = BTreeSet::new();
        for file in self.cluster.files(&folder).await? {
            let is_spared = is_spared(&file);
            let sum = if is_spared { &mut self.spared_bytes } else { &mut self.bytes };
            *sum = sum.saturating_add(file.bytes);
            names.extend((!is_spared).then_some(file.name));
        }
        self.folders.push((folder, names));
        Ok(())
    }

    /// The number of files to delete.
    pub fn files(&self) -> usize {
        self.folders.iter().map(|(_, names)| names.len()).sum()
    }

    /// How long the timelines must stand still to count as ended. A running broker writes two state files in that time.
    pub fn quiet_time(&self) -> Duration {
        let period_ms = |timeline: &Timeline| {
            let newest = timeline.heads.iter().max_by_key(|head| head.tick).map(|head| head.period_ms);
            newest.or_else(|| period_from_files(timeline))
        };
        let longest_ms = self.doomed.iter().filter_map(period_ms).max();
        Duration::from_millis(longest_ms.map_or(0, |ms| ms.saturating_mul(2).saturating_add(ROUND_MS)))
    }

    /// Checks that no broker has written to the timelines since the plan was made.
    ///
    /// # Errors
    /// [`PruneError::InUse`], or that of the store.
    pub async fn check_unused(&self) -> Result<(), PruneError> {
        for now in self.cluster.read_timelines().await? {
            let before = self.doomed.iter().find(|it| it.id() == now.id());
            // A timeline that has begun since may need objects that the plan does not spare.
            let is_new = before.is_none() && !self.kept.contains(&now.id());
            if is_new || before.is_some_and(|before| !now.position().is_subset(&before.position())) {
                return Err(PruneError::InUse(now.id()));
            }
        }
        Ok(())
    }

    /// Deletes the files, and checks that they are gone. Call [`check_unused`](Self::check_unused) first, once the quiet time has
    /// passed.
    ///
    /// # Errors
    /// See [`PruneError`]. A new prune deletes the rest.
    pub async fn run(&self) -> Result<(), PruneError> {
        // The heads and state files are what reveals a rollback. Without them, a snapshot of the old disks would continue the
        // timeline, and take the spared objects for its own.
        if let Some(timeline) = self.timeline {
            self.cluster.of(timeline).mark_pruned(&self.kept).await?;
        }

        for (folder, names) in self.folders.iter().filter(|(_, names)| !names.is_empty()) {
            let deletes = stream::iter(names)
                .map(async |name| self.cluster.store.delete(&format!("{folder}{name}")).await);
            deletes.buffer_unordered(DELETES_AT_ONCE).try_collect::<()>().await?;

            if let Some(file) =
                self.cluster.files(folder).await?.iter().find(|file| names.contains(&file.name))
            {
                return Err(PruneError::Remains(format!("{folder}{}", file.name)));
            }
        }
        Ok(())
    }
}

/// Brokers of feature level 10 write no heads. The middle one of their last pauses is their period.
fn period_from_files(timeline: &Timeline) -> Option<u64> {
    let writer = timeline.files.first()?.writer;
    let times: Vec<i64> =
        timeline.files.iter().filter(|it| it.writer == writer).take(10).map(|it| it.stamp.time_ms).collect();
    let mut pauses: Vec<u64> = times.windows(2).map(|pair| pair[0].abs_diff(pair[1])).collect();
    pauses.sort_unstable();
    Some(pauses.get(pauses.len() / 2).copied().unwrap_or(DEFAULT_PERIOD_MS))
}
