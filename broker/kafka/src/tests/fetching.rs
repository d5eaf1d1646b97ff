//! Fetch and ListOffsets over a TCP connection.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use broker_core::record::Offset;
use broker_core::service::{Catalog, Leadership, Partitions};
use broker_core::testing::sample::{self, Sample};
use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::messages::TopicName;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::protocol::{Encodable, StrBytes};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{Client, DEADLINE, Server};
use crate::apis::{self, Call, CallError, SERVED};
use crate::context::ServerContext;
use crate::response_budget::Response;
use crate::session::Session;
use crate::testing::broker::{Commits, FakeBroker, broker, epoch};
use crate::wire::Request;
use crate::{Limits, connection};

/// Longer than any test may take, so a fetch that waits this long fails its test.
const LONG_MS: i32 = 60_000;

fn name(name: &'static str) -> TopicName {
    TopicName(StrBytes::from_static_str(name))
}

fn batch(timestamps: Vec<i64>) -> Bytes {
    sample::batch(&Sample { timestamps, ..Sample::default() })
}

struct Wanted {
    offsets: Vec<(i32, i64)>,
    epoch: i32,
    max_bytes: i32,
    min_bytes: i32,
    wait_ms: i32,
}

impl Default for Wanted {
    fn default() -> Self {
        Self { offsets: vec![(0, 0)], epoch: -1, max_bytes: 1 << 20, min_bytes: 1, wait_ms: 0 }
    }
}

fn request(wanted: &Wanted) -> FetchRequest {
    let partitions = wanted.offsets.iter().map(|(index, offset)| {
        FetchPartition::default()
            .with_partition(*index)
            .with_fetch_offset(*offset)
            .with_current_leader_epoch(wanted.epoch)
            .with_partition_max_bytes(wanted.max_bytes)
    });
    let topic = FetchTopic::default().with_topic(name("lines")).with_partitions(partitions.collect());
    FetchRequest::default()
        .with_replica_id((-1).into())
        .with_max_wait_ms(wanted.wait_ms)
        .with_min_bytes(wanted.min_bytes)
        .with_max_bytes(wanted.max_bytes)
        .with_topics(vec![topic])
}

async fn fetch(client: &mut Client, version: i16, wanted: Wanted) -> Vec<PartitionData> {
    let mut response = client.call(version, &request(&wanted)).await;
    assert_eq!((response.error_code, response.session_id), (0, 0));
    response.responses.remove(0).partitions
}

fn records(partition: &PartitionData) -> &[u8] {
    partition.records.as_deref().expect("records are never null")
}

/// From version 13 on, a request names the topic by its id.
#[tokio::test]
async fn a_topic_is_read_by_its_id_and_a_topic_of_the_same_name_is_not() {
    let (server, [first, second]) = two_batches().await;
    let mut client = server.client().await;
    let id = server.broker.topic("lines").expect("it is there").id.as_uuid();
    for version in 13..=16 {
        let by_id = |id| {
            let mut request = request(&Wanted { wait_ms: LONG_MS, ..Wanted::default() });
            let partitions = std::mem::take(&mut request.topics[0].partitions);
            request.topics = vec![FetchTopic::default().with_topic_id(id).with_partitions(partitions)];
            if version >= 15 {
                request.replica_id = FetchRequest::default().replica_id;
            }
            request
        };
        let response = client.call(version, &by_id(id)).await;
        assert_eq!(response.responses[0].topic_id, id);
        assert_eq!(records(&response.responses[0].partitions[0]), [&first[..], &second].concat());
        let response = client.call(version, &by_id(Uuid::from_u128(1))).await;
        assert_eq!(response.responses[0].partitions[0].error_code, 100, "UNKNOWN_TOPIC_ID, at once");
    }
}

#[tokio::test]
async fn a_client_that_asks_the_wrong_broker_learns_who_leads() {
    let (server, _) = two_batches().await;
    server.broker.lines(0).lead(Leadership::Elsewhere { leader: Some(broker(2)) });
    let id = server.broker.topic("lines").expect("it is there").id.as_uuid();
    let mut request = request(&Wanted::default());
    request.replica_id = FetchRequest::default().replica_id;
    let partitions = std::mem::take(&mut request.topics[0].partitions);
    request.topics = vec![FetchTopic::default().with_topic_id(id).with_partitions(partitions)];
    let response = server.client().await.call(16, &request).await;
    let partition = &response.responses[0].partitions[0];
    let leader = (partition.current_leader.leader_id.0, partition.current_leader.leader_epoch);
    assert_eq!((partition.error_code, leader), (6, (2, 4)));
    let endpoint = &response.node_endpoints[0];
    assert_eq!((endpoint.node_id.0, endpoint.host.as_str(), endpoint.port), (2, "b2", 9093));
}

/// A server whose partition 0 has two batches: offsets 0 to 2 in epoch 2, and offsets 3 and 4 in epoch 3.
async fn two_batches() -> (Server, [Bytes; 2]) {
    let server = Server::start(Arc::new(FakeBroker::new(Commits::AtOnce))).await;
    server.broker.add_topic("lines", 3);
    let partition = server.broker.lines(0);
    partition.append(batch(vec![100, 300, 200]), 2);
    partition.append(batch(vec![400, 500]), 3);
    partition.commit();
    let batches = partition.batches();
    (server, [batches[0].clone(), batches[1].clone()])
}

#[tokio::test]
async fn whole_batches_are_returned_as_they_are_stored_in_every_served_version() {
    let (server, [first, second]) = two_batches().await;
    let mut client = server.client().await;
    for version in 4..=12 {
        let all = fetch(&mut client, version, Wanted::default()).await;
        assert_eq!(records(&all[0]), [&first[..], &second[..]].concat());
        assert_eq!((all[0].error_code, all[0].high_watermark, all[0].last_stable_offset), (0, 5, 5));
        let middle = fetch(&mut client, version, Wanted { offsets: vec![(0, 1)], ..Wanted::default() }).await;
        assert!(records(&middle[0]).starts_with(&first), "the whole batch that contains the offset");
        let end = fetch(&mut client, version, Wanted { offsets: vec![(0, 5)], ..Wanted::default() }).await;
        assert_eq!((records(&end[0]), end[0].error_code), (&b""[..], 0));
    }
}

#[tokio::test]
async fn the_first_partition_with_records_returns_a_batch_whatever_the_limit() {
    let (server, [first, _]) = two_batches().await;
    server.broker.lines(1).append(batch(vec![1]), 3);
    server.broker.lines(1).commit();
    let mut client = server.client().await;
    let wanted = Wanted { offsets: vec![(2, 0), (0, 0), (1, 0)], max_bytes: 1, ..Wanted::default() };
    let found = fetch(&mut client, 11, wanted).await;
    assert_eq!(records(&found[0]), b"");
    assert_eq!(records(&found[1]), first);
    assert_eq!(records(&found[2]), b"", "the others return nothing");
}

/// A consumer was far behind in a thousand partitions, and each response had room for the batches of a few. But the
/// broker also read the next batch of all other partitions from the disk, only to find that it did not fit.
#[tokio::test]
async fn when_a_response_is_full_no_more_partitions_are_read() {
    let (server, [first, second]) = two_batches().await;
    let others = [1, 2].map(|number| server.broker.lines(number));
    for other in &others {
        other.append(batch(vec![1]), 3);
        other.commit();
    }
    let mut client = server.client().await;
    let all = (first.len() + second.len()) as i32;
    for (spare, reads) in [(0, 0), (1, 1)] {
        let wanted =
            Wanted { offsets: vec![(0, 0), (1, 0), (2, 0)], max_bytes: all + spare, ..Wanted::default() };
        let found = fetch(&mut client, 11, wanted).await;
        assert_eq!(found.iter().map(|partition| records(partition).len()).sum::<usize>(), all as usize);
        assert_eq!((others[0].reads(), others[1].reads()), (reads, 0));
    }
}

#[tokio::test]
async fn a_fetch_at_the_end_of_a_partition_waits_for_the_next_commit() {
    let (server, _) = two_batches().await;
    let mut client = server.client().await;
    let wanted = Wanted { offsets: vec![(1, 0), (0, 5)], wait_ms: LONG_MS, ..Wanted::default() };
    let partition = server.broker.lines(0);
    let waits = partition.one_more_waits();
    let sent = client.send(11, &request(&wanted)).await;
    timeout(DEADLINE, waits).await.expect("it waits");
    partition.append(batch(vec![600]), 3);
    partition.commit();
    let (id, response) = client.receive::<FetchRequest>(11).await;
    assert_eq!(id, sent);
    let partitions = &response.responses[0].partitions;
    assert_eq!((partitions[0].partition_index, records(&partitions[0])), (1, &b""[..]));
    assert_eq!((partitions[1].high_watermark, records(&partitions[1]).len()), (6, batch(vec![600]).len()));
}

#[tokio::test]
async fn a_fetch_waits_until_it_has_enough_bytes() {
    let (server, [first, second]) = two_batches().await;
    let mut client = server.client().await;
    let (have, one) = (first.len() + second.len(), batch(vec![600]).len());
    let min_bytes = (have + 2 * one) as i32;
    let partition = server.broker.lines(0);
    let waits = partition.one_more_waits();
    client.send(11, &request(&Wanted { min_bytes, wait_ms: LONG_MS, ..Wanted::default() })).await;
    timeout(DEADLINE, waits).await.expect("it waits");
    for timestamp in [600, 700] {
        partition.append(batch(vec![timestamp]), 3);
        partition.commit();
    }
    let (_, response) = client.receive::<FetchRequest>(11).await;
    assert_eq!(records(&response.responses[0].partitions[0]).len(), have + 2 * one);
    assert_eq!(partition.reads(), 1, "the log is read once, not after each commit");
}

fn parsed(request: &FetchRequest) -> Request {
    let mut frame = BytesMut::from(&b"\x00\x01\x00\x0b\x00\x00\x00\x01\xff\xff"[..]);
    request.encode(&mut frame, 11).expect("encodes");
    Request::parse(frame.freeze(), SERVED).expect("a header")
}

fn session() -> Session {
    let address = SocketAddr::from(([127, 0, 0, 1], 1));
    Session::new(address, address)
}

async fn answered(context: &ServerContext, mut request: Request) -> Result<Response, CallError> {
    apis::answer(Call::new(context, &session(), &mut request)).await
}

// A hundred clients requested 50 MiB each and read nothing. The broker grew from 90 MiB to 5 GB.
#[tokio::test]
async fn unread_responses_take_no_more_memory_than_their_budget() {
    const BUDGET: usize = 16 << 20;
    let broker = FakeBroker::with_lines(Commits::AtOnce);
    let large = sample::batch(&Sample { value: vec![7; 500_000], timestamps: vec![1], ..Sample::default() });
    for _ in 0..40 {
        broker.lines(0).append(large.clone(), 3);
    }
    broker.lines(0).commit();
    // One client gets half of the limit.
    let context =
        ServerContext::new(broker, SERVED, Limits { all_fetched_bytes: 2 * BUDGET, ..Limits::default() });
    let all = || parsed(&request(&Wanted { max_bytes: i32::MAX, ..Wanted::default() }));

    let mut unread = Vec::new();
    loop {
        let mut next = Box::pin(answered(&context, all()));
        let Some(answer) = poll_once(&mut next).await else { break };
        unread.push(answer.expect("an answer"));
    }
    let sizes: Vec<usize> = unread.iter().map(|answer| answer.reply.remaining()).collect();
    assert!(sizes.iter().all(|size| *size > large.len()), "each has a batch at least: {sizes:?}");
    assert!(sizes.iter().sum::<usize>() <= BUDGET + 100 * sizes.len(), "{sizes:?}");
    assert!(
        sizes[0] >= BUDGET / 5 && sizes.len() > 5,
        "the first ones leave something for others: {sizes:?}"
    );

    let waiting = answered(&context, all());
    unread.truncate(unread.len() - 2);
    let answer = timeout(DEADLINE, waiting).await.expect("there is room again").expect("an answer");
    assert!(answer.reply.remaining() > large.len());
}

#[tokio::test]
async fn a_client_that_reads_nothing_is_closed_after_a_time() {
    let broker = FakeBroker::with_lines(Commits::AtOnce);
    // More than the buffers of both sockets can hold.
    let large =
        sample::batch(&Sample { value: vec![7; 1_000_000], timestamps: vec![1], ..Sample::default() });
    for _ in 0..40 {
        broker.lines(0).append(large.clone(), 3);
    }
    broker.lines(0).commit();
    let limits = Limits { connections: 1, write_stall: Duration::from_millis(200), ..Limits::default() };
    let server = Server::start_within(limits, broker).await;
    let mut silent = server.client().await;
    silent.send(11, &request(&Wanted { max_bytes: i32::MAX, ..Wanted::default() })).await;
    // There is room for another connection as soon as the silent one is closed.
    let served = async { while !server.client().await.is_served().await {} };
    timeout(DEADLINE, served).await.expect("the silent client is closed");
}

#[tokio::test(start_paused = true)]
async fn a_client_that_reads_only_a_byte_now_and_then_is_closed_too() {
    let broker = FakeBroker::with_lines(Commits::AtOnce);
    let large =
        sample::batch(&Sample { value: vec![7; 1_000_000], timestamps: vec![1], ..Sample::default() });
    broker.lines(0).append(large, 3);
    broker.lines(0).commit();
    let (mut client, server) = tokio::io::duplex(1024);
    let (read, write) = tokio::io::split(server);
    let context = Arc::new(ServerContext::new(broker, SERVED, Limits::default()));
    let serving =
        tokio::spawn(connection::serve(context, Arc::new(session()), read, write, CancellationToken::new()));
    let frame = parsed(&request(&Wanted { max_bytes: i32::MAX, ..Wanted::default() })).frame;
    client.write_all(&(frame.len() as i32).to_be_bytes()).await.expect("sent");
    client.write_all(&frame).await.expect("sent");
    let begun = Instant::now();
    while client.read_u8().await.is_ok() {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert!(begun.elapsed() < 20 * Limits::default().write_stall);
    let closed = serving.await.expect("no panic");
    assert!(matches!(closed, connection::Closed::WriteStall(_)), "{closed}");
}

/// The result of a future, if it does not have to wait.
pub(super) async fn poll_once<F: Future + Unpin>(future: &mut F) -> Option<F::Output> {
    std::future::poll_fn(|context| match std::pin::Pin::new(&mut *future).poll(context) {
        std::task::Poll::Ready(output) => std::task::Poll::Ready(Some(output)),
        std::task::Poll::Pending => std::task::Poll::Ready(None),
    })
    .await
}

#[tokio::test]
async fn an_empty_fetch_is_answered_after_its_maximum_wait() {
    let (server, _) = two_batches().await;
    let mut client = server.client().await;
    let begun = Instant::now();
    let wanted = Wanted { offsets: vec![(0, 5)], wait_ms: 50, ..Wanted::default() };
    assert_eq!(records(&fetch(&mut client, 11, wanted).await[0]), b"");
    assert!(begun.elapsed() >= Duration::from_millis(50));
}

#[tokio::test]
async fn a_waiting_fetch_ends_when_the_leader_changes_or_the_topic_is_deleted() {
    let (server, _) = two_batches().await;
    let mut client = server.client().await;
    let partition = server.broker.lines(0);
    let wanted = Wanted { offsets: vec![(0, 5)], wait_ms: LONG_MS, ..Wanted::default() };
    for (end, code) in [("deposed", 6), ("deleted", 3)] {
        partition.lead(Leadership::Serving(epoch(3)));
        let waits = partition.one_more_waits();
        client.send(11, &request(&wanted)).await;
        timeout(DEADLINE, waits).await.expect("it waits");
        match end {
            "deposed" => partition.lead(Leadership::Elsewhere { leader: Some(broker(2)) }),
            _ => partition.delete(),
        }
        let (_, response) = client.receive::<FetchRequest>(11).await;
        let found = &response.responses[0].partitions[0];
        assert_eq!((found.error_code, records(found)), (code, &b""[..]), "{end}");
    }
}

#[tokio::test]
async fn a_leader_that_is_not_ready_serves_no_reads() {
    let (server, _) = two_batches().await;
    server.broker.lines(0).lead(Leadership::Elected(epoch(4)));
    let mut client = server.client().await;
    let found = fetch(&mut client, 11, Wanted::default()).await;
    assert_eq!((found[0].error_code, records(&found[0])), (6, &b""[..]));
}

#[tokio::test]
async fn invalid_offsets_and_leader_epochs_have_their_errors() {
    let (server, _) = two_batches().await;
    let mut client = server.client().await;
    for (offset, epoch, code) in [(6, -1, 1), (-1, -1, 1), (0, 2, 74), (0, 4, 75), (99, 4, 75), (0, 3, 0)] {
        let wanted = Wanted { offsets: vec![(0, offset)], epoch, ..Wanted::default() };
        let found = fetch(&mut client, 12, wanted).await;
        assert_eq!(found[0].error_code, code, "offset {offset}, epoch {epoch}");
    }
    let absent =
        fetch(&mut client, 12, Wanted { offsets: vec![(9, 0)], wait_ms: LONG_MS, ..Wanted::default() }).await;
    assert_eq!(absent[0].error_code, 3);
}

#[tokio::test]
async fn a_fetch_that_needs_no_bytes_does_not_wait() {
    let (server, _) = two_batches().await;
    let mut client = server.client().await;
    for min_bytes in [0, -1] {
        let wanted = Wanted { offsets: vec![(0, 5)], min_bytes, wait_ms: LONG_MS, ..Wanted::default() };
        assert_eq!(fetch(&mut client, 11, wanted).await[0].error_code, 0);
    }
}

/// KIP-110 lets a broker refuse zstd to clients that use a version before 10. But rskafka knows zstd and speaks only
/// version 4. Kafka refuses it only if the topic itself asks for zstd, which ours cannot.
#[tokio::test]
async fn old_versions_get_zstd_too() {
    let (server, _) = two_batches().await;
    let partition = server.broker.lines(0);
    partition.append(sample::batch(&Sample { attributes: 4, ..Sample::default() }), 3);
    partition.commit();
    let found = fetch(&mut server.client().await, 4, Wanted::default()).await;
    assert_eq!((found[0].error_code, records(&found[0])), (0, &partition.batches().concat()[..]));
}

async fn list(client: &mut Client, version: i16, timestamp: i64) -> (i16, i64, i64, i32) {
    let partition = ListOffsetsPartition::default().with_timestamp(timestamp);
    let topic = ListOffsetsTopic::default().with_name(name("lines")).with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
    let response = client.call(version, &request).await;
    let found = &response.topics[0].partitions[0];
    (found.error_code, found.offset, found.timestamp, found.leader_epoch)
}

#[tokio::test]
async fn the_first_and_last_offset_are_listed_with_their_leader_epochs() {
    let (server, _) = two_batches().await;
    let mut client = server.client().await;
    for version in 1..=8 {
        let epoch = |epoch| if version >= 4 { epoch } else { -1 };
        assert_eq!(list(&mut client, version, -1).await, (0, 5, -1, epoch(3)), "latest, v{version}");
        assert_eq!(list(&mut client, version, -2).await, (0, 0, -1, epoch(2)), "earliest, v{version}");
    }
    assert_eq!(list(&mut client, 8, -4).await, (0, 0, -1, 2), "earliest on this broker's disk");
    assert_eq!(list(&mut client, 7, -4).await.0, 35, "UNSUPPORTED_VERSION");
}

#[tokio::test]
async fn only_the_debugging_replica_gets_offsets_from_a_leader_without_a_majority() {
    let mut broker = FakeBroker::new(Commits::AtOnce);
    broker.is_cut_off = true;
    let server = Server::start(Arc::new(broker)).await;
    server.broker.add_topic("lines", 1);
    let mut client = server.client().await;
    for (replica, expected) in [(-1, (6, -1)), (-2, (0, 0))] {
        let partition = ListOffsetsPartition::default().with_timestamp(-1);
        let topic = ListOffsetsTopic::default().with_name(name("lines")).with_partitions(vec![partition]);
        let request = ListOffsetsRequest::default().with_replica_id(replica.into()).with_topics(vec![topic]);
        let found = client.call(3, &request).await.topics.remove(0).partitions.remove(0);
        assert_eq!((found.error_code, found.offset), expected, "replica {replica}");
    }
}

#[tokio::test]
async fn a_search_by_time_finds_the_first_record_that_is_not_older() {
    let (server, _) = two_batches().await;
    let mut client = server.client().await;
    assert_eq!(list(&mut client, 7, 0).await, (0, 0, 100, 2));
    assert_eq!(list(&mut client, 7, 150).await, (0, 1, 300, 2));
    assert_eq!(list(&mut client, 7, 301).await, (0, 3, 400, 3));
    assert_eq!(list(&mut client, 7, 500).await, (0, 4, 500, 3));
    assert_eq!(list(&mut client, 7, 501).await, (0, -1, -1, -1), "no record is that new");
}

/// Kafka Streams deletes what it has read, also in the middle of a batch. A search by time found the deleted records.
#[tokio::test]
async fn a_search_finds_no_deleted_record() {
    let (server, _) = two_batches().await;
    let mut client = server.client().await;
    for (deleted, newest) in [(1, 4), (4, 4)] {
        let before = Some(Offset::new(deleted));
        server.broker.delete_records("lines", 0, before, Duration::ZERO).await.unwrap();
        assert_eq!(list(&mut client, 7, 0).await.1, deleted);
        assert_eq!(list(&mut client, 7, -3).await.1, newest);
    }
}

#[tokio::test]
async fn searches_are_exact_in_every_codec_wherever_the_partition_starts() {
    let times = [10, 90, 20, 30, 25, 40, 40, 5];
    for attributes in 0..=4 {
        let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
        let (partition, mut client) = (server.broker.lines(0), server.client().await);
        for timestamps in [&times[..4], &times[4..6], &times[6..]].map(<[i64]>::to_vec) {
            partition.append(sample::batch(&Sample { attributes, timestamps, ..Sample::default() }), 3);
        }
        partition.commit();
        for start in 0..=8 {
            server.broker.delete_records("lines", 0, Some(Offset::new(start)), Duration::ZERO).await.unwrap();
            let left = || (0..).zip(times).skip(start as usize);
            let first = |time| left().find(|(_, found)| *found >= time).unwrap_or((-1, -1));
            let newest = left().map(|(_, time)| time).max().unwrap_or(0);
            for (wanted, time) in [(0, 0), (21, 21), (31, 31), (50, 50), (-3, newest)] {
                let (code, offset, timestamp, _) = list(&mut client, 7, wanted).await;
                assert_eq!((code, (offset, timestamp)), (0, first(time)), "{attributes}, {start}, {wanted}");
            }
        }
    }
}

#[tokio::test]
async fn the_newest_record_is_found_by_its_time_from_version_7_on() {
    let (server, _) = two_batches().await;
    let mut client = server.client().await;
    assert_eq!(list(&mut client, 7, -3).await, (0, 4, 500, 3));
    assert_eq!(server.broker.lines(0).reads(), 1, "only one batch is read");
    assert_eq!(list(&mut client, 6, -3).await, (35, -1, -1, -1));
    assert_eq!(list(&mut client, 7, -4).await, (35, -1, -1, -1));
}

#[tokio::test]
async fn only_a_serving_leader_lists_offsets() {
    let (server, _) = two_batches().await;
    server.broker.lines(0).lead(Leadership::Elsewhere { leader: None });
    let mut client = server.client().await;
    assert_eq!(list(&mut client, 7, -1).await, (6, -1, -1, -1));
}

/// kafka-python stopped reading for good after a change of leader, because no broker told it that its position is valid.
#[tokio::test]
async fn a_consumer_learns_where_the_records_of_a_leader_epoch_end() {
    let (server, _) = two_batches().await;
    let mut client = server.client().await;
    for (current, epoch, expected) in [
        (-1, 1, (0, 1, 0)),
        (3, 2, (0, 2, 3)),
        (3, 3, (0, 3, 5)),
        (2, 2, (74, -1, -1)),
        (3, -1, (0, -1, -1)),
        (0, 0, (0, 0, 5)),
    ] {
        let partition =
            OffsetForLeaderPartition::default().with_current_leader_epoch(current).with_leader_epoch(epoch);
        let topic =
            OffsetForLeaderTopic::default().with_topic(name("lines")).with_partitions(vec![partition]);
        let response = client.call(4, &OffsetForLeaderEpochRequest::default().with_topics(vec![topic])).await;
        let found = &response.topics[0].partitions[0];
        assert_eq!((found.error_code, found.leader_epoch, found.end_offset), expected, "epoch {epoch}");
    }
}

#[tokio::test]
async fn a_read_committed_fetch_waits_at_the_last_stable_offset() {
    let (server, [first, second]) = two_batches().await;
    let partition = server.broker.find("lines", 0).expect("it is there");
    let held =
        broker_core::record::Batches::new(second.clone()).next().expect("one").expect("whole").base_offset();
    partition.hold_from(held);
    let mut client = server.client().await;
    let from = |offset| {
        request(&Wanted { offsets: vec![(0, offset)], wait_ms: LONG_MS, ..Wanted::default() })
            .with_isolation_level(1)
    };
    let stable = client.call(11, &from(0)).await.responses.remove(0).partitions.remove(0);
    assert_eq!((records(&stable), stable.last_stable_offset), (&first[..], held.as_i64()));

    let waits = partition.one_more_waits();
    client.send(11, &from(held.as_i64())).await;
    timeout(DEADLINE, waits).await.expect("it waits");
    partition.commit();
    let (_, response) = client.receive::<FetchRequest>(11).await;
    assert_eq!(records(&response.responses[0].partitions[0]), second);
}
