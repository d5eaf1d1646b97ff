//! The keys of one cluster's objects. `docs/internals/formats/bucket.md` lists them.

use std::sync::Arc;

use broker_core::partition::{ObjectName, TimelineId, Uploaded};
use raft_core::GroupId;

use crate::store::{Listed, Store, StoreError};

/// The part of a store that one timeline of one cluster writes.
#[derive(Clone, Debug)]
pub struct ClusterFolder {
    /// The store.
    pub store: Arc<dyn Store>,
    /// The id of the cluster.
    pub cluster: String,
    /// The timeline.
    pub timeline: TimelineId,
}

impl ClusterFolder {
    /// The folder of a cluster's first timeline.
    pub fn new(store: Arc<dyn Store>, cluster: String) -> Self {
        Self { store, cluster, timeline: TimelineId::FIRST }
    }

    /// The folder of another timeline of the same cluster.
    #[must_use]
    pub fn of(&self, timeline: TimelineId) -> Self {
        Self { timeline, ..self.clone() }
    }

    pub(crate) fn root(&self) -> String {
        match self.timeline {
            TimelineId::FIRST => format!("{}/", self.cluster),
            timeline => format!("{}{timeline}/", self.timelines()),
        }
    }

    pub(crate) fn timelines(&self) -> String {
        format!("{}/timelines/", self.cluster)
    }

    pub(crate) fn heads_folder(&self) -> String {
        format!("{}heads/", self.root())
    }

    pub(crate) fn states(&self) -> String {
        format!("{}state/", self.root())
    }

    pub(crate) fn partitions(&self) -> String {
        format!("{}partitions/", self.root())
    }

    pub(crate) fn partition(&self, group: GroupId) -> String {
        format!("{}{group}/", self.partitions())
    }

    /// The key of an object with records, in the timeline that has written the object.
    pub fn object(&self, group: GroupId, name: ObjectName) -> String {
        format!("{}{name}", self.of(name.timeline).partition(group))
    }

    /// The key of the marker with this number.
    pub fn marker(&self, id: i64) -> String {
        format!("{}/marker-{id}", self.cluster)
    }

    /// Writes a marker. A broker uses only a bucket that contains the marker of its cluster.
    pub(crate) async fn mark(&self, id: i64) -> Result<(), StoreError> {
        self.store.put(&self.marker(id), vec!["Flotilla writes only where this file is.\n".into()]).await
    }

    /// Whether a file that is not empty exists.
    pub(crate) async fn has(&self, key: &str) -> Result<bool, StoreError> {
        match self.store.get(key, 0..1).await {
            Err(StoreError::Absent) => Ok(false),
            found => found.map(|_| true),
        }
    }

    /// Whether the object of a row can be read, and has the right size. Unlike a list, a GET cannot overlook an object.
    pub(crate) async fn has_object(&self, group: GroupId, row: &Uploaded) -> Result<bool, StoreError> {
        let around_end = row.bytes.saturating_sub(1)..row.bytes.saturating_add(1);
        match self.store.get(&self.object(group, row.name), around_end).await {
            Err(StoreError::Absent) => Ok(false),
            found => found.map(|bytes| bytes.len() == 1),
        }
    }

    /// The objects of a partition in this timeline.
    ///
    /// # Errors
    /// That of the store.
    pub async fn objects(&self, group: GroupId) -> Result<Vec<ObjectName>, StoreError> {
        let listed = self.store.list(&self.partition(group)).await?;
        Ok(listed.iter().filter_map(|file| ObjectName::parse(&file.name, self.timeline)).collect())
    }

    /// The partitions that have a folder in this timeline.
    pub(crate) async fn groups(&self) -> Result<Vec<GroupId>, StoreError> {
        let listed = self.store.list(&self.partitions()).await?;
        Ok(listed.iter().filter_map(|folder| folder.name.strip_suffix('/')?.parse().ok()).collect())
    }

    /// The files directly in a folder.
    pub(crate) async fn files(&self, folder: &str) -> Result<Vec<Listed>, StoreError> {
        let mut listed = self.store.list(folder).await?;
        listed.retain(|file| !file.name.is_empty() && !file.name.ends_with('/'));
        Ok(listed)
    }
}
