//! Quotas: how clients change and see them, and how they slow a client down. In memory and with virtual time.

use std::sync::Arc;
use std::time::Duration;

use broker_core::testing::sample::{Sample, batch};
use flotilla_ops::identity::Identity;
use flotilla_ops::metrics::MetricsText;
use kafka_protocol::messages::alter_client_quotas_request::{
    AlterClientQuotasRequest, EntityData, EntryData, OpData,
};
use kafka_protocol::messages::describe_client_quotas_request::{ComponentData, DescribeClientQuotasRequest};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use kafka_protocol::messages::{ApiVersionsRequest, FetchResponse};
use tokio::io::DuplexStream;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Client;
use crate::Limits;
use crate::apis::SERVED;
use crate::connection::serve;
use crate::context::ServerContext;
use crate::session::Session;
use crate::testing::broker::{Commits, FakeBroker};
use crate::wire::text;

const PRODUCE: &str = "producer_byte_rate";
const FETCH: &str = "consumer_byte_rate";
const INVALID: i16 = 42;

type Broker = Arc<ServerContext>;

fn broker() -> Broker {
    Arc::new(ServerContext::new(FakeBroker::with_lines(Commits::AtOnce), SERVED, Limits::default()))
}

fn connect(broker: &Broker, is_node: bool) -> Client<DuplexStream> {
    let address = ([127, 0, 0, 1], 9092).into();
    let session = Arc::new(
        Session::new(address, address)
            .with_certificate(is_node.then_some(Identity::Node), &Default::default()),
    );
    let (client, server) = tokio::io::duplex(1 << 20);
    let (read, write) = tokio::io::split(server);
    tokio::spawn(serve(broker.clone(), session, read, write, CancellationToken::new()));
    Client { stream: client, next_id: 1 }
}

type Part = (&'static str, Option<&'static str>);

/// A change of one entity. Without a value, the quota is removed.
fn entry(entity: &[Part], key: &'static str, value: Option<f64>) -> EntryData {
    let part = |(kind, name): &Part| {
        EntityData::default().with_entity_type(text(kind)).with_entity_name(name.map(text))
    };
    let change =
        OpData::default().with_key(text(key)).with_value(value.unwrap_or(0.0)).with_remove(value.is_none());
    EntryData::default().with_entity(entity.iter().map(part).collect()).with_ops(vec![change])
}

/// Changes quotas. Returns the error of each entry.
async fn alter(client: &mut Client<DuplexStream>, entries: Vec<EntryData>) -> Vec<(i16, String)> {
    let response = client.call(1, &AlterClientQuotasRequest::default().with_entries(entries)).await;
    let error = |message: Option<_>| message.map_or(String::new(), |message| format!("{message:?}"));
    response.entries.into_iter().map(|entry| (entry.error_code, error(entry.error_message))).collect()
}

/// The quotas of entities that have all these types and no others, as text.
async fn described(
    client: &mut Client<DuplexStream>,
    version: i16,
    filter: &[(&str, i8, Option<&str>)],
) -> Vec<String> {
    let component = |(kind, match_type, name): &(&str, i8, Option<&str>)| {
        ComponentData::default()
            .with_entity_type(text(kind))
            .with_match_type(*match_type)
            .with_match(name.map(text))
    };
    let request = DescribeClientQuotasRequest::default()
        .with_components(filter.iter().map(component).collect())
        .with_strict(true);
    let response = client.call(version, &request).await;
    assert_eq!((response.error_code, response.error_message), (0, None));
    let entries = response.entries.expect("a list").into_iter().map(|entry| {
        let entity = entry.entity.iter().map(|part| {
            format!("{}={} ", &*part.entity_type, part.entity_name.as_deref().unwrap_or("<default>"))
        });
        let values = entry.values.iter().map(|value| format!("{}={} ", &*value.key, value.value));
        entity.chain(values).collect::<String>().trim_end().to_owned()
    });
    entries.collect()
}

#[tokio::test(start_paused = true)]
async fn quotas_are_changed_listed_by_entity_and_removed() {
    let broker = broker();
    let mut client = connect(&broker, false);
    let (ann, app): (Part, Part) = (("user", Some("ann")), ("client-id", Some("app")));
    let entries = vec![
        entry(&[ann], PRODUCE, Some(1048576.0)),
        entry(&[ann], FETCH, Some(7.0)),
        entry(&[("user", None)], FETCH, Some(8.0)),
        entry(&[app, ann], PRODUCE, Some(9.0)),
    ];
    assert_eq!(alter(&mut client, entries).await, vec![(0, String::new()); 4]);
    for version in [0, 1] {
        let users = described(&mut client, version, &[("user", 2, None)]).await;
        assert_eq!(
            users,
            [
                "user=<default> consumer_byte_rate=8",
                "user=ann producer_byte_rate=1048576 consumer_byte_rate=7"
            ]
        );
        assert_eq!(described(&mut client, version, &[("user", 1, None)]).await, users[..1]);
        assert_eq!(described(&mut client, version, &[("user", 0, Some("ann"))]).await, users[1..]);
        let both = described(&mut client, version, &[("user", 2, None), ("client-id", 2, None)]).await;
        assert_eq!(both, ["user=ann client-id=app producer_byte_rate=9"]);
        assert!(described(&mut client, version, &[("ip", 2, None)]).await.is_empty());
    }
    let removed = alter(&mut client, vec![entry(&[ann], PRODUCE, None), entry(&[ann], FETCH, None)]).await;
    assert_eq!(removed, vec![(0, String::new()); 2]);
    assert!(described(&mut client, 1, &[("user", 0, Some("ann"))]).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_unknown_quota_is_refused_by_name_and_the_others_are_changed() {
    let broker = broker();
    let mut client = connect(&broker, false);
    let ann: Part = ("user", Some("ann"));
    let bad = [
        (entry(&[ann], "request_rate", Some(50.0)), "unknown quota 'request_rate': use "),
        (entry(&[ann], FETCH, Some(0.5)), "invalid value 0.5 for consumer_byte_rate: use "),
        (
            entry(&[("ip", Some("10.0.0.1"))], "connection_creation_rate", Some(1.0)),
            "quotas for 'ip' are not",
        ),
    ];
    let entries = bad.iter().map(|(entry, _)| entry.clone()).chain([entry(&[ann], PRODUCE, Some(1.0))]);
    let errors = alter(&mut client, entries.collect()).await;
    for ((_, expected), (code, message)) in bad.iter().zip(&errors) {
        assert!(*code == INVALID && message.contains(expected), "{message}");
    }
    assert_eq!((errors[3].0, broker.backend.access().quotas().len()), (0, 1));
    let only_checked = AlterClientQuotasRequest::default()
        .with_entries(vec![entry(&[ann], FETCH, Some(1.0))])
        .with_validate_only(true);
    assert_eq!(client.call(0, &only_checked).await.entries[0].error_code, 0);
    assert_eq!(broker.backend.access().quotas().len(), 1);
}

/// A request with one batch that has about this many bytes.
fn produce(acks: i16, bytes: usize) -> ProduceRequest {
    let records = batch(&Sample { timestamps: vec![5], value: vec![7; bytes], ..Sample::default() });
    let partition = PartitionProduceData::default().with_index(0).with_records(Some(records));
    let topic =
        TopicProduceData::default().with_name(text("lines").into()).with_partition_data(vec![partition]);
    ProduceRequest::default().with_acks(acks).with_timeout_ms(5000).with_topic_data(vec![topic])
}

fn fetch(offset: i64) -> FetchRequest {
    let partition = FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default().with_topic(text("lines").into()).with_partitions(vec![partition]);
    FetchRequest::default().with_replica_id((-1).into()).with_max_bytes(1 << 20).with_topics(vec![topic])
}

fn fetched(response: &FetchResponse) -> usize {
    response.responses[0].partitions[0].records.as_ref().map_or(0, bytes::Bytes::len)
}

/// How long the client waits for the answer to its next request, in seconds.
async fn next_answer(client: &mut Client<DuplexStream>) -> u64 {
    let begun = Instant::now();
    client.call(3, &ApiVersionsRequest::default()).await;
    begun.elapsed().as_secs()
}

#[tokio::test(start_paused = true)]
async fn a_producer_over_its_quota_is_answered_at_once_and_its_next_request_waits() {
    let broker = broker();
    let mut client = connect(&broker, false);
    alter(&mut client, vec![entry(&[("client-id", Some("test"))], PRODUCE, Some(1000.0))]).await;
    // The bucket has ten seconds' worth.
    assert_eq!(client.call(9, &produce(-1, 9000)).await.throttle_time_ms, 0);
    assert_eq!(next_answer(&mut client).await, 0);
    let begun = Instant::now();
    let response = client.call(9, &produce(-1, 5000)).await;
    assert_eq!((response.throttle_time_ms / 1000, begun.elapsed()), (4, Duration::ZERO));
    assert_eq!(next_answer(&mut client).await, 4);
    // No response tells it to the client, but it waits all the same.
    client.send(9, &produce(0, 5000)).await;
    assert_eq!(next_answer(&mut client).await, 5);
    assert_eq!(client.call(9, &produce(-1, 500_000)).await.throttle_time_ms, 30_000, "no one waits longer");

    let mut page = MetricsText::default();
    broker.request_metrics.add_metrics(&mut page);
    let metrics = page.as_str();
    assert!(metrics.contains("flotilla_kafka_requests_throttled_total 2\n"), "{metrics}");

    let mut node = connect(&broker, true);
    assert_eq!(node.call(9, &produce(-1, 500_000)).await.throttle_time_ms, 0, "nodes have no quota");
}

#[tokio::test(start_paused = true)]
async fn a_consumer_gets_what_its_quota_has_left_and_the_requests_behind_the_fetch_wait() {
    let broker = broker();
    let mut client = connect(&broker, false);
    for _ in 0..40 {
        client.call(9, &produce(-1, 900)).await;
    }
    alter(&mut client, vec![entry(&[("user", None)], FETCH, Some(1000.0))]).await;
    let first = client.call(11, &fetch(0)).await;
    assert!((9000..=10_000).contains(&fetched(&first)), "{}", fetched(&first));
    assert_eq!(first.throttle_time_ms, 0);
    // Both requests are sent before the first is answered.
    let begun = Instant::now();
    client.send(11, &fetch(10)).await;
    client.send(11, &fetch(11)).await;
    let (_, one_batch) = client.receive::<FetchRequest>(11).await;
    assert!((900..1000).contains(&fetched(&one_batch)), "it gets a second's worth");
    assert!(one_batch.throttle_time_ms > 0 && begun.elapsed() == Duration::ZERO);
    client.receive::<FetchRequest>(11).await;
    assert!(begun.elapsed() >= Duration::from_millis(one_batch.throttle_time_ms.unsigned_abs().into()));
}

/// A user with a quota of 10 kB a second wrote and read 20 MB in a second, with a new connection for each request.
#[tokio::test(start_paused = true)]
async fn a_new_connection_waits_for_what_its_user_owes() {
    let broker = broker();
    let mut first = connect(&broker, false);
    let quota = |key| entry(&[("user", None)], key, Some(1000.0));
    alter(&mut first, vec![quota(PRODUCE), quota(FETCH)]).await;
    first.call(9, &produce(-1, 15_000)).await;

    let mut second = connect(&broker, false);
    assert_eq!(next_answer(&mut second).await, 0, "other requests do not wait");
    let begun = Instant::now();
    second.call(9, &produce(-1, 10)).await;
    assert_eq!(begun.elapsed().as_secs(), 5);

    for wait in [0, 5] {
        let (mut reader, begun) = (connect(&broker, false), Instant::now());
        assert!(fetched(&reader.call(11, &fetch(0)).await) > 15_000);
        assert_eq!(begun.elapsed().as_secs(), wait);
    }
}
