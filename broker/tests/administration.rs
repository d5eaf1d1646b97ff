//! What tools see of a whole cluster: brokers that are down, new topics, replica assignments and reassignments.

use broker_core::service::Catalog;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequest;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, CreatePartitionsRequest, DescribeClusterRequest,
    FindCoordinatorRequest, GroupId, ListPartitionReassignmentsRequest, OffsetCommitRequest, TopicName,
};
use manager_metadata::{CONSUMER_OFFSETS, Replicas};
use raft_core::NodeId;
use raft_net::Cut;

use crate::support::{
    self, Cluster, Producer, client, create_assigned, create_topic, leader, led_topic, metadata,
    produce_to_leader, read_all, until,
};

const INVALID_REPLICA_ASSIGNMENT: i16 = 39;
const NO_REASSIGNMENT_IN_PROGRESS: i16 = 85;

fn lines() -> TopicName {
    TopicName("lines".into())
}

fn ids(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|id| id.0).collect()
}

fn brokers(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

fn listed_brokers(address: &str) -> Vec<i32> {
    metadata(address, Some(&[]), false).brokers.iter().map(|broker| broker.node_id.0).collect()
}

fn replicas(address: &str) -> Vec<Vec<i32>> {
    led_topic(address, "lines").partitions.iter().map(|partition| ids(&partition.replica_nodes)).collect()
}

/// Grows `lines` to `count` partitions. Returns the error code.
fn grow(address: &str, count: i32, partitions: Option<&[&[i32]]>) -> i16 {
    let assignment = |ids: &&[i32]| CreatePartitionsAssignment::default().with_broker_ids(brokers(ids));
    let topic = CreatePartitionsTopic::default().with_name(lines()).with_count(count);
    let topic =
        topic.with_assignments(partitions.map(|partitions| partitions.iter().map(assignment).collect()));
    let request = CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    client(address).call(&request, 3).expect("a response").results[0].error_code
}

/// Reassigns partition 0 of `lines`, or cancels that. Returns the error code.
fn reassign(address: &str, target: Option<&[i32]>) -> i16 {
    let partition = ReassignablePartition::default().with_replicas(target.map(brokers));
    let topic = ReassignableTopic::default().with_name(lines()).with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    client(address).call(&request, 0).expect("a response").responses[0].partitions[0].error_code
}

/// For each reassignment: all replicas, those that are added, and those that are removed.
fn reassignments(address: &str) -> Vec<[Vec<i32>; 3]> {
    let request = ListPartitionReassignmentsRequest::default().with_topics(None);
    let topics = client(address).call(&request, 0).expect("a response").topics;
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|it| [ids(&it.replicas), ids(&it.adding_replicas), ids(&it.removing_replicas)]).collect()
}

#[test]
fn a_broker_that_is_down_leaves_metadata_and_nothing_counts_as_moving() {
    let mut cluster = Cluster::start();
    let at = cluster.kafka(1);
    assert_eq!(create_assigned(&at, &[&[1, 2, 3], &[2, 3, 1]]), 0);
    cluster.on_broker(1, async |broker| {
        let group = broker.metadata().current().topic("lines").expect("the topic").partitions[0].group;
        let replicas = Replicas::new([2, 1, 3].map(NodeId::new).into()).expect("different brokers");
        cluster.manager().set_replicas(group, 0, replicas).await.expect("the managers choose another leader");
    });
    cluster.stop_broker(3);
    until("broker 3 is left out", || (listed_brokers(&at) == [1, 2]).then_some(()));
    let described = |with_fenced| {
        let request = DescribeClusterRequest::default().with_include_fenced_brokers(with_fenced);
        let brokers = client(&at).call(&request, 2).expect("a response").brokers;
        brokers.iter().map(|broker| (broker.broker_id.0, broker.is_fenced)).collect::<Vec<_>>()
    };
    assert_eq!(described(false), [(1, false), (2, false)]);
    assert_eq!(described(true), [(1, false), (2, false), (3, true)]);
    assert!(reassignments(&at).is_empty());
    for partition in led_topic(&at, "lines").partitions {
        assert_eq!((partition.replica_nodes.len(), ids(&partition.offline_replicas)), (3, vec![3]));
        assert!(!partition.isr_nodes.contains(&BrokerId(3)));
    }

    let epoch = led_topic(&at, "lines").partitions[0].leader_epoch;
    cluster.stop_broker(2);
    let leaderless = until("the partition has no leader", || {
        metadata(&at, Some(&["lines"]), false)
            .topics
            .remove(0)
            .partitions
            .into_iter()
            .next()
            .filter(|it| it.leader_id.0 < 0)
    });
    assert!(leaderless.leader_epoch >= epoch, "{} after {epoch}", leaderless.leader_epoch);
    until("broker 2 is left out, too", || (listed_brokers(&at) == [1]).then_some(()));
    cluster.start_broker(3);
    until("broker 3 is back", || (listed_brokers(&at) == [1, 3]).then_some(()));

    cluster.on_broker(1, async |broker| {
        for node in [3, 101, 102, 103] {
            broker.handle().cut(NodeId::new(node), Some(Cut::Both)).await;
        }
    });
    until("a broker that is cut off names all others", || (listed_brokers(&at) == [1, 2, 3]).then_some(()));
}

#[test]
fn a_broker_that_waits_for_its_new_disk_to_be_registered_is_not_listed() {
    let mut cluster = Cluster::start();
    let at = cluster.kafka(1);
    cluster.stop_broker(3);
    std::fs::remove_dir_all(cluster.data(3)).expect("the directory is there");
    cluster.on_starting_broker(3, async |broker| {
        let is_left_out =
            || broker.handle().live().contains(&NodeId::new(1)) && listed_brokers(&at) == [1, 2];
        tokio::task::block_in_place(|| {
            until("broker 3 is connected and left out", || is_left_out().then_some(()))
        });
    });
}

#[test]
fn no_broker_shows_new_partitions_without_leaders() {
    let cluster = Cluster::start();
    let addresses = [1, 2, 3].map(|id| cluster.kafka(id));
    // Until this topic is shown everywhere, a broker may still be starting.
    assert_eq!(create_topic(&addresses[0], "first", 1, 3), 0);
    addresses.iter().for_each(|address| drop(led_topic(address, "first")));
    let watch = |address: &str, name: &str, counts: &[usize]| {
        until("the topic has all its partitions", || {
            let named = metadata(address, Some(&[name]), name == "used").topics.remove(0);
            let all = metadata(address, None, false).topics;
            let mut shown =
                all.iter().chain([&named]).filter(|it| it.error_code == 0 && it.name == named.name);
            assert!(
                shown.clone().flat_map(|topic| &topic.partitions).all(|it| it.leader_id.0 > 0),
                "{named:?}"
            );
            assert!(shown.all(|topic| counts.contains(&topic.partitions.len())), "{named:?}");
            (Some(&named.partitions.len()) == counts.last()).then_some(())
        });
    };
    std::thread::scope(|scope| {
        for address in &addresses {
            scope.spawn(|| watch(address, "used", &[2]));
            scope.spawn(|| watch(address, "lines", &[6, 12]));
        }
        assert_eq!(create_topic(&addresses[0], "lines", 6, 3), 0);
        assert_eq!(grow(&addresses[1], 12, None), 0);
    });
}

#[test]
fn partitions_are_created_and_stay_on_the_brokers_that_a_user_assigns() {
    let cluster = Cluster::start();
    let at = cluster.kafka(2);
    assert_eq!(create_assigned(&at, &[&[1, 9]]), INVALID_REPLICA_ASSIGNMENT);
    assert_eq!(create_assigned(&at, &[&[3, 1], &[3, 2]]), 0);
    for invalid in [&[][..], &[&[3][..]], &[&[3, 9]], &[&[3, 1], &[3, 1]]] {
        assert_eq!(grow(&at, 3, Some(invalid)), INVALID_REPLICA_ASSIGNMENT, "{invalid:?}");
    }
    assert_eq!(grow(&at, 3, Some(&[&[3, 1]])), 0);
    assert_eq!(replicas(&at), [[3, 1], [3, 2], [3, 1]]);
    cluster.on_broker(2, async |broker| {
        let metadata = broker.metadata().current();
        assert!(
            metadata
                .topic("lines")
                .expect("the topic")
                .partitions
                .iter()
                .all(|it| metadata.is_pinned(it.group))
        );
    });
}

#[test]
fn a_reassignment_is_listed_until_it_is_cancelled_or_complete() {
    let mut cluster = Cluster::start();
    let at = cluster.kafka(1);
    assert_eq!(create_assigned(&at, &[&[1]]), 0);
    assert_eq!(produce_to_leader(&at, "lines", 0, &Producer::new(&at).batch(0, &["one"])), Ok(0));
    assert_eq!(reassign(&at, None), NO_REASSIGNMENT_IN_PROGRESS);

    cluster.stop_broker(3);
    assert_eq!(reassign(&at, Some(&[3])), 0);
    assert_eq!(reassignments(&cluster.kafka(2)), [[vec![3, 1], vec![3], vec![1]]]);
    let shown = led_topic(&at, "lines").partitions.remove(0);
    assert_eq!((ids(&shown.replica_nodes), ids(&shown.isr_nodes)), (vec![3, 1], vec![1]));
    assert_eq!(reassign(&cluster.kafka(2), None), 0);
    assert_eq!((reassignments(&at), replicas(&at)), (vec![], vec![vec![1]]));

    assert_eq!(reassign(&at, Some(&[2])), 0);
    until("it is complete", || reassignments(&at).is_empty().then_some(()));
    assert_eq!(replicas(&at), [[2]]);
    until("broker 2 leads", || (leader(&at, "lines", 0) == 2).then_some(()));
    assert_eq!(read_all(&at, "lines", 0, 1), [(0, "one".to_owned())]);
    assert_eq!(reassign(&at, None), NO_REASSIGNMENT_IN_PROGRESS);
}

#[test]
fn groups_work_on_one_broker_and_their_offsets_gain_replicas_as_brokers_join() {
    let mut cluster = Cluster::start_without_brokers();
    cluster.start_broker(1);
    let group = || GroupId("readers".into());
    let coordinator = |cluster: &Cluster, via| {
        let find = FindCoordinatorRequest::default().with_key(group().0);
        let found = client(&cluster.kafka(via)).call(&find, 1).ok().filter(|it| it.error_code == 0)?;
        support::Client::connect(&cluster.kafka(found.node_id.0)).ok()
    };
    assert_eq!(create_topic(&cluster.kafka(1), "lines", 1, 1), 0);
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(7);
    let topic = OffsetCommitRequestTopic::default().with_name(lines()).with_partitions(vec![partition]);
    let commit = OffsetCommitRequest::default().with_group_id(group()).with_topics(vec![topic]);
    until("the offset is committed", || {
        let response = coordinator(&cluster, 1)?.call(&commit, 7).ok()?;
        (response.topics[0].partitions[0].error_code == 0).then_some(())
    });

    for id in 2..=3 {
        cluster.start_broker(id);
        until("each partition has a voter on each broker", || {
            let mut has_grown = false;
            cluster.on_broker(id, async |broker| {
                let metadata = broker.metadata().current();
                let partitions = &metadata.topic(CONSUMER_OFFSETS).expect("the topic").partitions;
                let voters = |group| {
                    broker
                        .handle()
                        .membership(group)
                        .filter(|it| !it.is_joint())
                        .map(|it| it.voters().voters().len())
                };
                has_grown = partitions.iter().all(|it| voters(it.group) == Some(id as usize));
            });
            has_grown.then_some(())
        });
    }
    cluster.on_broker(1, async |broker| {
        assert_eq!(broker.backend().topic("lines").expect("the topic").partitions[0].replicas.len(), 1)
    });
    cluster.stop_broker(1);
    let fetch = OffsetFetchRequest::default().with_group_id(group()).with_topics(None);
    let fetched = until("another broker coordinates the group", || {
        coordinator(&cluster, 2)?.call(&fetch, 5).ok().filter(|it| it.error_code == 0)
    });
    assert_eq!(fetched.topics[0].partitions[0].committed_offset, 7);
}
