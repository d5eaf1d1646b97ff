//! Copies the positions of groups and the log start offsets while a link runs.
//!
//! A program may read one topic and write another. If its position reached the destination before its output, it would skip that
//! work after a forced promotion. So the link reads the positions, then the high watermarks of all partitions, and sets the
//! positions only once every copy has reached its high watermark. Only stable records count, because a promotion may
//! hide the others. No clock takes part.
//!
//! The program may also delete the input that it has read. So the link reads the log start offsets before the
//! positions, and releases them to the workers only after it has set those positions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_client::offsets::{OffsetSpec, partitions};
use broker_client::{Error, TopicPartition};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use uuid::Uuid;

use super::copy::{Copier, Destination};
use super::marks::Marker;
use super::read::Groups;
use super::{Ends, LogStarts};
use crate::diff::TopicDiff;
use crate::inventory::chosen;
use crate::link::Link;
use crate::origin::Origin;
use crate::problems::{Board, Reporter};
use crate::run::INTERVAL;

/// How long a round waits for the copies to reach the high watermarks, and how often it asks them.
const CATCH_UP: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(200);
/// After this time, the link says which partition holds the positions back.
const HELD_NOTICE: Duration = Duration::from_secs(60);

/// The positions at the source, and the high watermarks just after they were read.
struct Snapshot {
    /// The log start offsets just before.
    starts: LogStarts,
    groups: Groups,
    ends: Ends,
    taken_at: Instant,
}

#[derive(Default)]
struct Follower {
    copier: Copier,
    marker: Marker,
    release: watch::Sender<LogStarts>,
    /// The partition that is behind, the end of its copy, and since when that end has not moved.
    stall: Option<(TopicPartition, Option<i64>, Instant)>,
    /// The oldest snapshot that the copies have not reached. Newer ones do not replace it, or a busy link would never reach any.
    waiting: Option<Snapshot>,
}

impl Link {
    /// Runs until it is dropped.
    pub(crate) async fn follow_groups(
        &self,
        mut diffs: watch::Receiver<Arc<TopicDiff>>,
        release: watch::Sender<LogStarts>,
        board: &Board,
    ) {
        let mut follower = Follower { release, ..Follower::default() };
        loop {
            let begun = Instant::now();
            let diff = diffs.borrow_and_update().clone();
            if diff.linked.is_empty() && diff.promoted.is_empty() {
                board.post(Reporter::Groups, Vec::new());
                let _ = diffs.changed().await;
                continue;
            }

            let problems = follower.round(self, &diff).await;
            problems.iter().for_each(|problem| self.notes.warn(problem));
            board.post(Reporter::Groups, problems);
            sleep_until(begun + INTERVAL).await;
        }
    }

    /// The high watermarks of all chosen topics, also of those that were created a moment ago.
    async fn source_ends(&self, diff: &TopicDiff) -> Result<Ends, Error> {
        let metadata = self.source.metadata(None).await?;
        let topics = chosen(&metadata, &self.topics).filter(|(name, _)| !diff.is_left_out(name));
        let all: Vec<_> =
            topics.flat_map(|(name, topic)| partitions(name, 0..topic.partitions.len() as i32)).collect();
        self.source.offsets(&all, OffsetSpec::End).await.complete()
    }

    /// The stable records of each copy. A copy that is being promoted is left out, so that no position passes its cut.
    async fn copied(&self, diff: &TopicDiff) -> BTreeMap<TopicPartition, Destination> {
        let client = self.destination.with_stale_offsets();
        let partitions = diff.linked_partitions();
        let states = client.link_states(&partitions).await.known;
        let cuts = client.cut_statuses(if diff.has_cuts { &partitions } else { &[] }).await.known;

        let copies = states.into_iter().filter_map(|(partition, state)| {
            let state = state?;
            let stable = if diff.has_cuts { cuts.get(&partition)?.stable_end()? } else { state.end };
            let end = state.end.min(stable).as_i64();
            Some((partition, Destination { start: state.start.as_i64(), end, is_promoted: false }))
        });
        copies.collect()
    }
}

impl Follower {
    /// Returns what cannot be copied.
    async fn round(&mut self, link: &Link, diff: &TopicDiff) -> Vec<String> {
        let starts = link.source.offsets(&diff.linked_partitions(), OffsetSpec::Start).await.known;
        let mut groups = Groups::read(&link.source, &link.groups, false).await;
        groups.add_unlisted(&link.source, link.groups.literal_groups(), false).await;
        let is_wanted =
            |(name, _): &TopicPartition| diff.linked.contains_key(name) || diff.promoted.contains_key(name);
        groups.add_queues(&link.source, None, is_wanted).await;
        let mut problems: Vec<String> =
            groups.unknown("source", is_wanted).into_iter().map(|it| it.text).collect();

        let mut copied = link.copied(diff).await;
        let has_deletions =
            starts.iter().any(|(at, start)| copied.get(at).is_some_and(|it| it.start < *start));
        let began_after_deletions =
            starts.iter().any(|((name, _), start)| *start > 0 && is_first_copy(diff, name));
        let starts: LogStarts =
            starts.iter().filter_map(|(at, start)| Some((by_id(diff, at)?, *start))).collect();

        if !has_deletions && !began_after_deletions && groups.reading(is_wanted).next().is_none() {
            self.waiting = None;
            // While the source is down, the diff is not refreshed.
            if !starts.is_empty() {
                problems.extend(self.marker.mark(link, diff, &BTreeMap::new(), Some(&starts)).await);
            }
            return problems;
        }

        let fresh = match link.source_ends(diff).await {
            Ok(ends) if diff.denied.is_empty() => Snapshot { starts, groups, ends, taken_at: Instant::now() },
            outcome => {
                let why = outcome
                    .err()
                    .map_or("a linked topic is hidden from the link".to_owned(), |it| it.to_string());
                problems.push(format!(
                    "copying of group offsets and deletions is held back, because an end offset of the source is \
                    unknown: {why}"
                ));
                problems.extend(self.copy(link, diff, &groups, &copied, None).await);
                return problems;
            }
        };

        while fresh.first_behind(&fresh, diff, &copied).is_some() && fresh.taken_at.elapsed() < CATCH_UP {
            sleep(POLL).await;
            copied = link.copied(diff).await;
        }
        copied.extend(promoted(diff, &fresh.ends));

        if fresh.first_behind(&fresh, diff, &copied).is_none() {
            self.waiting = None;
            problems.extend(self.copy(link, diff, &fresh.groups, &copied, Some(&fresh)).await);
            return problems;
        }

        let reached = self.waiting.take_if(|older| older.first_behind(&fresh, diff, &copied).is_none());
        problems.extend(self.copy(link, diff, &fresh.groups, &copied, reached.as_ref()).await);
        let oldest = self.waiting.as_ref().unwrap_or(&fresh);
        if let Some(behind @ (topic, number)) = oldest.first_behind(&fresh, diff, &copied) {
            let end = copied.get(behind).map(|copy| copy.end);
            self.stall.take_if(|(at, last, _)| at != behind || *last != end);
            let (.., since) = self.stall.get_or_insert((behind.clone(), end, Instant::now()));

            let held = format!(
                "copying of group offsets and deletions is held back until {topic}/{number} has caught up"
            );
            if has_deletions && since.elapsed() > HELD_NOTICE {
                problems.push(format!(
                    "{held}, so the destination's disks can fill up. Fix that partition, or leave its topic out with \
                     --exclude-topics"
                ));
            } else if oldest.taken_at.elapsed() > HELD_NOTICE {
                link.notes.warn(&held);
            }
        }
        self.waiting.get_or_insert(fresh);
        problems
    }

    /// Copies the positions of `source` as far as `safe` allows, and then releases the log start offsets of `safe`.
    async fn copy(
        &mut self,
        link: &Link,
        diff: &TopicDiff,
        source: &Groups,
        copied: &BTreeMap<TopicPartition, Destination>,
        safe: Option<&Snapshot>,
    ) -> Vec<String> {
        let outcome = self.copier.copy(link, source, copied, safe.map(|it| &it.groups)).await;
        outcome.replaced.iter().chain(&outcome.denied).for_each(|warning| link.notes.warn(warning));
        let mut problems: Vec<String> = outcome.failures.into_iter().map(|failure| failure.text).collect();
        problems.extend(self.marker.mark(link, diff, &outcome.lacks, safe.map(|it| &it.starts)).await);

        // A consumer whose position lies before the log start follows `auto.offset.reset`, and may skip to the end.
        let Some(safe) = safe else { return problems };
        let mut starts = safe.starts.clone();
        for partition in &outcome.outdated {
            let start = by_id(diff, partition).and_then(|key| starts.remove(&key));
            if start.zip(copied.get(partition)).is_some_and(|(start, copy)| copy.start < start) {
                problems.push(format!(
                    "deletions in topic '{}' are held back until the offsets of its groups are copied, so the \
                     destination's disks can fill up",
                    partition.0
                ));
            }
        }
        self.release.send_replace(starts);
        problems.dedup();
        problems
    }
}

fn is_first_copy(diff: &TopicDiff, name: &str) -> bool {
    diff.linked
        .get(name)
        .and_then(|pair| Origin::recorded(&pair.copy))
        .is_some_and(|origin| origin.is_first_copy)
}

fn by_id(diff: &TopicDiff, (name, number): &TopicPartition) -> Option<(Uuid, i32)> {
    Some((diff.linked.get(name)?.copy.id, *number))
}

impl Snapshot {
    /// A partition whose copy lacks records that the source had at this snapshot. A topic may have been deleted or created again
    /// since, so no copy needs to pass its end in the `latest` snapshot.
    fn first_behind(
        &self,
        latest: &Self,
        diff: &TopicDiff,
        copied: &BTreeMap<TopicPartition, Destination>,
    ) -> Option<&TopicPartition> {
        let is_behind = |(partition, end): &(&TopicPartition, &i64)| {
            let needed = latest.ends.get(*partition).map_or(0, |latest| *latest.min(end));
            !diff.promoted.contains_key(&partition.0)
                && copied.get(*partition).map_or(0, |copy| copy.end) < needed
        };
        self.ends.iter().find(is_behind).map(|(partition, _)| partition)
    }
}

/// The promoted partitions, in which groups can move after the promotion. There are none once a topic is in the way, or the source
/// has received records for a promoted one: these may be the output of a program that still runs at the source.
fn promoted(diff: &TopicDiff, source_ends: &Ends) -> BTreeMap<TopicPartition, Destination> {
    let mut at_promotion = diff.promoted.values().flat_map(|promoted| &promoted.ends);
    if !diff.conflicts.is_empty()
        || at_promotion.any(|(partition, end)| source_ends.get(partition) != Some(end))
    {
        return BTreeMap::new();
    }

    let verified =
        diff.promoted.values().filter(|promoted| promoted.is_verified).flat_map(|promoted| &promoted.ends);
    verified
        .map(|(partition, end)| (partition.clone(), Destination { start: 0, end: *end, is_promoted: true }))
        .collect()
}
