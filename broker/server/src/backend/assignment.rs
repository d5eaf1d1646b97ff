//! Checks whether the brokers that a user has chosen can hold new partitions. No I/O.

use broker_core::service::{AssignmentError, TopicError};
use manager_metadata::placement::PlacementError;
use manager_metadata::{BrokerState, Metadata, PlacementRefused, Replicas};
use raft_core::NodeId;

/// Checks that the brokers are in service and have room, and that each partition can elect a leader among the `live` nodes.
pub(super) fn check(metadata: &Metadata, live: &[NodeId], partitions: &[Replicas]) -> Result<(), TopicError> {
    for replicas in partitions {
        check_brokers(metadata, live, replicas)?;
    }
    for candidate in metadata.candidates(live) {
        let added = partitions.iter().filter(|replicas| replicas.contains(candidate.broker)).count() as u64;
        if added > 0 && candidate.load.replicas + added > candidate.replicas_max {
            return Err(TopicError::Unplaced(PlacementError::Crowded { broker: candidate.broker }));
        }
    }
    Ok(())
}

fn check_brokers(metadata: &Metadata, live: &[NodeId], replicas: &Replicas) -> Result<(), AssignmentError> {
    let brokers = replicas.as_slice();
    for &broker in brokers {
        match metadata.broker(broker).map(|known| known.state) {
            None => return Err(PlacementRefused::UnknownBroker { broker }.into()),
            Some(BrokerState::Draining) => return Err(PlacementRefused::Draining { broker }.into()),
            Some(BrokerState::InService) => {}
        }
    }
    let (live, majority) = (brokers.iter().filter(|id| live.contains(id)).count(), replicas.majority());
    if live < majority {
        return Err(AssignmentError::TooFewLive { replicas: brokers.len(), majority, live });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use manager_metadata::Command;

    use super::*;
    use crate::testing::{apply, cluster};

    #[test]
    fn chosen_brokers_must_be_in_service_have_room_and_be_mostly_live() {
        let (mut metadata, broker) = (cluster(), NodeId::new(4));
        apply(&mut metadata, Command::SetBrokerState { broker, state: BrokerState::Draining });
        let refusal = |ids: &[u64], partitions| {
            let replicas =
                Replicas::new(ids.iter().copied().map(NodeId::new).collect()).expect("different brokers");
            let checked = check(&metadata, &[1, 2, 4].map(NodeId::new), &vec![replicas; partitions]);
            checked.err().map(|error| error.to_string()).unwrap_or_default()
        };
        assert_eq!(refusal(&[3, 2, 1], 11_999), "");
        assert!(refusal(&[1], 12_000).contains("broker 1 would hold more than"));
        assert!(refusal(&[1, 9], 1).contains("broker 9 is not registered"));
        assert!(refusal(&[4], 1).contains("broker 4 is draining"));
        assert!(refusal(&[1, 3], 1).contains("needs 2 live brokers"));
    }
}
