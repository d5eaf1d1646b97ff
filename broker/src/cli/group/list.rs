//! `group list`: all groups with their lag.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

use broker_core::service::group::{GroupState, GroupType};
use broker_core::service::share::ShareProgress;
use broker_server::group_view::lag::{self, Committed, TopicBounds};
use broker_server::group_view::{Describe, GroupView, listed_type, share};
use flotilla_ops::note;
use flotilla_ops::table::Table;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, GroupId, ListGroupsRequest, OffsetFetchRequest,
};
use serde_json::json;

use super::DESCRIBE_PATIENCE;
use super::requests::{Cluster, highest_version};
use crate::cli::args::Bootstrap;
use crate::cli::failure::Failure;
use crate::client::Client;

/// How long a broker may take to list its groups.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);
/// How many groups one request for offsets names.
const GROUPS_AT_ONCE: usize = 200;

/// Asks every coordinator, because each one knows only its own groups. Fails rather than leave some out, if it
/// knows the coordinators.
pub(super) fn run(at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    let unknown = |why: String| {
        Failure::new(format!("cannot list all groups: {why}"))
            .hint("try again in a moment. `flotilla cluster status` says whether brokers must be started")
    };
    let (mut cluster, mut groups) = (Cluster::connect(at)?, BTreeMap::new());
    let (mut offsets, mut records) = (BTreeMap::new(), BTreeMap::new());
    // A user needs a right to see the topic of the groups. Without it, any broker may be a coordinator, or none.
    let are_known = !cluster.coordinators.is_empty();
    let asked: BTreeSet<_> =
        if are_known { cluster.coordinators.iter().collect() } else { cluster.brokers.keys().collect() };
    for id in asked {
        let address =
            cluster.brokers.get(id).ok_or_else(|| unknown("some have no coordinator".to_owned()))?;
        let answer = Client::connect_as(address, LIST_TIMEOUT, &at.security()).and_then(|mut broker| {
            let version = highest_version::<ListGroupsRequest>(&mut broker)?.unwrap_or(0).clamp(4, 5);
            Ok((broker.call(&ListGroupsRequest::default(), version)?, broker))
        });
        let (answer, mut broker) = match answer {
            Ok(answer) => answer,
            Err(error) if are_known => return Err(unknown(error.to_string())),
            Err(_) => {
                note!("Hint: broker {} does not answer, so groups may be missing", id.0);
                continue;
            }
        };
        if answer.error_code != 0 {
            return Err(unknown(format!("broker {} still loads some", id.0)));
        }
        let (shared, others): (Vec<_>, Vec<_>) =
            answer.groups.into_iter().partition(|group| listed_type(group) == GroupType::Share);
        offsets.extend(others.chunks(GROUPS_AT_ONCE).flat_map(|listed| committed(listed, &mut broker)));
        records.extend(shared.chunks(GROUPS_AT_ONCE).flat_map(|listed| shared_records(listed, &mut broker)));
        groups.extend(others.into_iter().chain(shared).map(|group| (group.group_id.to_string(), group)));
    }
    if are_known && Cluster::connect(at)?.coordinators != cluster.coordinators {
        return Err(unknown("some have got another coordinator meanwhile".to_owned()));
    }
    let topics: BTreeSet<&String> = offsets.values().flat_map(Committed::keys).collect();
    let places = topics.iter().flat_map(|topic| cluster.partitions_of(topic)).cloned().collect();
    let known = cluster.bounds(&places, &DESCRIBE_PATIENCE)?;
    let bounds_of =
        |topic: &str| TopicBounds::new(cluster.partitions_of(topic).map(|it| (it.1, known.get(it).copied())));
    let bounds: BTreeMap<_, _> = topics.into_iter().map(|topic| (topic, bounds_of(topic))).collect();
    let behind = |(topic, offsets): (&String, _)| Some(bounds.get(topic)?.as_ref()?.lag(offsets).records);
    let rows = groups.iter().map(|(name, group)| {
        let records = records.get(&group.group_id);
        let lag: Option<i64> = offsets.get(&group.group_id).and_then(|it| it.iter().map(behind).sum());
        (name, group, lag.or(records.map(|it| it.lag as i64)), records)
    });
    if at.json {
        let rows = rows.map(|(name, group, lag, records)| {
            json!({"group": name, "state": group.group_state.as_str(), "type": group.protocol_type.as_str(),
                   "group-type": listed_type(group).as_str(), "lag": lag,
                   "records": records.map(|it| share::counts(it, '-'))})
        });
        return Ok(writeln!(out, "{}", json!(rows.collect::<Vec<_>>()))?);
    }
    if groups.is_empty() {
        note!("{}", at.none("groups"));
        return Ok(());
    }
    let mut table = Table::new(["GROUP", "STATE", "TYPE", "PROTOCOL", "LAG"]).aligned_by_column();
    for (name, group, lag, _) in rows {
        let protocol = if group.protocol_type.is_empty() { "-" } else { &group.protocol_type };
        let lag = lag.map_or("-".to_owned(), |lag| lag.to_string());
        let cells: [&str; 5] = [name, &group.group_state, listed_type(group).as_str(), protocol, &lag];
        table.row(cells.map(str::to_owned));
    }
    Ok(write!(out, "{table}")?)
}

/// The records of those share groups for which all leaders have answered.
fn shared_records(groups: &[ListedGroup], coordinator: &mut Client) -> BTreeMap<GroupId, ShareProgress> {
    let request = share::progress_request(groups.iter().map(|group| group.group_id.clone()));
    let groups = coordinator.call(&request, share::VERSION).into_iter().flat_map(|response| response.groups);
    let records = groups.filter(|group| group.error_code == 0).filter_map(|group| {
        let partitions: Option<Vec<_>> = share::progress(&group).into_values().collect();
        Some((group.group_id, share::total(partitions?)))
    });
    records.collect()
}

/// What each of those groups reads that the coordinator describes.
fn committed(groups: &[ListedGroup], coordinator: &mut Client) -> BTreeMap<GroupId, Committed> {
    let mut views = active::<DescribeGroupsRequest>(groups, GroupType::Classic, coordinator);
    views.extend(active::<ConsumerGroupDescribeRequest>(groups, GroupType::Consumer, coordinator));
    let known = groups.iter().filter(|it| is_empty(it) || views.contains_key(it.group_id.as_str()));
    let all_topics = |group: &ListedGroup| {
        OffsetFetchRequestGroup::default().with_group_id(group.group_id.clone()).with_topics(None)
    };
    let request = OffsetFetchRequest::default().with_groups(known.map(all_topics).collect());
    let groups = coordinator.call(&request, 8).into_iter().flat_map(|response| response.groups);
    let offsets = groups.filter(|group| group.error_code == 0).map(|group| {
        let mut committed = lag::committed(&group);
        if let Some(view) = views.get(group.group_id.as_str()) {
            lag::add_assigned(&mut committed, view);
        }
        (group.group_id, committed)
    });
    offsets.collect()
}

fn is_empty(group: &ListedGroup) -> bool {
    group.group_state.as_str() == GroupState::Empty.as_str()
}

/// Describes the groups of one type that have members.
fn active<R: Describe>(
    groups: &[ListedGroup],
    group_type: GroupType,
    coordinator: &mut Client,
) -> BTreeMap<String, GroupView> {
    let wanted = groups.iter().filter(|it| listed_type(it) == group_type && !is_empty(it));
    let names: Vec<GroupId> = wanted.map(|it| it.group_id.clone()).collect();
    if names.is_empty() {
        return BTreeMap::new();
    }
    let described =
        coordinator.call(&R::of(names), R::VERSION).into_iter().flat_map(|response| R::groups(&response));
    described.flatten().flatten().map(|view| (view.name.clone(), view)).collect()
}
