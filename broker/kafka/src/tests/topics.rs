//! Metadata, CreateTopics, DeleteTopics and the small requests over a TCP connection.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use broker_core::service::{Catalog, PartitionRead};
use broker_core::testing::sample::{self, Sample};
use kafka_protocol::messages::create_partitions_request::{CreatePartitionsRequest, CreatePartitionsTopic};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use kafka_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use kafka_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use kafka_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use kafka_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use kafka_protocol::messages::metadata_response::MetadataResponse;
use kafka_protocol::messages::{ApiVersionsRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::Server;
use crate::testing::broker::{Commits, FakeBroker};

fn name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}

fn metadata(names: &[&str]) -> MetadataRequest {
    let topic = |topic: &&str| MetadataRequestTopic::default().with_name(Some(name(topic)));
    MetadataRequest::default().with_topics(Some(names.iter().map(topic).collect()))
}

fn found(response: &MetadataResponse) -> Vec<(&str, i16, usize)> {
    let row = |topic: &kafka_protocol::messages::metadata_response::MetadataResponseTopic| {
        (topic.error_code, topic.partitions.len())
    };
    let rows = response.topics.iter();
    rows.map(|topic| (topic.name.as_ref().map_or("", |name| name.as_str()), row(topic).0, row(topic).1))
        .collect()
}

#[tokio::test]
async fn metadata_lists_brokers_and_leaders_in_every_served_version() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    for version in 0..=12 {
        let response = client.call(version, &metadata(&["lines"])).await;
        let brokers: Vec<_> =
            response.brokers.iter().map(|b| (b.node_id.0, b.host.as_str(), b.port)).collect();
        assert_eq!(brokers, [(1, "b1", 9092), (2, "b2", 9093)]);
        if version >= 1 {
            assert_eq!(response.brokers[1].rack.as_deref(), Some("r2"));
        }
        assert_eq!(found(&response), [("lines", 0, 2)]);
        let partition = &response.topics[0].partitions[1];
        assert_eq!((partition.partition_index, partition.leader_id.0, partition.error_code), (1, 1, 0));
        assert_eq!(partition.leader_epoch, if version >= 7 { 3 } else { -1 });
        let isr: Vec<_> = partition.isr_nodes.iter().map(|id| id.0).collect();
        assert_eq!((partition.replica_nodes.len(), isr), (2, vec![1]));
        if version >= 1 {
            assert_eq!(response.controller_id.0, 2);
        }
        if version >= 2 {
            assert_eq!(response.cluster_id.as_deref(), Some("fake"));
        }
        if version >= 5 {
            assert_eq!(partition.offline_replicas, [2]);
        }
    }
}

/// librdkafka asks only the brokers that it is connected to. Its only broker was cut off from the others. As long as
/// that lasted, the client asked this broker again and again, and never learned the new leaders.
#[tokio::test]
async fn a_broker_that_is_cut_off_answers_and_closes_the_connection() {
    let mut broker = FakeBroker::new(Commits::AtOnce);
    broker.is_cut_off = true;
    broker.add_topic("led-here", 1);
    let server = Server::start(Arc::new(broker)).await;
    let mut client = server.client().await;
    assert_eq!(found(&client.call(12, &metadata(&["led-here", "other"])).await).len(), 2);
    assert_eq!(found(&client.call(12, &metadata(&["other"])).await), [("other", 3, 0)]);
    client.is_closed().await;
}

#[tokio::test]
async fn null_means_all_topics_and_none_means_none_but_in_version_0() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    assert_eq!(client.call(0, &metadata(&[])).await.topics.len(), 1);
    for version in 1..=12 {
        assert_eq!(client.call(version, &metadata(&[])).await.topics.len(), 0);
        let all = MetadataRequest::default().with_topics(None);
        assert_eq!(client.call(version, &all).await.topics.len(), 1);
    }
}

#[tokio::test]
async fn a_missing_topic_is_created_only_when_client_and_broker_both_want_it() {
    let mut broker = FakeBroker::new(Commits::AtOnce);
    broker.creates_topics = true;
    let server = Server::start(Arc::new(broker)).await;
    let mut client = server.client().await;
    let look = metadata(&["new"]).with_allow_auto_topic_creation(false);
    assert_eq!(found(&client.call(12, &look).await), [("new", 3, 0)]);
    let create = metadata(&["new", "bad/name"]).with_allow_auto_topic_creation(true);
    let begun = [("new", 5, 0), ("bad/name", 17, 0)];
    assert_eq!(found(&client.call(12, &create).await), begun, "answered at once, so the client tries again");
    assert_eq!(found(&client.call(12, &create).await), [("new", 0, 1), ("bad/name", 17, 0)]);

    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    assert_eq!(found(&client.call(12, &create).await), [("new", 3, 0), ("bad/name", 17, 0)]);
}

#[tokio::test]
async fn a_topic_is_found_by_its_id_from_version_10_on() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    let id = server.broker.topic("lines").expect("it is there").id.as_uuid();
    // Java's client sends an empty name.
    for (version, with) in [(10, None), (11, None), (12, None), (12, Some("")), (12, Some("other"))] {
        let topic = |id| MetadataRequestTopic::default().with_name(with.map(name)).with_topic_id(id);
        let request =
            MetadataRequest::default().with_topics(Some(vec![topic(id), topic(Uuid::from_u128(9))]));
        let response = client.call(version, &request).await;
        assert_eq!(found(&response), [("lines", 0, 2), ("", 100, 0)]);
        assert_eq!(response.topics[0].topic_id, id);
        assert_eq!(response.topics[1].name.is_none(), version == 12);
    }
}

#[tokio::test]
async fn metadata_names_the_authorized_operations_on_request() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    for (is_asked, expected) in
        [(false, (i32::MIN, i32::MIN)), (true, (0b1101_1111_1000, 0b1_1111_1010_0000))]
    {
        let request = metadata(&["lines"])
            .with_include_topic_authorized_operations(is_asked)
            .with_include_cluster_authorized_operations(is_asked);
        let response = client.call(8, &request).await;
        assert_eq!(
            (response.topics[0].topic_authorized_operations, response.cluster_authorized_operations),
            expected
        );
    }
}

fn topic(topic: &str, partitions: i32, replicas: i16) -> CreatableTopic {
    CreatableTopic::default()
        .with_name(name(topic))
        .with_num_partitions(partitions)
        .with_replication_factor(replicas)
}

#[tokio::test]
async fn topics_are_created_in_every_served_version() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    for version in 2..=7 {
        let wanted = topic(&format!("t{version}"), 4, 2);
        let request = CreateTopicsRequest::default().with_topics(vec![wanted]).with_timeout_ms(5000);
        let response = client.call(version, &request).await;
        let created = &response.topics[0];
        assert_eq!((created.error_code, created.name.as_str()), (0, &*format!("t{version}")));
        if version >= 5 {
            assert_eq!((created.num_partitions, created.replication_factor), (4, 2));
            assert_eq!(created.configs.as_ref().map(Vec::len), Some(42));
        }
        if version >= 7 {
            assert_eq!(Some(created.topic_id), server.broker.topic("t7").map(|topic| topic.id.as_uuid()));
        }
    }
}

#[tokio::test]
async fn an_invalid_topic_is_refused_with_a_message() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    let config = |name: &'static str, value: &'static str| {
        let (name, value) = (StrBytes::from_static_str(name), StrBytes::from_static_str(value));
        vec![CreatableTopicConfig::default().with_name(name).with_value(Some(value))]
    };
    let assigned = CreatableReplicaAssignment::default().with_broker_ids(vec![1.into()]);
    let topics = vec![
        topic("lines", 1, 1),
        topic("bad name", 1, 1),
        topic("a", 0, 1),
        topic("b", 1, 0),
        topic("c", 1, 3),
        topic("d", 1, -1).with_assignments(vec![assigned]),
        topic("e", 1, 1).with_configs(config("cleanup.policy", "never")),
        topic("e2", 1, 1).with_configs(config("retention.s", "1")),
        topic("f", 1, 1).with_configs(config("cleanup.policy", "compact")),
        topic("f2", 1, 1).with_configs(config("compression.type", "producer")),
        topic("g", 1, 1),
        topic("g", 1, 1),
    ];
    let request = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(5000);
    let response = client.call(5, &request).await;
    let codes: Vec<_> = response.topics.iter().map(|topic| topic.error_code).collect();
    assert_eq!(codes, [36, 17, 37, 38, 38, 42, 40, 40, 0, 0, 42]);
    let message = response.topics[7].error_message.as_deref().unwrap_or_default();
    assert!(message.starts_with("unknown config 'retention.s'"), "{message}");
    assert!(response.topics.iter().all(|topic| (topic.error_code == 0) == topic.error_message.is_none()));
}

#[tokio::test]
async fn a_replica_assignment_is_checked_as_in_kafka() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let assigned = |name: &str, partitions: &[(i32, &[i32])]| {
        let assignment = |(index, brokers): &(i32, &[i32])| {
            let brokers = brokers.iter().map(|id| (*id).into()).collect();
            CreatableReplicaAssignment::default().with_partition_index(*index).with_broker_ids(brokers)
        };
        topic(name, -1, -1).with_assignments(partitions.iter().map(assignment).collect())
    };
    let topics = vec![
        assigned("unsorted", &[(1, &[1]), (0, &[2])]),
        assigned("lines", &[(1, &[1])]),
        assigned("__cluster_metadata", &[(0, &[1])]),
        assigned("counted", &[(0, &[1])]).with_replication_factor(1),
        assigned("gap", &[(0, &[1]), (2, &[1])]),
        assigned("repeated", &[(0, &[1]), (0, &[1])]),
        assigned("empty", &[(0, &[])]),
        assigned("twice", &[(0, &[1, 1])]),
        assigned("negative", &[(0, &[-1])]),
        assigned("uneven", &[(0, &[1]), (1, &[1, 2])]),
    ];
    let response = server.client().await.call(5, &CreateTopicsRequest::default().with_topics(topics)).await;
    let codes: Vec<_> = response.topics.iter().map(|topic| topic.error_code).collect();
    assert_eq!(codes, [0, 36, 42, 42, 39, 39, 39, 39, 39, 39]);
    assert_eq!((response.topics[0].num_partitions, response.topics[0].replication_factor), (2, 1));
}

#[tokio::test]
async fn a_topic_with_two_replicas_is_created_with_a_warning() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let request = CreateTopicsRequest::default().with_topics(vec![topic("fragile", 1, 2)]);
    let created = server.client().await.call(7, &request).await.topics.remove(0);
    assert_eq!(created.error_code, 0);
    assert!(created.error_message.is_some_and(|message| message.contains("cannot tolerate")));
}

#[tokio::test]
async fn validation_creates_nothing() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    let topics = vec![topic("new", -1, -1)];
    let request = CreateTopicsRequest::default().with_topics(topics).with_validate_only(true);
    let response = client.call(7, &request).await;
    assert_eq!((response.topics[0].error_code, response.topics[0].num_partitions), (0, 1));
    assert!(server.broker.topic("new").is_none());
}

#[tokio::test]
async fn topics_grow_in_every_served_version() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    let topic = |topic, count| {
        CreatePartitionsTopic::default().with_name(name(topic)).with_count(count).with_assignments(None)
    };
    for version in 0..=3 {
        let count = 3 + i32::from(version);
        let assigned = topic("a", 9).with_assignments(Some(Vec::new()));
        let topics = vec![topic("lines", count), topic("absent", 2), assigned, topic("b", 1), topic("b", 1)];
        let request = CreatePartitionsRequest::default().with_topics(topics).with_timeout_ms(5000);
        let validated = client.call(version, &request.clone().with_validate_only(true)).await;
        assert_eq!(server.broker.partition_count(Some("lines")) as i32, count - 1, "nothing has changed");
        let response = client.call(version, &request).await;
        assert_eq!(validated, response);
        let codes: Vec<_> = response.results.iter().map(|topic| topic.error_code).collect();
        assert_eq!(codes, [0, 3, 3, 42]);
        assert_eq!(server.broker.partition_count(Some("lines")) as i32, count);
        assert_eq!(client.call(version, &request).await.results[0].error_code, 37, "it has that many");
    }
}

#[tokio::test]
async fn records_are_deleted_up_to_an_offset() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    let lines = server.broker.lines(0);
    lines.append(sample::batch(&Sample::default()), 3);
    lines.commit();
    let end = lines.watch().borrow().high_watermark.as_i64();
    for version in 0..=2 {
        for (offset, expected) in [(1, (0, 1)), (0, (0, 1)), (end + 1, (1, -1)), (-2, (1, -1))] {
            let partition = DeleteRecordsPartition::default().with_offset(offset);
            let topic =
                DeleteRecordsTopic::default().with_name(name("lines")).with_partitions(vec![partition]);
            let request = DeleteRecordsRequest::default().with_topics(vec![topic]);
            let response = client.call(version, &request).await;
            let result = &response.topics[0].partitions[0];
            assert_eq!((result.error_code, result.low_watermark), expected, "offset {offset}");
        }
    }
}

#[tokio::test]
async fn topics_are_deleted_by_name_and_by_id() {
    let server = Server::start(FakeBroker::new(Commits::AtOnce).into()).await;
    let mut client = server.client().await;
    for version in 1..=5 {
        server.broker.add_topic("gone", 1);
        let request = DeleteTopicsRequest::default().with_topic_names(vec![name("gone"), name("absent")]);
        let response = client.call(version, &request).await;
        let codes: Vec<_> = response.responses.iter().map(|topic| topic.error_code).collect();
        assert_eq!(codes, [0, 3]);
        assert!(server.broker.topic("gone").is_none());
    }
    server.broker.add_topic("gone", 1);
    let id = server.broker.add_topic("by-id", 1).id.as_uuid();
    let topics = vec![
        DeleteTopicState::default().with_name(Some(name("gone"))),
        DeleteTopicState::default().with_topic_id(id),
        DeleteTopicState::default().with_topic_id(Uuid::from_u128(9)),
    ];
    let response = client.call(6, &DeleteTopicsRequest::default().with_topics(topics)).await;
    let codes: Vec<_> = response.responses.iter().map(|topic| topic.error_code).collect();
    assert_eq!(codes, [0, 0, 100]);
    assert_eq!(response.responses[1].name, Some(name("by-id")));
    assert!(server.broker.topics().is_empty());
}

#[tokio::test]
async fn a_topic_that_a_request_names_twice_gets_one_error_and_is_not_deleted() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let id = server.broker.topic("lines").expect("it is there").id.as_uuid();
    let neither = DeleteTopicState::default().with_name(None);
    let (by_name, by_id) =
        (neither.clone().with_name(Some(name("lines"))), neither.clone().with_topic_id(id));
    for topics in [vec![by_name.clone(); 2], vec![by_id.clone(); 2], vec![by_id, by_name], vec![neither]] {
        let response =
            server.client().await.call(6, &DeleteTopicsRequest::default().with_topics(topics)).await;
        assert_eq!(response.responses.iter().map(|topic| topic.error_code).collect::<Vec<_>>(), [42]);
    }
    assert!(server.broker.topic("lines").is_some());
}

/// The client meant an earlier topic of that name, and the broker deleted the present one.
#[tokio::test]
async fn a_name_with_the_id_of_another_topic_deletes_nothing() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let topic = DeleteTopicState::default().with_name(Some(name("lines"))).with_topic_id(Uuid::from_u128(9));
    let request = DeleteTopicsRequest::default().with_topics(vec![topic]);
    assert_eq!(server.client().await.call(6, &request).await.responses[0].error_code, 42);
    assert!(server.broker.topic("lines").is_some());
}

#[tokio::test]
async fn a_topic_that_is_requested_several_times_is_described_once() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let response = server.client().await.call(9, &metadata(&["lines", "absent", "lines", "lines"])).await;
    assert_eq!(found(&response), [("lines", 0, 2), ("absent", 3, 0)]);
}

#[tokio::test]
async fn every_producer_gets_a_new_id_unless_its_transactional_id_has_one() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    for version in 0..=4 {
        let plain = InitProducerIdRequest::default().with_transactional_id(None);
        let response = client.call(version, &plain).await;
        let expected = (0, 1001 + i64::from(version), 0);
        assert_eq!((response.error_code, response.producer_id.0, response.producer_epoch), expected);
    }
    let transactional =
        InitProducerIdRequest::default().with_transactional_id(Some(StrBytes::from_static_str("tx").into()));
    for version in 0..=5 {
        let response = client.call(version, &transactional.clone().with_transaction_timeout_ms(1)).await;
        assert_eq!(
            (response.error_code, response.producer_id.0, response.producer_epoch),
            (0, 1006, version)
        );
    }
}

// The managers had no majority for a moment while a Java application started. It got COORDINATOR_NOT_AVAILABLE, looked
// for the coordinator of a transaction that it did not have, and failed for good.
#[tokio::test]
async fn without_managers_a_producer_gets_the_error_after_which_it_tries_again() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    server.broker.lose_managers();
    let mut client = server.client().await;
    for version in 0..=4 {
        let plain = InitProducerIdRequest::default().with_transactional_id(None);
        assert_eq!(client.call(version, &plain).await.error_code, 14, "COORDINATOR_LOAD_IN_PROGRESS");
    }
}

#[tokio::test]
async fn the_coordinator_of_a_group_or_a_transaction_is_found() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    for version in 0..=3 {
        let request = FindCoordinatorRequest::default().with_key(StrBytes::from_static_str("group"));
        let response = client.call(version, &request).await;
        assert_eq!((response.error_code, response.node_id.0), (0, 1));
        assert_eq!((response.host.as_str(), response.port), ("b1", 9092));
        if version >= 1 {
            let response = client.call(version, &request.with_key_type(1)).await;
            assert_eq!((response.error_code, response.node_id.0), (0, 1));
        }
    }
    let keys = vec![StrBytes::from_static_str("a"), StrBytes::from_static_str("lost")];
    let response = client.call(4, &FindCoordinatorRequest::default().with_coordinator_keys(keys)).await;
    let rows: Vec<_> = response.coordinators.iter().map(|c| (c.key.as_str(), c.error_code)).collect();
    assert_eq!(rows, [("a", 0), ("lost", 15)]);
}

#[tokio::test]
async fn api_versions_lists_all_apis_in_every_served_version() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    for version in 0..=4 {
        let response = client.call(version, &ApiVersionsRequest::default()).await;
        assert_eq!((response.error_code, response.api_keys.len()), (0, crate::apis::SERVED.len()));
        let produce = &response.api_keys[0];
        assert_eq!((produce.api_key, produce.min_version, produce.max_version), (0, 0, 13));
    }
}

#[tokio::test]
async fn partitions_move_to_the_brokers_that_an_operator_names() {
    use kafka_protocol::messages::alter_partition_reassignments_request::{
        AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
    };
    use kafka_protocol::messages::list_partition_reassignments_request::{
        ListPartitionReassignmentsRequest, ListPartitionReassignmentsTopics,
    };
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    let to = |index, brokers: Option<&[i32]>| {
        let replicas = brokers.map(|brokers| brokers.iter().map(|id| (*id).into()).collect());
        ReassignablePartition::default().with_partition_index(index).with_replicas(replicas)
    };
    let partitions = vec![
        to(0, Some(&[2, 1])),
        to(1, Some(&[3])),
        to(1, Some(&[-1])),
        to(7, Some(&[1])),
        to(0, None),
        to(1, None),
        to(7, None),
    ];
    let topic = ReassignableTopic::default().with_name(name("lines")).with_partitions(partitions);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    let response = client.call(0, &request).await;
    let codes: Vec<i16> = response.responses[0].partitions.iter().map(|result| result.error_code).collect();
    assert_eq!(codes, [0, 39, 39, 3, 0, 85, 3]);
    let topic = ReassignableTopic::default().with_name(name("lines"));
    let topic = topic.with_partitions(vec![to(1, Some(&[2, 1])), to(1, Some(&[2]))]);
    let response =
        client.call(1, &request.with_topics(vec![topic]).with_allow_replication_factor_change(false)).await;
    let codes: Vec<i16> = response.responses[0].partitions.iter().map(|result| result.error_code).collect();
    assert_eq!((codes, response.allow_replication_factor_change), (vec![0, 38], false));

    let all = ListPartitionReassignmentsRequest::default().with_topics(None);
    let moving = client.call(0, &all).await.topics;
    let partition = &moving[0].partitions[0];
    assert_eq!((moving.len(), moving[0].name.as_str(), partition.partition_index), (1, "lines", 0));
    assert_eq!(partition.replicas, [2, 1, 3]);
    assert_eq!(partition.adding_replicas, [2]);
    assert_eq!(partition.removing_replicas, [3]);
    let other =
        ListPartitionReassignmentsTopics::default().with_name(name("lines")).with_partition_indexes(vec![1]);
    let some = ListPartitionReassignmentsRequest::default().with_topics(Some(vec![other]));
    assert!(client.call(0, &some).await.topics.is_empty());
}

#[tokio::test]
async fn a_preferred_leader_need_not_be_elected_and_no_other_is() {
    use kafka_protocol::messages::elect_leaders_request::{ElectLeadersRequest, TopicPartitions};
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    let some = TopicPartitions::default().with_topic(name("lines")).with_partitions(vec![1, 2]);
    for version in 0..=2 {
        let request = ElectLeadersRequest::default().with_topic_partitions(Some(vec![some.clone()]));
        let results = client.call(version, &request).await.replica_election_results;
        let codes: Vec<i16> = results[0].partition_result.iter().map(|result| result.error_code).collect();
        assert_eq!(codes, [84, 3]);
        // As in Kafka, the answer for all partitions lists only those with another leader.
        let all = ElectLeadersRequest::default().with_topic_partitions(None);
        assert_eq!(client.call(version, &all).await.replica_election_results, []);
        // Each lookup takes time for all partitions. With one for each, 10,000 partitions kept a thread busy for minutes.
        assert_eq!(server.broker.lookups.swap(0, Relaxed), 4, "each request looks before and after the wait");
    }
    let unknown =
        ElectLeadersRequest::default().with_election_type(7).with_topic_partitions(Some(vec![some]));
    let response = client.call(2, &unknown).await;
    assert_eq!(
        (response.error_code, response.replica_election_results[0].partition_result[0].error_code),
        (42, 42)
    );
}
