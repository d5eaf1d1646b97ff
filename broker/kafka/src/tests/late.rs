//! Requests of the old transaction protocol that arrive after their client has given them up (KAFKA-17754).

use broker_core::service::ProducerIdentity;
use broker_core::service::transaction::TransactionState::{self, Ongoing};
use broker_core::service::transaction::{TransactionalId, Transactions};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{AddOffsetsToTxnRequest, EndTxnRequest, TxnOffsetCommitRequest};

use super::*;
use crate::testing::broker::Commits;
use crate::wire::text;

/// The last version of these requests in the old protocol.
const V1: i16 = 4;

struct Scene {
    server: Server,
    producer: ProducerIdentity,
}

impl Scene {
    async fn new() -> Self {
        let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
        let init =
            server.broker.init_transactions(TransactionalId::new("tx"), Duration::from_secs(600), None);
        Self { producer: init.await.expect("an identity"), server }
    }

    /// A connection that the broker has accepted.
    async fn connect(&self) -> Client {
        let mut client = self.server.client().await;
        client.call(0, &kafka_protocol::messages::ApiVersionsRequest::default()).await;
        client
    }

    fn add(&self) -> AddOffsetsToTxnRequest {
        AddOffsetsToTxnRequest::default()
            .with_transactional_id(text("tx").into())
            .with_producer_id(self.producer.id.into())
            .with_group_id(text("group").into())
    }

    fn offsets(&self) -> TxnOffsetCommitRequest {
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(text("lines").into())
            .with_partitions(vec![TxnOffsetCommitRequestPartition::default()]);
        TxnOffsetCommitRequest::default()
            .with_transactional_id(text("tx").into())
            .with_producer_id(self.producer.id.into())
            .with_group_id(text("group").into())
            .with_topics(vec![topic])
    }

    fn end(&self, commit: bool) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(text("tx").into())
            .with_producer_id(self.producer.id.into())
            .with_committed(commit)
    }

    async fn state(&self) -> TransactionState {
        let described = self.server.broker.describe_transaction(TransactionalId::new("tx")).await;
        described.expect("the coordinator").expect("the id").state
    }
}

#[tokio::test]
async fn a_commit_that_was_repeated_over_a_newer_connection_does_not_end_the_next_transaction() {
    let scene = Scene::new().await;
    let (mut old, mut new) = (scene.connect().await, scene.connect().await);
    assert_eq!(old.call(V1, &scene.add()).await.error_code, 0);
    assert_eq!(new.call(V1, &scene.end(true)).await.error_code, 0);
    assert_eq!(new.call(V1, &scene.add()).await.error_code, 0);
    old.send(V1, &scene.end(true)).await;
    old.is_closed().await;
    assert_eq!(new.call(V1, &scene.end(false)).await.error_code, 0);
}

#[tokio::test]
async fn late_offsets_do_not_count_and_a_late_addition_opens_no_transaction() {
    let scene = Scene::new().await;
    let (mut first, mut second, mut new) =
        (scene.connect().await, scene.connect().await, scene.connect().await);
    assert_eq!(new.call(V1, &scene.add()).await.error_code, 0);
    assert_eq!(new.call(V1, &scene.offsets()).await.topics[0].partitions[0].error_code, 0);
    first.send(V1, &scene.offsets()).await;
    first.is_closed().await;
    assert_eq!(new.call(V1, &scene.end(true)).await.error_code, 0);
    second.send(V1, &scene.add()).await;
    second.is_closed().await;
    assert_ne!(scene.state().await, Ongoing);
}

/// The test and the port share one thread, so the request and the end of the stream arrive together.
#[tokio::test]
async fn a_commit_does_not_count_if_its_client_has_closed_the_connection() {
    let scene = Scene::new().await;
    let mut client = scene.connect().await;
    assert_eq!(client.call(V1, &scene.add()).await.error_code, 0);
    client.send(V1, &scene.end(true)).await;
    client.stream.shutdown().await.expect("closed");
    client.is_closed().await;
    assert_eq!(scene.state().await, Ongoing);
}

/// librdkafka commits offsets over a connection of their own. Flink commits over one that is older than the transaction.
#[tokio::test]
async fn a_producer_may_use_several_connections_at_once() {
    let scene = Scene::new().await;
    let (mut offsets, mut ends, mut adds) =
        (scene.connect().await, scene.connect().await, scene.connect().await);
    for _ in 0..2 {
        assert_eq!(adds.call(V1, &scene.add()).await.error_code, 0);
        assert_eq!(offsets.call(V1, &scene.offsets()).await.topics[0].partitions[0].error_code, 0);
        assert_eq!(ends.call(V1, &scene.end(true)).await.error_code, 0);
    }
}
