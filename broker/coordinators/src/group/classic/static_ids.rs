//! The ids of static members, which have an order.
//!
//! If a client restarts during a rebalance, its new id is not stored until the rebalance ends. After a failover, the
//! next coordinator therefore knows only the old id. The order lets that coordinator tell the restarted client from a
//! replaced client, which must be fenced.

use broker_core::record::LeaderEpoch;
use broker_core::service::group::{InstanceId, MemberId};
use uuid::Uuid;

/// Makes the ids of one coordinator. Each is newer than all before it, also than those of earlier coordinators.
#[derive(Debug)]
pub(super) struct StaticIds {
    epoch: LeaderEpoch,
    last: u64,
}

impl StaticIds {
    pub(super) fn new(epoch: LeaderEpoch) -> Self {
        Self { epoch, last: 0 }
    }

    /// A new id. People see it in the output of tools, so it begins with the name that they know.
    pub(super) fn next(&mut self, instance: &InstanceId, random: Uuid) -> MemberId {
        self.last += 1;
        MemberId::new(format!("{instance}-{}.{}-{random}", self.epoch, self.last))
    }
}

/// Whether a client got its id later than the one that is this static member now.
pub(super) fn is_newer(id: &MemberId, current: &MemberId, instance: &InstanceId) -> bool {
    order(id, instance) > order(current, instance)
}

/// `None` if no coordinator made the id, or one of an earlier version.
fn order(id: &MemberId, instance: &InstanceId) -> Option<(i32, u64)> {
    let rest = id.as_str().strip_prefix(instance.as_str())?.strip_prefix('-')?;
    let (epoch, number) = rest.split_once('-')?.0.split_once('.')?;
    Some((epoch.parse().ok()?, number.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_ids_are_newer_and_unknown_ones_are_not() {
        let name = InstanceId::new("a-1.2");
        let ids = |epoch| StaticIds::new(LeaderEpoch::from_wire(epoch).expect("not negative"));
        let (mut second, mut tenth) = (ids(2), ids(10));
        let next = |ids: &mut StaticIds| ids.next(&name, Uuid::nil());
        let order = [next(&mut second), next(&mut second), next(&mut tenth)];
        for (at, id) in order.iter().enumerate() {
            for (other_at, other) in order.iter().enumerate() {
                assert_eq!(is_newer(id, other, &name), at > other_at, "{id} and {other}");
            }
        }
        for unknown in ["", "a-1.2", "a-1.2-", "a-1.2-x.y-z", "a-1.2-f81d4fae-7dec", "b-99.1-x"] {
            assert!(!is_newer(&MemberId::new(unknown), &order[0], &name), "{unknown}");
        }
    }
}
