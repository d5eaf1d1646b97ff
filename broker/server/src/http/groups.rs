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
use broker_core::service::group::GroupType;
use broker_core::service::share::ShareProgress;
use flotilla_ops::task;
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup};
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, GroupId, ListGroupsRequest,
    ShareGroupDescribeRequest,
};
use manager_metadata::access::{Operation, Resource};
use manager_metadata::{CONSUMER_OFFSETS, FeatureLevel};
use raft_core::NodeId;
use serde::Serialize;
use tokio::task::JoinSet;

use super::auth::Principal;
use super::error::{HttpError, json};
use super::gateway::{Failed, Gateway};
use super::query::Query;
use crate::group_view::{Describe, GroupView, Place, listed_type, share};

/// The most groups of one broker in an answer.
const MAX_GROUPS: usize = 200;
/// How long the brokers may take to answer one request.
const WITHIN: Duration = Duration::from_secs(2);
/// The first version that asks for several groups.
pub(super) const OFFSET_FETCH: i16 = 8;

#[derive(Serialize)]
pub(super) struct Group {
    pub(super) group: String,
    pub(super) group_type: &'static str,
    /// As in Kafka: `Stable`, `Empty` and so on.
    state: String,
    pub(super) members: usize,
    /// The records after the committed offsets, or those that a share group has not settled. `None` if a partition has no leader now, or none that answers.
    lag: Option<i64>,
    /// The same for each topic in which it has offsets.
    pub(super) topics: BTreeMap<String, Option<i64>>,
    /// The records of a share group by their state, if its lag is known.
    records: Option<BTreeMap<String, u64>>,
    #[serde(skip)]
    offsets: Offsets,
}

enum Offsets {
    Committed(BTreeMap<Place, i64>),
    Shared(share::Progress),
    /// The coordinator has not got them in time.
    Unknown,
}

impl Group {
    fn new(view: GroupView, offsets: Offsets) -> Self {
        let GroupView { name, group_type, state, members, .. } = view;
        let (group_type, members) = (group_type.as_str(), members.len());
        Self {
            group: name,
            group_type,
            state,
            members,
            lag: None,
            topics: BTreeMap::new(),
            records: None,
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

    fn committed(&self) -> impl Iterator<Item = (&Place, &i64)> {
        let committed = if let Offsets::Committed(it) = &self.offsets { Some(it) } else { None };
        committed.into_iter().flatten()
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
        let may_see =
            |(topic, _): &Place| gateway.may(&principal, Operation::Describe, &Resource::Topic(topic));
        match &mut group.offsets {
            Offsets::Committed(partitions) => partitions.retain(|place, _| may_see(place)),
            Offsets::Shared(partitions) => partitions.retain(|place, _| may_see(place)),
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

    /// The first groups that a broker coordinates, without their lag, and whether these are all of them.
    pub(super) async fn coordinated_by(
        &self,
        broker: NodeId,
        most: usize,
    ) -> Result<(Vec<Group>, bool), Failed> {
        // Below that level, all groups are classic, and some brokers may not know the version that names the type.
        let version = if self.backend.feature_level() >= FeatureLevel::CONSUMER_GROUPS { 5 } else { 4 };
        let listed = self.call(broker, &ListGroupsRequest::default(), version, WITHIN).await?;
        let names = |wanted: GroupType| -> Vec<GroupId> {
            let first = listed.groups.iter().take(most).filter(|group| listed_type(group) == wanted);
            first.map(|group| group.group_id.clone()).collect()
        };
        let (classic, consumer, shared) = tokio::try_join!(
            self.with_committed::<DescribeGroupsRequest>(broker, names(GroupType::Classic)),
            self.with_committed::<ConsumerGroupDescribeRequest>(broker, names(GroupType::Consumer)),
            self.with_progress(broker, names(GroupType::Share)),
        )?;
        let groups: Vec<Group> = [classic, consumer, shared].into_iter().flatten().collect();
        let is_whole = listed.error_code == 0 && groups.len() == listed.groups.len();
        Ok((groups, is_whole))
    }

    /// Those of the groups that a broker can describe.
    async fn views<R: Describe>(
        &self,
        broker: NodeId,
        names: Vec<GroupId>,
    ) -> Result<Vec<GroupView>, Failed> {
        let response = self.call(broker, &R::of(names), R::VERSION, WITHIN).await?;
        Ok(R::groups(&response).into_iter().flatten().flatten().collect())
    }

    async fn with_progress(&self, broker: NodeId, names: Vec<GroupId>) -> Result<Vec<Group>, Failed> {
        if names.is_empty() {
            return Ok(Vec::new());
        }
        // The coordinator asks the leaders. If one hangs, the groups are still listed.
        let request = share::progress_request(names.clone());
        let answered = self.call(broker, &request, share::VERSION, WITHIN).await.unwrap_or_default();
        let answered = answered.groups.iter().filter(|group| group.error_code == 0);
        let mut progress: BTreeMap<_, _> =
            answered.map(|it| (it.group_id.as_str(), share::progress(it))).collect();
        let groups = self.views::<ShareGroupDescribeRequest>(broker, names).await?.into_iter().map(|view| {
            let offsets = progress.remove(view.name.as_str()).map_or(Offsets::Unknown, Offsets::Shared);
            Group::new(view, offsets)
        });
        Ok(groups.collect())
    }

    async fn with_committed<R: Describe>(
        &self,
        broker: NodeId,
        names: Vec<GroupId>,
    ) -> Result<Vec<Group>, Failed> {
        if names.is_empty() {
            return Ok(Vec::new());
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
        let groups = self.views::<R>(broker, names).await?.into_iter().map(|view| {
            let offsets = Offsets::Committed(committed.remove(&view.name).unwrap_or_default());
            Group::new(view, offsets)
        });
        Ok(groups.collect())
    }

    /// Fills in the lag. Each partition is looked up once, however many groups read it.
    pub(super) async fn measure(&self, groups: &mut [Group]) {
        let mut topics: BTreeMap<String, BTreeSet<i32>> = BTreeMap::new();
        for ((topic, partition), _) in groups.iter().flat_map(Group::committed) {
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
            match &group.offsets {
                Offsets::Committed(committed) => {
                    for (place, offset) in committed {
                        let sum = group.topics.entry(place.0.clone()).or_insert(Some(0));
                        *sum = sum.zip(known.get(place)).map(|(sum, bounds)| sum + bounds.lag(*offset));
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
