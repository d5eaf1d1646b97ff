//! Moves one member towards its target.
//!
//! ```text
//!                   the target lacks                  it reports that                  no other member
//!                   partitions of it                  it has given them up             holds them
//!   at its target -------------------> revoking ----------------------------> waiting -------------> at its target
//!                                      keeps its epoch                        has the group's epoch
//! ```

use broker_core::service::group::{MemberId, PartitionSet};

use super::group::Group;
use crate::group::store::StoredConsumer;

impl Group {
    /// Moves `next`, the member's new state, towards the target. `owned` lists the partitions that the member uses, if
    /// the member has reported them.
    pub(super) fn reconcile(&self, id: &MemberId, next: &mut StoredConsumer, owned: Option<&PartitionSet>) {
        let may_use_revoked = |next: &StoredConsumer| {
            next.revoking.keys().any(|partition| owned.is_none_or(|owned| owned.contains(partition)))
        };
        // Wait even if the target contains these partitions again: the member may be about to report them as revoked.
        if may_use_revoked(next) {
            return;
        }

        let known = self.members.get(id).filter(|known| known.stored.subscription == next.subscription);
        let target = known.and_then(|known| known.target.as_deref());
        let mut released = core::mem::take(&mut next.revoking);
        if let Some(target) = target {
            let assigned = core::mem::take(&mut next.assigned).into_iter();
            (next.assigned, next.revoking) = assigned.partition(|(partition, _)| target.contains(partition));
            if may_use_revoked(next) {
                return;
            }

            released.append(&mut next.revoking);
            for partition in target {
                if !self.members.is_held(partition) || released.contains_key(partition) {
                    next.assigned.insert(*partition, self.epoch);
                }
            }
        }

        next.epoch = self.epoch;
    }
}
