//! Remembers the producers of deleted partitions, so that they can continue in a new topic of the same name, and the last
//! ones that partitions have forgotten for being idle.
//!
//! The next batch of such a producer has a sequence above 0. So has the second batch of a new producer that has overtaken
//! its first one, and to append that would lose the first. The history tells them apart: if all earlier batches were
//! committed, none of them is still on its way.
//!
//! The history is local and in memory. Without it, a producer is accepted a few attempts later: see `early`.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;

use super::table::{ProducerId, SharedProducers};
use crate::partition::state::PartitionState;
use crate::service::ActiveProducer;

/// How many producers of removed partitions a broker keeps. The partitions that were opened first are forgotten first.
const REMOVED_PRODUCERS_MAX: usize = 100_000;
/// How many producers a broker keeps that its partitions have forgotten. Each takes 16 bytes.
const FORGOTTEN_PRODUCERS_MAX: usize = 50_000;

/// The producers of the partitions that this process has opened, by the labels of their logs.
#[derive(Debug, Default)]
pub struct ProducerHistory {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    /// Each with the value of `opened` when it was added.
    partitions: HashMap<String, Vec<(u64, Arc<SharedProducers>)>>,
    opened: u64,
    /// When each removed partition was first seen as such, in milliseconds, by that value.
    removed_at: BTreeMap<u64, i64>,
    fullest: usize,
}

impl ProducerHistory {
    /// Adds a partition. `label` is its topic and its number, with a space between them.
    pub fn track(&self, label: &str, state: &PartitionState) {
        let Inner { partitions, opened, .. } = &mut *self.inner.lock();
        *opened += 1;
        partitions.entry(label.to_owned()).or_default().push((*opened, state.producers.clone()));
    }

    /// The last committed batch of a producer in each partition that has had this topic name and number.
    pub fn find(&self, topic: &str, partition: i32, producer: i64) -> Vec<ActiveProducer> {
        let inner = self.inner.lock();
        let known = inner.partitions.get(&format!("{topic} {partition}")).into_iter().flatten();
        let last_batch = |(_, shared): &(u64, Arc<SharedProducers>)| {
            let (producers, producer) = (shared.lock(), ProducerId::new(producer)?);
            producers.table.active(producer).or_else(|| producers.forgotten.find(producer))
        };
        known.filter_map(last_batch).collect()
    }

    /// The largest number of producers in one open partition, at the last [`prune`](Self::prune).
    pub fn fullest(&self) -> usize {
        self.inner.lock().fullest
    }

    /// Forgets removed partitions without producers, those that were removed `expiration_ms` ago, and what is beyond the
    /// limits.
    pub fn prune(&self, now_ms: i64, expiration_ms: i64) {
        self.expire(now_ms, expiration_ms);
        self.prune_to(REMOVED_PRODUCERS_MAX);
        self.trim_forgotten(FORGOTTEN_PRODUCERS_MAX);
        let inner = &mut *self.inner.lock();
        let open = inner.partitions.values().flatten().filter(|(_, shared)| !is_removed(shared));
        inner.fullest = open.map(|(_, shared)| shared.lock().table.len()).max().unwrap_or(0);
    }

    /// Trims the partitions that have forgotten the most producers, so that a busy one does not displace the others.
    fn trim_forgotten(&self, mut limit: usize) {
        let inner = self.inner.lock();
        let all = inner.partitions.values().flatten();
        let mut all: Vec<_> = all.map(|(_, shared)| (shared.lock().forgotten.len(), shared)).collect();
        all.sort_unstable_by_key(|(count, _)| *count);
        for (left, (count, shared)) in (1..=all.len()).rev().zip(all) {
            let share = limit / left;
            if count > share {
                shared.lock().forgotten.keep_newest(share);
            }
            limit -= count.min(share);
        }
    }

    fn expire(&self, now_ms: i64, expiration_ms: i64) {
        let Inner { partitions, removed_at, .. } = &mut *self.inner.lock();
        let known = std::mem::take(removed_at);
        for all in partitions.values_mut() {
            all.retain(|(opened, shared)| {
                if !is_removed(shared) {
                    return true;
                }
                let since = known.get(opened).copied().unwrap_or(now_ms);
                removed_at.insert(*opened, since);
                now_ms.saturating_sub(since) < expiration_ms
            });
        }
    }

    fn prune_to(&self, limit: usize) {
        let partitions = &mut self.inner.lock().partitions;
        let removed = partitions.values().flatten().filter(|(_, shared)| is_removed(shared));
        let mut removed: Vec<_> =
            removed.map(|(opened, shared)| (*opened, shared.lock().table.len())).collect();
        removed.sort_unstable();
        let mut total = 0;
        let beyond = removed.into_iter().rev().find(|(_, count)| {
            total += count;
            total > limit
        });
        let forgotten = beyond.map_or(0, |(opened, _)| opened);
        partitions.retain(|_, all| {
            all.retain(|(opened, it)| !is_removed(it) || (*opened > forgotten && it.lock().table.len() > 0));
            !all.is_empty()
        });
    }
}

fn is_removed(shared: &Arc<SharedProducers>) -> bool {
    Arc::strong_count(shared) == 1
}

#[cfg(test)]
mod tests {
    use raft_core::LogIndex;

    use super::*;
    use crate::partition::producers::table::ProducerSequence;
    use crate::record::Offset;

    fn written(history: &ProducerHistory, last_sequence: i32) -> PartitionState {
        let (state, producer) = (PartitionState::default(), ProducerId::new(7).expect("not negative"));
        history.track("lines 0", &state);
        let batch = ProducerSequence { producer, epoch: 0, base_sequence: 0, last_sequence };
        state.producers.lock().table.note(&batch, Offset::ZERO, LogIndex::new(1), |_| false);
        state
    }

    #[test]
    fn the_newest_removed_partitions_are_remembered_up_to_the_limit() {
        let history = ProducerHistory::default();
        let _open = written(&history, 1);
        (2..=4).for_each(|sequence| drop(written(&history, sequence)));
        let found = |partition, id| -> Vec<i32> {
            history.find("lines", partition, id).iter().map(|it| it.last_sequence).collect()
        };
        assert_eq!((found(0, 7), found(1, 7), found(0, 8)), (vec![1, 2, 3, 4], vec![], vec![]));
        history.prune_to(2);
        assert_eq!(found(0, 7), [1, 3, 4]);
    }

    #[test]
    fn the_producers_of_a_removed_partition_expire() {
        let history = ProducerHistory::default();
        let _open = written(&history, 1);
        drop(written(&history, 2));
        let left = [100, 109, 110].map(|now_ms| {
            history.prune(now_ms, 10);
            history.find("lines", 0, 7).len()
        });
        assert_eq!(left, [2, 2, 1]);
    }

    #[test]
    fn the_partitions_that_have_forgotten_the_most_producers_keep_fewer() {
        let history = ProducerHistory::default();
        let states = [2, 50, 100].map(|count| {
            let state = PartitionState::default();
            history.track(&format!("lines {count}"), &state);
            let gone = |id| ActiveProducer { id, epoch: 0, last_sequence: 0, transaction: None };
            state.producers.lock().forgotten.extend((0..count).map(gone).collect());
            state
        });
        history.trim_forgotten(22);
        assert_eq!(states.each_ref().map(|state| state.producers.lock().forgotten.len()), [2, 10, 10]);
        assert_eq!([89, 90].map(|id| history.find("lines", 100, id).len()), [0, 1]);
    }
}
