//! The memory of requests that wait for the other members of their group.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::SyncGroupRequest;
use kafka_protocol::protocol::{Request as WireRequest, StrBytes};
use tokio::io::AsyncWriteExt;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::Server;
use super::fetching::poll_once;
use super::groups::join_request;
use crate::apis::{self, Call, SERVED};
use crate::context::ServerContext;
use crate::session::Session;
use crate::testing::broker::{Commits, FakeBroker};
use crate::wire::Request;
use crate::{Limits, connection};

fn frame<R: WireRequest>(version: u8, request: &R) -> Bytes {
    let mut frame = BytesMut::from(&[0, R::KEY as u8, 0, version, 0, 0, 0, 1, 0xff, 0xff][..]);
    request.encode(&mut frame, version.into()).expect("encodes");
    frame.freeze()
}

fn session() -> Session {
    let address = SocketAddr::from(([127, 0, 0, 1], 1));
    Session::new(address, address)
}

/// Sends a request that waits, and checks that it keeps neither its frame nor its share of the memory.
async fn waits_without_memory(context: &ServerContext, frame: Bytes) {
    let in_flight = Arc::new(Semaphore::new(1));
    let permit = in_flight.clone().try_acquire_owned().expect("it is free");
    let request = Request::parse(frame.clone(), SERVED).expect("a header");
    let mut request = Request { memory: Some((permit, context.requests.reserve(1).await.into())), ..request };
    let session = session();
    let mut waiting = Box::pin(apis::answer(Call::new(context, &session, &mut request)));
    assert!(poll_once(&mut waiting).await.is_none(), "it waits");
    assert_eq!((in_flight.available_permits(), context.queues()[0].length, frame.is_unique()), (1, 0, true));
}

/// Eleven members sent requests of 100 MiB, and waited for one that did not join. Meanwhile the broker read no other
/// client's requests.
#[tokio::test]
async fn a_request_that_waits_for_its_group_gives_its_memory_back() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let new = join_request("g", StrBytes::default());
    let leader = server.client().await.call(3, &new).await;
    let context = ServerContext::new(server.broker.clone(), SERVED, Limits::default());
    let sync = SyncGroupRequest::default()
        .with_group_id(new.group_id.clone())
        .with_generation_id(leader.generation_id)
        .with_member_id(leader.member_id);
    waits_without_memory(&context, frame(3, &sync)).await;
    waits_without_memory(&context, frame(3, &new)).await;
}

/// They would fill the memory in its place.
#[tokio::test(start_paused = true)]
async fn requests_behind_one_that_waits_for_its_group_stay_with_the_client() {
    let context =
        Arc::new(ServerContext::new(FakeBroker::with_lines(Commits::AtOnce), SERVED, Limits::default()));
    let new = frame(3, &join_request("g", StrBytes::default()));
    let mut request = Request::parse(new.clone(), SERVED).expect("a header");
    apis::answer(Call::new(&context, &session(), &mut request)).await.expect("the first member joins");

    let (mut client, server) = tokio::io::duplex(1024);
    let (read, write) = tokio::io::split(server);
    let serving =
        tokio::spawn(connection::serve(context, Arc::new(session()), read, write, CancellationToken::new()));
    client
        .write_all(&[&(new.len() as i32).to_be_bytes(), &new[..]].concat())
        .await
        .expect("the second one waits");
    let large = [&(1_i32 << 20).to_be_bytes(), &vec![0; 1 << 20][..]].concat();
    // Later the group goes on without the first member, which is silent.
    let sent = timeout(Duration::from_secs(5), client.write_all(&large)).await;
    assert!(sent.is_err(), "the broker reads on: {sent:?}");
    drop(client);
    serving.await.expect("no panic");
}

/// A hundred clients asked for all offsets and read nothing. Their responses were built, and waited for memory while they
/// took gigabytes of it.
#[tokio::test]
async fn responses_that_wait_for_memory_have_a_bound_too() {
    let limits = Limits { all_listed_bytes: 1 << 20, ..Limits::default() };
    let budget = ServerContext::new(FakeBroker::with_lines(Commits::AtOnce), SERVED, limits).responses;
    let unread = budget.groups(1 << 20).await.expect("there is room");
    let mut second = Box::pin(budget.groups(1 << 20));
    assert!(poll_once(&mut second).await.is_none(), "it waits");
    assert!(matches!(poll_once(&mut Box::pin(budget.groups(1 << 20))).await, Some(None)), "it is refused");
    assert!(budget.groups(100).await.is_some(), "small responses go on");
    drop(unread);
    assert!(second.await.is_some());
}
