//! When a leader proposes [`AgeProducers`].

use manager_metadata::Metadata;
use manager_metadata::configs::cluster::producers::{MAX_PRODUCERS_PER_PARTITION, PRODUCER_ID_EXPIRATION_MS};

use super::ages::{AgeProducers, Ages};
use super::table::{ProducerId, Producers};
use crate::partition::state::PartitionState;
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
}

#[cfg(test)]
mod tests;
