//! Decides whether a copy fits on a broker's disk, beside all copies that have begun or are planned. No I/O, no clock.

use std::collections::BTreeMap;

use raft_core::GroupId;

use crate::disks::{COPY_LIMIT, DiskUse, Disks};
use crate::state::{BrokerId, Metadata};

/// The space that a new replica needs.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Need {
    pub(super) bytes: u64,
    /// The percentage that the disk may reach with the replica.
    pub(super) limit: u64,
}

/// The free space of the brokers during one plan. A replica that moves away frees nothing until its broker has deleted it.
#[derive(Clone, Debug, Default)]
pub(super) struct FreeSpace {
    disks: BTreeMap<BrokerId, DiskUse>,
    incoming: BTreeMap<BrokerId, i128>,
}

impl FreeSpace {
    pub(super) fn new(disks: &Disks, metadata: &Metadata, moving: &BTreeMap<GroupId, BrokerId>) -> Self {
        Self {
            disks: disks.reports().iter().map(|(broker, report)| (*broker, report.usage)).collect(),
            incoming: disks.incoming(metadata, moving),
        }
    }

    fn spare(&self, broker: BrokerId, limit: u64) -> Option<i128> {
        Some(self.disks.get(&broker)?.spare(limit) - self.incoming.get(&broker).unwrap_or(&0))
    }

    pub(super) fn fits(&self, broker: BrokerId, need: Need) -> bool {
        self.spare(broker, need.limit).is_none_or(|spare| spare >= i128::from(need.bytes))
    }

    pub(super) fn reserve(&mut self, broker: BrokerId, bytes: u64) {
        *self.incoming.entry(broker).or_default() += i128::from(bytes);
    }

    /// Reserves the bytes on the emptiest of these brokers, as if its disk grew as far as necessary. Returns that growth.
    pub(super) fn overbook(&mut self, brokers: impl Iterator<Item = BrokerId>, bytes: u64) -> u64 {
        let emptiest = brokers.filter_map(|broker| Some((self.spare(broker, COPY_LIMIT)?, broker))).max();
        let Some((spare, broker)) = emptiest else { return 0 };

        let taken = spare.min(bytes.into());
        *self.incoming.entry(broker).or_default() += taken;
        u64::try_from(i128::from(bytes) - taken).unwrap_or(u64::MAX)
    }
}
