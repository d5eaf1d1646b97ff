//! Moves partitions to brokers of the operator's choice, and tells which ones are moving.

use std::sync::Arc;
use std::time::Duration;

use manager::ManagerClient;
use manager::PartitionId;
use manager::client::RequestError;
use manager::metadata::{Metadata, Partition, Replicas, ReplicasError, SetReplicasRefused, Topic};
use raft_core::NodeId;

use super::balance::is_draining;
use super::leaders;
use super::topic_errors::{placement_error, read_error, request_error};
use crate::service::{MovingPartition, TopicError};

/// How long replicas have to say how far they are.
const ANSWER_TIME: Duration = Duration::from_secs(1);
/// How often to look who leads, at most.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// See [`Placement::move_partition`](crate::service::Placement::move_partition).
pub(super) async fn move_partition(
    client: &ManagerClient,
    topic: &str,
    partition: i32,
    brokers: Vec<NodeId>,
    timeout: Duration,
) -> Result<(), TopicError> {
    let client = client.with_timeout(timeout);
    let replicas = Replicas::new(brokers).map_err(|error| match error {
        ReplicasError::Repeated(broker) => TopicError::RepeatedBroker { broker },
        error => placement_error(error.into()),
    })?;
    let metadata = client.read_current().await.map_err(|error| read_error(&error))?;
    let absent = || TopicError::Absent { name: topic.to_owned() };
    let number = PartitionId::from_kafka(partition).ok_or_else(absent)?;
    let known = metadata.topic(topic).and_then(|topic| topic.partition(number)).ok_or_else(absent)?;
    if known.replicas == replicas {
        return Ok(());
    }
    match client.set_replicas(known.group, known.epoch, replicas).await {
        Ok(_) => {
            tracing::info!(topic, partition, "move: an operator has chosen other brokers");
            Ok(())
        }
        Err(RequestError::Refused(SetReplicasRefused::Placement(why))) => Err(TopicError::Placement(why)),
        // Another move was faster, or the topic is deleted by now.
        Err(RequestError::Refused(_)) => Err(TopicError::Unknown { waited: timeout }),
        Err(other) => Err(request_error(other, timeout)),
    }
}

/// See [`Placement::moving`](crate::service::Placement::moving).
pub(super) async fn moving(client: &ManagerClient) -> Vec<MovingPartition> {
    let metadata = client.view().current();
    let moved = |topic: &Arc<Topic>| {
        let moved = topic.numbered().filter(|(_, partition)| partition.epoch > 0);
        moved.map(|(number, partition)| (topic.name.clone(), number, partition.clone())).collect::<Vec<_>>()
    };
    let moved: Vec<(_, PartitionId, Partition)> = metadata.topics().flat_map(moved).collect();
    let replicas = |partition: &Partition| {
        let group = partition.group;
        partition.replicas.as_slice().iter().map(move |broker| (group, *broker)).collect::<Vec<_>>()
    };
    let asked: Vec<_> = moved.iter().flat_map(|(.., partition)| replicas(partition)).collect();
    if asked.is_empty() {
        return Vec::new();
    }
    let said = client.handle().ask_replicas(asked, ANSWER_TIME).await;
    let has_vote = |replica| said.get(&replica).is_some_and(|progress| progress.votes);
    let moving = moved.into_iter().filter_map(|(topic, number, partition)| {
        let without = replicas(&partition).into_iter().filter(|replica| !has_vote(*replica));
        let adding: Vec<NodeId> = without.map(|(_, broker)| broker).collect();
        (!adding.is_empty()).then(|| MovingPartition {
            topic: Arc::from(topic.as_str()),
            partition: number.as_u32() as i32,
            replicas: partition.replicas.as_slice().to_vec(),
            adding,
        })
    });
    moving.collect()
}

/// See [`Placement::wait_for_preferred_leaders`](crate::service::Placement::wait_for_preferred_leaders).
pub(super) async fn wait_for_preferred_leaders(
    client: &ManagerClient,
    partitions: &[(Arc<str>, i32)],
    timeout: Duration,
) {
    let handle = client.handle();
    let mut changes = handle.changes();
    let is_over = || {
        let (metadata, live) = (client.view().current(), leaders::live(handle));
        partitions.iter().all(|(topic, partition)| {
            let number = PartitionId::from_kafka(*partition);
            let known = metadata.topic(topic).zip(number).and_then(|(topic, number)| topic.partition(number));
            known.is_none_or(|partition| {
                let preferred = partition.replicas.preferred_leader();
                let leader = leaders::leader(handle, partition, &live);
                leader.is_some_and(|(leader, _)| leader == preferred)
                    || !can_lead(&metadata, &live, preferred)
            })
        })
    };
    let waiting = async {
        while !is_over() && changes.changed().await.is_ok() {
            // Each commit is a change, too.
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    };
    let _ = tokio::time::timeout(timeout, waiting).await;
}

/// Whether leaders hand partitions over to this broker. `live` is sorted.
fn can_lead(metadata: &Metadata, live: &[NodeId], broker: NodeId) -> bool {
    live.binary_search(&broker).is_ok() && !is_draining(metadata, broker)
}

#[cfg(test)]
mod tests {
    use manager::metadata::{BrokerState, Command};

    use super::super::plan::tests::{apply, cluster};
    use super::*;

    /// `kafka-leader-election.sh` once waited for such a broker until it gave up, and did not say why.
    #[test]
    fn a_broker_that_is_away_or_draining_gets_no_partitions() {
        let mut metadata = cluster();
        let (one, two) = (NodeId::new(1), NodeId::new(2));
        assert!(can_lead(&metadata, &[one, two], two));
        assert!(!can_lead(&metadata, &[one], two));
        apply(&mut metadata, Command::SetBrokerState { broker: two, state: BrokerState::Draining });
        assert!(!can_lead(&metadata, &[one, two], two));
    }
}
