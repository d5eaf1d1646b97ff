//! Deletes an old timeline, or the whole backup of a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::time::Duration;

use broker_core::partition::{ObjectName, TimelineId};
use futures_util::stream::{self, StreamExt, TryStreamExt};
use raft_core::GroupId;

use crate::folder::ClusterFolder;
use crate::object::ReadError;
use crate::restore::{Content, Reader};
use crate::state::{PartitionEntry, Timeline};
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
    /// The folders in the order of their deletion, each with its files. State files come first, so that an interrupted prune
    /// leaves no backup that looks whole.
    folders: Vec<(String, BTreeSet<String>)>,
    /// The size of those files.
    pub bytes: u64,
    /// The size of the objects that remain, because another timeline refers to them.
    pub spared_bytes: u64,
}

/// The latest entry of each partition in a timeline that remains. `None` if its needs are not known.
type Needs = BTreeMap<GroupId, Option<PartitionEntry>>;

impl Prune {
    /// Finds the files of one timeline, or with `None` of the whole cluster. Deletes nothing.
    ///
    /// # Errors
    /// See [`PruneError`].
    pub async fn plan(cluster: &ClusterFolder, timeline: Option<TimelineId>) -> Result<Self, PruneError> {
        let all = cluster.read_timelines().await?;
        let (doomed, kept): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|it| timeline.is_none_or(|id| id == it.id()));
        if let Some(id) = timeline.filter(|_| doomed.is_empty()) {
            return Err(PruneError::UnknownTimeline(id));
        }
        let mut needs = Vec::new();
        for other in kept.iter().filter(|other| other.id() != TimelineId::FIRST) {
            needs.push(needs_of(other).await?);
        }

        let mut prune = Self {
            cluster: cluster.clone(),
            timeline,
            doomed: Vec::new(),
            folders: Vec::new(),
            bytes: 0,
            spared_bytes: 0,
        };
        for folder in doomed.iter().map(|it| &it.folder) {
            prune.add(folder.states(), |_| false).await?;
            for group in folder.groups().await? {
                let name = |file: &Listed| ObjectName::parse(&file.name, folder.timeline);
                let is_needed = |name: ObjectName| needs.iter().any(|needs| refers_to(needs, group, name));
                prune.add(folder.partition(group), |file| name(file).is_some_and(is_needed)).await?;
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

    async fn add(&mut self, folder: String, is_spared: impl Fn(&Listed) -> bool) -> Result<(), StoreError> {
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
            let is_new = before.is_none() && self.timeline.is_none();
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
            self.cluster.of(timeline).mark_pruned().await?;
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

fn refers_to(needs: &Needs, group: GroupId, name: ObjectName) -> bool {
    let has_row = |entry: &PartitionEntry| {
        name.to > entry.start && entry.inherited.get(&name.timeline).is_some_and(|last| name.id <= *last)
    };
    needs.get(&group).is_some_and(|entry| entry.as_ref().is_none_or(has_row))
}

/// Reads the last entry of each partition that a catalog names, also of deleted topics. A table only ever loses references to
/// other timelines, so an entry that is out of date spares too much at worst.
async fn needs_of(timeline: &Timeline) -> Result<Needs, PruneError> {
    let unknown = |why: String| PruneError::UnknownNeeds { timeline: timeline.id(), why };
    if !timeline.has_catalog(None) && !timeline.heads.is_empty() {
        return Err(unknown("the timeline has no catalog yet".to_owned()));
    }

    // The newest and the oldest files cover every partition that has existed since the timeline began.
    let mut hours = BTreeSet::new();
    let hourly =
        timeline.files.iter().filter(|file| hours.insert((file.stamp.time_ms / 3_600_000, file.writer)));
    let mut writers = BTreeSet::new();
    let oldest = timeline.files.iter().rev().filter(|file| writers.insert(file.writer));
    let files: Vec<_> = hourly.chain(oldest).copied().collect();

    let mut needs = Needs::new();
    let mut excluded = BTreeSet::new();
    let mut reader = Reader::new(&timeline.folder);
    let visit = |_, content| {
        match content {
            Content::Broker(state) => {
                for (group, entry) in state.partitions {
                    needs.entry(group).or_default().get_or_insert(entry);
                }
            }
            Content::Catalog(catalog) => {
                for group in catalog.partitions() {
                    needs.entry(group).or_default();
                }
                excluded.extend(catalog.excluded_partitions);
            }
        }
        ControlFlow::<()>::Continue(())
    };
    reader.scan(files, visit).await?;

    // No state file describes a partition without a backup, but its table may still refer to tiered records.
    needs.extend(excluded.into_iter().map(|group| (group, None)));
    reader.damaged.pop_first().map_or(Ok(needs), |why| Err(unknown(why)))
}
