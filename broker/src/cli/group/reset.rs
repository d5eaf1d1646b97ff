//! `group reset-offsets`: gives a group without members other offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use broker_core::service::group::GroupType;
use broker_server::group_view::{Place, share};
use flotilla_ops::note;
use flotilla_ops::table::Table;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{AlterShareGroupOffsetsRequest, OffsetCommitRequest};
use kafka_protocol::protocol::StrBytes;
use serde_json::json;

use super::requests::Cluster;
use super::{EARLIEST, LATEST, committed, described, group_id, share_progress, start_offsets};
use crate::cli::args::{ResetArgs, Target};
use crate::cli::connect::PATIENCE;
use crate::cli::failure::Failure;
use crate::cli::metadata::topic_name;

pub(super) fn run(args: &ResetArgs, out: &mut impl Write) -> Result<(), Failure> {
    let ResetArgs { name, partition, at, .. } = args;
    let (to, topic) = (args.target(), args.topic.as_deref());
    let mut cluster = Cluster::connect(at)?;
    let group = described(name, &mut cluster)?;
    if !args.is_dry_run() && group.as_ref().is_some_and(|group| !group.members.is_empty()) {
        return Err(Failure::new(format!("group '{name}' has members")).hint("stop its consumers first"));
    }
    let is_share = group.map_or(args.share, |group| group.group_type == GroupType::Share);
    if args.share && !is_share {
        return Err(Failure::new(format!("group '{name}' is no share group")).hint("leave out --share"));
    }
    if is_share && !cluster.serves::<AlterShareGroupOffsetsRequest>()? {
        return Err(Failure::new("this cluster has no share groups").hint("upgrade all managers and brokers"));
    }
    let shared = if is_share { share_progress(name, &mut cluster)? } else { share::Progress::new() };
    let before = if is_share { start_offsets(&shared) } else { committed(name, &mut cluster)? };
    let places: BTreeSet<Place> = match topic {
        Some(topic) => {
            let is_chosen = |(name, number): &&Place| {
                name == topic && partition.is_none_or(|partition| partition == *number)
            };
            cluster.leaders.keys().filter(is_chosen).cloned().collect()
        }
        None => before.keys().cloned().collect(),
    };
    if places.is_empty() {
        return Err(match topic {
            Some(_) => Failure::new("there is no such topic or partition")
                .hint("`flotilla topic list` shows all topics"),
            None => Failure::new(format!("group '{name}' has no offsets"))
                .hint("choose a topic with --topic NAME"),
        });
    }
    let first = cluster.offsets(&places, EARLIEST, &PATIENCE)?;
    let end = cluster.offsets(&first.keys().cloned().collect(), LATEST, &PATIENCE)?;
    let at_time = match to {
        Target::Time(time) => cluster.offsets(&end.keys().cloned().collect(), time, &PATIENCE)?,
        _ => end.clone(),
    };
    let mut after = BTreeMap::new();
    for place in places {
        let is_silent = matches!((to, shared.get(&place)), (Target::Shift(_), Some(None)));
        let (Some(first), Some(end), Some(at_time), false) =
            (first.get(&place), end.get(&place), at_time.get(&place), is_silent)
        else {
            let (topic, number) = place;
            return Err(Failure::new(format!("no leader answers for partition {number} of topic '{topic}'"))
                .hint("nothing was changed; `flotilla topic describe` shows what is missing"));
        };
        let offset = match to {
            Target::Earliest => *first,
            Target::Latest => *end,
            Target::Offset(offset) => offset,
            Target::Time(_) if *at_time < 0 => *end,
            Target::Time(_) => *at_time,
            Target::Shift(by) => match before.get(&place).copied().flatten() {
                Some(committed) => committed.saturating_add(by),
                // The group has no offset to move here.
                None => continue,
            },
        };
        after.insert(place, offset.min(*end).max(*first));
    }
    if after.is_empty() {
        return Err(Failure::new(format!("group '{name}' has no offsets to shift there"))
            .hint("choose them with --to"));
    }
    if !args.is_dry_run() && is_share {
        cluster.ask(
            name,
            &share::reset_request(group_id(name), &after),
            share::VERSION,
            share::reset_error,
        )?;
    } else if !args.is_dry_run() {
        commit(name, &after, &mut cluster)?;
    }
    print_reset(args, &before, after, out)?;
    if args.is_dry_run() {
        note!("This is a dry run, so nothing has changed. Commit these offsets with --execute.");
    }
    Ok(())
}

fn print_reset(
    args: &ResetArgs,
    before: &BTreeMap<Place, Option<i64>>,
    after: BTreeMap<Place, i64>,
    out: &mut impl Write,
) -> Result<(), Failure> {
    if args.at.json {
        let changed = after.iter().map(|(place, offset)| {
            json!({"topic": place.0, "partition": place.1, "before": before.get(place), "after": offset})
        });
        writeln!(
            out,
            "{}",
            json!({"group": args.name, "dry-run": args.is_dry_run(), "partitions": changed.collect::<Vec<_>>()})
        )?;
        return Ok(());
    }
    let mut table = Table::new(["TOPIC", "PARTITION", "BEFORE", "AFTER"]);
    for (place, offset) in after {
        let before =
            before.get(&place).copied().flatten().map_or_else(|| "-".to_owned(), |offset| offset.to_string());
        table.row([place.0, place.1.to_string(), before, offset.to_string()]);
    }
    write!(out, "{table}")?;
    Ok(())
}

fn commit(name: &str, offsets: &BTreeMap<Place, i64>, cluster: &mut Cluster) -> Result<(), Failure> {
    let mut topics: BTreeMap<&str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
    for ((topic, number), offset) in offsets {
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(*number)
            .with_committed_offset(*offset)
            .with_committed_metadata(Some(StrBytes::default()));
        topics.entry(topic).or_default().push(partition);
    }
    let topics = topics.into_iter().map(|(name, partitions)| {
        OffsetCommitRequestTopic::default().with_name(topic_name(name)).with_partitions(partitions)
    });
    // Generation -1 stands for a client that is not a member.
    let request = OffsetCommitRequest::default()
        .with_group_id(group_id(name))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(topics.collect());
    cluster.ask(name, &request, 7, |response| {
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.map(|partition| partition.error_code).find(|code| *code != 0).unwrap_or(0)
    })?;
    Ok(())
}
