//! When each share group was last used. The store has this only while share groups expire: see [`crate::share::Expiry`].

use std::collections::BTreeMap;

use broker_core::service::group::GroupName;

use super::{Applied, GroupStore};
use crate::coordinator::LogTime;

impl GroupStore {
    /// The last use of each share group that this store coordinates.
    pub fn share_uses(&self) -> &BTreeMap<GroupName, LogTime> {
        &self.share_uses
    }

    /// Needs no room, because the metadata bounds the groups. A group that is in use must not look idle in a full store.
    pub(super) fn note_share_uses(&mut self, uses: Vec<(GroupName, Option<LogTime>)>) -> Applied {
        for (group, used_at) in uses {
            match used_at {
                Some(used_at) => {
                    let last = self.share_uses.entry(group).or_default();
                    *last = used_at.min(self.now).max(*last);
                }
                None => drop(self.share_uses.remove(&group)),
            }
        }
        Applied::Done
    }
}
