//! `flotilla group`: shows and changes consumer groups and share groups, through the same requests as any Kafka client.

mod configs;
mod delete;
mod describe;
mod list;
mod member;
mod requests;
mod reset;

use std::collections::BTreeMap;
use std::io::Write;
use std::time::Duration;

use broker_server::group_view::{Describe, GroupView, Place, share};
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, GroupId, OffsetFetchRequest,
    ShareGroupDescribeRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::args::GroupCommand;
use super::failure::Failure;
use crate::client::retry::RetryPolicy;

pub(super) use self::member::{Member, Standing};
pub(super) use self::requests::{Cluster, EARLIEST, LATEST};

/// Long enough for a leader to hand over. After that, a description with a gap helps more than none.
const DESCRIBE_PATIENCE: RetryPolicy = RetryPolicy::For(Duration::from_secs(2));

/// Runs one of the commands of `flotilla group`.
pub(super) fn run(command: GroupCommand, out: &mut impl Write) -> Result<(), Failure> {
    match command {
        GroupCommand::List { at } => list::run(&at, out),
        GroupCommand::Describe { name, at } => describe::run(&name, &at, out),
        GroupCommand::ResetOffsets(args) => reset::run(&args, out),
        GroupCommand::Delete { name, yes, at } => delete::group(&name, yes, &at, out),
        GroupCommand::DeleteOffsets { name, topic, yes, at } => delete::offsets(&name, &topic, yes, &at, out),
        GroupCommand::Configs { name, at } => configs::show(&name, &at, out),
        GroupCommand::Alter { name, config, reset, at } => configs::alter(&name, &config, &reset, &at, out),
    }
}

fn group_id(name: &str) -> GroupId {
    GroupId(StrBytes::from_string(name.to_owned()))
}

/// Reads the state and the members of a group, of whichever type. `None` if there is no such group.
fn described(name: &str, cluster: &mut Cluster) -> Result<Option<GroupView>, Failure> {
    let mut found = described_as::<DescribeGroupsRequest>(name, cluster)?;
    if found.is_none() && cluster.serves::<ConsumerGroupDescribeRequest>()? {
        found = described_as::<ConsumerGroupDescribeRequest>(name, cluster)?;
    }
    if found.is_none() && cluster.serves::<ShareGroupDescribeRequest>()? {
        found = described_as::<ShareGroupDescribeRequest>(name, cluster)?;
    }
    Ok(found)
}

fn described_as<R: Describe>(name: &str, cluster: &mut Cluster) -> Result<Option<GroupView>, Failure> {
    let code = |response: &R::Response| R::groups(response).pop().and_then(Result::err).unwrap_or(0);
    let response = cluster.ask(name, &R::of(vec![group_id(name)]), R::VERSION, code)?;
    Ok(R::groups(&response).pop().and_then(Result::ok).flatten())
}

/// Reads how far a share group has come in all its partitions.
fn share_progress(name: &str, cluster: &mut Cluster) -> Result<share::Progress, Failure> {
    let request = share::progress_request([group_id(name)]);
    let response =
        cluster.ask(name, &request, share::VERSION, |it| it.groups.first().map_or(0, |it| it.error_code))?;
    Ok(response.groups.first().map(share::progress).unwrap_or_default())
}

/// The start offsets of a share group, in the form of [`committed`].
fn start_offsets(progress: &share::Progress) -> BTreeMap<Place, Option<i64>> {
    progress.iter().map(|(place, it)| (place.clone(), it.and_then(|it| it.start_offset))).collect()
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
