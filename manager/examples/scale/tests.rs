//! The same for a small cluster, without times.

use manager_metadata::reassign::plan::MOVES_AT_ONCE;

use super::*;

#[test]
fn a_lost_rack_is_replaced_and_the_brokers_stay_even() {
    let size = Size { brokers: 50, racks: 5, topics: 40, partitions_per_topic: 25 };
    let mut cluster = Cluster::new(size);
    let before = cluster.metadata();
    let live = cluster.without_rack(0);
    let live_copies = |replicas: &Replicas| replicas.as_slice().iter().filter(|id| live.contains(id)).count();
    let partitions = || before.topics().flat_map(|topic| &topic.partitions);
    let missing = |partition: &&manager_metadata::Partition| live_copies(&partition.replicas) == 2;
    let moves = partitions().filter(missing).count();
    assert_eq!(
        partitions().filter(|partition| live_copies(&partition.replicas) < 2).count(),
        0,
        "one copy in a rack"
    );
    assert!(moves > 500, "{moves}");

    let copying = Duration::from_secs(9);
    let recovery = cluster.recover(&live, DEFAULT_RESTORE_AFTER, copying);
    assert_eq!((recovery.moves, recovery.stopped), (moves, 0), "{recovery:?}");
    assert!(recovery.time >= DEFAULT_RESTORE_AFTER + copying * moves.div_ceil(MOVES_AT_ONCE) as u32);
    let after = cluster.metadata();
    let copies = after.topics().flat_map(|topic| &topic.partitions).map(|one| live_copies(&one.replicas));
    assert_eq!(copies.filter(|copies| *copies == 3).count(), 1_000);
    let live: Vec<_> = live.iter().copied().collect();
    let loads = after.candidates(&live).into_iter().filter(|broker| broker.is_live);
    let loads: Vec<u64> = loads.map(|broker| broker.load.replicas).collect();
    let (least, most) = (loads.iter().min().unwrap(), loads.iter().max().unwrap());
    assert!(most - least <= 2, "{loads:?}");
}

#[test]
fn what_an_event_costs_does_not_depend_on_the_size_of_the_cluster() {
    let bytes = |size| {
        let cluster = Cluster::new(size);
        let partition = cluster.metadata().topics().next().expect("a topic").partitions[0].clone();
        let (group, epoch, replicas) = (partition.group, partition.epoch, partition.replicas);
        let moved = Command::SetReplicas { group, epoch, replicas };
        [cluster.register(NodeId::new(7)), moved].map(|command| command.encode().len())
    };
    let small = Size { brokers: 10, racks: 2, topics: 1, partitions_per_topic: 10 };
    assert_eq!(bytes(small), bytes(Size { topics: 20, ..small }));
    assert!(bytes(small).iter().all(|bytes| *bytes < 100), "{:?}", bytes(small));
}
