//! The limits of a connection, and how connections end.

use std::time::Duration;

use flotilla_ops::task::ServerRuntime;
use kafka_protocol::messages::{ApiVersionsRequest, MetadataRequest};
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use super::{DEADLINE, Server};
use crate::Limits;
use crate::testing::broker::{Commits, FakeBroker};

/// Short enough for a test, and long enough that only a silent client reaches it.
const SHORT: Duration = Duration::from_millis(200);

async fn server(limits: Limits) -> Server {
    Server::start_within(limits, FakeBroker::with_lines(Commits::AtOnce)).await
}

fn metadata() -> MetadataRequest {
    MetadataRequest::default().with_topics(None)
}

#[tokio::test]
async fn an_invalid_length_closes_its_connection_and_no_other() {
    let server = server(Limits::default()).await;
    let mut good = server.client().await;
    good.call(9, &metadata()).await;
    for declared in [i32::MAX, i32::MIN, -1, 0, 7, (100 << 20) + 1] {
        let mut bad = server.client().await;
        bad.send_bytes(&declared.to_be_bytes()).await;
        bad.is_closed().await;
    }
    good.call(9, &metadata()).await;
}

/// If this fails, the whole test program exits.
#[test]
fn a_panic_closes_its_connection_and_no_other() {
    ServerRuntime::new().expect("a runtime").run(async {
        let mut broker = FakeBroker::new(Commits::AtOnce);
        broker.panics = true;
        let server = Server::start(broker.into()).await;
        let (mut good, mut bad) = (server.client().await, server.client().await);
        bad.send(9, &metadata()).await;
        bad.is_closed().await;
        assert!(good.is_served().await);
        assert!(server.client().await.is_served().await);
    });
}

#[tokio::test]
async fn garbage_closes_its_connection_and_no_other() {
    let server = server(Limits::default()).await;
    let mut good = server.client().await;
    good.call(9, &metadata()).await;
    let garbage: [&[u8]; 4] = [
        b"GET / HTTP/1.1\r\nHost: broker\r\n\r\n",
        &[0xff; 64],
        b"\x00\x00\x00\x08\x7f\xff\x00\x00\x00\x00\x00\x01",
        b"\x00\x00\x00\x0a\x00\x03\x00\x63\x00\x00\x00\x01\xff\xff",
    ];
    for bytes in garbage {
        let mut bad = server.client().await;
        bad.send_bytes(bytes).await;
        bad.is_closed().await;
    }
    good.call(9, &metadata()).await;
}

#[tokio::test]
async fn an_array_with_more_elements_than_fit_into_the_frame_closes_the_connection() {
    let server = server(Limits::default()).await;
    let mut bad = server.client().await;
    bad.send_frame(b"\x00\x03\x00\x00\x00\x00\x00\x01\xff\xff\x7f\xff\xff\xff").await;
    bad.is_closed().await;
}

#[tokio::test]
async fn an_incomplete_frame_closes_its_connection_after_a_time() {
    let server = server(Limits { unfinished: SHORT, ..Limits::default() }).await;
    let mut client = server.client().await;
    client.call(9, &metadata()).await;
    client.send_bytes(b"\x00\x00\x00\x20\x00\x03").await;
    client.is_closed().await;
}

#[tokio::test]
async fn a_connection_without_a_request_is_closed_after_a_time() {
    let server = server(Limits { unfinished: SHORT, idle: SHORT, ..Limits::default() }).await;
    server.client().await.is_closed().await;
    let mut half = server.client().await;
    half.send_bytes(b"\x00\x00").await;
    half.is_closed().await;
}

#[tokio::test]
async fn an_idle_connection_is_closed_after_a_time() {
    let server = server(Limits { idle: SHORT, ..Limits::default() }).await;
    let mut client = server.client().await;
    client.call(9, &metadata()).await;
    client.is_closed().await;
}

#[tokio::test]
async fn one_connection_too_many_is_closed() {
    let server = server(Limits { connections: 3, ..Limits::default() }).await;
    let mut first = server.client().await;
    let mut second = server.client().await;
    first.call(9, &metadata()).await;
    second.call(9, &metadata()).await;
    server.client().await.is_closed().await;
    drop(first);
    // It takes the server a moment to notice that the client has closed the connection.
    let again = async { while !server.client().await.is_served().await {} };
    timeout(DEADLINE, again).await.expect("there is room again");
}

#[tokio::test]
async fn a_silent_connection_makes_way_for_a_new_one() {
    let server = server(Limits { connections: 3, ..Limits::default() }).await;
    let [mut oldest, mut second] = [server.client().await, server.client().await];
    let mut third = server.client().await;
    third.call(9, &metadata()).await;
    oldest.is_closed().await;
    second.call(9, &metadata()).await;
    let mut page = flotilla_ops::metrics::MetricsText::default();
    server.port.add_metrics(&mut page);
    let offender = r#"flotilla_kafka_client_share_exhausted{client="127.0.0.1",resource="connections"} 1"#;
    assert!(page.as_str().contains(offender), "{}", page.as_str());
}

#[tokio::test]
async fn no_more_requests_than_the_limit_are_in_flight() {
    use kafka_protocol::messages::ProduceRequest;
    let limits = Limits { in_flight_requests: 3, ..Limits::default() };
    let server = Server::start_within(limits, FakeBroker::with_lines(Commits::Held)).await;
    let mut client = server.client().await;
    // A Produce request with acks=-1, one topic and one partition.
    let batch = broker_core::testing::sample::batch(&broker_core::testing::sample::Sample::default());
    let mut frame = b"\x00\x00\x00\x03\x00\x00\x00\x01\xff\xff\xff\xff\xff\xff\x00\x00\x13\x88\x00\x00\x00\x01\x00\x05lines\x00\x00\x00\x01\x00\x00\x00\x00".to_vec();
    frame.extend((batch.len() as i32).to_be_bytes());
    frame.extend(&batch);
    for _ in 0..5 {
        client.send_frame(&frame).await;
    }
    server.broker.until_started(3).await;
    for committed in 1..=5 {
        assert!(*server.broker.started.borrow() <= committed + 2, "at most three are in flight");
        server.broker.commit_one();
        client.receive::<ProduceRequest>(3).await;
        server.broker.until_started((committed + 3).min(5)).await;
    }
}

#[tokio::test]
async fn a_client_that_closes_its_sending_half_is_still_answered() {
    let server = server(Limits::default()).await;
    let mut client = server.client().await;
    client.send(9, &metadata()).await;
    client.send(3, &ApiVersionsRequest::default()).await;
    client.stream.shutdown().await.expect("half closed");
    assert_eq!(client.receive::<MetadataRequest>(9).await.0, 1);
    assert_eq!(client.receive::<ApiVersionsRequest>(3).await.0, 2);
    client.is_closed().await;
}

#[tokio::test]
async fn a_stopping_broker_closes_its_connections_and_its_port() {
    let server = server(Limits::default()).await;
    let mut client = server.client().await;
    client.call(9, &metadata()).await;
    server.stop.cancel();
    client.is_closed().await;
    timeout(DEADLINE, server.task).await.expect("it stops in time").expect("it did not panic");
    tokio::net::TcpListener::bind(server.address).await.expect("the port is free");
}
