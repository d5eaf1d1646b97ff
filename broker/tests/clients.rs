//! What producers and tools rely on over time: idle producers, and elections on request.

use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::*;
use manager_metadata::Replicas;
use raft_core::NodeId;

use crate::support::{Cluster, Producer, client, create_assigned, produce, serving, until};

const NOT_LEADER: i16 = 6;
const BROKER: i8 = 4;

fn producers(address: &str) -> usize {
    let wanted = describe_producers_request::TopicRequest::default()
        .with_name(TopicName("lines".into()))
        .with_partition_indexes(vec![0]);
    let response = client(address).call(&DescribeProducersRequest::default().with_topics(vec![wanted]), 0);
    let partition = response.expect("a response").topics.remove(0).partitions.remove(0);
    assert_eq!(partition.error_code, 0);
    partition.active_producers.len()
}

#[test]
fn all_replicas_forget_an_idle_producer_which_then_goes_on_but_leaves_no_gap() {
    let cluster = Cluster::start();
    assert_eq!(create_assigned(&cluster.kafka(1), &[&[1, 2, 3]]), 0);
    let (_, at) = serving(&cluster, "lines");
    let producer = Producer::new(&at);
    assert_eq!(produce(&at, "lines", 0, producer.batch(0, &["a", "b"])), Ok(0));
    until("all replicas know it", || (1..=3).all(|id| producers(&cluster.kafka(id)) == 1).then_some(()));

    let config = AlterableConfig::default().with_name("producer.id.expiration.ms".into());
    let resource = AlterConfigsResource::default()
        .with_resource_type(BROKER)
        .with_configs(vec![config.with_value(Some("1".into()))]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    until("the config is set", || {
        (client(&at).call(&request, 1).expect("a response").responses[0].error_code == 0).then_some(())
    });
    until("all replicas forget it", || (1..=3).all(|id| producers(&cluster.kafka(id)) == 0).then_some(()));
    let (_, at) = serving(&cluster, "lines");
    assert_eq!(produce(&at, "lines", 0, producer.batch(3, &["d"])), Err(NOT_LEADER));
    assert_eq!(produce(&at, "lines", 0, producer.batch(2, &["c"])), Ok(2));
}

/// The request ends before the leader would hand over by itself.
#[test]
fn a_third_broker_makes_the_leader_hand_over_on_request() {
    let cluster = Cluster::start();
    assert_eq!(create_assigned(&cluster.kafka(1), &[&[1, 2, 3]]), 0);
    until("broker 1 leads", || (serving(&cluster, "lines").0 == 1).then_some(()));
    cluster.on_broker(1, async |broker| {
        let group = broker.metadata().current().topic("lines").expect("the topic").partitions[0].group;
        let replicas = Replicas::new([2, 1, 3].map(NodeId::new).into()).expect("different brokers");
        cluster.manager().set_replicas(group, 0, replicas).await.expect("the managers choose another leader");
    });
    let wanted = elect_leaders_request::TopicPartitions::default()
        .with_topic(TopicName("lines".into()))
        .with_partitions(vec![0]);
    let request =
        ElectLeadersRequest::default().with_topic_partitions(Some(vec![wanted])).with_timeout_ms(9_000);
    let response = client(&cluster.kafka(3)).call(&request, 2).expect("a response");
    assert_eq!(response.replica_election_results[0].partition_result[0].error_code, 0);
    until("broker 2 leads", || (serving(&cluster, "lines").0 == 2).then_some(()));
}
