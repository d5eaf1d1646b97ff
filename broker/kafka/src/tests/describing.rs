//! DescribeCluster, DescribeLogDirs and DescribeProducers over a TCP connection.

use broker_core::testing::sample::{self, Sample};
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeLogDirsRequest, DescribeProducersRequest};

use super::Server;
use crate::testing::broker::{Commits, FakeBroker};
use crate::wire::text;

#[tokio::test]
async fn the_cluster_is_described_in_every_served_version() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    for version in 0..=2 {
        let request = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
        let response = client.call(version, &request).await;
        assert_eq!(response.cluster_authorized_operations, 0b1_1111_1010_0000);
        assert_eq!((response.error_code, response.cluster_id.as_str()), (0, "fake"));
        assert_eq!(response.controller_id.0, 2);
        let brokers = response.brokers.iter();
        let brokers: Vec<_> =
            brokers.map(|b| (b.broker_id.0, b.host.as_str(), b.port, b.rack.as_deref())).collect();
        assert_eq!(brokers, [(1, "b1", 9092, None), (2, "b2", 9093, Some("r2"))]);
    }
    for (endpoint, code) in [(2, 114), (3, 115)] {
        let request = DescribeClusterRequest::default().with_endpoint_type(endpoint);
        let response = client.call(1, &request).await;
        assert_eq!((response.error_code, response.brokers.len()), (code, 0));
    }
}

#[tokio::test]
async fn a_broker_says_how_much_each_partition_takes() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    server.broker.add_topic("other", 1);
    let batch = sample::batch(&Sample::default());
    let size = batch.len() as i64;
    let lines = server.broker.lines(1);
    lines.append(batch, 3);
    lines.commit();
    let mut client = server.client().await;
    for version in 1..=4 {
        let all = client.call(version, &DescribeLogDirsRequest::default().with_topics(None)).await;
        let dir = &all.results[0];
        assert_eq!((all.error_code, dir.error_code, dir.log_dir.as_str()), (0, 0, "/data"));
        let topics: Vec<_> =
            dir.topics.iter().map(|topic| (topic.name.as_str(), topic.partitions.len())).collect();
        assert_eq!(topics, [("lines", 2), ("other", 1)]);
        assert_eq!(dir.topics[0].partitions[1].partition_size, size);
        if version >= 4 {
            assert_eq!((dir.total_bytes, dir.usable_bytes), (1000, 300));
        }
        let one =
            DescribableLogDirTopic::default().with_topic(text("lines").into()).with_partitions(vec![1, 9]);
        let some = DescribeLogDirsRequest::default().with_topics(Some(vec![one]));
        let some = client.call(version, &some).await;
        let [topic] = &some.results[0].topics[..] else { panic!("one topic") };
        assert_eq!((topic.partitions.len(), topic.partitions[0].partition_index), (1, 1));
    }
}

#[tokio::test]
async fn the_producers_of_a_partition_are_listed_once() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let topic = |name, partitions| {
        TopicRequest::default().with_name(text(name).into()).with_partition_indexes(partitions)
    };
    let topics = vec![topic("lines", vec![0, 7]), topic("absent", vec![0]), topic("lines", vec![1; 50])];
    let request = DescribeProducersRequest::default().with_topics(topics);
    let response = server.client().await.call(0, &request).await;
    let codes = |topic: usize| -> Vec<i16> {
        response.topics[topic].partitions.iter().map(|partition| partition.error_code).collect()
    };
    assert_eq!((codes(0), codes(1)), (vec![0, 3], vec![3]));
    assert_eq!(codes(2), [0]);
    let producer = &response.topics[0].partitions[0].active_producers[5];
    assert_eq!((producer.producer_id.0, producer.producer_epoch, producer.last_sequence), (5, 1, 7));
    assert_eq!((producer.last_timestamp, producer.current_txn_start_offset), (-1, -1));
}

#[tokio::test]
async fn many_partitions_share_the_room_for_producers_and_none_fails() {
    let broker = FakeBroker::with_lines(Commits::AtOnce);
    broker.add_topic("wide", 500);
    let server = Server::start(broker).await;
    let wide =
        TopicRequest::default().with_name(text("wide").into()).with_partition_indexes((0..500).collect());
    let response =
        server.client().await.call(0, &DescribeProducersRequest::default().with_topics(vec![wide])).await;
    let found: Vec<_> =
        response.topics[0].partitions.iter().map(|it| (it.error_code, it.active_producers.len())).collect();
    assert_eq!(found, [(0, 200); 500]);
}
