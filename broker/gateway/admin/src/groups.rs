//! `GET /groups`: the groups of all brokers, and how many records they have not read yet.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use broker_client::broker_id;
use broker_client::groups::{GroupLag, GroupList, GroupSummary, share};
use broker_core::service::group::GroupType;
use broker_gateway::auth::Principal;
use broker_gateway::error::{HttpError, json};
use broker_gateway::query::Query;
use broker_queues::JobCounts;
use manager_metadata::access::{Operation, Resource};
use serde::Serialize;
use tokio::time::Instant;

use crate::admin::Admin;
use crate::dead_letters::AwaitingCounts;

/// The most groups of one broker in an answer. A search by name finds the others.
const MAX_GROUPS: usize = 5_000;
/// How long the coordinators may take for a list. The leaders then have their own time, and a manager waits 5 s in all.
const LIST_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Serialize)]
struct Group {
    group: String,
    group_type: &'static str,
    state: String,
    members: usize,
    lag: Option<i64>,
    topics: BTreeMap<String, Option<i64>>,
    records: Option<BTreeMap<String, u64>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    jobs: Option<JobCounts>,
    awaiting_redrive: Option<u64>,
    redrive_position: bool,
}

impl Group {
    /// `None` if its coordinator has not described it in time.
    fn of((group, lag): (GroupSummary, GroupLag), awaiting: &AwaitingCounts) -> Option<Self> {
        let has_topics = group.group_type == GroupType::Share && group.offsets.is_some();
        let awaiting_redrive = awaiting.total(&group.name).exact().filter(|_| has_topics);

        Some(Self {
            jobs: lag.records.map(|records| JobCounts::of(&records, awaiting_redrive)),
            awaiting_redrive,
            redrive_position: group.is_redrive_position(),
            group: group.name,
            group_type: group.group_type.as_str(),
            state: group.state,
            members: group.members?,
            lag: lag.total,
            topics: lag.topics.into_iter().map(|(topic, lag)| (topic, lag.complete())).collect(),
            records: lag.records.map(|records| share::counts(&records, '_')),
        })
    }
}

pub(crate) async fn list(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    uri: Uri,
) -> Result<Response, HttpError> {
    #[derive(Serialize)]
    struct Groups {
        groups: Vec<Group>,
        /// Whether every coordinator has listed all its groups.
        complete: bool,
        cause: Option<String>,
    }
    let query = Query::parse(&uri, &["contains"])?;
    let part = query.text("contains").unwrap_or_default().to_lowercase();

    let Listing { groups, awaiting, gap } = gateway.listing(&principal, Some(&part)).await?;
    let groups = groups.into_iter().filter_map(|group| Group::of(group, &awaiting)).collect();
    Ok(json(StatusCode::OK, &Groups { groups, complete: gap.is_none(), cause: gap }))
}

/// The groups that a client may see, without the topics that it may not see.
pub(crate) struct Listing {
    pub(crate) groups: Vec<(GroupSummary, GroupLag)>,
    pub(crate) awaiting: AwaitingCounts,
    /// Why groups may be missing.
    pub(crate) gap: Option<String>,
}

impl Admin {
    /// The groups whose names contain `part` in lower case. Without it, the groups that may belong to queues.
    pub(crate) async fn listing(
        &self,
        principal: &Principal,
        part: Option<&str>,
    ) -> Result<Listing, HttpError> {
        self.ready().await?;

        // The offsets of many groups can take as much memory as messages.
        let _turn = self.reading.acquire(&principal.client(), 1).await;
        let may_see = |resource: Resource<&str>| self.may(principal, Operation::Describe, &resource);
        let is_shown = |name: &str| {
            let is_wanted = match part {
                Some(part) => name.to_lowercase().contains(part),
                None => self.backend.topic_id(name).is_some(),
            };
            is_wanted && may_see(Resource::Group(name))
        };

        let deadline = Instant::now() + LIST_TIMEOUT;
        let GroupList { mut groups, gaps, .. } = match part {
            Some(_) => self.reader().list_groups(is_shown, MAX_GROUPS, deadline).await?,
            None => self.reader().list_share_groups(is_shown, MAX_GROUPS, deadline).await?,
        };
        for offsets in groups.iter_mut().filter_map(|group| group.offsets.as_mut()) {
            offsets.retain_topics(|topic| may_see(Resource::Topic(topic)));
        }

        let is_late = groups.iter().any(|group| group.members.is_none());
        let late = is_late.then(|| "a coordinator has not described its groups in time".to_owned());
        let gap = gaps.first().map(ToString::to_string).or(late);

        let lags = self.display.lags(&groups).await;
        let groups: Vec<_> = groups.into_iter().zip(lags).collect();
        Ok(Listing { awaiting: self.awaiting_in(&groups).await, groups, gap })
    }

    /// Those groups of this coordinator that are wanted, with their lag. `None` if it still loads some.
    pub(crate) async fn own_groups(
        &self,
        is_wanted: impl Fn(&GroupSummary) -> bool,
        deadline: Instant,
    ) -> Option<Vec<(GroupSummary, GroupLag)>> {
        let mut groups = self.client.groups_of(broker_id(self.id), deadline).await.ok()?;
        groups.retain(is_wanted);
        self.client.describe_listed(broker_id(self.id), &mut groups, deadline).await;
        let lags = self.display.lags(&groups).await;
        Some(groups.into_iter().zip(lags).collect())
    }
}
