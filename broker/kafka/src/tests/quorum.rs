//! DescribeQuorum over a TCP connection.

use kafka_protocol::messages::describe_quorum_request::{DescribeQuorumRequest, PartitionData, TopicData};
use kafka_protocol::messages::describe_quorum_response::ReplicaState;

use super::Server;
use crate::testing::broker::{Commits, FakeBroker};
use crate::wire::text;

fn request(topic: &str) -> DescribeQuorumRequest {
    let topic = TopicData::default()
        .with_topic_name(text(topic).into())
        .with_partitions(vec![PartitionData::default()]);
    DescribeQuorumRequest::default().with_topics(vec![topic])
}

fn ends(replicas: &[ReplicaState]) -> Vec<(i32, i64)> {
    replicas.iter().map(|replica| (replica.replica_id.0, replica.log_end_offset)).collect()
}

#[tokio::test]
async fn managers_are_the_voters_and_brokers_the_observers() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    for version in 0..=2 {
        let response = client.call(version, &request("__cluster_metadata")).await;
        let quorum = &response.topics[0].partitions[0];
        assert_eq!(
            (quorum.error_code, quorum.leader_id.0, quorum.leader_epoch, quorum.high_watermark),
            (0, 101, 4, 8)
        );
        assert_eq!(ends(&quorum.current_voters), [(101, 9), (102, -1)]);
        assert_eq!(ends(&quorum.observers), [(1, 8)]);
        assert_eq!(response.nodes.len(), usize::from(version == 2));
        assert_eq!(client.call(version, &request("lines")).await.topics[0].partitions[0].error_code, 3);
    }
}
