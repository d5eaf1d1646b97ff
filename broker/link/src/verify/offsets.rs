//! Compares where each partition starts and ends.

use std::collections::BTreeMap;

use broker_client::offsets::{Bounds, Found, OffsetSpec, Target};
use broker_client::{Error, TopicPartition};
use broker_core::link::{LinkState, LinkStop};
use broker_core::record::Isolation;
use flotilla_ops::table::count;
use tokio::time::{Instant, sleep};

use super::POLL;
use crate::diff::TopicDiff;
use crate::groups::Destination;
use crate::link::Link;
use crate::report::{Difference, Kind, Report};

/// A partition in both clusters.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Copy {
    /// The high watermark of the source that the copy had to reach.
    pub(crate) source_end: i64,
    /// The offsets that both clusters have.
    pub(crate) shared: Bounds,
    /// The offsets of the copy.
    pub(crate) bounds: Bounds,
    pub(crate) state: LinkState,
    pub(crate) is_promoted: bool,
}

impl Copy {
    /// The difference if the copy still has records before the source's log start offset.
    pub(crate) fn undeleted(&self, partition: &TopicPartition, source_start: i64) -> Option<Difference> {
        let kept = self.bounds.start..source_start.min(self.bounds.end);
        let why = format!(
            "the source has deleted the offsets {} to {}, and the copy still has them. `flotilla link run` deletes \
             them once all partitions have caught up",
            kept.start,
            kept.end - 1
        );
        (!kept.is_empty()).then(|| located(Kind::Start, partition, &why))
    }

    pub(crate) fn destination(&self) -> Destination {
        Destination { start: self.bounds.start, end: self.state.end.as_i64(), is_promoted: self.is_promoted }
    }
}

/// The linked and the promoted partitions whose leaders have answered.
pub(crate) type Copies = BTreeMap<TopicPartition, Copy>;

/// What a comparison does about records that only the source has deleted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Deletions {
    /// Waits for a running link to delete them, and reports those that are left.
    Await,
    /// Leaves them to the promotion, which deletes them after it has copied the positions.
    Defer,
}

/// What the leaders have said about the copies.
struct Observed {
    states: Found<Option<LinkState>>,
    bounds: Found<Bounds>,
}

impl Observed {
    /// Whether a running link would still change the copy, to reach these bounds.
    fn is_pending(&self, partition: &TopicPartition, goal: &Bounds, deletions: Deletions) -> bool {
        let (Some(Some(state)), Some(copy)) =
            (self.states.known.get(partition), self.bounds.known.get(partition))
        else {
            return true;
        };
        state.stop.is_none()
            && (copy.end < goal.end || (deletions == Deletions::Await && copy.start < goal.start))
    }
}

impl Link {
    /// Waits until each copy has the offsets that its source has now. Adds the partitions that do not.
    pub(crate) async fn check_offsets(
        &self,
        diff: &TopicDiff,
        deadline: Instant,
        deletions: Deletions,
        report: &mut Report,
    ) -> Copies {
        let mut all = diff.linked_partitions();
        all.extend(diff.promoted.values().flat_map(|promoted| promoted.ends.keys().cloned()));
        let goals = self.source.bounds(&all, Isolation::ReadUncommitted).await;

        let observed = loop {
            let states = self.destination.link_states(&all).await;
            let observed =
                Observed { states, bounds: self.destination.bounds(&all, Isolation::ReadUncommitted).await };
            let mut linked = goals.known.iter().filter(|((name, _), _)| diff.linked.contains_key(name));
            if !linked.any(|(partition, goal)| observed.is_pending(partition, goal, deletions))
                || Instant::now() >= deadline
            {
                break observed;
            }
            sleep(POLL).await;
        };

        // The copy may have passed its goal, so only a later look can show that it has more than the source.
        let stable = self.source.offsets(&all, OffsetSpec::LastStable).await;
        let latest = self.source.bounds(&all, Isolation::ReadUncommitted).await;

        let mut copies = Copies::new();
        for partition in all {
            let source = || {
                Ok::<_, &Error>((
                    known(&goals, &partition)?,
                    known(&latest, &partition)?,
                    known(&stable, &partition)?,
                ))
            };
            let copy = || {
                Ok::<_, &Error>((known(&observed.states, &partition)?, known(&observed.bounds, &partition)?))
            };
            let ((goal, latest, stable), (state, bounds)) = match (source(), copy()) {
                (Ok(source), Ok(copy)) => (source, copy),
                (Err(error), _) => {
                    report.extend([unknown(&partition, "source", error)]);
                    continue;
                }
                (_, Err(error)) => {
                    report.extend([unknown(&partition, "destination", error)]);
                    continue;
                }
            };

            let is_promoted = diff.promoted.contains_key(&partition.0);
            let copied = state.unwrap_or_default().end.as_i64();
            let shared = Bounds { start: latest.start.max(bounds.start), end: copied.min(stable) };
            let source_end = if is_promoted { copied } else { goal.end };
            let copy = Copy { source_end, shared, bounds, state: state.unwrap_or_default(), is_promoted };

            if !is_promoted {
                report.extend(
                    lack(state.as_ref(), stable, goal.end, latest.end)
                        .map(|why| located(Kind::Records, &partition, &why)),
                );
                report
                    .extend(copy.undeleted(&partition, goal.start).filter(|_| deletions == Deletions::Await));
                self.check_start(&partition, &copy, latest.start, report).await;
            }
            copies.insert(partition, copy);
        }

        warn_of_promoted(diff, &copies, &latest.known, report);
        copies
    }

    /// `later` is the source's start after the copy was read. The user has accepted what `--start` leaves out.
    async fn check_start(&self, partition: &TopicPartition, copy: &Copy, later: i64, report: &mut Report) {
        let start = copy.bounds.start;
        let left_out = (start > later).then(|| {
            located(
                Kind::Start,
                partition,
                &format!("the copy lacks the offsets {later} to {}, which the source still has", start - 1),
            )
        });
        let mut found: Vec<_> = left_out.into_iter().chain(missed(partition, &copy.state)).collect();
        if !found.is_empty() && self.resolve_start(partition).await.is_ok_and(|chosen| chosen >= Some(start))
        {
            // The offset of `--start` is never below the source's start. Records that the source has deleted first stay open.
            let is_chosen = start > later || self.names_offset(partition, start);
            found.iter_mut().for_each(|difference| difference.is_accepted = is_chosen);
        }
        report.extend(found);
    }

    fn names_offset(&self, partition: &TopicPartition, start: i64) -> bool {
        matches!(self.start_of(partition), Some(Target::Offset(chosen)) if chosen >= start)
    }
}

/// The records that no link could copy any more.
pub(crate) fn missed(partition: &TopicPartition, state: &LinkState) -> Option<Difference> {
    let why = format!(
        "the copy never received {} before offset {}: the source deleted them first, or --start left them out",
        count(state.missed, "offset"),
        state.start
    );
    (state.missed > 0).then(|| located(Kind::Missed, partition, &why))
}

/// A difference in one partition.
pub(super) fn located(kind: Kind, (name, number): &TopicPartition, why: &str) -> Difference {
    Difference::new(kind, name, format!("{name}/{number}: {why}"))
}

pub(super) fn unknown(partition: &TopicPartition, cluster: &str, error: &Error) -> Difference {
    located(
        Kind::Records,
        partition,
        &format!(
            "the partition cannot be compared, because a request to the {cluster} cluster failed: {error}"
        ),
    )
}

fn known<'a, T: Clone>(found: &'a Found<T>, partition: &TopicPartition) -> Result<T, &'a Error> {
    found
        .known
        .get(partition)
        .cloned()
        .ok_or_else(|| found.failure.as_ref().expect("a missing partition has a failure"))
}

/// Why a copy does not end between the source's earlier and its later high watermark.
fn lack(state: Option<&LinkState>, stable: i64, earlier: i64, later: i64) -> Option<String> {
    let Some(state) = state else {
        return Some("no link has started to copy the partition yet. Start `flotilla link run`".to_owned());
    };
    let copied = state.end.as_i64();
    match state.stop {
        Some(stop) if copied < later => {
            Some(format!("{stop}. The copy lacks the offsets {copied} to {}", later - 1))
        }
        Some(stop) => Some(stop.to_string()),
        None if copied > later => Some(LinkStop::SourceBehind.to_string()),
        None if copied >= earlier => None,
        None if copied >= stable => Some(format!(
            "a transaction is open at the source, starting at offset {stable}. End it, or stop its producer"
        )),
        None => Some(format!(
            "the offsets {copied} to {} are not copied yet. Keep `flotilla link run` running",
            earlier - 1
        )),
    }
}

/// A topic that has moved earlier has its own life. That is also what a rehearsal looks like, so the report names the topic.
fn warn_of_promoted(
    diff: &TopicDiff,
    copies: &Copies,
    source: &BTreeMap<TopicPartition, Bounds>,
    report: &mut Report,
) {
    for (name, promoted) in &diff.promoted {
        let mut added = 0;
        let mut deleted = 0;
        for (partition, copy) in promoted.ends.keys().filter_map(|at| Some((at, copies.get(at)?))) {
            added += (copy.bounds.end - copy.source_end).max(0);
            deleted += (copy.bounds.start.min(copy.source_end) - source[partition].start).max(0);
        }

        if added > 0 || deleted > 0 {
            report.warnings.push(format!(
                "topic '{name}' was promoted earlier. Since then, the destination cluster has added {} and deleted \
                 {deleted} that the source still has",
                count(added, "offset")
            ));
        }
    }
}
