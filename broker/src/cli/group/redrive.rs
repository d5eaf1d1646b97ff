//! `group redrive`: sends the jobs of a share group's dead letters again.

use std::collections::BTreeSet;
use std::io::Write;

use broker_core::service::group::GroupType;
use broker_queues::Queues;
use broker_queues::redrive::{
    Redrive, RedriveCounts, RedriveError, RedriveRequest, check_names, position_group,
};
use flotilla_ops::input::units::config_in_words;
use flotilla_ops::note;
use flotilla_ops::table::count;
use serde_json::json;

use super::failed_jobs;
use super::refusal::{absent, refusal};
use crate::cli::args::RedriveArgs;
use crate::cli::connect::{Wait, check_topic_name, connect};
use crate::cli::failure::Failure;

const DELAY: &str = "share.delivery.delay.ms";

pub(crate) fn run(args: &RedriveArgs, out: &mut impl Write) -> Result<(), Failure> {
    let group = args.name.as_str();
    let queues = check_and_connect(args)?;
    let topics = args.topic.clone().map_or_else(|| topics_of(&queues, group), |topic| Ok([topic].into()))?;
    if !args.options.jobs.is_empty() && topics.len() > 1 {
        return Err(Failure::new(format!(
            "group '{group}' reads several topics, and each has its own job ids"
        ))
        .hint("choose the topic with --topic"));
    }

    let requests: Vec<_> = topics.iter().map(|topic| request(args, group, topic)).collect();
    run_all(&queues, args, &requests, out)
}

/// `queue redrive`. The name of a dead-letter queue stands for all its sources.
pub(crate) fn run_for_queue(args: &RedriveArgs, out: &mut impl Write) -> Result<(), Failure> {
    let name = args.name.as_str();
    let queues = check_and_connect(args)?;

    let sources = queues.redrive_sources(name).wait();
    let Some(first) = sources.first() else {
        return run_all(&queues, args, &[request(args, name, name)], out);
    };
    if !args.options.jobs.is_empty() {
        return Err(Failure::new(format!(
            "queue '{name}' is a dead-letter queue, and a failed job has the id of its source"
        ))
        .hint(format!("name the source queue, as in `flotilla queue redrive {first} ID`")));
    }

    let requests: Vec<_> = sources.iter().map(|source| request(args, source, source)).collect();
    run_all(&queues, args, &requests, out)?;

    // Only the letters of the sources are redriven.
    let left = queues.summary(name).wait().ok().and_then(|queue| queue.progress).map_or(0, |it| it.lag);
    if left > 0 && !args.options.dry_run {
        note!("Note: queue {name} still has {}: see `flotilla queue jobs {name}`.", count(left, "job"));
    }
    Ok(())
}

fn check_and_connect(args: &RedriveArgs) -> Result<Queues, Failure> {
    args.topic.iter().chain(&args.options.to).try_for_each(|topic| check_topic_name(topic))?;
    check_names(&args.name, args.topic.as_deref().unwrap_or_default())
        .map_err(|error| Failure::new(error.to_string()))?;

    Ok(Queues::new(connect(&args.at)?))
}

fn run_all(
    queues: &Queues,
    args: &RedriveArgs,
    requests: &[RedriveRequest<'_>],
    out: &mut impl Write,
) -> Result<(), Failure> {
    if args.options.dry_run {
        return list(queues, args, requests, out);
    }

    let mut shown = Vec::new();
    for (place, &wanted) in requests.iter().enumerate() {
        let planned = match &args.options.jobs[..] {
            [] => queues.plan_redrive(wanted).wait(),
            ids => queues.plan_redrive_of(wanted, ids, None).wait(),
        };
        let planned = match planned {
            // A single letter belongs to only one of the topics.
            Err(RedriveError::NoSuchLetter { .. }) if place + 1 < requests.len() => continue,
            planned => planned.map_err(|error| failure(wanted, error))?,
        };
        let counts = redrive(planned, wanted, args.options.max.unwrap_or(u64::MAX))?;

        let RedriveCounts { redriven, missing, uncertain, running, skipped, remaining, delay_ms, .. } =
            counts;
        if args.at.json {
            shown.push(json!({"topic": wanted.topic, "to": wanted.target, "redriven": redriven,
                              "missing": missing, "skipped": skipped, "remaining": remaining,
                              "uncertain": uncertain, "delay-ms": delay_ms, "running": running}));
        } else {
            report(wanted, counts, out)?;
        }
        if wanted.letter.is_some() {
            break;
        }
    }

    if args.at.json {
        writeln!(out, "{}", json!({"group": args.name, "topics": shown}))?;
    }
    Ok(())
}

fn request<'a>(args: &'a RedriveArgs, group: &'a str, topic: &'a str) -> RedriveRequest<'a> {
    RedriveRequest {
        group,
        topic,
        target: args.options.to.as_deref().unwrap_or(topic),
        force: args.options.force,
        letter: args.options.letter(),
        includes_uncertain: args.options.include_uncertain,
    }
}

fn list(
    queues: &Queues,
    args: &RedriveArgs,
    requests: &[RedriveRequest<'_>],
    out: &mut impl Write,
) -> Result<(), Failure> {
    let mut listed = Vec::new();
    for &wanted in requests {
        let RedriveRequest { group, topic, .. } = wanted;
        let found = match &args.options.jobs[..] {
            [] => failed_jobs::find(queues, group, topic, args.options.letter(), args.options.max),
            ids => failed_jobs::find_by_id(queues, group, topic, ids),
        };
        listed.push(found.map_err(|error| failure(wanted, error))?);
    }

    if args.at.json {
        failed_jobs::print_json(&args.name, &listed, out)
    } else {
        failed_jobs::print(&listed, out)
    }
}

fn report(wanted: RedriveRequest<'_>, counts: RedriveCounts, out: &mut impl Write) -> Result<(), Failure> {
    let RedriveRequest { topic, target, .. } = wanted;
    let RedriveCounts { redriven, missing, uncertain, running, superseded, remaining, delay_ms, .. } = counts;
    let to = if target == topic { String::new() } else { format!(" to {target}") };
    let left = if remaining > 0 { format!(", {remaining} to go") } else { String::new() };
    writeln!(out, "redrove {} of {topic}{to}{left}", count(redriven, "job"))?;

    if let Some(delay) = config_in_words(DELAY, &delay_ms.to_string()).filter(|_| delay_ms > 0) {
        note!("Workers receive the redriven jobs in {delay}, because topic '{target}' sets {DELAY}.");
    }
    if superseded > 0 {
        note!("Skipped {}: a later job has the same deduplication id.", count(superseded, "dead letter"));
    }
    if missing > 0 {
        note!(
            "Warning: {} could not be redriven: the job was deleted from topic '{topic}', and the dead letter contains no \
             copy of the job. To keep copies, set the group's errors.deadletterqueue.copy.record.enable",
            count(missing, "dead letter")
        );
    }
    if running > 0 {
        note!(
            "Warning: kept {} that workers of the dead-letter queue have received. Redrive again when their locks have \
             ended",
            count(running, "dead letter")
        );
    }
    if uncertain > 0 {
        note!(
            "Warning: kept {} for a later redrive, because the record at the job's offset may belong to another topic named \
             '{topic}'. Check the records with --dry-run, and send them with --include-uncertain",
            count(uncertain, "dead letter")
        );
    }
    Ok(())
}

fn topics_of(queues: &Queues, group: &str) -> Result<BTreeSet<String>, Failure> {
    let described = queues.client().describe_group(group).wait().map_err(|error| refusal(group, error))?;
    if described.ok_or_else(|| absent(group))?.group_type != GroupType::Share {
        return Err(Failure::new(format!("group '{group}' is not a share group, so it has no dead letters")));
    }
    let offsets = queues
        .client()
        .group_offsets(group, GroupType::Share)
        .wait()
        .map_err(|error| refusal(group, error))?;
    let topics: BTreeSet<_> = offsets.positions().into_keys().map(|(topic, _)| topic).collect();
    if topics.is_empty() {
        return Err(
            Failure::new(format!("group '{group}' reads no topic")).hint("specify a topic with --topic")
        );
    }
    Ok(topics)
}

fn redrive(mut redrive: Redrive, wanted: RedriveRequest<'_>, most: u64) -> Result<RedriveCounts, Failure> {
    loop {
        match redrive.step(most).wait() {
            Ok(true) => {}
            Ok(false) => return Ok(redrive.counts()),
            Err(error) if redrive.may_have_sent() => {
                let sent = count(redrive.counts().redriven, "job");
                return Err(failure(wanted, error).hint(format!(
                    "the redrive sent at least {sent}. The next redrive continues where this one stopped"
                )));
            }
            Err(error) => return Err(failure(wanted, error)),
        }
    }
}

fn failure(wanted: RedriveRequest<'_>, error: RedriveError) -> Failure {
    let what = Failure::new(format!("cannot redrive topic '{}': {error}", wanted.topic));
    match error {
        RedriveError::Client(error) if error.is_denied() => {
            let RedriveRequest { group, topic, target, .. } = wanted;
            what.hint(format!(
                "a redrive needs the ACLs read and describe-configs on group '{group}', read on group '{}', read on \
                 topic '{topic}' and on the dead-letter topic, and write and describe-configs on topic '{target}'. \
                 If the dead-letter topic is a queue, a redrive also needs read on that queue's group. To redrive \
                 by the name of a dead-letter queue, you need these ACLs for each source of that queue",
                position_group(group, topic)
            ))
        }
        RedriveError::OtherReaders { .. } => what.hint("add --to TOPIC, or --force"),
        RedriveError::JobHeld { job } if wanted.group == wanted.topic => {
            what.hint(format!("run `flotilla queue retry {} {job}`", wanted.topic))
        }
        RedriveError::JobUncertain { .. } => {
            what.hint("check the record with --dry-run, and send it with --include-uncertain")
        }
        RedriveError::NoSuchLetter { .. }
        | RedriveError::NoSuchJob { .. }
        | RedriveError::AlreadyRedriven { .. } => {
            what.hint("--dry-run lists the dead letters that await a redrive")
        }
        _ => what,
    }
}
