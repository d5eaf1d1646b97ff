//! What only each broker knows of itself: its disk, and the transactions that it coordinates.

use std::collections::BTreeMap;

use axum::Extension;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use broker_client::{broker_id, text};
use broker_core::service::TopicInfo;
use broker_gateway::auth::Principal;
use broker_gateway::error::{HttpError, json};
use broker_gateway::query::Query;
use futures_util::future::join_all;
use kafka_protocol::messages::DescribeLogDirsRequest;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use manager_metadata::access::{Operation, Resource};
use raft_core::NodeId;
use serde_json::{Value, json};

use crate::admin::Admin;

/// The most transactions of one broker in a response.
const MAX_TRANSACTIONS: usize = 200;

/// The data directory of a broker.
pub(crate) struct LogDir {
    /// The size of its file system and the free part, if the broker knows them.
    space: Option<(i64, i64)>,
    /// The size of each partition of each topic.
    pub(crate) bytes: BTreeMap<String, BTreeMap<i32, i64>>,
}

impl Admin {
    /// The directories of the brokers that answer, with one topic or all. As in Kafka, it takes `describe` on the cluster.
    pub(crate) async fn log_dirs(
        &self,
        principal: &Principal,
        topic: Option<&TopicInfo>,
    ) -> BTreeMap<NodeId, LogDir> {
        if !self.may(principal, Operation::Describe, &Resource::Cluster) {
            return BTreeMap::new();
        }
        let wanted = topic.map(|topic| {
            let partitions = (0..topic.partitions.len() as i32).collect();
            vec![
                DescribableLogDirTopic::default()
                    .with_topic(text(&topic.name).into())
                    .with_partitions(partitions),
            ]
        });
        let (request, brokers) =
            (&DescribeLogDirsRequest::default().with_topics(wanted), self.backend.cluster().brokers);
        let dirs = brokers.iter().map(|broker| async move {
            let dir = self.display.call(broker_id(broker.id), request).await.ok()?.results.pop()?;
            let bytes = dir.topics.into_iter().map(|topic| {
                (
                    topic.name.to_string(),
                    topic.partitions.iter().map(|it| (it.partition_index, it.partition_size)).collect(),
                )
            });
            let space = (dir.total_bytes >= 0).then_some((dir.total_bytes, dir.usable_bytes));
            Some((broker.id, LogDir { space, bytes: bytes.collect() }))
        });
        join_all(dirs).await.into_iter().flatten().collect()
    }
}

pub(crate) async fn brokers(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    uri: Uri,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    gateway.check(&principal, Operation::Describe, Resource::Cluster)?;
    let _turn = gateway.reading.acquire(&principal.client(), 1).await;
    let brokers = gateway.log_dirs(&principal, None).await.into_iter().map(|(id, LogDir { space, bytes })| {
        let mut topics: BTreeMap<_, i64> = bytes.into_iter().map(|(name, sizes)| (name, sizes.values().sum())).collect();
        let log_bytes: i64 = topics.values().sum();
        topics.retain(|name, _| gateway.may(&principal, Operation::Describe, &Resource::Topic(name)));
        json!({
            "id": id, "disk_bytes": space.map(|(total, _)| total), "disk_free_bytes": space.map(|(_, free)| free),
            "log_bytes": log_bytes, "topics": topics,
        })
    });
    Ok(json(StatusCode::OK, &json!({"brokers": brokers.collect::<Value>()})))
}

pub(crate) async fn transactions(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    uri: Uri,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    let _turn = gateway.reading.acquire(&principal.client(), 1).await;
    let brokers = gateway.display.brokers();
    let found =
        join_all(brokers.iter().map(|broker| gateway.display.open_transactions(*broker, MAX_TRANSACTIONS)))
            .await;
    let complete = found.iter().all(|found| matches!(found, Ok((_, true))));
    let mut all: Vec<_> = found.into_iter().flatten().flat_map(|(transactions, _)| transactions).collect();
    all.retain(|it| {
        gateway.may(&principal, Operation::Describe, &Resource::TransactionalId(&it.transactional_id))
    });
    all.sort_by_key(|it| it.transaction_start_time_ms);
    let transactions = all.iter().map(|it| {
        let topics = it.topics.iter().filter(|it| gateway.may(&principal, Operation::Describe, &Resource::Topic(&it.topic)));
        json!({
            "id": it.transactional_id.as_str(), "state": it.transaction_state.as_str(), "producer": it.producer_id.0,
            "timeout_ms": it.transaction_timeout_ms, "start_time_ms": it.transaction_start_time_ms,
            "topics": topics.map(|it| (it.topic.as_str(), &it.partitions)).collect::<BTreeMap<_, _>>(),
        })
    });
    Ok(json(StatusCode::OK, &json!({"transactions": transactions.collect::<Value>(), "complete": complete})))
}
