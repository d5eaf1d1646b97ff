//! Brokers: registration, disks, draining, decommissioning, producer ids.

use super::*;

#[test]
fn a_broker_is_registered_once_and_updated_when_something_has_changed() {
    let mut metadata = Metadata::default();
    assert_eq!(apply(&mut metadata, register(1)), Response::RegisterBroker(Ok(Registration::New)));
    assert_eq!(refuse(&metadata, register(1)), Response::RegisterBroker(Ok(Registration::Unchanged)));
    let kafka = HostPort::new("elsewhere", 9092).unwrap();
    let moved =
        BrokerRegistration { kafka: kafka.clone(), rack: Some("b".parse().unwrap()), ..registration(1) };
    let changed = Response::RegisterBroker(Ok(Registration::Changed));
    assert_eq!(apply(&mut metadata, Command::RegisterBroker(moved)), changed);
    let known = metadata.broker(NodeId::new(1)).unwrap();
    assert_eq!((&known.kafka, known.registered_at), (&kafka, LogIndex::new(1)));
    assert_eq!(known.rack.as_ref().map(Rack::as_str), Some("b"));
}

#[test]
fn a_broker_with_another_disk_is_refused_and_told_why() {
    let metadata = apply_all(&[register(1)]);
    let broker = NodeId::new(1);
    let wiped = BrokerRegistration { replica: ReplicaId::new(broker, DiskId::new(7)), ..registration(1) };
    let response = refuse(&metadata, Command::RegisterBroker(wiped));
    let Response::RegisterBroker(Err(refused)) = response else { panic!("{response:?}") };
    let expected = RegisterBrokerRefused::OtherDisk { broker, registered: disk(1), offered: DiskId::new(7) };
    assert_eq!(refused, expected);
    assert!(refused.to_string().contains("its data directory was wiped or replaced"), "{refused}");
}

#[test]
fn a_broker_id_that_kafka_cannot_carry_is_refused() {
    let replica = ReplicaId::new(NodeId::new(1 << 31), DiskId::new(1));
    let command = Command::RegisterBroker(BrokerRegistration { replica, ..registration(1) });
    let response = refuse(&Metadata::default(), command);
    assert!(matches!(response, Response::RegisterBroker(Err(RegisterBrokerRefused::IdTooHigh { .. }))));
}

fn replace(broker: u64, old: DiskId, new: DiskId) -> Command {
    Command::ReplaceDisk { broker: NodeId::new(broker), old, new }
}

/// The metadata used to demand that a replica stays on its first disk, so a broker could never come back with a new one.
#[test]
fn a_broker_gets_a_new_disk_and_keeps_its_partitions() {
    let mut metadata = apply_all(&[register(1), register(2), create("a", 1, &[&[1, 2]])]);
    let (one, new) = (NodeId::new(1), DiskId::new(7));
    let founders = metadata.topic("a").unwrap().partitions[0].genesis.clone();
    assert_eq!(apply(&mut metadata, replace(1, disk(1), new)), Response::ReplaceDisk(Ok(())));
    assert_eq!(refuse(&metadata, replace(1, disk(1), new)), Response::ReplaceDisk(Ok(())), "repeated");

    let partition = metadata.topic("a").unwrap().partitions[0].clone();
    assert_eq!(partition.genesis, founders, "the first voters never change");
    assert!(metadata.voters(&partition.replicas).is_voter(ReplicaId::new(one, new)));
    assert!(metadata.voters_of_new_log(&partition, ReplicaId::new(one, new)).voters().is_empty());
    assert_eq!(metadata.partitions_on(ReplicaId::new(one, new)).count(), 1);
    assert_eq!(metadata.partitions_on(ReplicaId::new(one, disk(1))).count(), 0);
}

/// Broker 1 was away when the topic was created. Then broker 3 lost its disk and got a new one. Broker 1 returned, and began
/// without a vote, because the disks were no longer the first ones. So broker 2 had the only vote, and the partition stopped.
#[test]
fn a_first_voter_that_was_away_keeps_its_vote_when_another_disk_is_replaced() {
    let topic = create("a", 1, &[&[1, 2, 3]]);
    let metadata =
        apply_all(&[register(1), register(2), register(3), topic, replace(3, disk(3), DiskId::new(7))]);
    let partition = &metadata.topic("a").unwrap().partitions[0];
    let begins =
        |broker, disk| metadata.voters_of_new_log(partition, ReplicaId::new(NodeId::new(broker), disk));
    assert_eq!(begins(1, disk(1)), partition.genesis);
    assert!(begins(3, DiskId::new(7)).voters().is_empty());
}

#[test]
fn a_disk_that_was_replaced_never_returns() {
    let new = DiskId::new(7);
    let metadata = apply_all(&[register(1), replace(1, disk(1), new)]);
    let retired = RegisterBrokerRefused::Retired { broker: NodeId::new(1), disk: disk(1) };
    assert_eq!(refuse(&metadata, register(1)), Response::RegisterBroker(Err(retired)));
    let refused = |old, new| match refuse(&metadata, replace(1, old, new)) {
        Response::ReplaceDisk(Err(refused)) => refused,
        response => panic!("{response:?}"),
    };
    assert_eq!(refused(new, disk(1)), ReplaceDiskRefused::Retired { disk: disk(1) });
    let (broker, registered) = (NodeId::new(1), new);
    assert_eq!(refused(disk(1), DiskId::new(8)), ReplaceDiskRefused::OtherDisk { broker, registered });
    let response = refuse(&metadata, replace(2, disk(2), new));
    assert!(matches!(response, Response::ReplaceDisk(Err(ReplaceDiskRefused::UnknownBroker { .. }))));
}

#[test]
fn a_draining_broker_gets_no_partitions_and_can_leave_when_it_holds_none() {
    let broker = NodeId::new(1);
    let drain = Command::SetBrokerState { broker, state: BrokerState::Draining };
    let mut metadata = apply_all(&[register(1), register(2), create("a", 1, &[&[1]]), drain.clone()]);
    assert_eq!(refuse(&metadata, drain), Response::SetBrokerState(Ok(())), "repeated");
    assert_eq!(refuse(&metadata, register(1)), Response::RegisterBroker(Ok(Registration::Unchanged)));
    let draining = PlacementRefused::Draining { broker };
    let refused = CreateTopicRefused::Placement { partition: 0, why: draining };
    assert_eq!(refuse(&metadata, create("b", 2, &[&[1, 2]])), Response::CreateTopic(Err(refused)));
    assert_eq!(metadata.candidates(&[]).len(), 1, "placement does not know it");

    let leave = Command::DecommissionBroker { broker };
    let holds = BrokerRefused::HoldsPartitions { broker, partitions: 1 };
    assert_eq!(refuse(&metadata, leave.clone()), Response::DecommissionBroker(Err(holds)));
    let group = metadata.topic("a").unwrap().partitions[0].group;
    apply(&mut metadata, Command::SetReplicas { group, epoch: 0, replicas: replicas(&[2]) });
    assert_eq!(apply(&mut metadata, leave.clone()), Response::DecommissionBroker(Ok(())));
    assert!(metadata.broker(broker).is_none());
    let unknown = BrokerRefused::Unknown { broker };
    assert_eq!(refuse(&metadata, leave), Response::DecommissionBroker(Err(unknown)));

    let response = refuse(&metadata, register(1));
    assert!(matches!(response, Response::RegisterBroker(Err(RegisterBrokerRefused::Retired { .. }))));
    let empty = BrokerRegistration { replica: ReplicaId::new(broker, DiskId::new(7)), ..registration(1) };
    let new = Response::RegisterBroker(Ok(Registration::New));
    assert_eq!(apply(&mut metadata, Command::RegisterBroker(empty)), new, "the id can be used again");
}

#[test]
fn producer_ids_are_given_out_in_blocks_that_never_overlap() {
    let mut metadata = apply_all(&[register(1), register(2)]);
    let mut next = 0;
    for id in [1, 2, 1] {
        let response = apply(&mut metadata, Command::AllocateProducerIds { broker: NodeId::new(id) });
        let Response::AllocateProducerIds(Ok(block)) = response else { panic!("{response:?}") };
        assert_eq!(block.ids(), next..next + 1000);
        next += 1000;
    }
    let broker = NodeId::new(3);
    let unknown = AllocateProducerIdsRefused::UnknownBroker { broker };
    let response = refuse(&metadata, Command::AllocateProducerIds { broker });
    assert_eq!(response, Response::AllocateProducerIds(Err(unknown)));
}

#[test]
fn a_broker_finds_the_partitions_it_must_hold_and_candidates_carry_their_loads() {
    let metadata = apply_all(&[register(1), register(2), register(3), create("a", 1, &[&[1, 2], &[2, 3]])]);
    let on =
        |id| metadata.partitions_on(registration(id).replica).map(|(_, p, _)| p.as_u32()).collect::<Vec<_>>();
    assert_eq!((on(1), on(2), on(3)), (vec![0], vec![0, 1], vec![1]));
    let live: Vec<NodeId> = [101, 2, 3, 2].map(NodeId::new).to_vec();
    let candidates = metadata.candidates(&live);
    let loads: Vec<_> = candidates.iter().map(|c| (c.load.replicas, c.load.leaders, c.is_live)).collect();
    assert_eq!(loads, [(1, 1, false), (2, 1, true), (1, 0, true)], "each broker once, and no manager");
}

#[test]
fn a_cluster_config_bounds_the_replicas_of_a_broker() {
    use crate::placement::{PlacementError, place};
    use crate::state::configs::{ConfigChange, ConfigResource};

    let mut metadata = cluster_at(FeatureLevel::CLUSTER_CONFIGS);
    apply(&mut metadata, create("jobs", 1, &[&[1], &[1]]));
    let changes = vec![ConfigChange::set("max.replicas.per.broker", "3")];
    apply(&mut metadata, Command::AlterConfigs { resource: ConfigResource::Broker(None), changes });
    let (usage, first) = (metadata.usage(), raft_core::NodeId::new(1));
    let replicas = usage.iter().find(|usage| usage.name == "replicas_per_broker").unwrap();
    assert_eq!((replicas.used, replicas.max), (2, 3));
    let candidates = &metadata.candidates(&[first])[..1];
    assert!(place(1, 1, candidates, 0).is_ok());
    assert_eq!(place(2, 1, candidates, 0), Err(PlacementError::Crowded { broker: first }));
}
