//! Chooses the object for each offset of a partition. A restore has no table, only the names of the objects.
//!
//! For the latest state, each offset comes from the newest object that contains it. The table's own object is at most as new, and
//! every object contains only committed records. For a past state, the same rule applies among the objects of that time. Later
//! offsets then come from the oldest object, which the cleaner has not changed.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use broker_core::partition::{ObjectId, ObjectName, TimelineId};
use broker_core::record::Offset;
use raft_core::GroupId;

use super::extent::Extent;
use crate::folder::ClusterFolder;
use crate::object::ReadError;

/// The objects of one history of a partition. It is asked for rising offsets.
#[derive(Debug, Default)]
pub(super) struct Listing {
    /// The objects that existed at the chosen time, or all objects.
    current: Objects,
    later: Objects,
    /// The object with the greatest id.
    pub(super) newest: Option<ObjectName>,
    /// The offset after all objects.
    pub(super) end: Offset,
}

#[derive(Debug, Default)]
struct Objects {
    /// The objects that begin after the last offset, the next one last.
    ahead: Vec<ObjectName>,
    /// The others that reach beyond that offset.
    begun: Vec<ObjectName>,
}

impl Objects {
    fn new(mut ahead: Vec<ObjectName>) -> Self {
        ahead.sort_unstable_by_key(|name| Reverse(name.from));
        Self { ahead, begun: Vec::new() }
    }

    fn go_to(&mut self, offset: Offset) {
        self.begun.extend(std::iter::from_fn(|| self.ahead.pop_if(|next| next.from <= offset)));
        self.begun.retain(|name| name.to > offset);
    }

    /// The newest object with the offset, among those that no newer object interrupts.
    fn newest(&self) -> Option<ObjectName> {
        let is_whole = |name: &&ObjectName| {
            self.ahead.iter().rev().take_while(|later| later.from < name.to).all(|later| later.id < name.id)
        };
        self.begun.iter().filter(is_whole).max().copied()
    }
}

impl Listing {
    pub(super) async fn read(
        folder: &ClusterFolder,
        group: GroupId,
        extent: &Extent,
    ) -> Result<Self, ReadError> {
        let objects = async |folder: &ClusterFolder| {
            folder.objects(group).await.map_err(|why| ReadError::Store { key: folder.partition(group), why })
        };

        // Objects beyond the end in the state file are needed after a rewrite. Below feature level 11, those of earlier epochs may
        // be from before `log recover`.
        let entry = &extent.entry;
        let mut names = objects(folder).await?;
        names.retain(|name| name.to <= entry.end || name.id.epoch >= entry.epoch);
        for (ancestor, last) in inherited(extent) {
            names.extend(objects(&folder.of(ancestor)).await?.into_iter().filter(|name| name.id <= last));
        }

        let newest = names.iter().max().copied();
        let end = names.iter().map(|name| name.to).max().unwrap_or_default();
        let existed =
            |name: &ObjectName| extent.past.as_ref().is_none_or(|past| Some(name.id) <= past.last_object);
        let (current, later) = names.into_iter().partition(existed);
        Ok(Self { current: Objects::new(current), later: Objects::new(later), newest, end })
    }

    /// The object from which to read this offset, and whether it was uploaded after the chosen time.
    pub(super) fn choose(&mut self, offset: Offset) -> Option<(ObjectName, bool)> {
        self.current.go_to(offset);
        self.later.go_to(offset);

        let oldest_later = || self.later.begun.iter().min().map(|name| (*name, true));
        self.current.newest().map(|name| (name, false)).or_else(oldest_later)
    }

    /// An object with the last offset that was asked for, even if a newer object has replaced its undeleted part.
    pub(super) fn replaced(&self) -> Option<ObjectName> {
        self.current.begun.iter().max().copied()
    }

    /// The offset after the last of these offsets that no object contains. Call this before `choose`.
    pub(super) fn missing_end(&self, offsets: Range<Offset>) -> Option<Offset> {
        let mut end = offsets.end;
        for name in &self.current.ahead {
            if name.to >= end {
                end = end.min(name.from);
            }
        }
        (end > offsets.start).then_some(end)
    }

    /// Where the next object begins, after the last offset that was asked for.
    pub(super) fn next_start(&self) -> Option<Offset> {
        [&self.current, &self.later].into_iter().filter_map(|it| Some(it.ahead.last()?.from)).min()
    }
}

/// The last object in each ancestor that belongs to this history.
fn inherited(extent: &Extent) -> BTreeMap<TimelineId, ObjectId> {
    let mut all = extent.entry.inherited.clone();
    for (timeline, id) in extent.past.iter().chain(&extent.resumed).flat_map(|past| &past.inherited) {
        let last = all.entry(*timeline).or_insert(*id);
        *last = (*id).max(*last);
    }
    all
}
