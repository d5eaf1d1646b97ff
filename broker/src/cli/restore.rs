//! `flotilla restore`: finds the backup, and shows what [`broker_link::restore`] does with it.

use std::io::{IsTerminal, Write, stderr, stdout};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use broker_bucket::restore::{Backup, Choice, Chosen, Coverage};
use broker_bucket::state::{Configs, Timeline};
use broker_client::retry::RetryPolicy;
use broker_core::record::now_ms;
use broker_link::restore::{ChoiceError, Progress, Report, Restore, Selection, Target, check};
use flotilla_ops::input::{time, trim, units};
use flotilla_ops::table::{count, printable};
use flotilla_ops::{note, progress};
use manager_metadata::TopicSettings;
use manager_metadata::configs::ConfigChange;
use manager_metadata::configs::table::PROVENANCE;
use serde_json::json;

use super::args::RestoreArgs;
use super::connect::client;
use super::failure::Failure;

/// How long a broker may be silent, and how long a lookup waits for a leader.
const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY: RetryPolicy = RetryPolicy::within(Duration::from_secs(10));
/// How often the bar is drawn, and how often a line takes its place in a log.
const DRAWN: Duration = Duration::from_millis(250);
const LOGGED: Duration = Duration::from_secs(10);
/// The shortest pause between two readings of a backup that has not reached the chosen time.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// How many failures are named.
const NAMED: usize = 20;

pub(super) async fn run(args: RestoreArgs) -> Result<(), Failure> {
    let overrides = overrides(&args)?;
    refuse_future(&args)?;
    let is_whole = args.topic.is_none();
    let target = match (!args.check).then(|| client(&args.at).with_timeout(TIMEOUT).with_retry(RETRY)) {
        Some(client) => Some((Target::read(&client).await?, client)),
        None => None,
    };

    let filled = target.as_ref().map(|(target, _)| target);
    let (mut backup, Chosen { timeline, others, .. }, coverage) = await_backup(&args, filled).await?;
    refuse_own_empty_backup(&args, &backup, filled.filter(|_| is_whole))?;
    let newest = backup.newest_positions(&timeline).await.map_err(|why| Failure::new(why.to_string()))?;

    let is_covered = coverage.gaps.is_empty();
    backup.gaps.extend(coverage.gaps);
    backup.warnings.extend(coverage.warnings);
    let shown = json!({
        "cluster": backup.folder.cluster,
        "timeline": backup.folder.timeline.to_string(),
        "other-timelines": others.iter().map(|other| other.id().to_string()).collect::<Vec<_>>(),
        "recovery-point-ms": backup.point_ms,
        "offsets-ms": backup.positions.time_ms,
        "rolled-back-to-ms": coverage.rolled_back_to_ms,
    });
    introduce(&backup, &others);

    let progress = Arc::new(Progress::default());
    let working = async {
        let Some((target, client)) = target else {
            let report = check(&backup, is_whole, args.allow_gaps, &progress).await;
            report.warnings.iter().for_each(|warning| warn(warning));
            return Ok(report);
        };
        let restore = Restore {
            backup,
            newest_offsets: newest.committed,
            client,
            target,
            is_whole,
            is_named: args.cluster.is_some(),
            is_default_timeline: args.timeline.is_none(),
            repeats_settings: args.with_settings,
            allows_gaps: args.allow_gaps,
            allows_anonymous: args.allow_anonymous,
            new_name: args.new_name.as_deref().map(|name| trim(name).to_owned()),
            overrides,
            progress: progress.clone(),
            warn,
        };
        restore.run().await
    };
    let report = tokio::select! {
        report = working => report,
        never = show(&progress) => never,
    };
    progress::clear();

    let report = report?;
    let bytes = progress.bytes.load(Ordering::Relaxed);
    let printed = if args.at.json { print_json(shown, &report, bytes) } else { print(&args, &report, bytes) };
    // A closed pipe must not hide a failure.
    if report.failures.is_empty() { Ok(printed?) } else { Err(failure(&args, report, is_covered)) }
}

/// The values of `--config`, checked and in the form in which brokers describe them.
fn overrides(args: &RestoreArgs) -> Result<Configs, Failure> {
    let changes: Vec<_> = args.config.iter().map(|(name, value)| ConfigChange::set(name, value)).collect();
    let configs = TopicSettings::default().altered(&changes).map_err(|why| Failure::new(why.to_string()))?;
    if let Some(config) = PROVENANCE.iter().find(|config| configs.own(config).is_some()) {
        return Err(Failure::new(format!(
            "--config cannot set {}, because the restore sets it",
            config.name
        )));
    }
    Ok(configs.values().map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
}

fn refuse_future(args: &RestoreArgs) -> Result<(), Failure> {
    let now_ms = now_ms();
    for (flag, time_ms) in [("--at", args.at_ms), ("--until", args.until_ms)] {
        if let Some(time_ms) = time_ms.filter(|time_ms| *time_ms > now_ms) {
            let text =
                format!("{flag} {} is in the future: it is now {}", time::show(time_ms), time::show(now_ms));
            return Err(Failure::new(text)
                .hint("give the time in UTC, or as a duration such as 10m for ten minutes ago"));
        }
    }
    Ok(())
}

/// A new cluster with a mistyped prefix begins a backup there, which a restore with the same URL then finds.
fn refuse_own_empty_backup(
    args: &RestoreArgs,
    backup: &Backup,
    target: Option<&Target>,
) -> Result<(), Failure> {
    let is_own = target.is_some_and(|target| target.cluster == backup.folder.cluster);
    let wants_own_settings = args.with_settings && args.cluster.is_some();
    if !is_own || !backup.catalog.topics.is_empty() || wants_own_settings {
        return Ok(());
    }

    let url = &args.location.bucket;
    let hint =
        "use the URL of the lost cluster, including its prefix. For deleted topics, use --topic or --at";
    Err(Failure::new(format!("found only this cluster's own backup in {url}, which contains no topics"))
        .hint(hint))
}

/// Waits while running brokers are about to upload the records of the chosen time.
async fn await_backup(
    args: &RestoreArgs,
    target: Option<&Target>,
) -> Result<(Backup, Chosen, Coverage), Failure> {
    let mut is_announced = false;
    loop {
        let (backup, chosen, coverage) = find(args, target).await?;
        let Some(pause_ms) = coverage.retry_after_ms else { return Ok((backup, chosen, coverage)) };

        if !std::mem::replace(&mut is_announced, true) {
            note!(
                "Waiting for the recovery point to pass the chosen time. This takes about one backup interval."
            );
        }
        tokio::time::sleep(Duration::from_millis(pause_ms).max(PAUSE_MIN)).await;
    }
}

/// The backup, the timelines of its cluster, and how the backup falls short of the request.
async fn find(args: &RestoreArgs, target: Option<&Target>) -> Result<(Backup, Chosen, Coverage), Failure> {
    let store = args.location.open().map_err(Failure::new)?;
    let choice = Choice {
        topic: args.topic.as_deref().map(|name| trim(name).to_owned()),
        at_ms: args.at_ms,
        until_ms: args.until_ms,
        now_ms: Some(now_ms()),
        allows_partial_transactions: args.allow_partial_transactions,
    };
    let selection = Selection {
        cluster: args.cluster.as_deref().map(|id| trim(id).to_owned()),
        timeline: args.timeline,
        choice: choice.clone(),
    };

    let url = &args.location.bucket;
    let chosen = selection.choose(&store, target).await.map_err(|why| {
        let hint = match why {
            ChoiceError::Store(_) | ChoiceError::Read(_) => return Failure::new(format!("cannot read {url}: {why}")),
            ChoiceError::NoBackup | ChoiceError::NoSuchCluster => {
                "use the URL that was configured on the brokers, including its prefix"
            }
            ChoiceError::SeveralClusters(_) => "choose a cluster with --cluster. `flotilla backup list` shows their topics",
            ChoiceError::NoSuchTimeline(_) | ChoiceError::SeveralTimelines(_) => {
                "choose a timeline with --timeline. `flotilla cluster status` shows the timeline of a running cluster"
            }
        };
        Failure::new(format!("{url} {why}")).hint(hint)
    })?;

    let backup =
        Backup::open(&chosen.timeline, &choice).await.map_err(|why| Failure::new(why.to_string()))?;
    let Some(backup) = backup else {
        let what =
            choice.topic.map_or("list of topics".to_owned(), |name| format!("topic '{}'", printable(&name)));
        let when = choice.at_ms.map(|ms| format!(" from before {}", time::show(ms))).unwrap_or_default();
        let hint = match chosen.others.is_empty() {
            true => "the backup covers the topics of the last 7 days. `flotilla backup list` shows the current topics".to_owned(),
            false => format!("try --timeline with another timeline:{}", lines(&chosen.others)),
        };
        return Err(Failure::new(format!("the backup has no {what}{when}")).hint(hint));
    };

    let coverage =
        Coverage::of(&backup, &chosen, &choice).await.map_err(|why| Failure::new(why.to_string()))?;
    Ok((backup, chosen, coverage))
}

fn lines(timelines: &[Timeline]) -> String {
    timelines.iter().map(|timeline| format!("\n  {timeline}")).collect()
}

fn introduce(backup: &Backup, others: &[Timeline]) {
    let point = time::show(backup.point_ms - backup.point_ms % 1_000);
    note!(
        "The backup of cluster {} contains {}, up to {point}.",
        backup.folder.cluster,
        count(backup.catalog.topics.len(), "topic")
    );
    if !others.is_empty() {
        note!(
            "Using timeline {}. You can choose one of the cluster's other timelines with --timeline:{}",
            backup.folder.timeline,
            lines(others)
        );
    }
}

fn warn(warning: &str) {
    progress::clear();
    note!("Warning: {}", printable(warning));
}

fn print_json(mut shown: serde_json::Value, report: &Report, bytes: u64) -> std::io::Result<()> {
    let partitions = report.partitions.iter();
    let partitions = partitions
        .map(|it| json!({"topic": it.topic, "partition": it.partition, "start": it.start, "end": it.end}));

    shown["topics"] = json!(report.topics);
    shown["partitions"] = partitions.collect();
    shown["skipped"] = json!(report.skipped);
    shown["groups"] = json!(report.groups);
    shown["bytes"] = json!(bytes);
    shown["gaps"] = json!(report.gaps);
    shown["due"] = json!(report.due);
    shown["left-behind"] = json!(report.left_behind);
    shown["warnings"] = json!(report.warnings);
    shown["partial-transactions"] = json!(report.cautions.partial_transactions());
    shown["skipped-input"] = json!(report.cautions.skipped_input);
    shown["repeated-jobs"] = json!(report.repeated_jobs);
    shown["failures"] = json!(report.failures);
    writeln!(stdout(), "{shown}")
}

fn print(args: &RestoreArgs, report: &Report, bytes: u64) -> std::io::Result<()> {
    let mut out = stdout().lock();
    if report.is_refused {
        return Ok(());
    }

    let verb = if args.check { "Verified" } else { "Restored" };
    let topics = count(report.topics.len(), "topic");
    writeln!(
        out,
        "{verb} {topics} ({}), and the offsets of {}.",
        units::show_size(bytes),
        count(report.groups, "group")
    )?;
    if !report.skipped.is_empty() {
        writeln!(
            out,
            "Skipped {} that had already been restored from this backup.",
            count(report.skipped.len(), "topic")
        )?;
    }

    for gap in report.gaps.iter().filter(|_| args.allow_gaps) {
        writeln!(out, "Gap: {}", printable(gap))?;
    }
    for (topic, due) in &report.due {
        writeln!(
            out,
            "Retention will delete up to {} of topic '{}'",
            count(due, "record"),
            printable(topic)
        )?;
    }
    report.left_behind.iter().try_for_each(|what| writeln!(out, "Not restored: {}", printable(what)))
}

fn failure(args: &RestoreArgs, report: Report, is_covered: bool) -> Failure {
    let mut failures: Vec<String> = report.failures.iter().map(|failure| printable(failure)).collect();
    if let more @ 2.. = failures.len().saturating_sub(NAMED) {
        failures.splice(NAMED.., [format!("and {more} more")]);
    }
    let what = match (args.check, report.is_refused) {
        (true, _) => "the backup failed verification",
        (false, true) => "the restore changed nothing",
        (false, false) => "the restore is not complete",
    };
    let failure = Failure::new(format!("{what}:\n  {}", failures.join("\n  ")));

    match !report.gaps.is_empty() && !args.allow_gaps {
true if !is_covered => failure.hint("--allow-gaps restores the records that the backup contains"),
        true => failure.hint(
            "put the missing files back if you can, and run the command again. --allow-gaps restores everything else",
        ),
        false if args.check || report.is_refused => failure,
        false => {
            failure.hint("fix the cause and run the command again. Unfinished topics are read-only until then")
        }
    }
}

async fn show<T>(done: &Progress) -> T {
    let begun = Instant::now();
    loop {
        tokio::time::sleep(if stderr().is_terminal() { DRAWN } else { LOGGED }).await;
        let [offsets, total, bytes] =
            [&done.offsets, &done.total, &done.bytes].map(|it| it.load(Ordering::Relaxed));
        let rate = units::show_size((bytes as f64 / begun.elapsed().as_secs_f64()) as u64);
        let caption = format!("{offsets} of {total} offsets, {} at {rate}/s", units::show_size(bytes));
        match stderr().is_terminal() {
            true => progress::show(offsets.into(), total.into(), "-", caption),
            false => note!("{caption}"),
        }
    }
}
