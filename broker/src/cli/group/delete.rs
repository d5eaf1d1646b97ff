//! `group delete` and `group delete-offsets`.

use std::io::{IsTerminal, Write};

use broker_core::service::group::GroupType;
use broker_server::group_view::share;
use flotilla_ops::confirm::confirmed;
use flotilla_ops::table::printable;
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::{DeleteGroupsRequest, DeleteShareGroupOffsetsRequest, OffsetDeleteRequest};
use serde_json::json;

use super::requests::{Cluster, absent};
use super::{committed, described, group_id, share_progress};
use crate::cli::args::Bootstrap;
use crate::cli::failure::Failure;
use crate::cli::metadata::topic_name;

fn confirm(what: &str, yes: bool) -> Result<(), Failure> {
    if !yes && std::io::stdin().is_terminal() && !confirmed(&printable(what))? {
        return Err(Failure::new("nothing was deleted"));
    }
    Ok(())
}

pub(super) fn group(name: &str, yes: bool, at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    confirm(&format!("group {name} and its offsets"), yes)?;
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

pub(super) fn offsets(
    name: &str,
    topic: &str,
    yes: bool,
    at: &Bootstrap,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let mut cluster = Cluster::connect(at)?;
    let is_share = described(name, &mut cluster)?.ok_or_else(|| absent(name))?.group_type == GroupType::Share;
    let mut places: Vec<_> = match is_share {
        true => share_progress(name, &mut cluster)?.into_keys().collect(),
        false => committed(name, &mut cluster)?.into_keys().collect(),
    };
    places.retain(|place| place.0 == topic);
    if places.is_empty() {
        return Err(Failure::new(format!("group '{name}' has no offsets in topic '{topic}'"))
            .hint("`flotilla group describe NAME` shows its topics"));
    }
    let what = format!("the offsets of group {name} in topic {topic}");
    confirm(&what, yes)?;
    if is_share {
        let topics = vec![DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(topic))];
        let request =
            DeleteShareGroupOffsetsRequest::default().with_group_id(group_id(name)).with_topics(topics);
        cluster.ask(name, &request, share::VERSION, |response| {
            first_error(response.error_code, response.responses.iter().map(|topic| topic.error_code))
        })?;
    } else {
        let partitions =
            places.iter().map(|it| OffsetDeleteRequestPartition::default().with_partition_index(it.1));
        let topic = OffsetDeleteRequestTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(partitions.collect());
        let request = OffsetDeleteRequest::default().with_group_id(group_id(name)).with_topics(vec![topic]);
        cluster.ask(name, &request, 0, |response| {
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            first_error(response.error_code, partitions.map(|partition| partition.error_code))
        })?;
    }
    if at.json {
        writeln!(out, "{}", json!({"group": name, "topic": topic, "deleted": true}))?;
    } else {
        writeln!(out, "deleted {}", printable(&what))?;
    }
    Ok(())
}

fn first_error(of_group: i16, of_parts: impl Iterator<Item = i16>) -> i16 {
    [of_group].into_iter().chain(of_parts).find(|code| *code != 0).unwrap_or(0)
}
