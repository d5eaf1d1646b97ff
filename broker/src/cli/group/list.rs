//! `group list`: all groups with their lag.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

use flotilla_ops::note;
use flotilla_ops::table::Table;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{GroupId, ListGroupsRequest, OffsetFetchRequest};
use serde_json::json;

use super::requests::{Cluster, Place};
use super::{DESCRIBE_PATIENCE, EARLIEST, LATEST};
use crate::cli::args::Bootstrap;
use crate::cli::failure::Failure;
use crate::client::Client;

/// How long a broker may take to list its groups.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);
/// How many groups one OffsetFetch names.
const GROUPS_AT_ONCE: usize = 200;

/// Asks every coordinator, because each one knows only its own groups. Fails rather than leave some out, if it
/// knows the coordinators.
pub(super) fn run(at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    let unknown = |why: String| {
        Failure::new(format!("cannot list all groups: {why}"))
            .hint("try again in a moment. `flotilla cluster status` says whether brokers must be started")
    };
    let (mut cluster, mut groups) = (Cluster::connect(at)?, BTreeMap::new());
    // A user needs a right to see the topic of the groups. Without it, any broker may be a coordinator, or none.
    let are_known = !cluster.coordinators.is_empty();
    let asked: BTreeSet<_> =
        if are_known { cluster.coordinators.iter().collect() } else { cluster.brokers.keys().collect() };
    for id in asked {
        let address =
            cluster.brokers.get(id).ok_or_else(|| unknown("some have no coordinator".to_owned()))?;
        let answer = Client::connect_as(address, LIST_TIMEOUT, &at.security())
            .and_then(|mut broker| Ok((broker.call(&ListGroupsRequest::default(), 4)?, broker)));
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
        for listed in answer.groups.chunks(GROUPS_AT_ONCE) {
            let mut offsets = committed(listed, &mut broker);
            groups.extend(
                listed.iter().map(|group| {
                    (group.group_id.to_string(), (group.clone(), offsets.remove(&group.group_id)))
                }),
            );
        }
    }
    if are_known && Cluster::connect(at)?.coordinators != cluster.coordinators {
        return Err(unknown("some have got another coordinator meanwhile".to_owned()));
    }
    let places = groups.values().flat_map(|(_, offsets)| offsets).flat_map(BTreeMap::keys).cloned().collect();
    let ends = cluster.offsets(&places, LATEST, &DESCRIBE_PATIENCE)?;
    let starts = cluster.offsets(&ends.keys().cloned().collect(), EARLIEST, &DESCRIBE_PATIENCE)?;
    let behind =
        |(place, offset): (&Place, &i64)| Some((ends.get(place)? - offset.max(starts.get(place)?)).max(0));
    let rows = groups.iter().map(|(name, (group, offsets))| {
        let lag: Option<i64> = offsets.as_ref().and_then(|offsets| offsets.iter().map(behind).sum());
        (name, group.group_state.as_str(), group.protocol_type.as_str(), lag)
    });
    if at.json {
        let rows = rows
            .map(|(name, state, kind, lag)| json!({"group": name, "state": state, "type": kind, "lag": lag}));
        return Ok(writeln!(out, "{}", json!(rows.collect::<Vec<_>>()))?);
    }
    if groups.is_empty() {
        note!("{}", at.none("groups"));
        return Ok(());
    }
    let mut table = Table::new(["GROUP", "STATE", "TYPE", "LAG"]).aligned_by_column();
    for (name, state, kind, lag) in rows {
        let kind = if kind.is_empty() { "-" } else { kind };
        table.row([name, state, kind, &lag.map_or("-".to_owned(), |lag| lag.to_string())].map(str::to_owned));
    }
    Ok(write!(out, "{table}")?)
}

/// The committed offsets of those groups for which the coordinator has them.
fn committed(groups: &[ListedGroup], coordinator: &mut Client) -> BTreeMap<GroupId, BTreeMap<Place, i64>> {
    let all_topics = |group: &ListedGroup| {
        OffsetFetchRequestGroup::default().with_group_id(group.group_id.clone()).with_topics(None)
    };
    let request = OffsetFetchRequest::default().with_groups(groups.iter().map(all_topics).collect());
    let groups = coordinator.call(&request, 8).into_iter().flat_map(|response| response.groups);
    let offsets = groups.filter(|group| group.error_code == 0).map(|group| {
        let offsets = group.topics.iter().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|it| ((topic.name.to_string(), it.partition_index), it.committed_offset))
        });
        (group.group_id.clone(), offsets.filter(|(_, offset)| *offset >= 0).collect())
    });
    offsets.collect()
}
