//! The timelines of a cluster, and which timeline has replaced which.
//!
//! A new timeline records how far every other timeline had come. If another timeline has not moved since, its history had ended,
//! and the new timeline has replaced it. Otherwise two histories have lived side by side. No clock is involved.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use broker_core::partition::TimelineId;
use flotilla_ops::input::time;
use serde::{Deserialize, Serialize};

use super::files::StateFile;
use super::heads::Head;
use crate::folder::ClusterFolder;
use crate::store::StoreError;

const DESCRIPTION: &str = "timeline.json";
const DESCRIPTION_BYTES_MAX: u64 = 16 << 20;

/// The content of `timeline.json`.
#[derive(Debug, Serialize, Deserialize)]
struct Description {
    parent: String,
    /// The position of each other timeline when this timeline began.
    seen: BTreeMap<String, BTreeSet<String>>,
}

/// What a bucket contains of one timeline.
#[derive(Debug)]
pub struct Timeline {
    /// Its folder.
    pub folder: ClusterFolder,
    pub(crate) heads: Vec<Head>,
    /// The newest first.
    pub(crate) files: Vec<StateFile>,
    /// `None` for the first timeline, and if the file is missing or damaged.
    description: Option<Description>,
}

impl Timeline {
    /// Lists the heads before the state files, so the state file of each head must be among those.
    pub(crate) async fn read(folder: ClusterFolder) -> Result<Self, StoreError> {
        let heads = folder.heads().await?;
        let files = folder.state_files().await?;

        let description = folder.read_description().await?;
        Ok(Self { folder, heads, files, description })
    }

    /// Its id.
    pub fn id(&self) -> TimelineId {
        self.folder.timeline
    }

    /// The timeline from which this timeline has branched.
    pub fn parent(&self) -> Option<TimelineId> {
        self.description.as_ref()?.parent.parse().ok()
    }

    /// The time in the name of its newest state file, in milliseconds since 1970.
    pub fn last_written_ms(&self) -> Option<i64> {
        self.files.first().map(|file| file.stamp.time_ms)
    }

    /// The time of its oldest state file.
    pub fn first_written_ms(&self) -> Option<i64> {
        self.files.last().map(|file| file.stamp.time_ms)
    }

    /// Whether it has a catalog from this time or earlier. With `None`, any catalog counts.
    pub fn has_catalog(&self, at_ms: Option<i64>) -> bool {
        self.files.iter().any(|file| file.is_catalog() && at_ms.is_none_or(|at| file.stamp.time_ms <= at))
    }

    /// Names that change whenever a broker writes the timeline. Brokers of feature level 10 write no heads.
    pub(crate) fn position(&self) -> BTreeSet<String> {
        let without_tick = self.files.iter().find(|file| file.stamp.tick.is_none());
        self.heads.iter().map(Head::to_string).chain(without_tick.map(StateFile::to_string)).collect()
    }

    /// Whether nothing was written to `other` after this timeline began.
    fn replaces(&self, other: &Self) -> bool {
        let seen = self.description.as_ref().and_then(|it| it.seen.get(&other.id().to_string()));
        seen.is_some_and(|seen| other.position().is_subset(seen))
    }

    /// The timelines that had a backup at this time, or have one now, and that no other such timeline has replaced. A restore may
    /// choose by itself only if there is exactly one.
    pub fn candidates(all: &[Self], at_ms: Option<i64>) -> Vec<&Self> {
        let usable = || all.iter().filter(|timeline| timeline.has_catalog(at_ms));
        let latest: Vec<_> = usable().filter(|old| !usable().any(|new| new.replaces(old))).collect();
        if latest.is_empty() { usable().collect() } else { latest }
    }
}

/// One line for a list of timelines.
impl fmt::Display for Timeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let show =
            |file: Option<&StateFile>| time::show(file.map_or(0, |file| file.stamp.time_ms / 1_000 * 1_000));
        write!(f, "{}, written from {} to {}", self.id(), show(self.files.last()), show(self.files.first()))?;
        self.parent().map_or(Ok(()), |parent| write!(f, ", a branch of {parent}"))
    }
}

impl ClusterFolder {
    fn description_key(&self) -> String {
        format!("{}{DESCRIPTION}", self.root())
    }

    async fn read_description(&self) -> Result<Option<Description>, StoreError> {
        if self.timeline == TimelineId::FIRST {
            return Ok(None);
        }
        match self.store.get(&self.description_key(), 0..DESCRIPTION_BYTES_MAX).await {
            Err(StoreError::Absent) => Ok(None),
            json => Ok(serde_json::from_slice(&json?).ok()),
        }
    }

    pub(super) async fn read_parent(&self) -> Result<Option<TimelineId>, StoreError> {
        Ok(self.read_description().await?.and_then(|description| description.parent.parse().ok()))
    }

    /// The ids of all timelines of the cluster. The first timeline may be empty.
    pub(crate) async fn timeline_ids(&self) -> Result<Vec<TimelineId>, StoreError> {
        let listed = self.store.list(&self.timelines()).await?;
        let later = listed.iter().filter_map(|folder| folder.name.strip_suffix('/')?.parse().ok());
        let ids: BTreeSet<TimelineId> = later.chain([TimelineId::FIRST]).collect();
        Ok(ids.into_iter().collect())
    }

    /// Reads all timelines of the cluster.
    ///
    /// # Errors
    /// That of the store.
    pub async fn read_timelines(&self) -> Result<Vec<Timeline>, StoreError> {
        let mut all = Vec::new();
        for id in self.timeline_ids().await? {
            all.push(Timeline::read(self.of(id)).await?);
        }
        Ok(all)
    }

    /// Writes the description of this timeline, unless another broker has written it.
    pub(crate) async fn describe(&self, parent: TimelineId) -> Result<(), StoreError> {
        if self.timeline == TimelineId::FIRST || self.has(&self.description_key()).await? {
            return Ok(());
        }

        let others = self.read_timelines().await?.into_iter().filter(|other| other.id() != self.timeline);
        let seen = others.map(|other| (other.id().to_string(), other.position())).collect();
        let json = serde_json::to_vec(&Description { parent: parent.to_string(), seen }).unwrap_or_default();
        self.store.put(&self.description_key(), vec![json.into()]).await
    }
}
