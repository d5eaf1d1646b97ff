//! Tests consumer groups in a whole cluster in this process. `.ci/e2e groups` does that with real clients.

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, FindCoordinatorRequest, GroupId, OffsetCommitRequest, OffsetFetchRequest,
    TopicName,
};
use kafka_protocol::protocol::StrBytes;

use crate::support::{self, Cluster, client, create_topic, delete_topic, metadata, produce, until};

const GROUP: &str = "readers";
const INVALID_TOPIC_EXCEPTION: i16 = 17;

fn group() -> GroupId {
    GroupId(StrBytes::from_static_str(GROUP))
}

/// Waits until any broker names a coordinator. Returns its id and address.
fn coordinator(bootstrap: &str) -> (i32, String) {
    let request = FindCoordinatorRequest::default().with_key(StrBytes::from_static_str(GROUP));
    until("the group has a coordinator", || {
        let found = client(bootstrap).call(&request, 3).expect("an answer");
        (found.error_code == 0).then(|| (found.node_id.0, format!("{}:{}", found.host, found.port)))
    })
}

/// Commits an offset of partition 0 of `lines`, as a client that is not a member.
fn commit(bootstrap: &str, offset: i64) {
    let partition = OffsetCommitRequestPartition::default()
        .with_committed_offset(offset)
        .with_committed_metadata(Some(StrBytes::default()));
    let topic = OffsetCommitRequestTopic::default()
        .with_name(TopicName(StrBytes::from_static_str("lines")))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(group())
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    until("the offset is committed", || {
        let response = client(&coordinator(bootstrap).1).call(&request, 7).expect("an answer");
        (response.topics[0].partitions[0].error_code == 0).then_some(())
    });
}

/// All offsets that the group has committed.
fn committed(bootstrap: &str) -> Vec<i64> {
    let request = OffsetFetchRequest::default().with_group_id(group()).with_topics(None);
    until("the coordinator reads its store", || {
        let (_, address) = coordinator(bootstrap);
        // A broker may name a coordinator that has just stopped.
        let mut coordinator = support::Client::connect(&address).ok()?;
        let response = coordinator.call(&request, 7).ok()?;
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        (response.error_code == 0).then(|| partitions.map(|found| found.committed_offset).collect())
    })
}

#[test]
fn the_next_coordinator_has_every_commit() {
    let mut cluster = Cluster::start();
    assert_eq!(create_topic(&cluster.kafka(1), "lines", 1, 3), 0);
    assert!(committed(&cluster.kafka(1)).is_empty());
    for offset in 1..=3 {
        commit(&cluster.kafka(1), offset);
        let (first, _) = coordinator(&cluster.kafka(1));
        cluster.stop_broker(first);
        let other = cluster.brokers()[0];
        let other = cluster.kafka(other);
        // The others notice a moment later that it has stopped.
        until("another broker coordinates", || (coordinator(&other).0 != first).then_some(()));
        assert_eq!(committed(&other), [offset]);
        cluster.start_broker(first);
    }
    cluster.restart();
    assert_eq!(committed(&cluster.kafka(1)), [3], "all brokers have started again");

    assert_eq!(delete_topic(&cluster.kafka(1), "lines"), 0);
    assert_eq!(create_topic(&cluster.kafka(1), "lines", 1, 3), 0);
    until("a new topic of the same name begins anew", || {
        committed(&cluster.kafka(1)).is_empty().then_some(())
    });
}

/// Java's consumers give up for good if a broker's first answer lacks their heartbeat.
#[test]
fn the_first_answer_of_a_new_cluster_lists_both_new_protocols() {
    let cluster = Cluster::start_with_one_broker();
    let response = client(&cluster.kafka(1)).call(&ApiVersionsRequest::default(), 0).expect("an answer");
    for key in [ApiKey::ConsumerGroupHeartbeat, ApiKey::ShareGroupHeartbeat] {
        assert!(response.api_keys.iter().any(|api| api.api_key == key as i16), "{key:?}");
    }
}

#[test]
fn clients_cannot_use_the_internal_topic() {
    let cluster = Cluster::start();
    coordinator(&cluster.kafka(1));
    let topics = metadata(&cluster.kafka(1), None, false).topics;
    assert!(topics.iter().all(|topic| topic.is_internal) && topics.len() == 1);
    let batch = support::Producer::new(&cluster.kafka(1)).batch(0, &["one"]);
    assert_eq!(produce(&cluster.kafka(1), "__consumer_offsets", 0, batch), Err(INVALID_TOPIC_EXCEPTION));
}
