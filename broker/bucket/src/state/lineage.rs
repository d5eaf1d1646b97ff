//! Which timeline descends from which, and who may delete the objects that a prune has spared.
//!
//! A timeline *owns* the objects of an ancestor once that ancestor is pruned, and so is every other timeline that
//! descends from it. No table and no restore of another history can refer to those objects then.
//!
//! A list may omit a timeline. So a prune records the timelines that remain, and a clone finds its original by GETs.

use std::collections::{BTreeMap, BTreeSet};

use broker_core::partition::TimelineId;
use raft_core::GroupId;

use crate::folder::ClusterFolder;
use crate::store::StoreError;

const PRUNED_BYTES_MAX: u64 = 1 << 20;
const PARENT: &str = "parent ";
const KEPT: &str = "kept ";

/// All timelines of a cluster, including the pruned ones.
#[derive(Debug)]
pub(crate) struct Lineage(BTreeMap<TimelineId, Member>);

#[derive(Debug)]
struct Member {
    parent: Option<TimelineId>,
    is_pruned: bool,
}

impl Lineage {
    pub(crate) async fn read(cluster: &ClusterFolder) -> Result<Self, StoreError> {
        let listed = cluster.timeline_ids().await?;
        let mut unread = listed.clone();
        unread.push(cluster.timeline);
        let mut members = BTreeMap::new();

        while let Some(id) = unread.pop() {
            if members.contains_key(&id) {
                continue;
            }
            // A prune writes its file before it deletes the description, so this order finds at least one of them.
            let folder = cluster.of(id);
            let described = folder.read_parent().await?;
            let pruned = match folder.store.get(&folder.pruned_key(), 0..PRUNED_BYTES_MAX).await {
                Err(StoreError::Absent) => None,
                text => Some(String::from_utf8_lossy(&text?).into_owned()),
            };

            let text = pruned.as_deref().unwrap_or_default();
            let parent = described.or(ids_after(PARENT, text).pop());
            unread.extend(ids_after(KEPT, text).into_iter().chain(parent));
            // A cluster can leave a timeline before it has written anything there.
            if parent.is_some() || pruned.is_some() || listed.contains(&id) {
                members.insert(id, Member { parent, is_pruned: pruned.is_some() });
            }
        }
        Ok(Self(members))
    }

    /// Whether `user` is `origin` or descends from it. Where a parent is not known, it may.
    fn may_use(&self, mut user: TimelineId, origin: TimelineId) -> bool {
        for _ in 0..=self.0.len() {
            if user == origin || user == TimelineId::FIRST {
                return user == origin;
            }
            let Some(parent) = self.0.get(&user).and_then(|member| member.parent) else { break };
            user = parent;
        }
        true
    }

    /// The other timelines to whose objects this timeline may refer.
    pub(crate) fn ancestors(&self, id: TimelineId) -> Vec<TimelineId> {
        self.0.keys().copied().filter(|other| *other != id && self.may_use(id, *other)).collect()
    }

    pub(crate) fn is_pruned(&self, id: TimelineId) -> bool {
        self.0.get(&id).is_some_and(|member| member.is_pruned)
    }

    /// The timelines that are not pruned, and may need the objects of `origin`. A single user is their owner.
    pub(crate) fn users(&self, origin: TimelineId) -> Vec<TimelineId> {
        self.0.keys().copied().filter(|id| !self.is_pruned(*id) && self.may_use(*id, origin)).collect()
    }
}

fn ids_after(prefix: &str, text: &str) -> Vec<TimelineId> {
    text.lines().filter_map(|line| line.strip_prefix(prefix)?.parse().ok()).collect()
}

/// What one timeline may do with the objects of its ancestors.
#[derive(Debug, Default)]
pub struct Inheritance {
    /// For each partition, the ancestors that still have objects of it, and whose objects the timeline owns.
    pub(crate) owned: BTreeMap<GroupId, Vec<TimelineId>>,
    /// The partitions with objects in an ancestor that the timeline does not own yet.
    pub(crate) shared: BTreeSet<GroupId>,
    /// The timelines that must be pruned before retention and erasure apply to all inherited objects.
    pub shared_with: BTreeSet<TimelineId>,
}

impl Inheritance {
    pub(crate) async fn read(own: &ClusterFolder) -> Result<Self, StoreError> {
        let mut inheritance = Self::default();
        if own.timeline == TimelineId::FIRST {
            return Ok(inheritance);
        }

        let lineage = Lineage::read(own).await?;
        for ancestor in lineage.ancestors(own.timeline) {
            let groups = own.of(ancestor).groups().await?;
            let users = lineage.users(ancestor);
            if users == [own.timeline] {
                for group in groups {
                    inheritance.owned.entry(group).or_default().push(ancestor);
                }
            } else if !groups.is_empty() {
                inheritance.shared.extend(groups);
                inheritance.shared_with.extend(users);
            }
        }
        inheritance.shared_with.remove(&own.timeline);
        Ok(inheritance)
    }

    pub(crate) fn owned(&self, group: GroupId) -> &[TimelineId] {
        self.owned.get(&group).map_or(&[], Vec::as_slice)
    }
}

impl ClusterFolder {
    /// The key of the file that remains of this timeline after a prune. It is beside the marker, so that the folder of
    /// the timeline can disappear.
    fn pruned_key(&self) -> String {
        format!("{}/pruned-{}", self.cluster, self.timeline)
    }

    /// Writes that file once, because a repeated prune no longer knows the parent.
    pub(crate) async fn mark_pruned(&self, kept: &[TimelineId]) -> Result<(), StoreError> {
        if self.is_pruned().await? {
            return Ok(());
        }

        let mut text =
            "This timeline was pruned. A cluster that returns to it begins a new timeline.\n".to_owned();
        text.extend(self.read_parent().await?.map(|parent| format!("{PARENT}{parent}\n")));
        text.extend(kept.iter().map(|id| format!("{KEPT}{id}\n")));
        self.store.put(&self.pruned_key(), vec![text.into()]).await
    }

    pub(crate) async fn is_pruned(&self) -> Result<bool, StoreError> {
        self.has(&self.pruned_key()).await
    }
}
