//! A recovery of the managers, which brokers confirm from feature level 3 on.

use raft_core::{GroupId, Term};

use super::*;

fn confirm(id: u64, term: Term) -> Command {
    Command::ConfirmRecovery { broker: registration(id).replica, term }
}

fn unconfirmed(metadata: &Metadata) -> Vec<u64> {
    metadata.last_recovery().unconfirmed.iter().map(|broker| broker.as_u64()).collect()
}

/// The managers came back with old metadata while the broker that knew more was stopped. They created a topic with the groups
/// of a forgotten one, and its retention deleted those records.
#[test]
fn a_recovery_waits_until_each_broker_has_confirmed_it_or_lost_its_disk() {
    let mut metadata = recovered();
    assert_eq!(unconfirmed(&metadata), [1, 2, 3]);
    let new = DiskId::new(5);
    refuse(&metadata, confirm(1, Term::new(7)));
    refuse(
        &metadata,
        Command::ConfirmRecovery { broker: ReplicaId::new(NodeId::new(2), new), term: RECOVERY_TERM },
    );

    apply(&mut metadata, confirm(1, RECOVERY_TERM));
    refuse(&metadata, confirm(1, RECOVERY_TERM));
    assert_eq!(unconfirmed(&metadata), [2, 3]);
    apply(&mut metadata, Command::ReplaceDisk { broker: NodeId::new(2), old: disk(2), new });
    assert_eq!(unconfirmed(&metadata), [3]);
    apply(&mut metadata, Command::DecommissionBroker { broker: NodeId::new(3) });
    assert!(unconfirmed(&metadata).is_empty());

    apply_noop(&mut metadata, RECOVERY_TERM.as_u64() + 999_999);
    assert!(unconfirmed(&metadata).is_empty(), "elections are no recovery");
    apply_noop(&mut metadata, RECOVERY_TERM.as_u64() + 1_000_000);
    assert_eq!(unconfirmed(&metadata), [1, 2]);
}

/// Only brokers that had joined later knew a topic, so the managers could not wait for them. The next topic got its groups.
#[test]
fn groups_that_a_recovery_has_forgotten_are_neither_used_again_nor_deleted() {
    let (forgotten, mut metadata) = (GroupId::new(1, 1), recovered());
    apply(&mut metadata, create("new", 7, &[&[1]]));
    let new = metadata.topic("new").unwrap().partitions[0].group;
    assert_eq!(new, GroupId::new(4_753_073, 1));
    apply_noop(&mut metadata, 3_000_000);
    apply(&mut metadata, delete("new"));
    assert!(metadata.is_deleted(new) && !metadata.is_deleted(forgotten));
}

#[test]
fn producer_ids_that_a_recovery_has_forgotten_are_not_used_again() {
    let response = apply(&mut recovered(), Command::AllocateProducerIds { broker: NodeId::new(1) });
    assert_eq!(response, Response::AllocateProducerIds(Ok(ProducerIdBlock { first: 1_234_567_000_000 })));
    apply_noop(&mut recovered(), u64::MAX);
}

#[test]
fn below_its_level_a_recovery_changes_nothing() {
    let mut metadata = cluster_at(FeatureLevel::ACCESS);
    apply_noop(&mut metadata, RECOVERY_TERM.as_u64());
    assert_eq!(metadata, cluster_at(FeatureLevel::ACCESS));
}

/// What level 3 adds to the format: a command with its response, and the state after it. Never change this file.
const VERSION_3: &str = include_str!("version-3.txt");

#[test]
fn the_log_and_the_state_of_level_3_are_read_and_written_alike() {
    let (mut metadata, command) = (recovered(), confirm(2, RECOVERY_TERM));
    let response = apply(&mut metadata, command.clone());
    let written = [command.encode(), response.encode(), metadata.encode()].map(|bytes| hex(&bytes));
    assert_eq!(written.join("\n") + "\n", VERSION_3);
    assert_eq!(Command::decode(&command.encode(), FeatureLevel::RECOVERY), Ok(command));
    assert_eq!(Metadata::decode(&metadata.encode()), Ok(metadata));
}
