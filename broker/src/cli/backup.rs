//! `flotilla backup`: lists the backups in a bucket, and prunes old ones. It needs no cluster.

use std::io::{IsTerminal, Write, stdin, stdout};

use broker_bucket::ClusterFolder;
use broker_bucket::inventory::{self, OnlyCopy, Prune, PruneError, Sizes};
use broker_bucket::restore::{Backup, Choice};
use broker_bucket::state::Timeline;
use broker_core::partition::TimelineId;
use broker_core::record::now_ms;
use flotilla_ops::confirm::confirmed;
use flotilla_ops::input::{time, trim, units};
use flotilla_ops::note;
use flotilla_ops::table::{Table, count};
use serde::Serialize;
use serde_json::json;
use tokio::time::Instant;

use super::args::{BackupCommand, BackupLocation};
use super::failure::Failure;

#[derive(Serialize)]
struct ListedBackup {
    cluster: String,
    bytes: u64,
    timelines: Vec<ListedTimeline>,
}

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
struct ListedTimeline {
    id: String,
    parent: Option<String>,
    /// Whether a restore chooses it without `--timeline`.
    is_default: bool,
    last_written_ms: Option<i64>,
    recovery_point_ms: Option<i64>,
    bytes: u64,
    topics: Vec<ListedTopic>,
}

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
struct ListedTopic {
    name: String,
    partitions: usize,
    /// Including the objects that it shares with other timelines.
    bytes: u64,
    recovery_point_ms: Option<i64>,
}

pub(super) async fn run(command: BackupCommand) -> Result<(), Failure> {
    match command {
        BackupCommand::List { location, cluster, json } => list(&location, cluster.as_deref(), json).await,
        BackupCommand::Prune { location, cluster, timeline, dry_run, yes, json } => {
            let Some(folder) = clusters(&location, Some(&cluster)).await?.pop() else { return Ok(()) };
            Pruning { folder, timeline, dry_run, yes, json }.run().await
        }
    }
}

fn unreadable(location: &BackupLocation, why: impl std::fmt::Display) -> Failure {
    Failure::new(format!("cannot read {}: {why}", location.bucket))
}

/// All clusters, or the one with this id.
async fn clusters(location: &BackupLocation, id: Option<&str>) -> Result<Vec<ClusterFolder>, Failure> {
    let store = location.open().map_err(Failure::new)?;
    let mut found = inventory::clusters(&store).await.map_err(|why| unreadable(location, why))?;
    found.retain(|folder| id.is_none_or(|id| folder.cluster.eq_ignore_ascii_case(trim(id))));

    if id.is_some() && found.is_empty() {
        return Err(Failure::new(format!("{} contains no backup of that cluster", location.bucket))
            .hint("`flotilla backup list` shows the ids of the clusters"));
    }
    Ok(found)
}

async fn list(location: &BackupLocation, cluster: Option<&str>, json: bool) -> Result<(), Failure> {
    let mut backups = Vec::new();
    for folder in clusters(location, cluster).await? {
        let all = folder.read_timelines().await.map_err(|why| unreadable(location, why))?;
        let candidates = Timeline::candidates(&all, None);
        let sizes = Sizes::of(&all).await.map_err(|why| unreadable(location, why))?;

        let mut timelines = Vec::new();
        for (timeline, sizes) in all.iter().zip(&sizes) {
            let is_default = matches!(candidates[..], [only] if only.id() == timeline.id());
            timelines
                .push(describe(timeline, sizes, is_default).await.map_err(|why| unreadable(location, why))?);
        }
        timelines.retain(|timeline| timeline.bytes > 0);
        timelines.sort_by_key(|timeline| timeline.last_written_ms);

        let bytes = timelines.iter().map(|timeline| timeline.bytes).sum();
        backups.extend((!timelines.is_empty()).then_some(ListedBackup {
            cluster: folder.cluster,
            bytes,
            timelines,
        }));
    }

    if json {
        return Ok(writeln!(stdout(), "{}", json!({"backups": backups}))?);
    }
    if backups.is_empty() {
        note!("{} contains no backup.", location.bucket);
    }
    Ok(print(&backups)?)
}

async fn describe(
    timeline: &Timeline,
    sizes: &Sizes,
    is_default: bool,
) -> Result<ListedTimeline, Box<dyn std::error::Error>> {
    let backup = Backup::open(timeline, &Choice { now_ms: Some(now_ms()), ..Choice::default() }).await?;

    let mut topics = Vec::new();
    if let Some(backup) = &backup {
        backup.gaps.iter().for_each(|gap| note!("Warning: {gap}"));
        topics.extend(backup.catalog.topics.iter().map(|topic| ListedTopic {
            name: topic.name.clone(),
            partitions: topic.partitions.len(),
            bytes: topic.partitions.iter().filter_map(|group| sizes.partitions.get(group)).sum(),
            recovery_point_ms: backup.point_of(topic),
        }));
    }

    Ok(ListedTimeline {
        id: timeline.id().to_string(),
        parent: timeline.parent().map(|parent| parent.to_string()),
        is_default,
        last_written_ms: timeline.last_written_ms(),
        recovery_point_ms: backup.filter(|backup| backup.incomplete.is_empty()).map(|backup| backup.point_ms),
        bytes: sizes.total,
        topics,
    })
}

fn print(backups: &[ListedBackup]) -> std::io::Result<()> {
    let show = |time_ms: Option<i64>| time_ms.map_or("-".to_owned(), |ms| time::show(ms - ms % 1_000));
    let mut timelines =
        Table::new(["CLUSTER", "TIMELINE", "PARENT", "SIZE", "RECOVERY POINT", "LAST WRITTEN", "DEFAULT"]);
    let mut topics = Table::new(["CLUSTER", "TIMELINE", "TOPIC", "PARTITIONS", "SIZE", "RECOVERY POINT"]);

    for backup in backups {
        for timeline in &backup.timelines {
            timelines.row([
                backup.cluster.clone(),
                timeline.id.clone(),
                timeline.parent.clone().unwrap_or("-".to_owned()),
                units::show_size(timeline.bytes),
                show(timeline.recovery_point_ms),
                show(timeline.last_written_ms),
                if timeline.is_default { "yes" } else { "no" }.to_owned(),
            ]);
            for topic in &timeline.topics {
                topics.row([
                    backup.cluster.clone(),
                    timeline.id.clone(),
                    topic.name.clone(),
                    topic.partitions.to_string(),
                    units::show_size(topic.bytes),
                    show(topic.recovery_point_ms),
                ]);
            }
        }
    }
    if backups.is_empty() { Ok(()) } else { write!(stdout(), "{timelines}\n{topics}") }
}

struct Pruning {
    folder: ClusterFolder,
    timeline: Option<TimelineId>,
    dry_run: bool,
    yes: bool,
    json: bool,
}

impl Pruning {
    async fn run(&self) -> Result<(), Failure> {
        let prune = Prune::plan(&self.folder, self.timeline).await.map_err(refusal)?;
        let planned_at = Instant::now();
        let what = match self.timeline {
            Some(timeline) => format!("timeline {timeline} of cluster {}", self.folder.cluster),
            None => format!("the whole backup of cluster {}", self.folder.cluster),
        };
        let size = format!("{} in {}", units::show_size(prune.bytes), count(prune.files(), "file"));

        let only_copies: Vec<_> = prune.only_copies().collect();
        warn_of(&only_copies);

        // Even a prune without files hands the spared objects over.
        if !self.dry_run && (prune.files() > 0 || prune.spared_bytes > 0 && !prune.is_repeated) {
            self.confirm(&format!("{what} ({size})"))?;
            note!(
                "Watching the bucket for {} s, to check that no broker still writes to this backup.",
                prune.quiet_time().as_secs()
            );
            tokio::time::sleep_until(planned_at + prune.quiet_time()).await;
            prune.check_unused().await.map_err(refusal)?;
            prune.run().await.map_err(refusal)?;
        }

        let mut out = stdout().lock();
        if self.json {
            let shown = json!({
                "cluster": self.folder.cluster, "timeline": self.timeline.map(|id| id.to_string()), "dry-run": self.dry_run,
                "files": prune.files(), "bytes": prune.bytes, "spared-bytes": prune.spared_bytes,
                "only-copies": only_copies,
            });
            return Ok(writeln!(out, "{shown}")?);
        }
        writeln!(out, "{} {what}: {size}.", if self.dry_run { "Would delete" } else { "Deleted" })?;
        if prune.spared_bytes > 0 {
            writeln!(
                out,
                "Kept {} of objects, because another timeline still needs them. Once only one timeline uses these \
                 objects, its retention and erasure apply to them.",
                units::show_size(prune.spared_bytes)
            )?;
        }
        Ok(())
    }

    /// A backup may be the last copy of its records, so a script must say `--yes` too.
    fn confirm(&self, what: &str) -> Result<(), Failure> {
        if self.yes {
            return Ok(());
        }
        if !stdin().is_terminal() {
            return Err(Failure::new(format!("nothing was deleted: deleting {what} requires confirmation"))
                .hint("add --yes"));
        }

        note!("If a stopped cluster or a cold copy still uses this backup, it will lose its tiered records.");
        if confirmed(what)? { Ok(()) } else { Err(Failure::new("nothing was deleted")) }
    }
}

fn warn_of(only_copies: &[OnlyCopy<'_>]) {
    const SHOWN: usize = 20;
    let headings = [
        (false, "Warning: this prune deletes the only copy of these records in the cluster's backup:"),
        (
            true,
            "This prune erases the only copy of these records, which a later timeline has already deleted:",
        ),
    ];

    for (is_deleted, heading) in headings {
        let ranges: Vec<_> = only_copies.iter().filter(|it| it.is_deleted == is_deleted).collect();
        if !ranges.is_empty() {
            note!("{heading}");
        }
        for range in ranges.iter().take(SHOWN) {
            note!(
                "  {}/{}: offsets {} to {}",
                range.topic,
                range.partition,
                range.start,
                range.end.as_i64() - 1
            );
        }
        if ranges.len() > SHOWN {
            note!("  and {} more, which --json lists", ranges.len() - SHOWN);
        }
    }
}

fn refusal(error: PruneError) -> Failure {
    let failure = Failure::new(format!("cannot prune: {error}"));
    match error {
        PruneError::InUse(_) => {
            failure.hint("stop that cluster first, or choose another timeline with --timeline")
        }
        PruneError::UnknownTimeline(_) => failure.hint("`flotilla backup list` shows the timelines"),
        _ => failure,
    }
}
