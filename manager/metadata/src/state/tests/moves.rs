//! The record of the managers' moves, the removal of pins, and demotions.

use raft_core::GroupId;

use super::*;
use crate::state::configs::{ConfigChange, ConfigResource, ConfigValues};

const GROUP: GroupId = GroupId::new(1, 1);
const ONE: BrokerId = NodeId::new(1);

fn cluster() -> Metadata {
    newest_cluster(5, &[create("lines", 7, &[&[1, 2, 3]])])
}

fn set(epoch: u64, ids: &[u64]) -> Command {
    Command::SetReplicas { group: GROUP, epoch, replicas: replicas(ids) }
}

fn reassign(ids: &[u64]) -> Command {
    Command::Assign(AssignmentChange::Reassign { group: GROUP, replicas: replicas(ids) })
}

fn complete(epoch: u64) -> Command {
    Command::Assign(AssignmentChange::Complete { group: GROUP, epoch })
}

fn unpin() -> Command {
    Command::Assign(AssignmentChange::Unpin { topic: topic_id(7) })
}

/// The original replicas, as a node reads them from a snapshot.
fn original(metadata: &Metadata) -> Option<Replicas> {
    let decoded = Metadata::decode(&metadata.encode()).unwrap();
    assert_eq!(decoded, *metadata);
    decoded.transition(GROUP).map(|transition| transition.original.clone())
}

#[test]
fn a_move_remembers_its_original_replicas_until_it_is_complete_and_pins_nothing() {
    let mut metadata = cluster();
    apply(&mut metadata, set(0, &[1, 2, 4]));
    apply(&mut metadata, set(1, &[1, 2, 5]));
    assert_eq!(original(&metadata), Some(replicas(&[1, 2, 3])));
    assert_eq!(metadata.reassignment(GROUP), None);
    assert_eq!(metadata.as_reassignment(GROUP).unwrap().replicas, replicas(&[1, 2, 5, 3]).as_slice());

    refuse(&metadata, complete(1));
    refuse(&metadata, Command::Assign(AssignmentChange::Cancel { group: GROUP }));
    apply(&mut metadata, complete(2));
    assert_eq!(original(&metadata), None);
    assert!(!metadata.is_pinned(GROUP));
}

#[test]
fn a_move_ends_when_it_returns_or_its_topic_is_deleted() {
    for end in [set(1, &[3, 2, 1]), delete("lines")] {
        let mut metadata = cluster();
        apply(&mut metadata, set(0, &[1, 2, 4]));
        apply(&mut metadata, end);
        assert_eq!(original(&metadata), None);
    }
}

#[test]
fn a_move_becomes_a_reassignment_and_a_move_again() {
    let mut metadata = cluster();
    apply(&mut metadata, set(0, &[1, 2, 4]));
    apply(&mut metadata, reassign(&[1, 2, 5]));
    assert!(metadata.is_pinned(GROUP));

    apply(&mut metadata, unpin());
    assert_eq!(original(&metadata), Some(replicas(&[1, 2, 3])));
    apply(&mut metadata, complete(2));
    assert!(!metadata.is_pinned(GROUP));
    assert_eq!(refuse(&metadata, unpin()), Response::AlterSettings(Ok(())));
}

#[test]
fn a_pin_remembers_the_chosen_brokers_while_the_managers_override_them() {
    let chosen = |metadata: &Metadata| metadata.overridden_pins().next().map(|(_, chosen)| chosen.clone());
    let epoch = |metadata: &Metadata| metadata.partition(GROUP).unwrap().epoch;
    let mut metadata = cluster();
    apply(&mut metadata, reassign(&[3, 2, 1]));

    for (target, is_overridden) in
        [([4, 2, 1], true), ([3, 2, 1], false), ([4, 2, 1], true), ([4, 5, 1], true)]
    {
        let command = set(epoch(&metadata), &target);
        apply(&mut metadata, command);
        assert_eq!(chosen(&metadata), is_overridden.then(|| replicas(&[3, 2, 1])), "{target:?}");
        assert_eq!(Metadata::decode(&metadata.encode()).as_ref(), Ok(&metadata));
    }

    for command in [unpin(), reassign(&[4, 5, 1])] {
        let mut metadata = metadata.clone();
        apply(&mut metadata, command);
        assert_eq!(chosen(&metadata), None);
    }
}

#[test]
fn a_demotion_changes_only_from_the_one_that_its_proposer_knows() {
    let demote = |before, after| Command::Demote { broker: ONE, before, after };
    let maintenance = Some(Demotion::Maintenance { until_ms: 9 });
    let mut metadata = newest_cluster(1, &[demote(None, maintenance)]);
    assert_eq!(Metadata::decode(&metadata.encode()).unwrap().demotion(ONE), maintenance);

    assert_eq!(refuse(&metadata, demote(None, maintenance)), Response::SetBrokerState(Ok(())));
    let other = Response::SetBrokerState(Err(BrokerRefused::OtherDemotion { broker: ONE }));
    assert_eq!(refuse(&metadata, demote(Some(Demotion::SlowDisk), None)), other);

    apply(&mut metadata, Command::DecommissionBroker { broker: ONE });
    assert_eq!(metadata.demotions().count(), 0);
}

#[test]
fn the_mark_of_a_slow_disk_is_stored_until_its_broker_leaves_and_needs_level_14() {
    let mark = Command::MarkSlowDisk { broker: ONE, is_slow: true };
    let hang = Command::Demote { broker: ONE, before: None, after: Some(Demotion::HangingDisk) };
    assert_eq!([mark.level(), hang.level()], [FeatureLevel::new(14); 2]);

    let mut metadata = newest_cluster(1, &[mark.clone(), hang]);
    assert!(metadata.has_slow_disk(ONE));
    assert_eq!(Metadata::decode(&metadata.encode()).as_ref(), Ok(&metadata));

    apply(&mut metadata, Command::DecommissionBroker { broker: ONE });
    assert_eq!(metadata.slow_disks().count(), 0);
    assert_eq!(
        refuse(&metadata, mark),
        Response::SetBrokerState(Err(BrokerRefused::Unknown { broker: ONE }))
    );
}

#[test]
fn older_nodes_see_no_command_and_no_config_of_moves() {
    let alter =
        |change| Command::AlterConfigs { resource: ConfigResource::Broker(None), changes: vec![change] };
    let values = ConfigValues::from([("replica.copy.rate".to_owned(), "0".to_owned())]);
    for command in [
        unpin(),
        Command::Demote { broker: ONE, before: None, after: None },
        alter(ConfigChange::set("replica.copy.rate", "0")),
        alter(ConfigChange::delete("leader.traffic.balance.enable")),
        Command::ReportConfigFile { broker: ONE, values: values.clone() },
    ] {
        assert_eq!(command.level(), FeatureLevel::new(13), "{command:?}");
    }

    assert_eq!(apply_all(&[register(1)]).storable_file(ONE, &values), ConfigValues::new());
    assert_eq!(cluster().storable_file(ONE, &values), values);
}
