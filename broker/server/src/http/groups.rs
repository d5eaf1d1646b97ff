//! The consumer groups of all brokers, and how many records they have not read yet.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use broker_core::record::Isolation;
use broker_core::service::TopicInfo;
use flotilla_ops::task;
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup};
use kafka_protocol::messages::{DescribeGroupsRequest, GroupId, ListGroupsRequest};
use manager_metadata::CONSUMER_OFFSETS;
use manager_metadata::access::{Operation, Resource};
use raft_core::NodeId;
use serde::Serialize;
use tokio::task::JoinSet;

use super::auth::Principal;
use super::error::{HttpError, json};
use super::gateway::{Failed, Gateway};
use super::offsets::Place;
use super::query::Query;

/// The most groups of one broker in an answer.
const MAX_GROUPS: usize = 200;
/// How long the brokers may take to answer one request.
const WITHIN: Duration = Duration::from_secs(2);
const LIST_GROUPS: i16 = 4;
pub(super) const DESCRIBE_GROUPS: i16 = 5;
/// The first version that asks for several groups.
pub(super) const OFFSET_FETCH: i16 = 8;

#[derive(Serialize)]
pub(super) struct Group {
    pub(super) group: String,
    /// As in Kafka: `Stable`, `Empty` and so on.
    state: String,
    pub(super) members: usize,
    /// The records after the committed offsets. `None` if a partition has no leader now, or none that answers.
    lag: Option<i64>,
    /// The same for each topic in which it has offsets.
    pub(super) topics: BTreeMap<String, Option<i64>>,
    #[serde(skip)]
    committed: BTreeMap<Place, i64>,
}

pub(super) async fn list(
    State(gateway): State<Arc<Gateway>>,
    Extension(principal): Extension<Principal>,
    uri: Uri,
) -> Result<Response, HttpError> {
    #[derive(Serialize)]
    struct Groups {
        groups: Vec<Group>,
        /// Whether every coordinator has listed all its groups.
        complete: bool,
    }
    Query::parse(&uri, &[])?;
    gateway.ready().await?;
    // The offsets of many groups can take as much memory as messages.
    let _turn = gateway.reading.acquire(&principal.client(), 1).await;
    let coordinators = gateway.coordinators();
    let mut asked = JoinSet::new();
    for broker in gateway.backend.cluster().brokers {
        let gateway = gateway.clone();
        asked.spawn(task::isolated(async move {
            (broker.id, gateway.coordinated_by(broker.id, MAX_GROUPS).await)
        }));
    }
    let (mut groups, mut whole) = (Vec::new(), BTreeSet::new());
    for (broker, listed) in asked.join_all().await {
        let Ok((listed, is_whole)) = listed else { continue };
        groups.extend(listed);
        whole.extend(is_whole.then_some(broker));
    }
    let has_listed = |coordinator: &Option<NodeId>| coordinator.is_some_and(|id| whole.contains(&id));
    let complete = coordinators.iter().all(has_listed) && coordinators == gateway.coordinators();
    groups.retain(|group| gateway.may(&principal, Operation::Describe, &Resource::Group(&group.group)));
    for group in &mut groups {
        group
            .committed
            .retain(|(topic, _), _| gateway.may(&principal, Operation::Describe, &Resource::Topic(topic)));
    }
    groups.sort_by(|one, other| one.group.cmp(&other.group));
    gateway.measure(&mut groups).await;
    Ok(json(StatusCode::OK, &Groups { groups, complete }))
}

impl Gateway {
    /// The leader of each partition of the topic of consumer groups.
    fn coordinators(&self) -> Vec<Option<NodeId>> {
        let topic = self.backend.topic(CONSUMER_OFFSETS);
        let partitions = topic.iter().flat_map(|topic| &topic.partitions);
        partitions.map(|partition| partition.leader.map(|(leader, _)| leader)).collect()
    }

    /// The first groups that a broker coordinates, without their lag, and whether these are all of them.
    pub(super) async fn coordinated_by(
        &self,
        broker: NodeId,
        most: usize,
    ) -> Result<(Vec<Group>, bool), Failed> {
        let listed = self.call(broker, &ListGroupsRequest::default(), LIST_GROUPS, WITHIN).await?;
        let (count, is_loaded) = (listed.groups.len(), listed.error_code == 0);
        let names: Vec<GroupId> = listed.groups.into_iter().map(|group| group.group_id).take(most).collect();
        if names.is_empty() {
            return Ok((Vec::new(), is_loaded));
        }
        let all_topics =
            |name: &GroupId| OffsetFetchRequestGroup::default().with_group_id(name.clone()).with_topics(None);
        let offsets = OffsetFetchRequest::default().with_groups(names.iter().map(all_topics).collect());
        let offsets = self.call(broker, &offsets, OFFSET_FETCH, WITHIN).await?;
        let mut committed: BTreeMap<String, BTreeMap<Place, i64>> = BTreeMap::new();
        for group in offsets.groups {
            let places = group.topics.into_iter().flat_map(|topic| {
                let name = topic.name.to_string();
                let place = move |number| (name.clone(), number);
                topic.partitions.into_iter().map(move |p| (place(p.partition_index), p.committed_offset))
            });
            committed.insert(group.group_id.to_string(), places.filter(|(_, offset)| *offset >= 0).collect());
        }
        let described = DescribeGroupsRequest::default().with_groups(names);
        let described = self.call(broker, &described, DESCRIBE_GROUPS, WITHIN).await?;
        let groups = described.groups.into_iter().filter(|group| group.error_code == 0).map(|group| {
            let name = group.group_id.to_string();
            Group {
                state: group.group_state.to_string(),
                members: group.members.len(),
                lag: None,
                topics: BTreeMap::new(),
                committed: committed.remove(&name).unwrap_or_default(),
                group: name,
            }
        });
        let groups: Vec<Group> = groups.collect();
        let is_whole = groups.len() == count;
        Ok((groups, is_whole))
    }

    /// Fills in the lag. Each partition is looked up once, however many groups read it.
    pub(super) async fn measure(&self, groups: &mut [Group]) {
        let mut topics: BTreeMap<String, BTreeSet<i32>> = BTreeMap::new();
        for (topic, partition) in groups.iter().flat_map(|group| group.committed.keys()) {
            topics.entry(topic.clone()).or_default().insert(*partition);
        }
        let topics: Vec<_> = topics
            .into_iter()
            .filter_map(|(name, numbers)| Some((self.backend.topic(&name)?, numbers)))
            .collect();
        let asked: Vec<(&TopicInfo, Vec<i32>)> =
            topics.iter().map(|(topic, numbers)| (&**topic, numbers.iter().copied().collect())).collect();
        let known = self.known_bounds_of_all(&asked, Isolation::ReadUncommitted).await;
        for group in groups {
            for (place, offset) in &group.committed {
                let sum = group.topics.entry(place.0.clone()).or_insert(Some(0));
                *sum = sum.zip(known.get(place)).map(|(sum, bounds)| sum + bounds.lag(*offset));
            }
            group.lag = group.topics.values().copied().sum();
        }
    }
}
