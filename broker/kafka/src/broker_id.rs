//! The one place where a node id becomes the number by which Kafka clients know a broker.

use broker_core::service::AssignmentError;
use kafka_protocol::messages::BrokerId;
use raft_core::NodeId;

/// Kafka's number for "no broker".
pub(crate) const NO_BROKER: BrokerId = BrokerId(-1);

/// Returns the number of a broker for Kafka clients. Every registered broker has one, because the managers refuse ids
/// above [`manager_metadata::MAX_BROKER_ID`]. Other nodes appear as [`NO_BROKER`].
pub(crate) fn broker_id(node: NodeId) -> BrokerId {
    i32::try_from(node.as_u64()).map_or(NO_BROKER, BrokerId)
}

/// The brokers that a request chooses for a partition.
pub(crate) fn assigned_brokers(ids: &[BrokerId]) -> Result<Vec<NodeId>, AssignmentError> {
    let node =
        |id: &BrokerId| u64::try_from(id.0).map(NodeId::new).map_err(|_| AssignmentError::NegativeId(id.0));
    ids.iter().map(node).collect()
}

#[cfg(test)]
mod tests {
    use manager_metadata::MAX_BROKER_ID;

    use super::*;

    #[test]
    fn every_id_that_the_managers_accept_has_a_number() {
        assert_eq!(broker_id(NodeId::new(1)), BrokerId(1));
        assert_eq!(broker_id(NodeId::new(MAX_BROKER_ID)), BrokerId(i32::MAX));
        assert_eq!(broker_id(NodeId::new(MAX_BROKER_ID + 1)), NO_BROKER);
    }
}
