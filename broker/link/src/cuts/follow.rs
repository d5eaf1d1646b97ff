//! Takes cuts at the source while the copies contain unstable transactions, and stores each cut that all copies have
//! reached.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use broker_client::TopicPartition;
use broker_core::cut::CutId;
use broker_core::link::{CopyCut, CopyCuts, CutCommand, CutStatus};
use broker_core::record::{Offset, now_ms};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

use super::{Copy, send};
use crate::diff::TopicDiff;
use crate::link::{LOOKUP_RETRY, Link};
use crate::problems::{Board, Reporter};
use crate::requests::is_late;
use crate::run::INTERVAL;

/// The time between two cuts while the copies keep up, and between two looks at the copies.
const PERIOD: Duration = Duration::from_millis(400);
const POLL: Duration = Duration::from_millis(100);
/// While the copies lag, the time between two cuts is this part of the lag. So few cuts wait, however long the lag is.
const LAG_PARTS: u32 = 4;

type Statuses = BTreeMap<TopicPartition, CutStatus>;

/// A cut that is not stored yet.
struct Pending {
    id: CutId,
    taken_at: Instant,
    /// Each chosen partition, with the id of its topic at the source.
    parts: BTreeMap<TopicPartition, (Uuid, CopyCut)>,
    /// The partitions whose copies have not reached the cut.
    behind: BTreeSet<TopicPartition>,
}

#[derive(Default)]
struct Follower {
    pending: VecDeque<Pending>,
    asked_at: Option<Instant>,
    /// Why the last attempt has failed.
    failure: Option<String>,
}

impl Link {
    /// Runs until it is dropped. Workers notify `has_transactions` when they have copied a transactional batch.
    pub(crate) async fn follow_cuts(
        &self,
        diffs: watch::Receiver<Arc<TopicDiff>>,
        has_transactions: &Notify,
        board: &Board,
    ) {
        let mut follower = Follower::default();
        let mut posted_at: Option<Instant> = None;
        loop {
            let diff = diffs.borrow().clone();
            let is_busy = diff.has_cuts && follower.round(self, &diff).await;
            if !is_busy {
                follower.failure = None;
            }

            // The board reports only a problem that it gets twice in a row.
            if posted_at.is_none_or(|at| at.elapsed() >= INTERVAL) {
                let problem = follower.failure.as_ref().map(|why| {
                    format!("a forced promotion would leave out the newest transactions, because {why}")
                });
                board.post(Reporter::Cuts, problem.into_iter().collect());
                posted_at = Some(Instant::now());
            }

            match is_busy {
                true => sleep(POLL.max(follower.lag() / 50).min(INTERVAL)).await,
                false => drop(timeout(INTERVAL, has_transactions.notified()).await),
            }
        }
    }
}

impl Follower {
    /// For how long the oldest cut has waited for the copies.
    fn lag(&self) -> Duration {
        self.pending.front().map(|oldest| oldest.taken_at.elapsed()).unwrap_or_default()
    }

    /// Returns whether there is more to do.
    async fn round(&mut self, link: &Link, diff: &TopicDiff) -> bool {
        let copies =
            link.destination.with_stale_offsets().cut_statuses(&diff.linked_partitions()).await.known;
        if let Some(reached) = self.take_reached(link, diff, &copies).await {
            self.failure = store(link, diff, reached, &copies).await.err();
            return true;
        }

        let with_cuts = copies.iter().filter(|((name, _), _)| diff.has_cuts_of(name));
        let mut current = with_cuts.map(|(_, copy)| copy.cuts.as_ref().and_then(CopyCuts::current));
        let is_unstable = current.clone().any(|cut| cut.is_none());
        // A group may also be reset, or commit outside a transaction. A promotion must not bring its old offsets back.
        let has_offsets = current.any(|cut| cut.is_some_and(|cut| !cut.offsets.is_empty()));

        let period = if is_unstable { PERIOD } else { INTERVAL }.max(self.lag() / LAG_PARTS);
        if (is_unstable || has_offsets) && self.asked_at.is_none_or(|at| at.elapsed() >= period) {
            self.asked_at = Some(Instant::now());
            match take(link, diff).await {
                Ok(cut) => self.pending.push_back(cut),
                Err(why) => self.failure = Some(format!("the source cluster cannot take a cut: {why}")),
            }
        }
        is_unstable || !self.pending.is_empty()
    }

    /// Removes the newest cut that all copies have reached, and all older cuts.
    async fn take_reached(&mut self, link: &Link, diff: &TopicDiff, copies: &Statuses) -> Option<Pending> {
        let is_compacted = |name: &str| diff.linked.get(name).is_some_and(|pair| pair.source.is_compacted());
        let arrived = self.pending.iter().flat_map(|cut| cut.arrived(diff, copies));
        let compacted: BTreeSet<_> = arrived.filter(|(name, _)| is_compacted(name)).cloned().collect();

        // This is read after the copies, so the cleaner had come at most this far when a copy fetched its records.
        let sources = link.source.cut_statuses(&Vec::from_iter(compacted)).await.known;

        self.pending.retain_mut(|cut| {
            let is_known = |at: &&TopicPartition| !is_compacted(&at.0) || sources.contains_key(*at);
            let arrived: Vec<_> = cut.arrived(diff, copies).filter(is_known).cloned().collect();
            arrived.iter().all(|at| {
                cut.behind.remove(at);
                sources.get(at).is_none_or(|source| !source.has_cleaned_beyond(&cut.parts[at].1.records))
            })
        });

        let newest = self.pending.iter().rposition(|cut| cut.behind.is_empty())?;
        self.pending.drain(..=newest).next_back()
    }
}

impl Pending {
    /// The partitions that were behind, and whose copies have now reached the cut or need not do so.
    fn arrived(&self, diff: &TopicDiff, copies: &Statuses) -> impl Iterator<Item = &TopicPartition> {
        self.behind.iter().filter(|at| {
            let (id, part) = &self.parts[*at];
            match diff.linked.get(&at.0).filter(|pair| pair.source.id == *id) {
                Some(_) => copies.get(*at).is_some_and(|copy| copy.end >= part.records.end),
                None => {
                    diff.is_left_out(&at.0) || part.records.end == Offset::ZERO && part.offsets.is_empty()
                }
            }
        })
    }
}

/// Whether a copy that has reached a cut already stores the same transactions and offsets.
fn is_current(copies: &Statuses, at: &TopicPartition, part: &CopyCut) -> bool {
    // The status may come from a deposed leader.
    let reached = copies.get(at).filter(|copy| copy.end >= part.records.end);
    let current = reached.and_then(|copy| copy.cuts.as_ref()?.current());
    current.is_some_and(|current| current.offsets == part.offsets)
}

async fn take(link: &Link, diff: &TopicDiff) -> Result<Pending, String> {
    // A cut does not list a topic that is hidden from the link, although the topic may have a part of a transaction.
    if let Some(name) = diff.denied.keys().next() {
        return Err(format!("the link's user is not authorized to describe topic '{name}'"));
    }

    let readable = diff.linked.keys().next().ok_or("no topic is linked")?;
    let taken_at = Instant::now();
    let time_ms = now_ms();
    let cut = link.source.take_cut(readable).await.map_err(|why| why.to_string())?;

    let selection = link.topics.fingerprint();
    let mut parts = BTreeMap::new();
    for topic in
        cut.topics.into_iter().filter(|it| link.topics.takes(&it.name) && !diff.is_left_out(&it.name))
    {
        if diff.promoted.contains_key(&topic.name) {
            continue;
        }

        for (number, part) in (0..).zip(topic.partitions) {
            let (records, mut offsets) =
                part.ok_or_else(|| format!("{}/{number} has no leader", topic.name))?;
            offsets.retain(|it| link.groups.takes_group(&it.group));
            let part = CopyCut { id: cut.id, selection: selection.clone(), time_ms, records, offsets };
            parts.insert((topic.name.clone(), number), (topic.id, part));
        }
    }

    Ok(Pending { id: cut.id, taken_at, behind: parts.keys().cloned().collect(), parts })
}

/// The confirmations that only some copies have received. Further cuts would displace such a cut in the other copies.
fn missed_confirmations(diff: &TopicDiff, copies: &Statuses) -> Vec<(Copy, CutCommand)> {
    let all = copies.values().filter_map(|copy| copy.cuts.as_ref());
    let missed = copies.iter().filter_map(|(at, copy)| {
        let cut = copy.cuts.as_ref()?.confirmed_elsewhere(all.clone())?;
        Some(((at.clone(), diff.linked.get(&at.0)?.copy.id), CutCommand::Confirm(cut.id)))
    });
    missed.collect()
}

/// Prepares a cut in the copies that it changes, and then confirms it there.
async fn store(link: &Link, diff: &TopicDiff, cut: Pending, copies: &Statuses) -> Result<(), String> {
    let mut prepares = Vec::new();
    for (at, (_, part)) in cut.parts {
        if let Some(pair) =
            diff.linked.get(&at.0).filter(|_| diff.has_cuts_of(&at.0) && !is_current(copies, &at, &part))
        {
            prepares.push(((at, pair.copy.id), CutCommand::Prepare(part)));
        }
    }
    let confirms = prepares.iter().map(|(copy, _)| (copy.clone(), CutCommand::Confirm(cut.id))).collect();

    let stored = async {
        send(&link.destination, &LOOKUP_RETRY, missed_confirmations(diff, copies)).await?;
        send(&link.destination, &LOOKUP_RETRY, prepares).await?;
        send(&link.destination, &LOOKUP_RETRY, confirms).await
    };
    stored.await.map_err(|error| match is_late(&error) {
        true => "a forced promotion has begun. Repeat `flotilla link promote --force` if it was interrupted"
            .to_owned(),
        false => format!("the destination cluster cannot store a cut: {error}"),
    })
}
