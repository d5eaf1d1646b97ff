//! `flotilla group`: lists, describes, resets and deletes consumer groups, through the same requests as any Kafka client.

mod list;
mod member;
mod requests;
mod reset;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal, Write};
use std::time::Duration;

use broker_coordinators::group::subscription;
use broker_core::service::group::GroupState;
use bytes::Bytes;
use flotilla_ops::table::{Table, count, printable};
use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::{DeleteGroupsRequest, DescribeGroupsRequest, GroupId, OffsetFetchRequest};
use kafka_protocol::protocol::StrBytes;
use manager_metadata::TopicName;
use serde::Serialize;
use serde_json::json;

use self::requests::Place;
use super::args::{Bootstrap, GroupCommand};
use super::confirm::confirmed;
use super::failure::Failure;
use crate::client::retry::RetryPolicy;

pub(super) use self::member::{Member, Standing};
pub(super) use self::requests::Cluster;

/// Long enough for a leader to hand over. After that, a description with a gap helps more than none.
const DESCRIBE_PATIENCE: RetryPolicy = RetryPolicy::For(Duration::from_secs(2));

/// Kafka's numbers for the end and the beginning of a partition.
pub(super) const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;

/// Runs one of the commands of `flotilla group`.
pub(super) fn run(command: GroupCommand, out: &mut impl Write) -> Result<(), Failure> {
    match command {
        GroupCommand::List { at } => list::run(&at, out),
        GroupCommand::Describe { name, at } => describe(&name, &at, out),
        GroupCommand::ResetOffsets(args) => reset::run(&args, out),
        GroupCommand::Delete { name, yes, at } => delete(&name, yes, &at, out),
    }
}

fn group_id(name: &str) -> GroupId {
    GroupId(StrBytes::from_string(name.to_owned()))
}

/// Reads the state and the members of a group.
fn described(name: &str, cluster: &mut Cluster) -> Result<DescribedGroup, Failure> {
    let request = DescribeGroupsRequest::default().with_groups(vec![group_id(name)]);
    let code = |groups: &[DescribedGroup]| groups.first().map_or(0, |group| group.error_code);
    let response = cluster.ask(name, &request, 5, |response| code(&response.groups))?;
    let group = response.groups.into_iter().next();
    group.ok_or_else(|| Failure::new("the broker's response does not mention the group"))
}

/// Reads all committed offsets of a group. A negative one, such as clients commit to reset a partition, is no position: `None`.
fn committed(name: &str, cluster: &mut Cluster) -> Result<BTreeMap<Place, Option<i64>>, Failure> {
    let request = OffsetFetchRequest::default().with_group_id(group_id(name)).with_topics(None);
    let response = cluster.ask(name, &request, 7, |response| response.error_code)?;
    let offsets = response.topics.iter().flat_map(|topic| {
        let place = |number| (topic.name.to_string(), number);
        topic.partitions.iter().map(move |p| (place(p.partition_index), p.committed_offset))
    });
    Ok(offsets.map(|(place, offset)| (place, (offset >= 0).then_some(offset))).collect())
}

/// A partition of a group in the output. The field names are those in JSON, which scripts use: add new ones, and don't
/// rename old ones.
#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
struct Progress {
    topic: String,
    partition: i32,
    /// The offset at which the group continues; null if it has committed none, or a negative one.
    committed: Option<i64>,
    /// The offset after the last record; null if the partition has no leader.
    end: Option<i64>,
    /// Records that the group has not read, without those that are deleted.
    lag: Option<i64>,
    /// The member that reads the partition.
    member: Option<String>,
}

fn describe(name: &str, at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    let mut cluster = Cluster::connect(at)?;
    let group = described(name, &mut cluster)?;
    if group.group_state.as_str() == GroupState::Dead.as_str() {
        return Err(Failure::new(format!("group '{name}' does not exist"))
            .hint("`flotilla group list` shows all groups"));
    }
    let committed = committed(name, &mut cluster)?;
    let readers: BTreeMap<Place, String> = group
        .members
        .iter()
        .flat_map(|member| {
            assigned(&member.member_assignment).into_iter().map(|place| (place, member.member_id.to_string()))
        })
        .collect();
    let places: BTreeSet<Place> = committed.keys().chain(readers.keys()).cloned().collect();
    let ends = cluster.offsets(&places, LATEST, &DESCRIBE_PATIENCE)?;
    let starts = cluster.offsets(&ends.keys().cloned().collect(), EARLIEST, &DESCRIBE_PATIENCE)?;
    let partitions: Vec<Progress> = places
        .into_iter()
        .map(|place| {
            let (committed, end) = (committed.get(&place).copied().flatten(), ends.get(&place).copied());
            let start = starts.get(&place).copied().unwrap_or(0);
            let lag = committed.zip(end).map(|(committed, end)| (end - committed.max(start)).max(0));
            let member = readers.get(&place).cloned();
            Progress { topic: place.0, partition: place.1, committed, end, lag, member }
        })
        .collect();
    let lag: i64 = partitions.iter().filter_map(|partition| partition.lag).sum();
    let is_complete = partitions.iter().all(|partition| partition.end.is_some());
    if at.json {
        let members = group.members.iter().map(|member| {
            json!({"member": member.member_id.as_str(), "instance": member.group_instance_id.as_deref(),
                   "client": member.client_id.as_str(), "host": member.client_host.as_str()})
        });
        let shown = json!({"group": name, "state": group.group_state.as_str(), "protocol": group.protocol_data.as_str(),
                           "lag": lag, "complete": is_complete, "members": members.collect::<Vec<_>>(),
                           "partitions": partitions});
        writeln!(out, "{shown}")?;
        return Ok(());
    }
    let members = count(group.members.len(), "member");
    let or_more = if is_complete { "" } else { " or more" };
    writeln!(out, "{}: {}, {members}, lag {lag}{or_more}", printable(name), group.group_state.as_str())?;
    let mut table = Table::new(["TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "MEMBER"]);
    let number = |number: Option<i64>| number.map_or_else(|| "-".to_owned(), |number| number.to_string());
    for Progress { topic, partition, committed, end, lag, member } in partitions {
        let member = member.unwrap_or_else(|| "-".to_owned());
        table.row([topic, partition.to_string(), number(committed), number(end), number(lag), member]);
    }
    write!(out, "{table}")?;
    Ok(())
}

/// The partitions in the assignment of a consumer. Empty if this is not a consumer.
fn assigned(assignment: &Bytes) -> Vec<Place> {
    let topics = subscription::assigned(assignment).unwrap_or_default().into_iter();
    let valid = topics.filter(|(topic, _)| TopicName::new(*topic).is_ok());
    valid.flat_map(|(topic, numbers)| numbers.into_iter().map(|number| (topic.to_owned(), number))).collect()
}

fn delete(name: &str, yes: bool, at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    if !yes
        && std::io::stdin().is_terminal()
        && !confirmed(&format!("group {} and its offsets", printable(name)))?
    {
        return Err(Failure::new("nothing was deleted"));
    }
    let request = DeleteGroupsRequest::default().with_groups_names(vec![group_id(name)]);
    Cluster::connect(at)?
        .ask(name, &request, 2, |response| response.results.first().map_or(0, |result| result.error_code))?;
    if at.json {
        writeln!(out, "{}", json!({"group": name, "deleted": true}))?;
    } else {
        writeln!(out, "deleted group {}", printable(name))?;
    }
    Ok(())
}
