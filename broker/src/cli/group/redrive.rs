//! `group redrive`: sends the jobs of a share group's dead letters again.

use std::collections::BTreeSet;
use std::io::Write;

use broker_client::Client;
use broker_client::redrive::{RedriveCounts, RedriveError, RedriveRequest};
use broker_core::service::group::GroupType;
use flotilla_ops::note;
use flotilla_ops::table::count;
use serde_json::json;

use super::refusal::{absent, refusal};
use crate::cli::args::RedriveArgs;
use crate::cli::connect::{Wait, connect};
use crate::cli::failure::Failure;

pub(super) fn run(args: &RedriveArgs, out: &mut impl Write) -> Result<(), Failure> {
    let (client, group, mut shown) = (connect(&args.at)?, args.name.as_str(), Vec::new());
    for topic in args.topic.clone().map_or_else(|| topics_of(&client, group), |topic| Ok([topic].into()))? {
        let target = args.to.as_deref().unwrap_or(&topic);
        let wanted = RedriveRequest { group, topic: &topic, target, force: args.force };
        let RedriveCounts { redriven, missing, skipped, remaining } =
            redrive(&client, wanted, args.max.unwrap_or(u64::MAX))?;
        if args.at.json {
            shown.push(json!({"topic": topic, "to": target, "redriven": redriven, "missing": missing, "skipped": skipped,
                              "remaining": remaining}));
            continue;
        }
        let to = if target == topic { String::new() } else { format!(" to {target}") };
        let left = if remaining > 0 { format!(", {remaining} to go") } else { String::new() };
        writeln!(out, "redrove {} of {topic}{to}{left}", count(redriven, "job"))?;
        if missing > 0 {
            note!(
                "Warning: {} had no copy of a job that is deleted. Set the group's errors.deadletterqueue.copy.record.enable",
                count(missing, "dead letter")
            );
        }
    }
    if args.at.json {
        writeln!(out, "{}", json!({"group": group, "topics": shown}))?;
    }
    Ok(())
}

fn topics_of(client: &Client, group: &str) -> Result<BTreeSet<String>, Failure> {
    let described = client.describe_group(group).wait().map_err(|error| refusal(group, error))?;
    if described.ok_or_else(|| absent(group))?.group_type != GroupType::Share {
        return Err(Failure::new(format!("group '{group}' is no share group, so it has no dead letters")));
    }
    let offsets =
        client.group_offsets(group, GroupType::Share).wait().map_err(|error| refusal(group, error))?;
    let topics: BTreeSet<_> = offsets.positions().into_keys().map(|(topic, _)| topic).collect();
    if topics.is_empty() {
        return Err(Failure::new(format!("group '{group}' reads no topic")).hint("name one with --topic"));
    }
    Ok(topics)
}

fn redrive(client: &Client, wanted: RedriveRequest<'_>, most: u64) -> Result<RedriveCounts, Failure> {
    let mut redrive = client.plan_redrive(wanted).wait().map_err(|error| failure(wanted, error))?;
    loop {
        match redrive.step(most).wait() {
            Ok(true) => {}
            Ok(false) => return Ok(redrive.counts()),
            Err(error) if redrive.may_have_sent() => {
                let sent = count(redrive.counts().redriven, "job");
                return Err(failure(wanted, error)
                    .hint(format!("it has sent at least {sent}. The next redrive goes on from there")));
            }
            Err(error) => return Err(failure(wanted, error)),
        }
    }
}

fn failure(wanted: RedriveRequest<'_>, error: RedriveError) -> Failure {
    let what = Failure::new(format!("cannot redrive topic '{}': {error}", wanted.topic));
    match error {
        RedriveError::Client(error)
            if error.code() == Some(kafka_protocol::ResponseError::GroupAuthorizationFailed) =>
        {
            let (group, position) = (wanted.group, wanted.position_group());
            what.hint(format!(
                "this needs describe-configs on group '{group}', and read on group '{position}'"
            ))
        }
        RedriveError::OtherReaders { .. } => what.hint("add --to TOPIC, or --force"),
        _ => what,
    }
}
