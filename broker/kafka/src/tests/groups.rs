//! Groups over a TCP connection: each request and response in every served version.

mod consumer_protocol;

use broker_core::service::Catalog;
use bytes::Bytes;
use kafka_protocol::messages::delete_groups_request::DeleteGroupsRequest;
use kafka_protocol::messages::describe_groups_request::DescribeGroupsRequest;
use kafka_protocol::messages::heartbeat_request::HeartbeatRequest;
use kafka_protocol::messages::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use kafka_protocol::messages::join_group_response::JoinGroupResponse;
use kafka_protocol::messages::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use kafka_protocol::messages::list_groups_request::ListGroupsRequest;
use kafka_protocol::messages::offset_commit_request::*;
use kafka_protocol::messages::offset_delete_request::*;
use kafka_protocol::messages::offset_fetch_request::*;
use kafka_protocol::messages::offset_fetch_response::{OffsetFetchResponse, OffsetFetchResponseGroup};
use kafka_protocol::messages::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use kafka_protocol::messages::{ApiKey, GroupId, RequestHeader, TopicName};
use kafka_protocol::protocol::{Encodable, StrBytes};

use super::{Client, Server};
use crate::testing::broker::{Commits, FakeBroker};

fn text(text: impl Into<String>) -> StrBytes {
    StrBytes::from_string(text.into())
}

fn group(name: &str) -> GroupId {
    GroupId(text(name))
}

pub(super) fn join_request(name: &str, member: StrBytes) -> JoinGroupRequest {
    let subscription = Bytes::from_static(b"\0\0\0\0\0\x01\0\x05lines\xff\xff\xff\xff");
    let protocol = JoinGroupRequestProtocol::default().with_name(text("range")).with_metadata(subscription);
    JoinGroupRequest::default()
        .with_group_id(group(name))
        .with_session_timeout_ms(10_000)
        .with_rebalance_timeout_ms(60_000)
        .with_member_id(member)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol])
}

fn timeout_for(version: i16, request: JoinGroupRequest) -> JoinGroupRequest {
    if version == 0 { request.with_rebalance_timeout_ms(-1) } else { request }
}

/// Joins a group as its only member, and gets an assignment.
async fn join(client: &mut Client, version: i16, name: &str) -> JoinGroupResponse {
    let request = timeout_for(version, join_request(name, text("")));
    let mut joined = client.call(version, &request).await;
    if version >= 4 {
        assert_eq!(joined.error_code, 79, "MEMBER_ID_REQUIRED");
        joined = client.call(version, &request.with_member_id(joined.member_id)).await;
    }
    assert_eq!((joined.error_code, joined.generation_id), (0, 1));
    assert_eq!((&joined.leader, joined.members.len()), (&joined.member_id, 1));
    let assignment = SyncGroupRequestAssignment::default()
        .with_member_id(joined.member_id.clone())
        .with_assignment("all".into());
    let sync = SyncGroupRequest::default()
        .with_group_id(group(name))
        .with_generation_id(1)
        .with_member_id(joined.member_id.clone())
        .with_assignments(vec![assignment]);
    let synced = client.call(version.min(5), &sync).await;
    assert_eq!((synced.error_code, synced.assignment.as_ref()), (0, &b"all"[..]));
    joined
}

fn heartbeat(name: &str, joined: &JoinGroupResponse) -> HeartbeatRequest {
    HeartbeatRequest::default()
        .with_group_id(group(name))
        .with_generation_id(joined.generation_id)
        .with_member_id(joined.member_id.clone())
}

#[tokio::test]
async fn a_consumer_joins_works_and_leaves_in_every_served_version() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    for version in 0..=9 {
        let name = format!("g{version}");
        let joined = join(&mut client, version, &name).await;
        assert!(joined.member_id.starts_with("test-"), "the id begins with the client's name");
        let beat = heartbeat(&name, &joined);
        assert_eq!(client.call(version.min(4), &beat).await.error_code, 0);
        assert_eq!(client.call(version.min(4), &beat.with_generation_id(7)).await.error_code, 22);

        let leave = LeaveGroupRequest::default().with_group_id(group(&name));
        let leave = if version < 3 {
            leave.with_member_id(joined.member_id.clone())
        } else {
            let member = MemberIdentity::default().with_member_id(joined.member_id.clone());
            leave.with_members(vec![member, MemberIdentity::default().with_member_id(text("x"))])
        };
        let left = client.call(version.min(5), &leave).await;
        let codes: Vec<i16> = left.members.iter().map(|member| member.error_code).collect();
        assert_eq!((left.error_code, codes), (0, if version < 3 { vec![] } else { vec![0, 25] }));
        if version < 3 {
            assert_eq!(client.call(version, &leave).await.error_code, 25, "it has left already");
        }
    }
}

#[tokio::test]
async fn tools_see_groups_and_their_members_in_every_served_version() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    join(&mut client, 5, "busy").await;
    for version in 0..=6 {
        let names = vec![group("busy"), group("none"), group("busy")];
        let described =
            client.call(version, &DescribeGroupsRequest::default().with_groups(names)).await.groups;
        let states: Vec<_> =
            described.iter().map(|found| (found.error_code, found.group_state.as_str())).collect();
        assert_eq!(states, [(0, "Stable"), (if version < 6 { 0 } else { 69 }, "Dead")]);
        assert_eq!(
            (described[0].protocol_type.as_str(), described[0].protocol_data.as_str()),
            ("consumer", "range")
        );
        let member = &described[0].members[0];
        assert_eq!((member.client_id.as_str(), member.client_host.as_str()), ("test", "/127.0.0.1"));
        assert_eq!(member.member_assignment.as_ref(), b"all");
    }
    for (group_type, count) in [("Classic", 1), ("consumer", 0)] {
        let listed =
            client.call(5, &ListGroupsRequest::default().with_types_filter(vec![text(group_type)])).await;
        let types: Vec<_> = listed.groups.iter().map(|group| group.group_type.as_str()).collect();
        assert_eq!(types, vec!["classic"; count]);
    }
    for version in 0..=5 {
        let listed = client.call(version, &ListGroupsRequest::default()).await.groups;
        assert_eq!((listed.len(), listed[0].group_id.as_str()), (1, "busy"));
    }
    for (state, count) in [("stable", 1), ("Empty", 0)] {
        let request = ListGroupsRequest::default().with_states_filter(vec![text(state)]);
        assert_eq!(client.call(4, &request).await.groups.len(), count, "{state}");
    }
    for version in 0..=2 {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![group("busy"), group("none")]);
        let results = client.call(version, &request).await.results;
        assert_eq!(results.iter().map(|result| result.error_code).collect::<Vec<_>>(), [68, 69]);
    }
}

/// Commits offset 7 of partition 0, with a note.
fn commit(name: &str, version: i16) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition::default()
        .with_committed_offset(7)
        .with_committed_leader_epoch(if version >= 6 { 3 } else { -1 })
        .with_committed_metadata(Some(text("note")));
    let topic = OffsetCommitRequestTopic::default()
        .with_name(TopicName(text("lines")))
        .with_partitions(vec![partition]);
    OffsetCommitRequest::default()
        .with_group_id(group(name))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic])
}

/// Asks for partitions 0 and 1 of two topics, the first one twice, or for all offsets.
fn fetch(name: &str, version: i16, all: bool) -> OffsetFetchRequest {
    let names = ["lines", "none"].map(|name| TopicName(text(name)));
    if version >= 8 {
        let topic =
            |name| OffsetFetchRequestTopics::default().with_name(name).with_partition_indexes(vec![0, 1, 0]);
        let topics = (!all).then(|| names.map(topic).to_vec());
        let group = OffsetFetchRequestGroup::default().with_group_id(group(name)).with_topics(topics);
        return OffsetFetchRequest::default().with_groups(vec![group]);
    }
    let topic =
        |name| OffsetFetchRequestTopic::default().with_name(name).with_partition_indexes(vec![0, 1, 0]);
    OffsetFetchRequest::default()
        .with_group_id(group(name))
        .with_topics((!all).then(|| names.map(topic).to_vec()))
}

/// Topic, partition, offset, leader epoch, text and error.
type Row = (String, i32, i64, i32, String, i16);

/// The partitions of old and new versions have the same fields, but different types.
macro_rules! row {
    ($topic:expr, $partition:expr) => {{
        let (topic, partition) = ($topic, $partition);
        let note = partition.metadata.as_deref().unwrap_or("null").to_owned();
        let (offset, epoch) = (partition.committed_offset, partition.committed_leader_epoch);
        (topic.name.to_string(), partition.partition_index, offset, epoch, note, partition.error_code)
    }};
}

fn rows(response: &OffsetFetchResponse) -> Vec<Row> {
    let old = response.topics.iter();
    let old = old.flat_map(|topic| topic.partitions.iter().map(move |partition| row!(topic, partition)));
    let new = response.groups.iter().flat_map(|group: &OffsetFetchResponseGroup| &group.topics);
    let new = new.flat_map(|topic| topic.partitions.iter().map(move |partition| row!(topic, partition)));
    old.chain(new).collect()
}

#[tokio::test]
async fn committed_offsets_come_back_in_every_served_version() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    for version in 2..=9 {
        let name = format!("g{version}");
        let committed = client.call(version, &commit(&name, version)).await;
        assert_eq!(committed.topics[0].partitions[0].error_code, 0);
        let epoch = if version >= 6 { 3 } else { -1 };
        let found = |epoch| ("lines".to_owned(), 0, 7, epoch, "note".to_owned(), 0);
        let missing = |topic: &str, partition| (topic.to_owned(), partition, -1, -1, String::new(), 0);
        for asked_in in 1..=9 {
            let epoch = if asked_in >= 5 { epoch } else { -1 };
            let response = client.call(asked_in, &fetch(&name, asked_in, false)).await;
            let expected = [found(epoch), missing("lines", 1), missing("none", 0), missing("none", 1)];
            assert_eq!(rows(&response), expected, "version {asked_in}");
            if asked_in >= 2 {
                let response = client.call(asked_in, &fetch(&name, asked_in, true)).await;
                assert_eq!(rows(&response), [found(epoch)], "version {asked_in}");
            }
        }
    }
}

/// KafkaJS commits -2 or -1 when its position is out of range.
#[tokio::test]
async fn a_negative_offset_is_stored_and_returned() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    for offset in [7, -2, -1, i64::MIN] {
        let mut request = commit("g", 8);
        request.topics[0].partitions[0].committed_offset = offset;
        assert_eq!(client.call(8, &request).await.topics[0].partitions[0].error_code, 0);
        for all in [false, true] {
            let found = rows(&client.call(8, &fetch("g", 8, all)).await);
            assert_eq!(found[0], ("lines".to_owned(), 0, offset, 3, "note".to_owned(), 0));
        }
    }
}

#[tokio::test]
async fn only_the_name_of_the_group_causes_invalid_group_id() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    let long = "€".repeat(10_922);
    let header = RequestHeader::default()
        .with_request_api_key(ApiKey::JoinGroup as i16)
        .with_request_api_version(3)
        .with_client_id(Some(text(&long)));
    let mut frame = Vec::new();
    header.encode(&mut frame, 1).expect("encodes");
    join_request("g", text("")).encode(&mut frame, 3).expect("encodes");
    client.send_frame(&frame).await;
    assert_eq!(client.receive::<JoinGroupRequest>(3).await.1.error_code, 0);
    let described = client.call(0, &DescribeGroupsRequest::default().with_groups(vec![group("g")])).await;
    assert_eq!(described.groups[0].members[0].client_id.as_str(), long);

    let instance = join_request("g", text("")).with_group_instance_id(Some(text(&long)));
    assert_eq!(client.call(5, &instance).await.error_code, 42);
    assert_eq!(client.call(5, &join_request(&long, text(""))).await.error_code, 24);
}

#[tokio::test]
async fn each_partition_of_a_commit_has_its_own_error() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    let partition = |number, offset, note: usize| {
        OffsetCommitRequestPartition::default()
            .with_partition_index(number)
            .with_committed_offset(offset)
            .with_committed_metadata(Some(text("x".repeat(note))))
    };
    let partitions =
        vec![partition(0, 1, 4096), partition(1, 1, 4097), partition(2, 1, 0), partition(1, -1, 0)];
    let topic = |name| {
        OffsetCommitRequestTopic::default()
            .with_name(TopicName(text(name)))
            .with_partitions(partitions.clone())
    };
    let request = commit("g", 8).with_topics(vec![topic("lines"), topic("none")]);
    let codes = |response: kafka_protocol::messages::OffsetCommitResponse| {
        let partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
        partitions.map(|partition| partition.error_code).collect::<Vec<_>>()
    };
    assert_eq!(codes(client.call(8, &request).await), [0, 12, 3, 0, 3, 3, 3, 3]);
    join(&mut client, 5, "g").await;
    assert_eq!(
        codes(client.call(8, &request).await),
        [25, 12, 3, 25, 3, 3, 3, 3],
        "now the group has a member"
    );
}

#[tokio::test]
async fn offsets_are_deleted_unless_the_group_reads_their_topic() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    server.broker.add_topic("old", 1);
    let mut client = server.client().await;
    client.call(8, &commit("g", 8)).await;
    let topic = |name| {
        OffsetDeleteRequestTopic::default()
            .with_name(TopicName(text(name)))
            .with_partitions(vec![Default::default()])
    };
    let request = OffsetDeleteRequest::default()
        .with_group_id(group("g"))
        .with_topics(["lines", "old", "none"].map(topic).into());
    let joined = join(&mut client, 5, "g").await;
    let codes = |response: kafka_protocol::messages::OffsetDeleteResponse| {
        let codes = response.topics.iter().map(|topic| topic.partitions[0].error_code);
        (response.error_code, codes.collect::<Vec<_>>())
    };
    assert_eq!(codes(client.call(0, &request).await), (0, vec![86, 0, 3]));
    let leave = LeaveGroupRequest::default().with_group_id(group("g")).with_member_id(joined.member_id);
    assert_eq!(client.call(2, &leave).await.error_code, 0);
    assert_eq!(codes(client.call(0, &request).await), (0, vec![0, 0, 3]));
    assert_eq!(codes(client.call(0, &request.with_group_id(group("none"))).await), (69, vec![]));
}

/// A topic was deleted and created again. A consumer that went on at the old offset would skip records.
#[tokio::test]
async fn a_topic_that_is_created_again_has_no_committed_offsets() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    client.call(8, &commit("g", 8)).await;
    let before = server.broker.topic_id("lines");
    server.broker.add_topic("lines", 2);
    assert_ne!(server.broker.topic_id("lines"), before);
    assert_eq!(rows(&client.call(8, &fetch("g", 8, true)).await), []);
    assert!(rows(&client.call(8, &fetch("g", 8, false)).await).iter().all(|row| row.2 == -1));
}

#[tokio::test]
async fn all_requests_are_sent_to_the_new_coordinator_also_those_that_wait() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let (mut first, mut second) = (server.client().await, server.client().await);
    let joined = join(&mut first, 3, "g").await;
    let sent = second.send(3, &join_request("g", text(""))).await;
    while first.call(3, &heartbeat("g", &joined)).await.error_code != 27 {}
    server.broker.lose_groups();
    let (id, waited) = second.receive::<JoinGroupRequest>(3).await;
    assert_eq!((id, waited.error_code), (sent, 16));

    assert_eq!(first.call(9, &join_request("g", text(""))).await.error_code, 16);
    assert_eq!(first.call(5, &SyncGroupRequest::default().with_group_id(group("g"))).await.error_code, 16);
    assert_eq!(first.call(4, &heartbeat("g", &joined)).await.error_code, 16);
    assert_eq!(first.call(5, &LeaveGroupRequest::default().with_group_id(group("g"))).await.error_code, 16);
    assert_eq!(first.call(8, &commit("g", 8)).await.topics[0].partitions[0].error_code, 16);
    assert_eq!(first.call(8, &fetch("g", 8, true)).await.groups[0].error_code, 16);
    assert_eq!(first.call(7, &fetch("g", 7, true)).await.error_code, 16);
    assert!(rows(&first.call(1, &fetch("g", 1, false)).await).iter().all(|row| row.5 == 16));
    assert_eq!(first.call(4, &ListGroupsRequest::default()).await.error_code, 16);
    let describe = DescribeGroupsRequest::default().with_groups(vec![group("g")]);
    assert_eq!(first.call(5, &describe).await.groups[0].error_code, 16);
    let delete = DeleteGroupsRequest::default().with_groups_names(vec![group("g")]);
    assert_eq!(first.call(2, &delete).await.results[0].error_code, 16);
    assert_eq!(first.call(0, &OffsetDeleteRequest::default().with_group_id(group("g"))).await.error_code, 16);
}

/// The offsets of the first groups of a request took memory that no budget counted.
#[tokio::test]
async fn a_client_asks_again_for_the_groups_whose_offsets_found_no_memory() {
    let limits = crate::Limits { all_listed_bytes: 1, ..Default::default() };
    let server = Server::start_within(limits, FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    let mut request = fetch("a", 8, false);
    request.groups.extend(fetch("b", 8, false).groups);
    let response = client.call(8, &request).await;
    assert_eq!(response.groups.iter().map(|group| group.error_code).collect::<Vec<_>>(), [0, 14]);
    assert_eq!(client.call(8, &fetch("b", 8, false)).await.groups[0].error_code, 0);
}
