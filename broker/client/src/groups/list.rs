//! Lists the groups of a cluster. Each coordinator knows only its own.

use std::collections::BTreeMap;

use broker_core::protocol::extensions::USERS_OF;
use broker_core::service::group::{GroupState, GroupType};
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{
    BrokerId, ConsumerGroupDescribeRequest, DescribeGroupsRequest, GroupId, ListGroupsRequest,
    ShareGroupDescribeRequest,
};
use manager_metadata::CONSUMER_OFFSETS;
use tokio::time::{Instant, timeout_at};

use super::committed::{self, GroupOffsets};
use super::describe::{Describe, GroupView};
use super::share;
use crate::api::{Api, text};
use crate::client::Client;
use crate::error::{Endpoint, Error};

/// How many groups one request names, and how many such requests a coordinator gets at the same time.
const GROUPS_PER_REQUEST: usize = 250;
const REQUESTS_AT_ONCE: usize = 4;

/// A group in a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSummary {
    /// Its name.
    pub name: String,
    /// The broker that has listed it.
    pub coordinator: BrokerId,
    /// Its type.
    pub group_type: GroupType,
    /// As in Kafka: `Stable`, `Empty` and so on.
    pub state: String,
    /// `consumer`, `connect` and so on. Empty if it has never had a member.
    pub protocol_type: String,
    /// The number of its members. `None` if its coordinator has not described it.
    pub members: Option<usize>,
    /// `None` if its coordinator has not told them. A topic that is assigned and has no offset is among them.
    pub offsets: Option<GroupOffsets>,
}

/// The groups of a cluster.
#[derive(Debug, Default)]
pub struct GroupList {
    /// Sorted by name.
    pub groups: Vec<GroupSummary>,
    /// Why groups are missing.
    pub gaps: Vec<Gap>,
    /// The brokers that have not answered, if it is not known which ones are coordinators. A user needs a right to see that.
    pub silent: Vec<BrokerId>,
}

/// Why a list lacks groups.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages say it")]
pub enum Gap {
    #[error("some groups have no coordinator")]
    NoCoordinator,
    #[error(transparent)]
    Unanswered(Error),
    #[error("broker {} is still loading some groups", .0.0)]
    Loading(BrokerId),
    #[error("broker {} has too many groups to list", .0.0)]
    TooMany(BrokerId),
    #[error("some groups moved to another coordinator during the listing")]
    Moved,
}

impl GroupSummary {
    /// Before version 5, ListGroups names no type.
    fn of(listed: &ListedGroup, coordinator: BrokerId) -> Self {
        let is_named = |it: &GroupType| listed.group_type.eq_ignore_ascii_case(it.as_str());
        Self {
            name: listed.group_id.to_string(),
            coordinator,
            group_type: [GroupType::Consumer, GroupType::Share]
                .into_iter()
                .find(is_named)
                .unwrap_or(GroupType::Classic),
            state: listed.group_state.to_string(),
            protocol_type: listed.protocol_type.to_string(),
            members: (listed.group_state.as_str() == GroupState::Empty.as_str()).then_some(0),
            offsets: None,
        }
    }

    fn id(&self) -> GroupId {
        text(&self.name).into()
    }
}

impl Client {
    /// The groups whose names `is_wanted`, with up to `most` of each coordinator. Also reads the leaders of all topics.
    ///
    /// # Errors
    /// If no broker tells the coordinators.
    pub async fn list_groups(
        &self,
        is_wanted: impl Fn(&str) -> bool,
        most: usize,
        deadline: Instant,
    ) -> Result<GroupList, Error> {
        self.update(None).await?;
        self.list(&ListGroupsRequest::default(), |it| is_wanted(&it.name), most, deadline, true).await
    }

    /// Like [`Client::list_groups`] for the share groups. It reads no topics.
    ///
    /// # Errors
    /// If no broker tells the coordinators.
    pub async fn list_share_groups(
        &self,
        is_wanted: impl Fn(&str) -> bool,
        most: usize,
        deadline: Instant,
    ) -> Result<GroupList, Error> {
        let request = ListGroupsRequest::default().with_types_filter(vec![text(GroupType::Share.as_str())]);
        self.list(&request, |it| is_wanted(&it.name), most, deadline, true).await
    }

    /// Like [`Client::list_groups`], without the members and the offsets.
    ///
    /// # Errors
    /// If no broker tells the coordinators.
    pub async fn list_group_names(
        &self,
        is_wanted: impl Fn(&str) -> bool,
        deadline: Instant,
    ) -> Result<GroupList, Error> {
        self.update(None).await?;
        self.list(&ListGroupsRequest::default(), |it| is_wanted(&it.name), usize::MAX, deadline, false).await
    }

    /// The groups that may read these topics or send dead letters there, without the positions of redrives. The caller
    /// must check each group.
    ///
    /// # Errors
    /// If no broker tells the coordinators.
    pub async fn list_users_of(&self, topics: &[&str], deadline: Instant) -> Result<GroupList, Error> {
        let topics = USERS_OF.request(&topics.iter().map(|topic| (*topic).to_owned()).collect());
        let request = ListGroupsRequest::default().with_unknown_tagged_fields([topics].into());
        self.list(&request, |group| !group.is_redrive_position(), usize::MAX, deadline, true).await
    }

    async fn list(
        &self,
        request: &ListGroupsRequest,
        is_wanted: impl Fn(&GroupSummary) -> bool,
        most: usize,
        deadline: Instant,
        describes: bool,
    ) -> Result<GroupList, Error> {
        let coordinators = self.group_coordinators().await?;
        let (brokers, is_wanted) = (self.brokers(), &is_wanted);
        let answers = join_all(brokers.iter().map(|&broker| async move {
            let mut groups = self.ask_for_groups(broker, request, deadline).await?;
            groups.retain(is_wanted);
            let gap = (groups.len() > most).then_some(Gap::TooMany(broker));
            groups.truncate(most);
            if describes {
                self.describe_listed(broker, &mut groups, deadline).await;
            }
            Ok((groups, gap))
        }));
        let mut list = GroupList::default();
        if coordinators.iter().any(|leader| leader.is_none_or(|leader| !brokers.contains(&leader))) {
            list.gaps.push(Gap::NoCoordinator);
        }
        for (broker, answer) in brokers.iter().zip(answers.await) {
            match answer {
                Ok((groups, gap)) => {
                    list.groups.extend(groups);
                    list.gaps.extend(gap);
                }
                Err(Gap::Unanswered(_)) if coordinators.is_empty() => list.silent.push(*broker),
                Err(gap) if coordinators.is_empty() || coordinators.contains(&Some(*broker)) => {
                    list.gaps.push(gap)
                }
                Err(_) => {}
            }
        }
        if !coordinators.is_empty() && self.group_coordinators().await? != coordinators {
            list.gaps.push(Gap::Moved);
        }
        list.groups.sort_by(|one, other| one.name.cmp(&other.name));
        list.groups.dedup_by(|one, other| one.name == other.name);
        Ok(list)
    }

    async fn group_coordinators(&self) -> Result<Vec<Option<BrokerId>>, Error> {
        self.find_coordinators().await?;
        Ok(self.leaders(CONSUMER_OFFSETS).unwrap_or_default().to_vec())
    }

    /// All groups that a broker coordinates, without their members and offsets.
    ///
    /// # Errors
    /// [`Gap::Unanswered`], [`Gap::Loading`]
    pub async fn groups_of(&self, broker: BrokerId, deadline: Instant) -> Result<Vec<GroupSummary>, Gap> {
        self.ask_for_groups(broker, &ListGroupsRequest::default(), deadline).await
    }

    async fn ask_for_groups(
        &self,
        broker: BrokerId,
        request: &ListGroupsRequest,
        deadline: Instant,
    ) -> Result<Vec<GroupSummary>, Gap> {
        let listed = self.call_until(broker, request, deadline).await.map_err(Gap::Unanswered)?;
        if listed.error_code != 0 {
            return Err(Gap::Loading(broker));
        }
        Ok(listed.groups.iter().map(|group| GroupSummary::of(group, broker)).collect())
    }

    /// Adds the members and the offsets that the coordinator of these groups tells in time. It changes their order.
    pub async fn describe_listed(&self, broker: BrokerId, groups: &mut [GroupSummary], deadline: Instant) {
        // Share groups come last, because each waits for its leaders.
        groups.sort_by_key(|it| (it.group_type == GroupType::Share, it.group_type.as_str()));
        let mut requests = Vec::new();
        for of_type in groups.chunk_by_mut(|one, other| one.group_type == other.group_type) {
            for part in of_type.chunks_mut(GROUPS_PER_REQUEST) {
                requests.push(self.describe_part(broker, part, deadline));
            }
        }
        stream::iter(requests).buffer_unordered(REQUESTS_AT_ONCE).collect::<()>().await;
    }

    /// For groups of one type.
    async fn describe_part(&self, broker: BrokerId, groups: &mut [GroupSummary], deadline: Instant) {
        let active = groups.iter().filter(|it| it.members.is_none()).map(GroupSummary::id).collect();
        let views = match groups[0].group_type {
            GroupType::Classic => self.views::<DescribeGroupsRequest>(broker, active, deadline).await,
            GroupType::Consumer => self.views::<ConsumerGroupDescribeRequest>(broker, active, deadline).await,
            GroupType::Share => self.views::<ShareGroupDescribeRequest>(broker, active, deadline).await,
        };
        let mut offsets = self.offsets_of(broker, groups, deadline).await.unwrap_or_default();
        for group in groups {
            let view = views.get(&group.name);
            group.members = view.map(|view| view.members.len()).or(group.members);
            group.offsets = offsets.remove(&group.name).filter(|_| group.members.is_some());
            if let (Some(GroupOffsets::Committed(committed)), Some(view)) = (&mut group.offsets, view) {
                for (_, topic, _) in view.assignments().filter(|(_, _, partitions)| !partitions.is_empty()) {
                    committed.entry(topic.to_owned()).or_default();
                }
            }
        }
    }

    async fn views<R: Describe>(
        &self,
        broker: BrokerId,
        names: Vec<GroupId>,
        deadline: Instant,
    ) -> BTreeMap<String, GroupView> {
        if names.is_empty() {
            return BTreeMap::new();
        }
        let described = self
            .call_until(broker, &R::of(names), deadline)
            .await
            .map(|it| R::groups(&it))
            .unwrap_or_default();
        described.into_iter().flatten().flatten().map(|view| (view.name.clone(), view)).collect()
    }

    async fn offsets_of(
        &self,
        broker: BrokerId,
        groups: &[GroupSummary],
        deadline: Instant,
    ) -> Result<BTreeMap<String, GroupOffsets>, Error> {
        let names = groups.iter().map(GroupSummary::id);
        if groups[0].group_type == GroupType::Share {
            let groups = self.call_until(broker, &share::progress_request(names), deadline).await?.groups;
            let known = groups.iter().filter(|it| it.error_code == 0);
            return Ok(known
                .map(|it| (it.group_id.to_string(), GroupOffsets::Shared(share::progress(it))))
                .collect());
        }
        let groups = self.call_until(broker, &committed::fetch_request(names), deadline).await?.groups;
        let known = groups.iter().filter(|it| committed::fetch_error(it) == 0);
        Ok(known
            .map(|it| (it.group_id.to_string(), GroupOffsets::Committed(committed::committed(it))))
            .collect())
    }

    async fn call_until<R: Api>(
        &self,
        broker: BrokerId,
        request: &R,
        deadline: Instant,
    ) -> Result<R::Response, Error> {
        let late = || Endpoint::Broker(broker).unreachable("the broker did not respond in time");
        if Instant::now() >= deadline {
            return Err(late());
        }
        timeout_at(deadline, self.call(broker, request)).await.map_err(|_| late())?
    }
}
