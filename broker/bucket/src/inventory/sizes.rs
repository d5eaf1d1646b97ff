//! Adds up the sizes of files.

use std::collections::{BTreeMap, BTreeSet};

use broker_core::partition::TimelineId;
use raft_core::GroupId;

use super::clusters::clusters;
use crate::folder::ClusterFolder;
use crate::store::StoreError;

/// Without a change of the other timelines, their size is measured again only at every so many checks.
const CHECKS_PER_MEASUREMENT: u32 = 24;

/// The size of one timeline, in bytes.
#[derive(Debug, Default)]
pub struct Sizes {
    /// All its files.
    pub total: u64,
    /// The files of each partition.
    pub partitions: BTreeMap<GroupId, u64>,
}

impl Sizes {
    /// Lists all files of a timeline.
    ///
    /// # Errors
    /// That of the store.
    pub async fn of(folder: &ClusterFolder) -> Result<Self, StoreError> {
        let mut sizes =
            Self { total: bytes_in(folder, &folder.states()).await?, partitions: BTreeMap::new() };
        for group in folder.groups().await? {
            let bytes = bytes_in(folder, &folder.partition(group)).await?;
            sizes.total = sizes.total.saturating_add(bytes);
            sizes.partitions.insert(group, bytes);
        }
        Ok(sizes)
    }
}

async fn bytes_in(folder: &ClusterFolder, path: &str) -> Result<u64, StoreError> {
    Ok(folder.files(path).await?.iter().fold(0, |sum, file| sum.saturating_add(file.bytes)))
}

/// The size of everything in a bucket beside one timeline. No broker ever deletes those files.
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
            let mut bytes = 0_u64;
            for folder in others {
                bytes = bytes.saturating_add(Sizes::of(&folder).await?.total);
            }
            *self = Self { seen, checks_left: CHECKS_PER_MEASUREMENT, bytes };
        }
        self.checks_left -= 1;
        Ok(self.bytes)
    }
}
