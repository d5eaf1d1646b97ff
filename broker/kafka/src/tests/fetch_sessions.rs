//! Fetch sessions (KIP-227) over a TCP connection.

use std::sync::Arc;

use broker_core::service::{Catalog, Leadership};
use broker_core::testing::sample::{self, Sample};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::fetch_response::FetchResponse;
use tokio::time::timeout;

use super::{Client, DEADLINE, Server};
use crate::Limits;
use crate::testing::broker::{Commits, FakeBroker, broker, epoch};
use crate::wire::text;

const VERSION: i16 = 12;
const ID_NOT_FOUND: i16 = 70;
const INVALID_EPOCH: i16 = 71;

/// A partition in a response: its number, its error, its high watermark, and whether it has records.
type Found = (i32, i16, i64, bool);

struct Consumer {
    client: Client,
    session: i32,
    epoch: i32,
}

fn naming(offsets: &[(i32, i64)]) -> FetchRequest {
    let partition = |&(index, offset)| {
        let partition = FetchPartition::default().with_partition(index).with_fetch_offset(offset);
        partition.with_current_leader_epoch(3).with_partition_max_bytes(1 << 20)
    };
    let topic = FetchTopic::default().with_topic(text("lines").into());
    let topics = vec![topic.with_partitions(offsets.iter().map(partition).collect())];
    FetchRequest::default().with_min_bytes(1).with_max_bytes(1 << 20).with_topics(topics)
}

fn forgetting(partitions: &[i32]) -> FetchRequest {
    let topic =
        ForgottenTopic::default().with_topic(text("lines").into()).with_partitions(partitions.to_vec());
    naming(&[]).with_forgotten_topics_data(vec![topic])
}

fn found(response: &FetchResponse) -> Vec<Found> {
    assert_eq!(response.error_code, 0);
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions
        .map(|it| {
            (it.partition_index, it.error_code, it.high_watermark, !it.records.as_ref().unwrap().is_empty())
        })
        .collect()
}

impl Consumer {
    /// Begins a session with the first `count` partitions.
    async fn of(server: &Server, count: i32) -> Self {
        let mut consumer = Self { client: server.client().await, session: 0, epoch: 0 };
        let all: Vec<_> = (0..count).map(|index| (index, 0)).collect();
        assert_eq!(consumer.fetch(naming(&all)).await.len(), all.len(), "the first response names all");
        consumer
    }

    fn next(&mut self, request: FetchRequest) -> FetchRequest {
        self.epoch += 1;
        request.with_session_id(self.session).with_session_epoch(self.epoch - 1)
    }

    async fn fetch(&mut self, request: FetchRequest) -> Vec<Found> {
        let request = self.next(request);
        let response = self.client.call(VERSION, &request).await;
        self.session = response.session_id;
        found(&response)
    }

    async fn error_of(&mut self, version: i16, request: FetchRequest) -> i16 {
        let response = self.client.call(version, &request).await;
        assert_eq!((response.session_id, response.responses.len()), (0, 0));
        response.error_code
    }
}

async fn server(limits: Limits) -> Server {
    let server = Server::start_within(limits, Arc::new(FakeBroker::new(Commits::AtOnce))).await;
    server.broker.add_topic("lines", 300);
    server
}

fn produce(server: &Server, partition: i32) {
    let partition = server.broker.lines(partition);
    partition.append(sample::batch(&Sample { timestamps: vec![1], ..Sample::default() }), 3);
    partition.commit();
}

#[tokio::test]
async fn a_response_names_only_the_partitions_with_news() {
    let server = server(Limits::default()).await;
    let mut consumer = Consumer::of(&server, 300).await;
    assert_ne!(consumer.session, 0);
    assert_eq!(consumer.fetch(naming(&[])).await, []);
    produce(&server, 7);
    assert_eq!(consumer.fetch(naming(&[])).await, [(7, 0, 1, true)]);
    assert_eq!(consumer.fetch(naming(&[])).await, [(7, 0, 1, true)], "the client has not moved on");
    assert_eq!(consumer.fetch(naming(&[(7, 1)])).await, []);
    (0..300).for_each(|partition| produce(&server, partition));
    assert_eq!(consumer.fetch(naming(&[])).await.len(), 300);
}

#[tokio::test]
async fn partitions_are_added_and_forgotten_and_the_last_one_ends_the_session() {
    let server = server(Limits::default()).await;
    let mut consumer = Consumer::of(&server, 2).await;
    assert_eq!(consumer.fetch(naming(&[(5, 0)])).await, [(5, 0, 0, false)]);
    [0, 1, 2].into_iter().for_each(|partition| produce(&server, partition));
    assert_eq!(consumer.fetch(forgetting(&[0, 9])).await, [(1, 0, 1, true)]);
    assert_eq!((consumer.fetch(forgetting(&[1, 5])).await, consumer.session), (vec![], 0));
}

#[tokio::test]
async fn a_request_waits_for_partitions_that_it_does_not_name() {
    let server = server(Limits::default()).await;
    let mut consumer = Consumer::of(&server, 300).await;
    // The new partition shows when the request waits.
    server.broker.add_topic("other", 1);
    let mut request = naming(&[(0, 0)]).with_max_wait_ms(60_000);
    request.topics[0].topic = text("other").into();
    let other = server.broker.find("other", 0).unwrap();
    let waits = other.one_more_waits();
    let request = consumer.next(request);
    consumer.client.send(VERSION, &request).await;
    timeout(DEADLINE, waits).await.expect("it waits");
    produce(&server, 299);
    let (_, response) = consumer.client.receive::<FetchRequest>(VERSION).await;
    assert_eq!(found(&response), [(299, 0, 1, true), (0, 0, 0, false)]);
}

/// KAFKA-12330: partitions that had only got a new high watermark went to the back too, and starved.
#[tokio::test]
async fn only_a_partition_that_returns_records_goes_to_the_back() {
    let server = server(Limits::default()).await;
    let mut consumer = Consumer::of(&server, 3).await;
    let mut served = Vec::new();
    for _ in 0..6 {
        (0..3).for_each(|partition| produce(&server, partition));
        let found = consumer.fetch(naming(&[]).with_max_bytes(1)).await;
        assert_eq!(found.len(), 3, "all have a new high watermark");
        served.extend(found.iter().filter(|it| it.3).map(|it| it.0));
    }
    assert_eq!(served, [0, 1, 2, 0, 1, 2]);
}

/// KAFKA-9338: only the first request of a session had its leader epochs checked.
#[tokio::test]
async fn a_new_epoch_a_new_leader_and_a_deletion_are_reported_until_the_client_reacts() {
    let server = server(Limits::default()).await;
    let mut consumer = Consumer::of(&server, 4).await;
    server.broker.lines(0).lead(Leadership::Serving(epoch(4)));
    server.broker.lines(1).lead(Leadership::Elsewhere { leader: Some(broker(2)) });
    server.broker.lines(2).delete();
    for _ in 0..2 {
        let found = consumer.fetch(naming(&[]).with_max_wait_ms(60_000)).await;
        assert_eq!(found.iter().map(|it| (it.0, it.1)).collect::<Vec<_>>(), [(0, 74), (1, 6), (2, 3)]);
    }
    let mut request = naming(&[(0, 0)]).with_forgotten_topics_data(forgetting(&[1, 2]).forgotten_topics_data);
    request.topics[0].partitions[0].current_leader_epoch = 4;
    assert_eq!(consumer.fetch(request).await, [(0, 0, 0, false)]);
}

#[tokio::test]
async fn a_request_that_does_not_continue_the_session_of_its_connection_is_refused() {
    let server = server(Limits::default()).await;
    let (mut consumer, mut other) = (Consumer::of(&server, 1).await, Consumer::of(&server, 1).await);
    let next = consumer.next(naming(&[]));
    assert_eq!(other.error_of(VERSION, next.clone()).await, ID_NOT_FOUND);
    assert_eq!(consumer.error_of(VERSION, next.clone().with_session_epoch(2)).await, INVALID_EPOCH);
    let id = server.broker.topic("lines").unwrap().id.as_uuid();
    let by_id = next.clone().with_topics(vec![FetchTopic::default().with_topic_id(id)]);
    assert_eq!(consumer.error_of(13, by_id).await, 106, "FETCH_SESSION_TOPIC_ID_ERROR");
    // kafka-go sends the id -1 with the epoch -1.
    for id in [-1, consumer.session] {
        let full = naming(&[(1, 0)]).with_session_id(id).with_session_epoch(-1);
        let response = consumer.client.call(VERSION, &full).await;
        assert_eq!((found(&response), response.session_id), (vec![(1, 0, 0, false)], 0));
        let expected = if id == -1 { INVALID_EPOCH } else { ID_NOT_FOUND };
        assert_eq!(consumer.error_of(VERSION, next.clone().with_session_epoch(9)).await, expected);
    }
}

#[tokio::test]
async fn without_memory_for_a_session_a_client_is_served_without_one() {
    // One client gets half: 63 partitions.
    let server = server(Limits { all_fetch_session_bytes: 128 << 10, ..Limits::default() }).await;
    assert_eq!(Consumer::of(&server, 70).await.session, 0);
    let mut consumer = Consumer::of(&server, 60).await;
    assert_ne!(consumer.session, 0);
    assert_eq!(Consumer::of(&server, 10).await.session, 0);
    let more = consumer.next(naming(&(60..70).map(|index| (index, 0)).collect::<Vec<_>>()));
    assert_eq!(consumer.error_of(VERSION, more).await, ID_NOT_FOUND);
    assert_ne!(Consumer::of(&server, 60).await.session, 0, "its memory is free again");
}
