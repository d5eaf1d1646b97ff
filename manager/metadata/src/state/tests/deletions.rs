//! The record of deleted topics.

use raft_core::GroupId;

use super::*;

/// What remains of the last deleted topic on these brokers, as a node reads it from a snapshot.
fn remains(metadata: &Metadata, silent: &[u64]) -> Remains {
    let decoded = Metadata::decode(&metadata.encode()).unwrap();
    assert_eq!(decoded, *metadata);
    decoded.deletions().next().unwrap().remains(|broker| silent.contains(&broker.as_u64()))
}

#[test]
fn a_deleted_topic_remains_while_silent_brokers_are_the_majority_of_a_partition() {
    let mut metadata = newest_cluster(5, &[create("lines", 7, &[&[1, 2, 3], &[3, 4], &[5]])]);
    apply(&mut metadata, delete("lines"));

    assert_eq!(remains(&metadata, &[3]), Remains::Nothing);
    assert_eq!(remains(&metadata, &[1, 4]), Remains::Nothing);
    assert_eq!(remains(&metadata, &[1, 5]), Remains::OnlyReplica(NodeId::new(5)));
    assert_eq!(remains(&metadata, &[3, 4, 5]), Remains::Majority(NodeId::new(3)));
}

#[test]
fn the_brokers_from_before_a_move_count_too() {
    let mut metadata = newest_cluster(5, &[create("lines", 7, &[&[1, 2, 3]])]);
    let group = GroupId::new(1, 1);
    apply(&mut metadata, Command::SetReplicas { group, epoch: 0, replicas: replicas(&[1, 4, 5]) });
    apply(&mut metadata, delete("lines"));

    assert_eq!(remains(&metadata, &[2]), Remains::Nothing);
    assert_eq!(remains(&metadata, &[2, 4]), Remains::Majority(NodeId::new(2)));
}

#[test]
fn only_the_last_deletions_are_kept() {
    let mut metadata = newest_cluster(1, &[]);
    for id in 1..=4_100 {
        metadata.apply(metadata.changed_at().next(), create("lines", id, &[&[1]]));
        metadata.apply(metadata.changed_at().next(), delete("lines"));
    }

    let incarnations: Vec<u32> = metadata.deletions().map(|deletion| deletion.incarnation).collect();
    assert_eq!(incarnations, Vec::from_iter((5..=4_100).rev()));
}
