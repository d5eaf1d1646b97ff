//! Reads the positions of all chosen groups of a cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::groups::{GroupOffsets, GroupSummary, Position, Positions};
use broker_client::{Client, Error, TopicPartition};
use broker_core::service::group::GroupType;
use futures_util::{StreamExt, stream};
use tokio::time::Instant;

use super::queues::Queue;
use crate::filter::Filter;
use crate::report::{Difference, Kind};

/// How long a coordinator may take to list its groups.
const LIST_WITHIN: Duration = Duration::from_secs(10);
/// How many groups one request names.
const GROUPS_AT_ONCE: usize = 250;
/// How many requests about single groups are in flight.
pub(super) const REQUESTS_AT_ONCE: usize = 8;

/// One group in one cluster.
#[derive(Clone)]
pub(crate) struct Group {
    pub(crate) group_type: GroupType,
    /// `consumer`, `streams` and so on.
    pub(crate) protocol_type: String,
    /// Workers that only wait for the promotion do not count.
    pub(crate) has_members: bool,
    pub(crate) positions: Result<Positions, Error>,
}

impl Group {
    /// Asks the group's coordinator for the positions. The protocol type and the members stay unknown.
    pub(crate) async fn read(client: &Client, name: &str, group_type: GroupType, is_stable: bool) -> Self {
        let positions = match group_type {
            GroupType::Share => client.list_share_group_offsets(name).await,
            _ => client.consumer_group_offsets(name, is_stable).await,
        };
        Self { group_type, protocol_type: String::new(), has_members: false, positions }
    }

    /// The positions that could be read.
    pub(crate) fn known(&self) -> impl Iterator<Item = (&TopicPartition, &Position)> {
        let all = self.positions.iter().flatten();
        all.filter_map(|(partition, position)| Some((partition, position.as_ref().ok()?)))
    }

    /// False only if the cluster has confirmed that the group has neither members nor positions.
    pub(crate) fn may_exist(&self) -> bool {
        self.has_members || !self.positions.as_ref().is_ok_and(Positions::is_empty)
    }

    /// `Ok(None)` if the group is known to have no position in the partition.
    pub(crate) fn position(&self, partition: &TopicPartition) -> Result<Option<&Position>, &Error> {
        self.positions.as_ref()?.get(partition).map(Result::as_ref).transpose()
    }
}

/// The chosen groups of a cluster.
#[derive(Clone, Default)]
pub(crate) struct Groups {
    pub(crate) all: BTreeMap<String, Group>,
    /// Empty until [`Groups::add_queues`] is called.
    pub(crate) queues: BTreeMap<String, Queue>,
    /// Why groups may be missing.
    pub(crate) gaps: Vec<String>,
}

impl Groups {
    /// With `is_stable`, a partition has an error while an open transaction has offsets for it.
    pub(crate) async fn read(client: &Client, filter: &Filter, is_stable: bool) -> Self {
        let mut groups = Self::default();
        let mut list = match client
            .list_group_names(|name| filter.takes_group(name), Instant::now() + LIST_WITHIN)
            .await
        {
            Ok(list) => list,
            Err(error) => return Self { gaps: vec![error.to_string()], ..groups },
        };
        groups.gaps.extend(list.gaps.iter().map(ToString::to_string));
        groups.gaps.extend(list.silent.iter().map(|broker| format!("broker {} does not respond", broker.0)));

        list.groups.sort_by_key(|group| group.coordinator);
        let (sharing, committing): (Vec<_>, Vec<_>) =
            list.groups.into_iter().partition(|it| it.group_type == GroupType::Share);
        let by_coordinator = committing.chunk_by(|one, next| one.coordinator == next.coordinator);
        for part in by_coordinator.flat_map(|groups| groups.chunks(GROUPS_AT_ONCE)) {
            let names: Vec<&str> = part.iter().map(|group| group.name.as_str()).collect();
            let outcomes = client.list_consumer_group_offsets(part[0].coordinator, &names, is_stable).await;
            let outcomes = outcomes.unwrap_or_else(|error| vec![Err(error); part.len()]);
            groups.all.extend(part.iter().zip(outcomes).map(|(group, positions)| listed(group, positions)));
        }

        let shares = stream::iter(&sharing).map(async |summary| {
            let (name, mut group) = listed(summary, client.list_share_group_offsets(&summary.name).await);
            group.has_members = group.has_members && !awaits_promotion(client, &name).await;
            (name, group)
        });
        groups.all.extend(shares.buffer_unordered(REQUESTS_AT_ONCE).collect::<Vec<_>>().await);
        groups
    }

    /// Asks the coordinators about those of these groups that the list lacks. A list also omits a group whose coordinator is
    /// moving, and a group that the user may not describe.
    pub(crate) async fn add_unlisted(
        &mut self,
        client: &Client,
        wanted: impl Iterator<Item = (&str, GroupType)>,
        is_stable: bool,
    ) {
        let unlisted: Vec<_> = wanted.filter(|(name, _)| !self.all.contains_key(*name)).collect();
        let read = async |(name, group_type): (&str, GroupType)| {
            (name.to_owned(), Group::read(client, name, group_type, is_stable).await)
        };
        self.all.extend(
            stream::iter(unlisted).map(read).buffer_unordered(REQUESTS_AT_ONCE).collect::<Vec<_>>().await,
        );
    }

    /// The groups with a position in a partition that `is_wanted`.
    pub(crate) fn reading(
        &self,
        is_wanted: impl Fn(&TopicPartition) -> bool,
    ) -> impl Iterator<Item = (&str, GroupType)> {
        let reading = self
            .all
            .iter()
            .filter(move |(_, group)| group.known().any(|(partition, _)| is_wanted(partition)));
        reading.map(|(name, group)| (name.as_str(), group.group_type))
    }

    /// What could not be read in the `cluster`, as far as it may concern a partition that `is_wanted`.
    pub(crate) fn unknown(
        &self,
        cluster: &str,
        is_wanted: impl Fn(&TopicPartition) -> bool,
    ) -> Vec<Difference> {
        let mut found = Vec::new();
        for gap in &self.gaps {
            let text = format!("the {cluster} cluster's list of groups is incomplete: {gap}");
            found.push(Difference::new(Kind::Unlisted, "groups", text));
        }

        for (name, group) in &self.all {
            let mut wanted = group.positions.iter().flatten().filter(|(partition, _)| is_wanted(partition));
            let error =
                group.positions.as_ref().err().or_else(|| wanted.find_map(|(_, it)| it.as_ref().err()));
            let mut states = self.queues.get(name).into_iter().flat_map(|queue| queue.states.values());
            let error = error.or_else(|| states.find_map(|state| state.as_ref().err()));
            found.extend(error.map(|error| {
                let text = format!(
                    "cannot read the offsets of group '{name}' in the {cluster} cluster: {}",
                    reason(error)
                );
                Difference::new(Kind::Group, name, text)
            }));
        }
        found
    }
}

fn listed(summary: &GroupSummary, positions: Result<Positions, Error>) -> (String, Group) {
    let group = Group {
        group_type: summary.group_type,
        protocol_type: summary.protocol_type.clone(),
        has_members: summary.members != Some(0),
        positions,
    };
    (summary.name.clone(), group)
}

/// Whether the leaders of a share group report that they deliver no records before the promotion.
async fn awaits_promotion(client: &Client, name: &str) -> bool {
    let Ok(GroupOffsets::Shared(partitions)) = client.group_offsets(name, GroupType::Share).await else {
        return false;
    };
    partitions.values().flatten().map(|progress| progress.awaits_promotion).min() == Some(true)
}

fn reason(error: &Error) -> String {
    use kafka_protocol::ResponseError::{GroupAuthorizationFailed, UnstableOffsetCommit};
    match error.code() {
        Some(GroupAuthorizationFailed) => {
            "the link's user is not authorized to describe the group".to_owned()
        }
        Some(UnstableOffsetCommit) => {
            "an open transaction is about to change the offsets. Stop the application".to_owned()
        }
        _ => error.to_string(),
    }
}
