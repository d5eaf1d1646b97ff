//! What operators see of the requests.

use broker_core::testing::sample::{self, Sample};
use bytes::Bytes;
use flotilla_ops::metrics::MetricsText;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use kafka_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use kafka_protocol::messages::{ApiVersionsRequest, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::Server;
use crate::testing::broker::{Commits, FakeBroker};

fn name(name: &'static str) -> TopicName {
    TopicName(StrBytes::from_static_str(name))
}

fn produce(batches: Vec<(i32, Bytes)>) -> ProduceRequest {
    let data = batches.into_iter().map(|(index, records)| {
        PartitionProduceData::default().with_index(index).with_records(Some(records))
    });
    let topic = TopicProduceData::default().with_name(name("lines")).with_partition_data(data.collect());
    ProduceRequest::default().with_acks(-1).with_timeout_ms(5000).with_topic_data(vec![topic])
}

fn fetch(offset: i64) -> FetchRequest {
    let partition = FetchPartition::default()
        .with_partition(0)
        .with_fetch_offset(offset)
        .with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default().with_topic(name("lines")).with_partitions(vec![partition]);
    FetchRequest::default().with_replica_id((-1).into()).with_max_bytes(1 << 20).with_topics(vec![topic])
}

#[tokio::test]
async fn requests_errors_and_records_are_counted() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    let batch = sample::batch(&Sample { timestamps: vec![5, 6, 7], ..Sample::default() });
    let size = batch.len() as u64;
    client.call(9, &produce(vec![(0, batch.clone())])).await;
    // One partition does not exist, so the request counts as failed, and its other batch as committed.
    client.call(9, &produce(vec![(99, batch.clone()), (0, batch)])).await;
    client.call(11, &fetch(1)).await;
    client.call(11, &fetch(7)).await;
    let absent = MetadataRequestTopic::default().with_name(Some(name("absent")));
    client.call(9, &MetadataRequest::default().with_topics(Some(vec![absent]))).await;
    client.call(3, &ApiVersionsRequest::default()).await;
    let mut bad = server.client().await;
    bad.send_frame(b"\x00\x03\x00\x00\x00\x00\x00\x01\xff\xff\x7f\xff\xff\xff").await;
    bad.is_closed().await;

    let mut page = MetricsText::default();
    server.port.add_metrics(&mut page);
    server.port.add_topic_metrics(&mut page, |_| true);
    let value = |name: &str| {
        let line = page.as_str().lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        line.unwrap_or_else(|| panic!("{name}: {}", page.as_str())).parse::<u64>().expect("a number")
    };
    let requests = |api: &str| {
        ["flotilla_kafka_requests_total", "flotilla_kafka_request_errors_total"]
            .map(|name| value(&format!("{name}{{api=\"{api}\"}}")))
    };
    assert_eq!(requests("Produce"), [2, 1]);
    assert_eq!(requests("Fetch"), [2, 1], "there is no offset 7");
    assert_eq!(requests("Metadata"), [2, 2], "one names an unknown topic, and one is invalid");
    assert_eq!(requests("ApiVersions"), [1, 0]);
    assert_eq!(requests("DeleteTopics"), [0, 0]);
    assert_eq!(value("flotilla_produced_records_total"), 6);
    assert_eq!(value("flotilla_produced_bytes_total"), 2 * size);
    assert_eq!(value("flotilla_fetched_records_total"), 6);
    assert_eq!(value("flotilla_fetched_bytes_total"), 2 * size);
    assert_eq!(value("flotilla_kafka_request_seconds_count{api=\"Produce\"}"), 2);
    assert_eq!(value("flotilla_kafka_request_seconds_count{api=\"other\"}"), 3);
    assert_eq!(value("flotilla_kafka_api_seconds_count{api=\"Metadata\"}"), 2);
    assert_eq!(value("flotilla_topic_produced_bytes_total{topic=\"lines\"}"), 2 * size);
    assert_eq!(value("flotilla_topic_fetched_records_total{topic=\"lines\"}"), 6);
    assert!(server.port.queues().iter().all(|queue| queue.length < queue.limit));
}
