//! Pinned partitions and reassignments.

use raft_core::GroupId;

use super::*;

const GROUP: GroupId = GroupId::new(1, 1);

/// Brokers 1 to 4 at level 5, and a topic with one partition on the first three.
fn cluster() -> Metadata {
    let (manager, knows) = (NodeId::new(101), FeatureLevel::KAFKA_PARITY);
    let mut commands: Vec<_> =
        (1..=4).map(|id| Command::RegisterBroker(BrokerRegistration { knows, ..registration(id) })).collect();
    commands.extend([
        Command::RegisterManager { manager, knows },
        Command::RaiseLevel { to: knows, managers: vec![manager] },
        create("lines", 7, &[&[1, 2, 3]]),
    ]);
    apply_all(&commands)
}

fn reassign(ids: &[u64]) -> Command {
    Command::Assign(AssignmentChange::Reassign { group: GROUP, replicas: replicas(ids) })
}

fn cancel() -> Command {
    Command::Assign(AssignmentChange::Cancel { group: GROUP })
}

fn complete(epoch: u64) -> Command {
    Command::Assign(AssignmentChange::Complete { group: GROUP, epoch })
}

fn create_assigned() -> Command {
    let (kind, partitions) = (TopicKind::Records(TopicSettings::default()), vec![replicas(&[4, 1])]);
    Command::Assign(AssignmentChange::CreateTopic { name: name("chosen"), id: topic_id(8), kind, partitions })
}

fn add_assigned() -> Command {
    let (first, partitions) = (PartitionId::new(1), vec![replicas(&[4, 3, 2])]);
    Command::Assign(AssignmentChange::AddPartitions { topic: topic_id(7), first, partitions })
}

/// All replicas, those that are added, and those that are removed.
fn listed(metadata: &Metadata) -> Option<[Vec<u64>; 3]> {
    let Reassignment { replicas, adding, removing } = metadata.reassignment(GROUP)?;
    Some([replicas, adding, removing].map(|ids| ids.into_iter().map(NodeId::as_u64).collect()))
}

fn refused(why: SetReplicasRefused) -> Response {
    Response::SetReplicas(Err(why))
}

#[test]
fn assigned_partitions_are_pinned_until_their_topic_is_deleted() {
    let mut metadata = cluster();
    apply(&mut metadata, create_assigned());
    apply(&mut metadata, add_assigned());
    let groups = [GROUP, GroupId::new(2, 2), GroupId::new(3, 1)];
    assert_eq!(groups.map(|group| metadata.is_pinned(group)), [false, true, true]);
    assert!(matches!(refuse(&metadata, create_assigned()), Response::CreateTopic(Err(_))));
    apply(&mut metadata, reassign(&[4]));
    apply(&mut metadata, delete("lines"));
    assert_eq!(groups.map(|group| metadata.is_pinned(group)), [false, true, false]);
}

#[test]
fn a_move_by_the_managers_is_no_reassignment() {
    let mut metadata = cluster();
    apply(&mut metadata, Command::SetReplicas { group: GROUP, epoch: 0, replicas: replicas(&[1, 2, 4]) });
    assert_eq!((listed(&metadata), metadata.is_pinned(GROUP)), (None, false));
    assert_eq!(refuse(&metadata, cancel()), refused(SetReplicasRefused::NoReassignment));
    assert_eq!(refuse(&metadata, complete(1)), refused(SetReplicasRefused::NoReassignment));
}

#[test]
fn a_reassignment_completes_only_for_its_latest_target() {
    let mut metadata = cluster();
    apply(&mut metadata, reassign(&[4, 2, 3]));
    assert_eq!(listed(&metadata), Some([vec![4, 2, 3, 1], vec![4], vec![1]]));
    apply(&mut metadata, reassign(&[1, 2]));
    assert_eq!(listed(&metadata), Some([vec![1, 2, 3], vec![], vec![3]]));
    assert_eq!(refuse(&metadata, complete(1)), refused(SetReplicasRefused::OtherEpoch { epoch: 2 }));
    apply(&mut metadata, complete(2));
    assert_eq!((listed(&metadata), metadata.is_pinned(GROUP)), (None, true));
}

#[test]
fn another_order_of_the_same_brokers_completes_at_once() {
    let mut metadata = cluster();
    apply(&mut metadata, reassign(&[3, 2, 1]));
    assert_eq!((listed(&metadata), metadata.is_pinned(GROUP)), (None, true));
}

#[test]
fn cancelling_restores_the_replicas_from_before_the_first_target() {
    let mut metadata = cluster();
    apply(&mut metadata, reassign(&[4, 2, 3]));
    apply(&mut metadata, reassign(&[4]));
    apply(&mut metadata, Command::SetBrokerState { broker: NodeId::new(1), state: BrokerState::Draining });
    assert_eq!(apply(&mut metadata, cancel()), Response::SetReplicas(Ok(3)));
    assert_eq!(metadata.partition(GROUP).unwrap().replicas, replicas(&[1, 2, 3]));
    assert_eq!((listed(&metadata), metadata.is_pinned(GROUP)), (None, false));
}

#[test]
fn a_decommissioned_broker_does_not_get_its_replica_back() {
    let (mut metadata, broker) = (cluster(), NodeId::new(1));
    apply(&mut metadata, reassign(&[4, 2, 3]));
    apply(&mut metadata, Command::DecommissionBroker { broker });
    assert_eq!(listed(&metadata), Some([vec![4, 2, 3], vec![4], vec![]]));
    let unknown = SetReplicasRefused::Placement(PlacementRefused::UnknownBroker { broker });
    assert_eq!(refuse(&metadata, cancel()), refused(unknown));
}

/// A line for each command with its response, and the state after them. Never change this file: logs and state files
/// must stay readable.
const VERSION_5: &str = include_str!("version-5-assignments.txt");

#[test]
fn the_assignments_of_version_5_are_read_and_written_alike() {
    let mut metadata = cluster();
    let mut written = String::new();
    let history =
        [create_assigned(), add_assigned(), cancel(), reassign(&[4]), cancel(), reassign(&[2]), complete(3)];
    for command in history.into_iter().chain([reassign(&[3])]) {
        let needs = FeatureLevel::KAFKA_PARITY;
        let below = Command::decode(&command.encode(), FeatureLevel::ORDINARY_PASSWORD);
        assert_eq!(below, Err(CommandError::TooNew { needs }));
        written += &format!("{} {}\n", hex(&command.encode()), hex(&apply(&mut metadata, command).encode()));
    }
    written += &format!("{}\n", hex(&metadata.encode()));
    assert_eq!(written, VERSION_5);
    assert_eq!(Metadata::decode(&metadata.encode()), Ok(metadata));
}
