//! Finds the recovery point in the state files, and the positions of groups that go with it.
//!
//! The objects have every record that was acknowledged before that point. The positions come from files that are older than it. So
//! a program that reads one topic and writes another may repeat work after a restore, but skips none.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_core::record::Offset;
use futures_util::stream::{self, Stream, StreamExt, TryStreamExt};
use raft_core::GroupId;
use serde::de::DeserializeOwned;

use crate::folder::ClusterFolder;
use crate::object::ReadError;
use crate::state::{BrokerState, Catalog, CoordinatorEntry, PartitionEntry, StateFile, Writer};
use crate::store::{Store, StoreError};

/// How many state files are read at the same time.
const AT_ONCE: usize = 4;

/// What to restore.
#[derive(Clone, Debug, Default)]
pub struct Choice {
    /// Only the last topic with this name, even if it is deleted.
    pub topic: Option<String>,
    /// The topics, configs and positions of this time, in milliseconds since 1970.
    pub at_ms: Option<i64>,
}

/// What a bucket has of one cluster.
#[derive(Debug)]
pub struct Backup {
    /// Where it is.
    pub folder: ClusterFolder,
    /// The metadata, with only the chosen topics.
    pub catalog: Catalog,
    /// The recovery point, in milliseconds since 1970. It does not hold for the `incomplete` partitions.
    pub point_ms: i64,
    /// The partitions for which no leader has vouched yet.
    pub incomplete: BTreeSet<GroupId>,
    /// Where groups go on.
    pub positions: Positions,
    known: BTreeMap<GroupId, Known>,
}

/// Where groups were at some time.
#[derive(Debug, Default)]
pub struct Positions {
    /// The offsets of consumer groups.
    pub committed: CoordinatorEntry,
    /// The start offsets of share groups in each partition.
    pub share_starts: BTreeMap<GroupId, BTreeMap<String, Offset>>,
    /// Whether some are missing, because the backup began later.
    pub has_gaps: bool,
}

/// What the files so far say about a partition.
#[derive(Debug, Default)]
struct Known {
    /// The last entry of the highest epoch.
    newest: Option<PartitionEntry>,
    /// The same among those that vouch for a time.
    vouched: Option<PartitionEntry>,
    /// A time at which it did not exist yet.
    absent_ms: Option<i64>,
}

impl Known {
    /// Takes entries from the newest file to the oldest.
    fn note(&mut self, entry: &PartitionEntry) {
        let is_beaten =
            |known: &Option<PartitionEntry>| known.as_ref().is_none_or(|it| it.epoch < entry.epoch);
        if is_beaten(&self.newest) {
            self.newest = Some(entry.clone());
        }
        if entry.complete_ms.is_some() && is_beaten(&self.vouched) {
            self.vouched = Some(entry.clone());
        }
    }

    fn complete_ms(&self) -> Option<i64> {
        self.vouched.as_ref().and_then(|entry| entry.complete_ms).or(self.absent_ms)
    }
}

/// The ids of the clusters that have a backup in a store, each with the time of its last state file.
///
/// # Errors
/// That of the store.
pub async fn clusters(store: &Arc<dyn Store>) -> Result<BTreeMap<String, i64>, StoreError> {
    let mut found = BTreeMap::new();
    for listed in store.list("").await? {
        let Some(cluster) = listed.name.strip_suffix('/').filter(|it| uuid::Uuid::try_parse(it).is_ok())
        else {
            continue;
        };
        let folder = ClusterFolder { store: store.clone(), cluster: cluster.to_owned() };
        found.extend(folder.state_files().await?.first().map(|last| (folder.cluster, last.time_ms)));
    }
    Ok(found)
}

/// The content of a state file.
enum Content {
    Catalog(Catalog),
    Broker(BrokerState),
}

impl Backup {
    /// Reads the state files, from the newest back as far as it must. `None` if no catalog fits the choice.
    ///
    /// # Errors
    /// If one of them is damaged, or the store fails.
    pub async fn open(folder: ClusterFolder, choice: &Choice) -> Result<Option<Self>, ReadError> {
        let files = listed(&folder).await?;
        let Some((point_ms, catalog)) = chosen(&folder, &files, choice).await? else { return Ok(None) };
        let known = partitions_of(&catalog).map(|group| (group, Known::default())).collect();
        let (incomplete, positions) = Default::default();
        let mut backup = Self { folder, catalog, point_ms, incomplete, positions, known };
        backup.find_point(&files).await?;
        backup.positions = backup.positions_in(&files, backup.point_ms).await?;
        Ok(Some(backup))
    }

    /// Lowers the point from the time of the catalog to that of the partition that is furthest behind.
    async fn find_point(&mut self, files: &[StateFile]) -> Result<(), ReadError> {
        let (catalog_ms, mut contents) = (self.point_ms, contents(&self.folder, files.iter()));
        while let Some((time_ms, content)) = contents.try_next().await? {
            match content {
                Content::Broker(state) => {
                    for (group, entry) in &state.partitions {
                        self.known.entry(*group).and_modify(|known| known.note(entry));
                    }
                }
                Content::Catalog(older) if time_ms < catalog_ms => {
                    let named: BTreeSet<GroupId> = partitions_of(&older).collect();
                    for (_, known) in self.known.iter_mut().filter(|(group, _)| !named.contains(group)) {
                        known.absent_ms.get_or_insert(time_ms);
                    }
                }
                Content::Catalog(_) => {}
            }
            if self
                .known
                .values()
                .all(|known| known.complete_ms().is_some_and(|complete| complete >= time_ms))
            {
                break;
            }
        }
        self.point_ms = self.known.values().filter_map(Known::complete_ms).fold(catalog_ms, i64::min);
        self.incomplete =
            self.known.iter().filter(|(_, it)| it.complete_ms().is_none()).map(|(group, _)| *group).collect();
        Ok(())
    }

    /// The last positions from before a time.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub async fn positions_at(&self, time_ms: i64) -> Result<Positions, ReadError> {
        self.positions_in(&listed(&self.folder).await?, time_ms).await
    }

    async fn positions_in(&self, files: &[StateFile], time_ms: i64) -> Result<Positions, ReadError> {
        let mut wanted: BTreeSet<GroupId> =
            self.known.keys().chain(&self.catalog.coordinators).copied().collect();
        let older = files.iter().filter(|file| file.time_ms <= time_ms);
        let (mut positions, mut contents) = (Positions::default(), contents(&self.folder, older));
        while !wanted.is_empty()
            && let Some((_, content)) = contents.try_next().await?
        {
            match content {
                Content::Broker(BrokerState { partitions, coordinators }) => {
                    let partitions = partitions.into_iter().filter(|(group, _)| wanted.remove(group));
                    positions
                        .share_starts
                        .extend(partitions.map(|(group, entry)| (group, entry.share_starts)));
                    let coordinators = coordinators.into_iter().filter(|(group, _)| wanted.remove(group));
                    positions.committed.extend(coordinators.flat_map(|(_, groups)| groups));
                }
                Content::Catalog(older) => {
                    let named: BTreeSet<GroupId> =
                        partitions_of(&older).chain(older.coordinators.clone()).collect();
                    wanted.retain(|group| named.contains(group));
                }
            }
        }
        Ok(Positions { has_gaps: !wanted.is_empty(), ..positions })
    }

    /// What the objects of a partition must have.
    pub fn entry(&self, group: GroupId) -> PartitionEntry {
        let Some(Known { newest: Some(newest), vouched, .. }) = self.known.get(&group) else {
            return PartitionEntry::default();
        };
        PartitionEntry {
            end: vouched.as_ref().map_or(newest.end, |it| it.end.max(newest.end)),
            ..newest.clone()
        }
    }
}

fn partitions_of(catalog: &Catalog) -> impl Iterator<Item = GroupId> {
    catalog.topics.iter().flat_map(|topic| topic.partitions.iter().copied())
}

async fn listed(folder: &ClusterFolder) -> Result<Vec<StateFile>, ReadError> {
    folder.state_files().await.map_err(|why| ReadError::Store { key: folder.states(), why })
}

/// The newest catalog that fits a choice, and its time.
async fn chosen(
    folder: &ClusterFolder,
    files: &[StateFile],
    choice: &Choice,
) -> Result<Option<(i64, Catalog)>, ReadError> {
    let fits = |file: &&StateFile| {
        file.writer == Writer::Catalog && choice.at_ms.is_none_or(|at| file.time_ms <= at)
    };
    let mut catalogs = contents(folder, files.iter().filter(fits));
    while let Some((time_ms, Content::Catalog(mut catalog))) = catalogs.try_next().await? {
        catalog.topics.retain(|topic| choice.topic.as_ref().is_none_or(|name| *name == topic.name));
        if choice.topic.is_none() || !catalog.topics.is_empty() {
            return Ok(Some((time_ms, catalog)));
        }
    }
    Ok(None)
}

/// Reads files in their order, each with its time.
fn contents<'a>(
    folder: &'a ClusterFolder,
    files: impl Iterator<Item = &'a StateFile>,
) -> impl Stream<Item = Result<(i64, Content), ReadError>> + Unpin {
    async fn read<T: DeserializeOwned>(
        folder: &ClusterFolder,
        file: &StateFile,
        kind: fn(T) -> Content,
    ) -> Result<Option<(i64, Content)>, ReadError> {
        Ok(folder.read_state(file).await?.map(|content| (file.time_ms, kind(content))))
    }
    let reads = stream::iter(files).map(async |file| match file.writer {
        Writer::Catalog => read(folder, file, Content::Catalog).await,
        Writer::Broker(_) => read(folder, file, Content::Broker).await,
    });
    reads.buffered(AT_ONCE).try_filter_map(|content| std::future::ready(Ok(content)))
}
