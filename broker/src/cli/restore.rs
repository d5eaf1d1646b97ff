//! `flotilla restore`: chooses the backup, and shows what [`broker_link::restore`] does with it.

use std::io::{IsTerminal, Write, stderr, stdout};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use broker_bucket::ClusterFolder;
use broker_bucket::restore::{Backup, Choice, clusters};
use broker_client::Client;
use broker_client::retry::RetryPolicy;
use broker_link::restore::{Progress, Restore, Restored, check};
use flotilla_ops::input::{time, trim, units};
use flotilla_ops::table::{count, printable};
use flotilla_ops::{note, progress};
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
/// How many failures are named.
const NAMED: usize = 20;

pub(super) async fn run(args: RestoreArgs) -> Result<(), Failure> {
    let here = (!args.check).then(|| client(&args.at).with_timeout(TIMEOUT).with_retry(RETRY));
    let backup = find(&args, here.as_ref()).await?;
    let (cluster, point_ms, progress) =
        (backup.folder.cluster.clone(), backup.point_ms, Arc::new(Progress::default()));
    let point = time::show(point_ms - point_ms % 1_000);
    note!(
        "The backup of cluster {cluster} has {}, up to {point}.",
        count(backup.catalog.topics.len(), "topic")
    );
    let working = async {
        let Some(here) = here else { return Ok(check(&backup, &progress).await) };
        let (is_whole, new_name) =
            (args.topic.is_none(), args.new_name.as_deref().map(|name| trim(name).to_owned()));
        Restore { backup, here, is_whole, new_name, progress: progress.clone() }.run().await
    };
    let done = tokio::select! {
        done = working => done,
        never = show(&progress) => never,
    };
    progress::clear();
    let (Restored { topics, skipped, groups, warnings, mut failures }, bytes) =
        (done?, progress.bytes.load(Ordering::Relaxed));
    if args.at.json {
        let shown = json!({
            "cluster": cluster, "recovery-point-ms": point_ms, "topics": topics, "skipped": skipped, "groups": groups,
            "bytes": bytes, "warnings": warnings, "failures": failures,
        });
        writeln!(stdout(), "{shown}")?;
    } else {
        warnings.iter().for_each(|warning| note!("Warning: {}", printable(warning)));
        let (verb, size) = (if args.check { "Verified" } else { "Restored" }, units::show_size(bytes));
        writeln!(
            stdout(),
            "{verb} {} ({size}), and the offsets of {}.",
            count(topics.len(), "topic"),
            count(groups, "group")
        )?;
        if !skipped.is_empty() {
            writeln!(
                stdout(),
                "Left {} alone that had been restored or linked before.",
                count(skipped.len(), "topic")
            )?;
        }
    }
    if failures.is_empty() {
        return Ok(());
    }
    if let more @ 2.. = failures.len().saturating_sub(NAMED) {
        failures.splice(NAMED.., [format!("and {more} more")]);
    }
    let failures: Vec<_> = failures.iter().map(|failure| printable(failure)).collect();
    Err(match args.check {
        true => Failure::new(format!("the backup is not sound:\n  {}", failures.join("\n  "))),
        false => Failure::new(format!("the restore is not complete:\n  {}", failures.join("\n  "))).hint(
            "remove the cause and run it again. Unfinished topics are read-only; `flotilla link promote --force` takes them as they are",
        ),
    })
}

async fn find(args: &RestoreArgs, here: Option<&Client>) -> Result<Backup, Failure> {
    let (store, url) = (args.open().map_err(Failure::new)?, &args.bucket);
    let mut found =
        clusters(&store).await.map_err(|why| Failure::new(format!("cannot read {url}: {why}")))?;
    if let Some(wanted) = &args.cluster {
        found.retain(|cluster, _| cluster.eq_ignore_ascii_case(trim(wanted)));
    } else if let Some(here) = here.filter(|_| args.topic.is_none() && found.len() > 1) {
        // A new cluster often has the bucket of the old one.
        found.remove(here.metadata(Some(&[])).await?.cluster_id.as_deref().unwrap_or_default());
    }
    if found.len() > 1 {
        let listed: Vec<_> = found
            .iter()
            .map(|(cluster, ms)| format!("{cluster}, last written {}", time::show(*ms)))
            .collect();
        let text = format!("{url} has the backups of several clusters:\n  {}", listed.join("\n  "));
        return Err(Failure::new(text).hint("choose one with --cluster"));
    }
    let Some((cluster, _)) = found.pop_first() else {
        let whose = if args.cluster.is_some() { " of that cluster" } else { "" };
        return Err(Failure::new(format!("{url} has no backup{whose}"))
            .hint("use the URL that the brokers had, with its prefix"));
    };
    let choice = Choice { topic: args.topic.as_deref().map(|name| trim(name).to_owned()), at_ms: args.at_ms };
    let backup = Backup::open(ClusterFolder { store, cluster }, &choice)
        .await
        .map_err(|why| Failure::new(why.to_string()))?;
    backup.ok_or_else(|| {
        let what =
            choice.topic.map_or("list of topics".to_owned(), |name| format!("topic '{}'", printable(&name)));
        let when = choice.at_ms.map(|ms| format!(" from before {}", time::show(ms))).unwrap_or_default();
        Failure::new(format!("the backup has no {what}{when}")).hint("it knows the topics of the last 7 days")
    })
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
