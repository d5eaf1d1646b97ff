//! Knows how long the producers of a partition have been idle, and forgets them after `producer.id.expiration.ms`. Replicated.
//!
//! A batch does not say when it has arrived, and its timestamps are the client's. So from time to time the leader puts its
//! clock into the log, with [`AgeProducers`]. That *dates* the batches since the last such command.
//!
//! That command may come much later, if the cluster was down. So there is a second bound on the arrival of a batch: a leader
//! appends one only if its timestamp, or the time of the last command, is at most `slack_ms` old. Otherwise it
//! [proposes a command first](PartitionState::aging_before). Both bounds can only make a producer younger than it is.

use std::collections::VecDeque;
use std::ops::Range;

use manager_metadata::Metadata;
use manager_metadata::configs::cluster::producers::{MAX_PRODUCERS_PER_PARTITION, PRODUCER_ID_EXPIRATION_MS};
use serde::{Deserialize, Serialize};

use super::command::AgeProducers;
use super::producers::{ProducerId, ProducerTable, Producers};
use super::state::PartitionState;
use crate::record::{BatchHeader, Offset};

/// A partition with producers gets about this many commands within the expiration time, which is then its precision.
const DATES_PER_EXPIRATION: i64 = 64;
/// The shortest time between two of them.
const PERIOD_MIN_MS: i64 = 1_000;
/// So many leader epochs without a record are worth a command of their own.
const STALE_EPOCHS: usize = 8;

/// The cluster configs that say which producers a partition remembers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerPolicy {
    /// `producer.id.expiration.ms`
    pub expiration_ms: i64,
    /// `max.producers.per.partition`
    pub producers_max: usize,
}

impl ProducerPolicy {
    /// The policy of a cluster.
    pub fn of(metadata: &Metadata) -> Self {
        Self {
            expiration_ms: metadata.cluster_number(&PRODUCER_ID_EXPIRATION_MS),
            producers_max: metadata.cluster_number(&MAX_PRODUCERS_PER_PARTITION).unsigned_abs() as usize,
        }
    }

    /// A command that dates the batches before `end`, and forgets nothing. Read `now_ms` after `end`.
    pub fn dating(self, end: Offset, now_ms: i64) -> AgeProducers {
        // With twice the period, the batches of a steady producer never wait for a command.
        let (slack_ms, producers_max) = (2 * self.period_ms(), self.producers_max);
        AgeProducers { end, time_ms: now_ms, slack_ms, idle_since_ms: None, producers_max }
    }

    fn period_ms(self) -> i64 {
        (self.expiration_ms / DATES_PER_EXPIRATION).max(PERIOD_MIN_MS)
    }
}

/// What a leader must do about the age of a batch that it is about to propose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Aging {
    /// Nothing.
    Ready,
    /// The partition has had no [`AgeProducers`]. The batch need not wait for the first one.
    Unused,
    /// Commit an [`AgeProducers`] first, or the batch could count as older than it is.
    Stale,
}

/// The effects of all [`AgeProducers`]. A partition has none until the first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ages {
    last: AgeProducers,
    /// The batches before each offset had arrived at that time. The offsets increase; the times may not, since leaders have
    /// different clocks.
    dates: VecDeque<(Offset, i64)>,
    /// The batches after the last date had arrived at this time.
    undated_ms: i64,
}

impl Ages {
    /// Notes a committed batch of a producer, with its largest timestamp.
    pub(super) fn note(&mut self, timestamp_ms: i64) {
        self.undated_ms = self.undated_ms.max(self.latest_arrival(timestamp_ms));
    }

    pub(super) fn producers_max(&self) -> usize {
        self.last.producers_max
    }

    /// Whether a partition with this high watermark can have this state.
    pub(super) fn is_sound(&self, end: Offset) -> bool {
        self.dates.iter().is_sorted_by(|one, next| one.0 < next.0) && self.undated_from() <= end
    }

    fn latest_arrival(&self, timestamp_ms: i64) -> i64 {
        timestamp_ms.max(self.last.time_ms).saturating_add(self.last.slack_ms)
    }

    fn undated_from(&self) -> Offset {
        self.dates.back().map_or(Offset::ZERO, |(end, _)| *end)
    }

    /// The offsets of each date, and its time.
    fn dated(&self) -> impl Iterator<Item = (Range<Offset>, i64)> {
        let mut from = Offset::ZERO;
        self.dates.iter().map(move |(end, time_ms)| (std::mem::replace(&mut from, *end)..*end, *time_ms))
    }

    /// The producers that have not written after `time_ms`.
    fn idle_since(&self, time_ms: i64, table: &ProducerTable) -> impl Iterator<Item = ProducerId> {
        let old = self.dated().filter(move |(_, date)| *date <= time_ms);
        old.flat_map(|(offsets, _)| table.last_written_in(offsets))
    }

    fn has_undated(&self, table: &ProducerTable) -> bool {
        table.last_written_in(self.undated_from()..).next().is_some()
    }
}

impl Producers {
    /// Applies a command, whose `end` is at most the high watermark. Returns whether it has forgotten a producer.
    pub(super) fn age(&mut self, command: AgeProducers, is_pinned: impl Fn(ProducerId) -> bool) -> bool {
        let is_first = self.ages.is_none();
        let ages =
            self.ages.get_or_insert(Ages { last: command, dates: VecDeque::new(), undated_ms: i64::MAX });
        if command.end > ages.undated_from() {
            ages.dates.push_back((command.end, command.time_ms.min(ages.undated_ms)));
        }
        ages.last = command;
        if !ages.has_undated(&self.table) {
            ages.undated_ms = i64::MIN;
        } else if is_first {
            // These batches have overtaken the command on its way.
            ages.undated_ms = ages.latest_arrival(command.time_ms);
        }
        let idle =
            command.idle_since_ms.into_iter().flat_map(|time_ms| ages.idle_since(time_ms, &self.table));
        let idle: Vec<_> = idle.filter(|producer| !is_pinned(*producer)).collect();
        self.forgotten.extend(self.table.forget(&idle));
        let needed =
            ages.dated().filter(|(offsets, _)| self.table.last_written_in(offsets.clone()).next().is_some());
        ages.dates = needed.map(|(offsets, time_ms)| (offsets.end, time_ms)).collect();
        self.table.limit = Some(command.producers_max);
        self.expected.shrink_to_fit();
        !idle.is_empty()
    }
}

impl PartitionState {
    /// The command that a leader should propose now, if any. `now_ms` is read after `end`, the high watermark.
    pub fn aging_due(&self, policy: ProducerPolicy, end: Offset, now_ms: i64) -> Option<AgeProducers> {
        let idle_since_ms = now_ms.saturating_sub(policy.expiration_ms);
        let Producers { table, ages, .. } = &*self.producers.lock();
        let has_work = |ages: &Ages| {
            let is_late = now_ms.abs_diff(ages.last.time_ms) >= policy.period_ms().unsigned_abs();
            (is_late && ages.has_undated(table))
                || ages.producers_max() != policy.producers_max
                || ages.idle_since(idle_since_ms, table).any(|producer| !self.is_pinned(producer))
        };
        let is_due = (table.len() > 0 && ages.as_ref().is_none_or(has_work))
            || self.with(|inner| inner.epochs.count_before(inner.start)) >= STALE_EPOCHS;
        is_due.then(|| AgeProducers { idle_since_ms: Some(idle_since_ms), ..policy.dating(end, now_ms) })
    }

    /// What a leader must do before it proposes this batch. It reads its clock only for that of an idempotent producer.
    pub fn aging_before(&self, batch: &BatchHeader, now_ms: impl FnOnce() -> i64) -> Aging {
        if ProducerId::new(batch.producer_id).is_none() {
            return Aging::Ready;
        }
        let latest = self.producers.lock().ages.as_ref().map(|ages| ages.latest_arrival(batch.max_timestamp));
        match latest {
            None => Aging::Unused,
            Some(latest) if latest < now_ms() => Aging::Stale,
            Some(_) => Aging::Ready,
        }
    }

    /// Returns `true` once, so that only one of many batches proposes the partition's first [`AgeProducers`].
    pub fn claim_first_aging(&self) -> bool {
        !std::mem::replace(&mut self.producers.lock().is_aging_claimed, true)
    }

    /// Whether a producer has an open transaction, and so must not be forgotten.
    pub(super) fn is_pinned(&self, producer: ProducerId) -> bool {
        self.open_transaction(producer.as_i64()).is_some()
    }
}

#[cfg(test)]
mod tests;
