//! The leader epoch that a client sends with its requests (KIP-320).

use broker_core::record::LeaderEpoch;
use broker_core::service::PartitionError;

/// The epoch that Go clients send if a program leaves the field unset. It is the current epoch of a new partition in
/// Kafka, so such programs work there. Raft terms begin at 1, so this epoch is never that of an earlier leader.
pub(super) const UNSET_EPOCH: i32 = 0;

/// Compares the client's epoch with the partition's. The client sends -1 or [`UNSET_EPOCH`] if it knows none.
///
/// # Errors
/// [`PartitionError::FencedLeaderEpoch`] and [`PartitionError::UnknownLeaderEpoch`]
pub(super) fn check_leader_epoch(current: LeaderEpoch, found: i32) -> Result<(), PartitionError> {
    match LeaderEpoch::from_wire(found) {
        _ if found == UNSET_EPOCH => Ok(()),
        Some(epoch) if epoch < current => Err(PartitionError::FencedLeaderEpoch { current, found }),
        Some(epoch) if epoch > current => Err(PartitionError::UnknownLeaderEpoch { current, found }),
        _ => Ok(()),
    }
}
