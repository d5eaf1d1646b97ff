//! Produce over a TCP connection.

use std::net::SocketAddr;
use std::time::Duration;

use broker_core::record::{BatchHeader, now_ms};
use broker_core::service::{Leadership, PartitionError};
use broker_core::testing::sample::{self, Sample};
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{ApiVersionsRequest, MetadataRequest, TopicName};
use kafka_protocol::protocol::{Encodable, StrBytes};
use manager_metadata::{Setting, TimestampType};
use tokio::time::Instant;

use super::{Client, Server};
use crate::Limits;
use crate::apis::{Call, SERVED, produce as api};
use crate::context::ServerContext;
use crate::session::Session;
use crate::testing::broker::{Commits, FakeBroker, broker};
use crate::wire::Request;

fn batch(value: u8) -> Bytes {
    sample::batch(&Sample { value: vec![value; 10], timestamps: vec![5, 6], ..Sample::default() })
}

fn request(acks: i16, topic: &'static str, partitions: Vec<(i32, Bytes)>) -> ProduceRequest {
    let data = partitions.into_iter().map(|(index, records)| {
        PartitionProduceData::default().with_index(index).with_records(Some(records))
    });
    let topic = TopicProduceData::default()
        .with_name(TopicName(StrBytes::from_static_str(topic)))
        .with_partition_data(data.collect());
    ProduceRequest::default().with_acks(acks).with_timeout_ms(5000).with_topic_data(vec![topic])
}

async fn produce(
    client: &mut Client,
    version: i16,
    request: &ProduceRequest,
) -> Vec<PartitionProduceResponse> {
    client.call(version, request).await.responses.remove(0).partition_responses
}

async fn one_error(client: &mut Client, version: i16, acks: i16, records: Bytes) -> i16 {
    produce(client, version, &request(acks, "lines", vec![(0, records)])).await[0].error_code
}

#[tokio::test]
async fn a_committed_batch_is_answered_with_its_offset_in_every_served_version() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    for (position, version) in (3..=10).enumerate() {
        for acks in [-1, 1] {
            let found = produce(&mut client, version, &request(acks, "lines", vec![(0, batch(1))])).await;
            let expected = position as i64 * 4 + if acks == 1 { 2 } else { 0 };
            assert_eq!((found[0].error_code, found[0].base_offset), (0, expected), "v{version} acks={acks}");
        }
    }
}

#[tokio::test]
async fn batches_in_flight_replicate_together_and_are_answered_in_order() {
    let server = Server::start(FakeBroker::with_lines(Commits::Held)).await;
    let mut client = server.client().await;
    for value in 0..10 {
        client.send(9, &request(-1, "lines", vec![(i32::from(value) % 2, batch(value))])).await;
    }
    server.broker.until_started(10).await;
    for partition in 0..2 {
        let stored = server.broker.lines(partition).batches();
        let values: Vec<u8> = stored.iter().map(|batch| batch[batch.len() - 3]).collect();
        let expected: Vec<u8> = (0..10).filter(|value| value % 2 == partition as u8).collect();
        assert_eq!(values, expected, "in the order in which they were sent");
    }
    for _ in 0..10 {
        server.broker.commit_one();
    }
    for position in 0..10 {
        let (id, response) = client.receive::<ProduceRequest>(9).await;
        assert_eq!(id, position + 1);
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!((partition.error_code, partition.base_offset), (0, i64::from(position / 2 * 2)));
    }
}

#[tokio::test]
async fn a_batch_is_not_answered_before_its_commit() {
    let server = Server::start(FakeBroker::with_lines(Commits::Held)).await;
    let mut client = server.client().await;
    client.send(9, &request(-1, "lines", vec![(0, batch(1))])).await;
    server.broker.until_started(1).await;
    let mut early = [0];
    assert!(client.stream.try_read(&mut early).is_err(), "nothing to read yet");
    server.broker.commit_one();
    assert_eq!(client.receive::<ProduceRequest>(9).await.0, 1);
}

#[tokio::test]
async fn other_requests_wait_for_earlier_batches_and_later_batches_wait_for_them() {
    let server = Server::start(FakeBroker::with_lines(Commits::Held)).await;
    let mut client = server.client().await;
    client.send(9, &request(-1, "lines", vec![(0, batch(1))])).await;
    client.send(9, &MetadataRequest::default().with_topics(None)).await;
    client.send(9, &request(-1, "lines", vec![(0, batch(2))])).await;
    server.broker.until_started(1).await;
    server.broker.add_topic("late", 1);
    assert_eq!(*server.broker.started.borrow(), 1, "the second batch waits for the Metadata request");
    server.broker.commit_one();
    assert_eq!(client.receive::<ProduceRequest>(9).await.0, 1);
    let (id, metadata) = client.receive::<MetadataRequest>(9).await;
    assert_eq!((id, metadata.topics.len()), (2, 2));
    server.broker.until_started(2).await;
    server.broker.commit_one();
    assert_eq!(client.receive::<ProduceRequest>(9).await.0, 3);
}

#[tokio::test]
async fn acks_0_is_never_answered() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    client.send(9, &request(0, "lines", vec![(0, batch(1))])).await;
    let (id, found) = {
        let sent = client.send(9, &request(-1, "lines", vec![(0, batch(2))])).await;
        let (id, response) = client.receive::<ProduceRequest>(9).await;
        assert_eq!(id, sent);
        (id, response)
    };
    assert_eq!((id, found.responses[0].partition_responses[0].base_offset), (2, 2));
}

#[tokio::test]
async fn a_failed_batch_without_acks_closes_the_connection() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    client.send(9, &request(0, "absent", vec![(0, batch(1))])).await;
    client.is_closed().await;
}

#[tokio::test]
async fn invalid_acks_are_refused() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    for acks in [2, -2, i16::MAX] {
        assert_eq!(one_error(&mut client, 9, acks, batch(1)).await, 21);
    }
    assert!(server.broker.lines(0).batches().is_empty());
}

#[tokio::test]
async fn each_partition_has_its_own_outcome() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let elsewhere = Leadership::Elsewhere { leader: Some(broker(2)) };
    server.broker.lines(1).lead(elsewhere);
    let mut client = server.client().await;
    let mut damaged = batch(4).to_vec();
    damaged[70] ^= 1;
    let partitions =
        vec![(0, batch(1)), (1, batch(2)), (7, batch(3)), (0, damaged.into()), (0, Bytes::new())];
    let found = produce(&mut client, 8, &request(-1, "lines", partitions)).await;
    let codes: Vec<_> = found.iter().map(|partition| (partition.index, partition.error_code)).collect();
    assert_eq!(codes, [(0, 0), (1, 6), (7, 3), (0, 2), (0, 87)]);
    assert!(found[3].error_message.as_ref().is_some_and(|words| words.contains("damaged")));
}

#[tokio::test]
async fn a_producer_that_asks_the_wrong_broker_learns_who_leads() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    server.broker.lines(1).lead(Leadership::Elsewhere { leader: Some(broker(2)) });
    let mut client = server.client().await;
    let request = request(-1, "lines", vec![(0, batch(1)), (1, batch(2))]);
    let response = client.call(10, &request).await;
    let leaders = response.responses[0].partition_responses.iter().map(|partition| &partition.current_leader);
    let leaders: Vec<_> = leaders.map(|leader| (leader.leader_id.0, leader.leader_epoch)).collect();
    assert_eq!(leaders, [(-1, -1), (2, 4)]);
    let endpoints: Vec<_> = response.node_endpoints.iter().map(|broker| broker.host.as_str()).collect();
    assert_eq!(endpoints, ["b2"]);
    assert!(client.call(9, &request).await.node_endpoints.is_empty());
}

#[tokio::test]
async fn a_topic_limits_the_size_of_its_batches() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    let fits = batch(1).len() as u32;
    for (limit, code) in [(fits - 1, 10), (fits, 0)] {
        server.broker.choose(Setting::MaxMessageBytes(limit)).await;
        assert_eq!(one_error(&mut client, 9, -1, batch(1)).await, code);
    }
    server.broker.choose(Setting::MaxMessageBytes(2 << 20)).await;
    let large = sample::batch(&Sample { value: vec![0; 1 << 20], timestamps: vec![1], ..Sample::default() });
    assert_eq!(one_error(&mut client, 9, -1, large).await, 0, "more than the default");
}

#[tokio::test]
async fn a_topic_can_have_the_brokers_timestamps() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    server.broker.choose(Setting::TimestampType(TimestampType::LogAppendTime)).await;
    let mut client = server.client().await;
    let before = now_ms();
    for attributes in 0..=4 {
        // The producer's clock is wrong by years. That does not matter here.
        let sent = Sample { attributes, timestamps: vec![1, i64::MAX / 2], ..Sample::default() };
        let request = request(-1, "lines", vec![(0, sample::batch(&sent))]);
        let found = &produce(&mut client, 9, &request).await[0];
        assert_eq!(found.error_code, 0);
        assert!((before..=now_ms()).contains(&found.log_append_time_ms));
        let stored = server.broker.lines(0).batches().pop().expect("a batch");
        let header = BatchHeader::parse(&stored).expect("a header");
        assert_eq!((header.max_timestamp, header.is_log_append_time()), (found.log_append_time_ms, true));
    }
}

#[tokio::test]
async fn zstd_is_refused_from_clients_that_do_not_know_it() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    let zstd = sample::batch(&Sample { attributes: 4, ..Sample::default() });
    assert_eq!(one_error(&mut client, 6, -1, zstd.clone()).await, 76);
    assert_eq!(one_error(&mut client, 7, -1, zstd).await, 0);
}

#[tokio::test]
async fn a_transactional_batch_needs_its_producers_id_and_an_open_transaction_and_a_transactional_id_alone_is_ignored()
 {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    for id in ["tx", ""] {
        let id = Some(StrBytes::from_static_str(id).into());
        let request = request(-1, "lines", vec![(0, batch(1))]).with_transactional_id(id);
        assert_eq!(produce(&mut client, 9, &request).await[0].error_code, 0);
    }
    let id = Some(StrBytes::from_static_str("tx").into());
    let init = kafka_protocol::messages::InitProducerIdRequest::default().with_transaction_timeout_ms(60_000);
    let producer = client.call(5, &init.with_transactional_id(id.clone())).await.producer_id.0;
    let of = |producer, epoch| {
        sample::batch(&Sample { attributes: 1 << 4, producer: (producer, epoch, 0), ..Sample::default() })
    };
    assert_eq!(one_error(&mut client, 9, -1, of(producer, 0)).await, 53);
    let cases = [
        (12, of(producer + 1, 0), 49),
        (12, of(producer, 1), 47),
        (10, of(producer, 0), 48),
        (11, of(producer, 0), 120),
        (12, of(producer, 0), 0),
    ];
    for (version, batch, code) in cases {
        let request = request(-1, "lines", vec![(0, batch)]).with_transactional_id(id.clone());
        assert_eq!(produce(&mut client, version, &request).await[0].error_code, code);
    }
}

#[tokio::test]
async fn the_response_names_each_record_from_the_future_whatever_the_header_says() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    let future = now_ms() + 86_400_000;
    for (attributes, version) in (0..=4).flat_map(|codec| [(codec, 8), (codec, 10)]) {
        let timestamps = vec![5, future, 5, future];
        let mut sent = sample::batch(&Sample { attributes, timestamps, ..Sample::default() }).to_vec();
        sent[35..43].copy_from_slice(&5i64.to_be_bytes());
        sample::seal(&mut sent);
        let partitions = vec![(0, sent.clone().into()), (9, sent.into())];
        let found = produce(&mut client, version, &request(-1, "lines", partitions)).await;
        let positions: Vec<i32> = found[0].record_errors.iter().map(|error| error.batch_index).collect();
        assert_eq!((found[0].error_code, positions, found[1].error_code), (32, vec![1, 3], 3));
    }
}

#[tokio::test]
async fn versions_0_to_2_are_answered_with_unsupported_version() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    for version in 0..3u8 {
        let head = [0, 0, 0, version, 0, 0, 0, 9, 0xff, 0xff];
        let body = b"\x00\x01\x00\x00\x00\x05\x00\x00\x00\x01\x00\x01t\x00\x00\x00\x01\x00\x00\x00\x02\x00\x00\x00\x01x";
        client.send_frame(&[&head[..], body].concat()).await;
        let (id, answer) = client.receive_frame().await;
        assert_eq!(id, 9);
        let head = b"\x00\x00\x00\x01\x00\x01t\x00\x00\x00\x01\x00\x00\x00\x02\x00\x23\xff\xff\xff\xff\xff\xff\xff\xff";
        let tail: &[u8] =
            [&b""[..], b"\0\0\0\0", b"\xff\xff\xff\xff\xff\xff\xff\xff\0\0\0\0"][usize::from(version)];
        assert_eq!(answer, [&head[..], tail].concat(), "v{version}");
    }
    client.call(3, &ApiVersionsRequest::default()).await;
}

// A leader lost a batch with its leadership, and soon led again. The client had already sent the next batch, and the
// leader refused it as out of order. So librdkafka sent both again under a new epoch. But the first one had been
// committed after all, and was then in the log twice.
#[tokio::test]
async fn a_batch_that_arrives_before_a_lost_one_has_an_error_after_which_clients_resend_both() {
    let server = Server::start(FakeBroker::with_lines(Commits::Held)).await;
    let mut client = server.client().await;
    let errors = [
        (PartitionError::Unknown, 7),
        (PartitionError::Early { expected: 1, found: 2 }, 6),
        (PartitionError::OutOfOrderSequence { expected: 1, found: 0 }, 45),
    ];
    for sequence in 1..=3 {
        let batch =
            sample::batch(&Sample { producer: (7, 0, sequence), timestamps: vec![5], ..Sample::default() });
        client.send(9, &request(-1, "lines", vec![(0, batch)])).await;
    }
    server.broker.until_started(3).await;
    for (error, code) in errors {
        server.broker.fail_one(error);
        let (_, response) = client.receive::<ProduceRequest>(9).await;
        assert_eq!(response.responses[0].partition_responses[0].error_code, code);
    }
}

#[tokio::test]
async fn a_batch_that_cannot_be_decompressed_is_refused() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    for codec in 1..=4 {
        for records in [1, 3_000] {
            let good = Sample { attributes: codec, timestamps: vec![5; records], ..Sample::default() };
            assert_eq!(one_error(&mut client, 9, -1, sample::batch(&good)).await, 0, "codec {codec}");
        }
        let mut noise = sample::batch(&Sample { value: vec![7; 30_000], ..Sample::default() }).to_vec();
        noise[22] = codec as u8;
        sample::seal(&mut noise);
        assert_eq!(one_error(&mut client, 9, -1, noise.into()).await, 87, "INVALID_RECORD, codec {codec}");
    }
    assert_eq!(server.broker.lines(0).batches().len(), 8);
}

/// Each partition of a request waited for room, one after the other, and each for the whole timeout. With 50
/// partitions, a client's batches were appended up to 25 minutes after it had given up and sent them again.
#[tokio::test(start_paused = true)]
async fn a_request_waits_for_room_no_longer_than_its_timeout_however_many_partitions_it_has() {
    let context = ServerContext::new(FakeBroker::with_lines(Commits::Overloaded), SERVED, Limits::default());
    let mut frame = BytesMut::from(&b"\0\0\0\x08\0\0\0\x01\xff\xff"[..]);
    let partitions = (0..50).map(|index| (index, batch(1))).collect();
    request(-1, "lines", partitions).encode(&mut frame, 8).expect("encodes");
    let mut request = Request::parse(frame.freeze(), SERVED).expect("a request");
    let begun = Instant::now();
    let address = SocketAddr::from(([127, 0, 0, 1], 1));
    let session = Session::new(address, address);
    let started =
        api::start(Call::new(&context, &session, &mut request), Vec::new()).await.expect("well formed");
    assert!(api::finish(started, &Default::default()).await.failure().is_some());
    assert_eq!(begun.elapsed(), Duration::from_secs(5));
}
