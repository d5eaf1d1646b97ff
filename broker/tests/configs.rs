//! Configs and the managers' quorum, as the clients of a whole cluster see them.

use crate::support::{Cluster, client, until};
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::describe_quorum_response::ReplicaState;
use kafka_protocol::messages::{
    CreateTopicsRequest, DescribeConfigsRequest, DescribeQuorumRequest, TopicName,
};

/// The value of one config. `None` while the resource is unknown.
fn described(address: &str, kind: i8, name: &'static str, config: &'static str) -> Option<String> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(name.into())
        .with_configuration_keys(Some(vec![config.into()]));
    let response =
        client(address).call(&DescribeConfigsRequest::default().with_resources(vec![resource]), 4).ok()?;
    response.results[0].configs.first()?.value.as_deref().map(str::to_owned)
}

#[test]
fn a_new_cluster_takes_any_config_at_once_and_keeps_it_through_a_restart() {
    let mut cluster = Cluster::start();
    let config = CreatableTopicConfig::default()
        .with_name("cleanup.policy".into())
        .with_value(Some("delete,compact".into()));
    let topic = CreatableTopic::default()
        .with_name(TopicName("lines".into()))
        .with_num_partitions(1)
        .with_replication_factor(3)
        .with_configs(vec![config]);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    assert_eq!(client(&cluster.kafka(1)).call(&request, 5).expect("a response").topics[0].error_code, 0);
    cluster.restart();
    let address = cluster.kafka(2);
    assert_eq!(
        until("the topic is known", || described(&address, 2, "lines", "cleanup.policy")),
        "delete,compact"
    );
    assert_eq!(described(&address, 4, "2", "advertised.listeners"), Some(format!("PLAINTEXT://{address}")));
}

#[test]
fn a_broker_describes_the_managers_as_the_voters_of_the_quorum() {
    let cluster = Cluster::start();
    let topic = TopicData::default().with_topic_name(TopicName("__cluster_metadata".into()));
    let request = DescribeQuorumRequest::default()
        .with_topics(vec![topic.with_partitions(vec![PartitionData::default()])]);
    let responding = |replicas: &[ReplicaState]| -> Vec<i32> {
        replicas
            .iter()
            .filter(|replica| replica.log_end_offset > 0)
            .map(|replica| replica.replica_id.0)
            .collect()
    };
    let quorum = until("all replicas respond", || {
        let quorum = client(&cluster.kafka(1)).call(&request, 2).ok()?.topics.remove(0).partitions.remove(0);
        (responding(&quorum.current_voters).len() + responding(&quorum.observers).len() == 6)
            .then_some(quorum)
    });
    assert_eq!(responding(&quorum.current_voters), [101, 102, 103]);
    assert_eq!(responding(&quorum.observers), [1, 2, 3]);
    assert!((101..=103).contains(&quorum.leader_id.0) && quorum.high_watermark > 0, "{quorum:?}");
}
