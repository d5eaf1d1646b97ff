//! Compares the objects of a partition with its table.
//!
//! An object is garbage if no row names it, and its id is at most the last one that the table has taken. It can never enter the
//! table then. Age is no proof, because a command can be in flight for any time.

use std::collections::{BTreeMap, BTreeSet};

use broker_core::partition::{ObjectId, ObjectName, Tiers, Uploaded};
use broker_core::record::Offset;
use raft_net::Recovery;

/// The table, from before the objects are listed.
#[derive(Debug)]
pub struct Sweep {
    rows: Vec<Uploaded>,
    last: Option<ObjectId>,
    start: Offset,
    local_start: Offset,
}

/// What a sweep has found.
#[derive(Debug, Default)]
pub struct Swept {
    pub(super) garbage: BTreeSet<ObjectName>,
    /// Where the first row begins whose object is missing or has another size, and whose records the log has.
    pub(super) redo_from: Option<Offset>,
    /// The first such object with records that the log lacks.
    pub(super) lost: Option<ObjectName>,
}

impl Sweep {
    pub(super) fn new(tiers: Tiers<'_>) -> Self {
        let (start, local_start) = (tiers.start(), tiers.local_start());
        Self { rows: tiers.objects().copied().collect(), last: tiers.last_id(), start, local_start }
    }

    /// Takes the names and sizes of the objects in the bucket.
    pub fn classify(self, listed: Vec<(ObjectName, u64)>) -> Swept {
        let (mut unnamed, mut swept) = (BTreeMap::from_iter(listed), Swept::default());
        for row in &self.rows {
            match (unnamed.remove(&row.name) == Some(row.bytes), row.from < self.local_start) {
                (true, _) => {}
                (false, true) => swept.lost = swept.lost.or(Some(row.name)),
                (false, false) => swept.redo_from = swept.redo_from.or(Some(row.from)),
            }
        }
        swept.garbage = unnamed.into_keys().filter(|name| self.is_garbage(name)).collect();
        swept
    }

    /// `log recover` may have continued an old table. The objects of the lost replicas stay until their offsets are deleted.
    fn is_garbage(&self, name: &ObjectName) -> bool {
        self.last.is_some_and(|last| {
            let elections = last.epoch.as_i32().abs_diff(name.id.epoch.as_i32());
            name.id <= last && (u64::from(elections) < Recovery::TERMS / 2 || name.to <= self.start)
        })
    }
}
