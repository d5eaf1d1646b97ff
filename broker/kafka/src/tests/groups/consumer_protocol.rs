//! ConsumerGroupHeartbeat and ConsumerGroupDescribe, and the other requests for such a group.

use kafka_protocol::messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use kafka_protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest as Beat};

use super::*;
use crate::tests::DEADLINE;

fn joining(name: &str) -> Beat {
    Beat::default()
        .with_group_id(group(name))
        .with_member_id(text("ann"))
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![TopicName(text("lines"))]))
        .with_topic_partitions(Some(Vec::new()))
}

fn staying(name: &str, place: &ConsumerGroupHeartbeatResponse) -> Beat {
    let member = place.member_id.clone().expect("a member id");
    Beat::default().with_group_id(group(name)).with_member_id(member).with_member_epoch(place.member_epoch)
}

/// Sends heartbeats until the member has partitions.
async fn assigned(client: &mut Client, version: i16, request: Beat) -> ConsumerGroupHeartbeatResponse {
    let wait = async {
        let mut place = client.call(version, &request).await;
        while place.assignment.as_ref().is_none_or(|it| it.topic_partitions.is_empty()) {
            assert_eq!(place.error_code, 0, "{place:?}");
            place = client.call(version, &staying(&request.group_id, &place)).await;
        }
        place
    };
    tokio::time::timeout(DEADLINE, wait).await.expect("partitions in time")
}

#[tokio::test]
async fn a_member_joins_is_described_and_leaves_in_every_served_version() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let (mut client, lines) = (server.client().await, server.broker.topic("lines").expect("it is there"));
    let numbers: Vec<i32> = (0..lines.partitions.len() as i32).collect();
    let without_id = joining("g0").with_member_id(text(""));
    let by_pattern =
        joining("g1").with_subscribed_topic_names(None).with_subscribed_topic_regex(Some(text("l.*")));
    for (version, request) in [(0, without_id), (1, by_pattern)] {
        let name = request.group_id.clone();
        let place = assigned(&mut client, version, request).await;
        let topic = &place.assignment.as_ref().expect("an assignment").topic_partitions[0];
        assert_eq!((topic.topic_id, &topic.partitions), (lines.id.as_uuid(), &numbers));
        assert_eq!(place.heartbeat_interval_ms, 1000);

        let describe =
            ConsumerGroupDescribeRequest::default().with_group_ids(vec![name.clone(), group("none")]);
        let groups = client.call(version, &describe).await.groups;
        assert_eq!((groups[0].group_state.as_str(), groups[0].assignor_name.as_str()), ("Stable", "uniform"));
        assert_eq!(groups[1].error_code, 69);
        let member = &groups[0].members[0];
        assert_eq!(
            (Some(&member.member_id), member.member_epoch),
            (place.member_id.as_ref(), place.member_epoch)
        );
        let topic = &member.assignment.topic_partitions[0];
        assert_eq!((topic.topic_name.as_str(), &topic.partitions), ("lines", &numbers));
        assert_eq!(member.target_assignment, member.assignment);

        let left = client.call(version, &staying(&name, &place).with_member_epoch(-1)).await;
        assert_eq!((left.error_code, left.member_epoch), (0, -1));
        assert_eq!(client.call(version, &staying(&name, &place)).await.error_code, 25);
    }
}

#[tokio::test]
async fn an_invalid_heartbeat_gets_an_error_that_names_the_cause_and_creates_no_group() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    let valid = || joining("g");
    for (request, code, cause) in [
        (joining(" "), 42, "group.id"),
        (valid().with_member_id(text("")), 42, "member id"),
        (valid().with_instance_id(Some(text("i".repeat(1025)))), 42, "group.instance.id"),
        (valid().with_rack_id(Some(text(""))), 42, "client.rack"),
        (valid().with_rebalance_timeout_ms(-1), 42, "rebalance timeout"),
        (valid().with_topic_partitions(None), 42, "list of partitions"),
        (valid().with_subscribed_topic_names(None), 42, "topic names or a pattern"),
        (valid().with_member_epoch(-2), 42, "group.instance.id"),
        (valid().with_member_epoch(-3), 42, "-2 or higher"),
        (valid().with_member_epoch(1), 69, "no such group"),
        (valid().with_server_assignor(Some(text("sticky"))), 112, "uniform or range"),
        (valid().with_subscribed_topic_regex(Some(text("("))), 128, "unclosed group"),
    ] {
        let refused = client.call(1, &request).await;
        assert_eq!(refused.error_code, code, "{refused:?}");
        assert!(refused.error_message.as_ref().is_some_and(|message| message.contains(cause)), "{refused:?}");
    }
    assert_eq!(client.call(5, &ListGroupsRequest::default()).await.groups, []);
}

#[tokio::test]
async fn the_requests_of_tools_and_offsets_know_the_type_and_the_epochs() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    join(&mut client, 5, "old").await;
    let epoch = assigned(&mut client, 1, joining("new")).await.member_epoch;
    let listed =
        client.call(5, &ListGroupsRequest::default().with_types_filter(vec![text("Consumer")])).await;
    let listed: Vec<_> =
        listed.groups.iter().map(|it| (it.group_id.as_str(), it.group_type.as_str())).collect();
    assert_eq!(listed, [("new", "consumer")]);
    let classic = client.call(6, &DescribeGroupsRequest::default().with_groups(vec![group("new")])).await;
    let describe = ConsumerGroupDescribeRequest::default().with_group_ids(vec![group("old")]);
    assert_eq!(
        (classic.groups[0].error_code, client.call(1, &describe).await.groups[0].error_code),
        (69, 69)
    );

    for (version, epoch, code) in [(9, epoch, 0), (9, epoch + 1, 113), (8, epoch + 1, 22)] {
        let topic = OffsetCommitRequestTopic::default()
            .with_name(TopicName(text("lines")))
            .with_partitions(vec![OffsetCommitRequestPartition::default()]);
        let commit = OffsetCommitRequest::default()
            .with_group_id(group("new"))
            .with_member_id(text("ann"))
            .with_generation_id_or_member_epoch(epoch)
            .with_topics(vec![topic]);
        assert_eq!(client.call(version, &commit).await.topics[0].partitions[0].error_code, code);
    }
    for (member, epoch, code) in
        [(Some("ann"), epoch, 0), (None, -1, 0), (Some("ann"), 9, 113), (Some("x"), 1, 25)]
    {
        let wanted = OffsetFetchRequestGroup::default()
            .with_group_id(group("new"))
            .with_member_id(member.map(text))
            .with_member_epoch(epoch);
        let fetched = client.call(9, &OffsetFetchRequest::default().with_groups(vec![wanted])).await;
        assert_eq!(fetched.groups[0].error_code, code);
    }
}
