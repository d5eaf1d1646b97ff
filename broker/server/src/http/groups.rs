//! The groups of all brokers, and how many records they have not read yet.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use broker_core::record::Isolation;
use broker_core::service::TopicInfo;
use broker_core::service::group::{GroupState, GroupType};
use broker_core::service::share::ShareProgress;
use flotilla_ops::task;
use futures_util::{StreamExt, stream};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup};
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, GroupId, ListGroupsRequest,
    ShareGroupDescribeRequest,
};
use kafka_protocol::protocol::Request;
use manager_metadata::access::{Operation, Resource};
use manager_metadata::{CONSUMER_OFFSETS, FeatureLevel};
use raft_core::NodeId;
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::auth::Principal;
use super::error::{HttpError, json};
use super::gateway::Gateway;
use super::query::Query;
use crate::group_view::lag::{self, Committed, TopicBounds, TopicLag};
use crate::group_view::{Describe, listed_type, share};

/// The most groups of one broker in an answer. A search by name finds the others.
const MAX_GROUPS: usize = 5_000;
/// How long the coordinators may take for a list. The leaders then have their own time, and a manager waits 5 s in all.
const WITHIN: Duration = Duration::from_secs(3);
/// How many groups one request names, and how many such requests a coordinator gets at the same time.
const GROUPS_PER_REQUEST: usize = 250;
const REQUESTS_AT_ONCE: usize = 4;
/// The first version that asks for several groups.
pub(super) const OFFSET_FETCH: i16 = 8;

#[derive(Serialize)]
pub(super) struct Group {
    pub(super) group: String,
    pub(super) group_type: &'static str,
    /// As in Kafka: `Stable`, `Empty` and so on.
    state: String,
    pub(super) members: usize,
    /// The records that it has not read, or that a share group has not settled. `None` if a leader or the coordinator does not
    /// answer.
    pub(super) lag: Option<i64>,
    /// The same for each topic that it reads.
    pub(super) topics: BTreeMap<String, Option<i64>>,
    /// The records of a share group by their state, if its lag is known.
    records: Option<BTreeMap<String, u64>>,
    /// For each topic that has some, the partitions with records in which it has committed nothing.
    #[serde(skip)]
    pub(super) uncommitted: BTreeMap<String, u64>,
    #[serde(skip)]
    offsets: Offsets,
}

enum Offsets {
    Committed(Committed),
    Shared(share::Progress),
    /// The coordinator has not got them in time.
    Unknown,
}

impl Group {
    fn new(listed: &ListedGroup, members: usize, offsets: Offsets) -> Self {
        Self {
            group: listed.group_id.to_string(),
            group_type: listed_type(listed).as_str(),
            state: listed.group_state.to_string(),
            members,
            lag: None,
            topics: BTreeMap::new(),
            records: None,
            uncommitted: BTreeMap::new(),
            offsets,
        }
    }

    /// The records of a share group in each topic. `None` where a leader has not answered. Empty for other groups.
    pub(super) fn shared_topics(&self) -> BTreeMap<String, Option<ShareProgress>> {
        let mut topics = BTreeMap::new();
        let Offsets::Shared(partitions) = &self.offsets else { return topics };
        for ((topic, _), progress) in partitions {
            let sum = topics.entry(topic.clone()).or_insert(Some(ShareProgress::default()));
            *sum = sum.zip(*progress).map(|(sum, progress)| share::total([sum, progress]));
        }
        topics
    }

    #[cfg(test)]
    pub(super) fn with_lag(name: &'static str, lag: Option<i64>) -> Self {
        let listed = ListedGroup::default().with_group_id(GroupId(name.into()));
        Self { lag, topics: [("lines".to_owned(), lag)].into(), ..Self::new(&listed, 0, Offsets::Unknown) }
    }

    fn committed(&self) -> Option<&Committed> {
        if let Offsets::Committed(committed) = &self.offsets { Some(committed) } else { None }
    }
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
    let query = Query::parse(&uri, &["contains"])?;
    let part = query.text("contains").unwrap_or_default().to_lowercase();
    gateway.ready().await?;
    // The offsets of many groups can take as much memory as messages.
    let _turn = gateway.reading.acquire(&principal.client(), 1).await;
    let coordinators = gateway.coordinators();
    let mut asked = JoinSet::new();
    for broker in gateway.backend.cluster().brokers {
        let (gateway, principal, part) = (gateway.clone(), principal.clone(), part.clone());
        asked.spawn(task::isolated(async move {
            let deadline = Instant::now() + WITHIN;
            let mut listed = gateway.listed_by(broker.id, deadline).await?;
            listed.retain(|it| {
                it.group_id.to_lowercase().contains(&part)
                    && gateway.may(&principal, Operation::Describe, &Resource::Group(&it.group_id))
            });
            let all = listed.len();
            listed.truncate(MAX_GROUPS);
            let groups = gateway.described_by(broker.id, listed, deadline).await;
            Some(((groups.len() == all).then_some(broker.id), groups))
        }));
    }
    let (mut groups, mut whole) = (Vec::new(), BTreeSet::new());
    for (broker, described) in asked.join_all().await.into_iter().flatten() {
        groups.extend(described);
        whole.extend(broker);
    }
    let has_listed = |coordinator: &Option<NodeId>| coordinator.is_some_and(|id| whole.contains(&id));
    let complete = coordinators.iter().all(has_listed) && coordinators == gateway.coordinators();
    let may_see = |topic: &str| gateway.may(&principal, Operation::Describe, &Resource::Topic(topic));
    for group in &mut groups {
        match &mut group.offsets {
            Offsets::Committed(topics) => topics.retain(|topic, _| may_see(topic)),
            Offsets::Shared(partitions) => partitions.retain(|(topic, _), _| may_see(topic)),
            Offsets::Unknown => {}
        }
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

    async fn ask<R: Request>(
        &self,
        broker: NodeId,
        request: &R,
        version: i16,
        deadline: Instant,
    ) -> Option<R::Response> {
        let within = deadline.checked_duration_since(Instant::now())?;
        timeout_at(deadline, self.call(broker, request, version, within)).await.ok()?.ok()
    }

    /// All groups that a broker coordinates. `None` if it does not answer, or still loads some.
    pub(super) async fn listed_by(&self, broker: NodeId, deadline: Instant) -> Option<Vec<ListedGroup>> {
        // Below that level, all groups are classic, and some brokers may not know the version that names the type.
        let version = if self.backend.feature_level() >= FeatureLevel::CONSUMER_GROUPS { 5 } else { 4 };
        let listed = self.ask(broker, &ListGroupsRequest::default(), version, deadline).await?;
        (listed.error_code == 0).then_some(listed.groups)
    }

    /// The members and offsets of these groups, without their lag. It leaves out those that their coordinator does not describe
    /// in time.
    pub(super) async fn described_by(
        &self,
        broker: NodeId,
        mut listed: Vec<ListedGroup>,
        deadline: Instant,
    ) -> Vec<Group> {
        // Share groups come last, because each waits for its leaders.
        listed.sort_by_key(|it| (listed_type(it) == GroupType::Share, listed_type(it).as_str()));
        let kinds = listed.chunk_by(|one, other| listed_type(one) == listed_type(other));
        let mut requests = Vec::new();
        for part in kinds.flat_map(|kind| kind.chunks(GROUPS_PER_REQUEST)) {
            requests.push(async move {
                match listed_type(&part[0]) {
                    GroupType::Classic => {
                        self.described::<DescribeGroupsRequest>(broker, part, deadline).await
                    }
                    GroupType::Consumer => {
                        self.described::<ConsumerGroupDescribeRequest>(broker, part, deadline).await
                    }
                    GroupType::Share => {
                        self.described::<ShareGroupDescribeRequest>(broker, part, deadline).await
                    }
                }
            });
        }
        stream::iter(requests).buffer_unordered(REQUESTS_AT_ONCE).concat().await
    }

    /// Describes groups of one type. Those whose offsets do not arrive in time are still listed.
    async fn described<R: Describe>(
        &self,
        broker: NodeId,
        listed: &[ListedGroup],
        deadline: Instant,
    ) -> Vec<Group> {
        let is_empty = |group: &ListedGroup| group.group_state.as_str() == GroupState::Empty.as_str();
        let active: Vec<GroupId> =
            listed.iter().filter(|it| !is_empty(it)).map(|it| it.group_id.clone()).collect();
        let mut views = BTreeMap::new();
        if !active.is_empty()
            && let Some(response) = self.ask(broker, &R::of(active), R::VERSION, deadline).await
        {
            views
                .extend(R::groups(&response).into_iter().flatten().flatten().map(|it| (it.name.clone(), it)));
        }
        let mut offsets = self.offsets_of(broker, listed, deadline).await.unwrap_or_default();
        let group = |listed: &ListedGroup| {
            let view = views.get(listed.group_id.as_str());
            let mut offsets = offsets.remove(&listed.group_id).unwrap_or(Offsets::Unknown);
            if let (Offsets::Committed(committed), Some(view)) = (&mut offsets, view) {
                lag::add_assigned(committed, view);
            }
            let members = view.map(|view| view.members.len()).or(is_empty(listed).then_some(0))?;
            Some(Group::new(listed, members, offsets))
        };
        listed.iter().filter_map(group).collect()
    }

    /// The offsets of groups of one type.
    async fn offsets_of(
        &self,
        broker: NodeId,
        listed: &[ListedGroup],
        deadline: Instant,
    ) -> Option<BTreeMap<GroupId, Offsets>> {
        let names = listed.iter().map(|it| it.group_id.clone());
        if listed_type(listed.first()?) == GroupType::Share {
            let groups =
                self.ask(broker, &share::progress_request(names), share::VERSION, deadline).await?.groups;
            let groups = groups.iter().filter(|it| it.error_code == 0);
            return Some(
                groups.map(|it| (it.group_id.clone(), Offsets::Shared(share::progress(it)))).collect(),
            );
        }
        let all_topics = |name| OffsetFetchRequestGroup::default().with_group_id(name).with_topics(None);
        let request = OffsetFetchRequest::default().with_groups(names.map(all_topics).collect());
        let groups = self.ask(broker, &request, OFFSET_FETCH, deadline).await?.groups;
        let groups = groups.iter().filter(|it| it.error_code == 0);
        Some(groups.map(|it| (it.group_id.clone(), Offsets::Committed(lag::committed(it)))).collect())
    }

    /// The bounds of the topics that these groups read. `None` for one with a leader that does not answer.
    async fn bounds_for(&self, groups: &[Group]) -> BTreeMap<Arc<str>, Option<TopicBounds>> {
        let names: BTreeSet<&String> =
            groups.iter().filter_map(Group::committed).flat_map(Committed::keys).collect();
        let topics: Vec<_> = names.into_iter().filter_map(|name| self.backend.topic(name)).collect();
        let asked: Vec<(&TopicInfo, Vec<i32>)> =
            topics.iter().map(|topic| (&**topic, (0..topic.partitions.len() as i32).collect())).collect();
        let known = self.known_bounds_of_all(&asked, Isolation::ReadUncommitted).await;
        let bounds = |(topic, numbers): &(&TopicInfo, Vec<i32>)| {
            let partition = |number: &i32| (*number, known.get(&(topic.name.to_string(), *number)).copied());
            (topic.name.clone(), TopicBounds::new(numbers.iter().map(partition)))
        };
        asked.iter().map(bounds).collect()
    }

    /// Fills in the lag. Each partition is looked up once, however many groups read it.
    pub(super) async fn measure(&self, groups: &mut [Group]) {
        let bounds = self.bounds_for(groups).await;
        for group in groups {
            match &group.offsets {
                Offsets::Committed(committed) => {
                    for (topic, offsets) in committed {
                        // The leader of a classic group can assign topics that do not exist.
                        let Some(bounds) = bounds.get(topic.as_str()) else { continue };
                        let lag = bounds.as_ref().map(|bounds| bounds.lag(offsets));
                        group.topics.insert(topic.clone(), lag.map(|lag| lag.records));
                        if let Some(TopicLag { uncommitted: partitions @ 1.., .. }) = lag {
                            group.uncommitted.insert(topic.clone(), partitions);
                        }
                    }
                }
                Offsets::Shared(_) => {
                    let topics = group.shared_topics();
                    let all: Option<Vec<_>> = topics.values().copied().collect();
                    group.records = all.map(|all| share::counts(&share::total(all), '_'));
                    group.topics =
                        topics.into_iter().map(|(name, it)| (name, it.map(|it| it.lag as i64))).collect();
                }
                Offsets::Unknown => continue,
            }
            group.lag = group.topics.values().copied().sum();
        }
    }
}
