//! `flotilla topic trim`: deletes the oldest records with DeleteRecords, after saying how many they are.

use std::collections::BTreeMap;
use std::io::{IsTerminal, Write};

use broker_client::offsets::{Bounds, Target, partitions};
use broker_client::{ErrorKind, IfAbsent, TopicPartition};
use broker_core::record::Isolation;
use flotilla_ops::confirm::confirmed;
use flotilla_ops::table::count;
use kafka_protocol::ResponseError;
use serde_json::{Value, json};

use super::args::TrimArgs;
use super::connect::{Wait, check_partition, find_topic};
use super::failure::Failure;

pub(super) fn run(name: &str, args: &TrimArgs, out: &mut impl Write) -> Result<(), Failure> {
    let mut topic = find_topic(name, IfAbsent::Fail, &args.at)?;
    args.partition.iter().try_for_each(|partition| check_partition(&topic, *partition))?;
    topic.select(&args.partition);
    let (client, all) = (topic.client(), partitions(name, topic.partitions()));
    let bounds = client.bounds(&all, Isolation::ReadUncommitted).wait().complete()?;
    check_offset(args.to, &bounds)?;
    let starts = client.seek(&bounds, args.to).wait()?;
    let deleted = |partition: &TopicPartition| starts[partition] - bounds[partition].start;
    let records: i64 = all.iter().map(deleted).sum();
    let of = bounds.values().map(Bounds::records).sum::<i64>();
    // Offsets overcount where a topic has transaction markers, or was compacted.
    let what = format!("{records} of {} of topic {name}", count(of, "record"));
    if !args.dry_run {
        if records > 0 && !args.yes && std::io::stdin().is_terminal() && !confirmed(&what)? {
            return Err(Failure::new("nothing was deleted"));
        }
        client.with_timeout(super::connect::TIMEOUT).delete_records(&starts).wait().complete().map_err(|error| match error.kind {
            ErrorKind::TopicRefused { error: ResponseError::PolicyViolation, .. } => Failure::new(format!(
                "cannot trim topic '{name}': the topic is linked, or its cleanup.policy does not include delete"
            ))
            .hint("promote a linked topic first. For a compacted topic, set cleanup.policy=compact,delete"),
            _ => error.into(),
        })?;
    }
    if args.at.json {
        let shown =
            all.iter().map(|it| json!({"partition": it.1, "start": starts[it], "records": deleted(it)}));
        let shown = json!({"topic": name, "records": records, "dry-run": args.dry_run, "partitions": shown.collect::<Value>()});
        return Ok(writeln!(out, "{shown}")?);
    }
    Ok(writeln!(out, "{} {what}", if args.dry_run { "would delete" } else { "deleted" })?)
}

/// An offset behind the end is meant for another partition, or mistyped. It must not empty this one.
fn check_offset(to: Target, bounds: &BTreeMap<TopicPartition, Bounds>) -> Result<(), Failure> {
    let Target::Offset(offset) = to else { return Ok(()) };
    let Some(((topic, partition), Bounds { end, .. })) = bounds.iter().find(|(_, it)| it.end < offset) else {
        return Ok(());
    };
    Err(Failure::new(format!(
        "partition {partition} of topic '{topic}' ends at offset {end}, so nothing was deleted"
    ))
    .hint("each partition has its own offsets: choose a partition with --partition, or trim to a time"))
}
