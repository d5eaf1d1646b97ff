//! Compares a backup with what the user has asked for: the chosen time, and the history of the cluster.

use std::collections::BTreeSet;

use flotilla_ops::input::time;
use raft_core::GroupId;

use super::backup::Backup;
use super::catalogs::{self, Choice};
use super::reader::Reader;
use super::rollback::went_back_to;
use crate::object::ReadError;
use crate::state::{CatalogTopic, Timeline};

/// A running cluster writes a state file within so many periods, and its recovery point passes a time within so many.
const SILENT_PERIODS: u64 = 2;
const UPLOAD_PERIODS: u64 = 10;
/// Is added to both limits.
const SLACK_MS: u64 = 10_000;

/// The timeline to read.
#[derive(Debug)]
pub struct Chosen {
    /// That timeline.
    pub timeline: Timeline,
    /// The other timelines of its cluster that contain a backup.
    pub others: Vec<Timeline>,
    /// Whether another timeline has replaced the timeline.
    pub is_replaced: bool,
    /// Whether the user has named the timeline.
    pub is_named: bool,
}

/// How a backup falls short of a request, although none of its files is missing.
#[derive(Debug, Default)]
pub struct Coverage {
    /// Why the backup cannot give what was asked for.
    pub gaps: Vec<String>,
    /// What the user should know.
    pub warnings: Vec<String>,
    /// If running brokers are about to close a gap: the time between their state files.
    pub retry_after_ms: Option<u64>,
    /// The time to which the latest rollback took the cluster.
    pub rolled_back_to_ms: Option<i64>,
}

impl Coverage {
    /// Judges a backup that was opened with `choice`.
    ///
    /// # Errors
    /// As [`Backup::open`].
    pub async fn of(backup: &Backup, chosen: &Chosen, choice: &Choice) -> Result<Self, ReadError> {
        let mut coverage = Self::default();
        coverage.find_rollbacks(chosen).await?;
        let Some(time_ms) = choice.until_ms.or(choice.at_ms) else { return Ok(coverage) };

        let timeline = &chosen.timeline;
        let mut reader = Reader::new(&timeline.folder);
        let mut ranked = catalogs::ranked(&timeline.files, None);
        let newest = catalogs::find(&mut reader, &ranked, |_| true).await?;
        let existing: BTreeSet<GroupId> = newest.iter().flat_map(|(_, it)| it.partitions()).collect();
        let exists = |topic: &CatalogTopic| topic.partitions.iter().any(|group| existing.contains(group));

        for topic in &backup.catalog.topics {
            let can_grow = exists(topic) && !chosen.is_replaced;
            if can_grow && backup.point_of(topic) < Some(time_ms) {
                coverage.retry_after_ms =
                    choice.now_ms.and_then(|now| retry_after_ms(timeline, time_ms, now));
            }
            coverage.check_point(backup, topic, time_ms, can_grow);
        }
        if choice.until_ms.is_none() && chosen.is_replaced && backup.catalog.topics.iter().any(exists) {
            coverage.check_later_records(chosen).await?;
        }

        ranked.retain(|file| Some(file.stamp.time_ms) > choice.past_ms());
        ranked.reverse();
        if choice.topic.is_none()
            && let Some((_, next)) = catalogs::find(&mut reader, &ranked, |_| true).await?
        {
            let is_new =
                |topic: &&CatalogTopic| topic.partitions.iter().all(|it| backup.catalog.predates(*it));
            coverage.warnings.extend(next.topics.iter().filter(is_new).map(|topic| {
                format!(
                    "topic '{}' was created around the chosen time, and is left out. Restore it with --topic",
                    topic.name
                )
            }));
        }
        Ok(coverage)
    }

    fn check_point(&mut self, backup: &Backup, topic: &CatalogTopic, time_ms: i64, can_grow: bool) {
        let Some(point_ms) = backup.point_of(topic).filter(|point_ms| *point_ms < time_ms) else { return };
        let text = format!(
            "the backup of topic '{}' is complete only up to {}, so it may lack records from before {}",
            topic.name,
            time::show(point_ms),
            time::show(time_ms)
        );

        // `--at` also selects a deleted topic or a discarded history, whose recovery point can never reach its end.
        let lacks_records = topic.partitions.iter().any(|group| {
            let entry = backup.extent(topic, *group).entry;
            entry.high_watermark > Some(entry.end.max(entry.start))
        });
        if can_grow || lacks_records || backup.until_ms.is_some() {
            self.gaps.push(format!("{text}. Choose an earlier time"));
        } else {
            self.warnings.push(text);
        }
    }

    /// `--at` promises all later records, but a restore reads one timeline. After a rollback, the records of the next
    /// timeline belong to another history.
    async fn check_later_records(&mut self, chosen: &Chosen) -> Result<(), ReadError> {
        let id = chosen.timeline.id();
        let end = time::show(chosen.timeline.last_written_ms().unwrap_or_default());

        for child in chosen.others.iter().filter(|other| other.parent() == Some(id)) {
            let text = format!(
                "the records after {end} are left out, because the cluster then continued in timeline {}. A restore \
                 without --at contains those records",
                child.id()
            );
            if chosen.is_named || went_back_to(&chosen.timeline, child).await?.is_some() {
                self.warnings.push(text);
            } else {
                self.gaps.push(format!("{text}. To restore the earlier records, add --timeline {id}"));
            }
        }
        Ok(())
    }

    /// Follows the ancestors, because a disk may have been moved after a rollback.
    async fn find_rollbacks(&mut self, chosen: &Chosen) -> Result<(), ReadError> {
        let mut others: Vec<&Timeline> = chosen.others.iter().collect();
        let mut child = &chosen.timeline;

        while let Some(place) = others.iter().position(|other| Some(other.id()) == child.parent()) {
            let parent = others.swap_remove(place);
            let begun_ms = child.files.last().map(|file| file.stamp.time_ms);
            // The cluster may have returned to the disk from which it had moved.
            let sibling =
                others.iter().find(|it| it.parent() == child.parent() && it.last_written_ms() < begun_ms);

            if let Some(time_ms) =
                went_back_to(parent, child).await?.or(sibling.and(parent.last_written_ms()))
            {
                self.rolled_back_to_ms.get_or_insert(time_ms);
                self.warnings.push(format!(
                    "when timeline {} began, the cluster went back to its state of about {}. To restore the records \
                     that this rollback discarded, use --timeline {}",
                    child.id(),
                    time::show(time_ms),
                    sibling.unwrap_or(&parent).id()
                ));
            }
            child = parent;
        }
        Ok(())
    }
}

/// The period of the state files, if brokers still write the timeline and their upload of `time_ms` is not overdue.
fn retry_after_ms(timeline: &Timeline, time_ms: i64, now_ms: i64) -> Option<u64> {
    let period_ms = timeline.heads.iter().map(|head| head.period_ms).max()?;
    let is_within = |periods: u64, since_ms: i64| {
        now_ms < since_ms.saturating_add_unsigned(period_ms.saturating_mul(periods).saturating_add(SLACK_MS))
    };
    (is_within(SILENT_PERIODS, timeline.last_written_ms()?) && is_within(UPLOAD_PERIODS, time_ms))
        .then_some(period_ms)
}
