//! The keys of one cluster's objects. `docs/formats/bucket.md` lists them.

use std::sync::Arc;

use broker_core::partition::ObjectName;
use raft_core::GroupId;

use crate::store::{Store, StoreError};

/// The part of a store that one cluster writes.
#[derive(Clone, Debug)]
pub struct ClusterFolder {
    /// The store.
    pub store: Arc<dyn Store>,
    /// The id of the cluster.
    pub cluster: String,
}

impl ClusterFolder {
    pub(crate) fn states(&self) -> String {
        format!("{}/state/", self.cluster)
    }

    pub(crate) fn partitions(&self) -> String {
        format!("{}/partitions/", self.cluster)
    }

    pub(crate) fn partition(&self, group: GroupId) -> String {
        format!("{}{group}/", self.partitions())
    }

    /// The key of an object with records.
    pub fn object(&self, group: GroupId, name: ObjectName) -> String {
        format!("{}{name}", self.partition(group))
    }

    /// The key of the marker with this number.
    pub fn marker(&self, id: i64) -> String {
        format!("{}/marker-{id}", self.cluster)
    }

    /// Writes a marker. Brokers that find it can be sure to have the same bucket.
    ///
    /// # Errors
    /// That of the store.
    pub async fn mark(&self, id: i64) -> Result<(), StoreError> {
        self.store.put(&self.marker(id), vec!["Flotilla writes only where this file is.\n".into()]).await
    }

    /// Whether the marker is there.
    ///
    /// # Errors
    /// That of the store.
    pub async fn has_marker(&self, id: i64) -> Result<bool, StoreError> {
        match self.store.get(&self.marker(id), 0..1).await {
            Err(StoreError::Absent) => Ok(false),
            found => found.map(|_| true),
        }
    }

    /// The objects of a partition, each with its size.
    ///
    /// # Errors
    /// That of the store.
    pub async fn objects(&self, group: GroupId) -> Result<Vec<(ObjectName, u64)>, StoreError> {
        let listed = self.store.list(&self.partition(group)).await?;
        Ok(listed.iter().filter_map(|it| Some((ObjectName::parse(&it.name)?, it.bytes))).collect())
    }
}
