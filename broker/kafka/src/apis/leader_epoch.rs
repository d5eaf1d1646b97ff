//! The leader epoch that a client sends with its requests (KIP-320).

use broker_core::record::LeaderEpoch;
use broker_core::service::PartitionError;

/// Compares the client's epoch with the partition's. The client sends -1 if it knows none.
///
/// # Errors
/// [`PartitionError::FencedLeaderEpoch`] and [`PartitionError::UnknownLeaderEpoch`]
pub(super) fn check_leader_epoch(current: LeaderEpoch, found: i32) -> Result<(), PartitionError> {
    match LeaderEpoch::from_wire(found) {
        Some(epoch) if epoch < current => Err(PartitionError::FencedLeaderEpoch { current, found }),
        Some(epoch) if epoch > current => Err(PartitionError::UnknownLeaderEpoch { current, found }),
        _ => Ok(()),
    }
}
