//! Finds out whether a due record waits behind the limit on delayed records. Only reports use this, never deliveries.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use super::acquiring::batches_of;
use super::ledger::{count, overlap};
use super::offer::{Offer, Schedule};
use super::queue::Queue;
use super::runtime::ShareRuntime;
use super::settle::Subscription;
use crate::record::Offset;
use crate::search::{examine, is_quick};
use crate::service::{PartitionView, ReadLimit};

/// How much one read takes, and the most reads for one call. The next call continues.
const READ_BYTES: usize = 256 << 10;
const READS_MAX: usize = 16;
/// A block grows until it has this many offsets, so that a trickle of records takes little memory.
const BLOCK_OFFSETS: u64 = 1_024;
/// By this schedule no record is due, so an offer lists the timestamp of each record.
const TIMESTAMPS: Schedule = Schedule { delay: Duration::ZERO, wall_ms: i64::MIN };

/// Blocks of unread records, by first offset: the end of each block, and its earliest timestamp.
#[derive(Debug, Default)]
pub(super) struct Examined(BTreeMap<Offset, (Offset, i64)>);

impl Examined {
    /// The earliest timestamp in the blocks from an offset on.
    pub(super) fn earliest_ms(&self, from: Offset) -> Option<i64> {
        self.0.range(from..).map(|(_, (_, earliest_ms))| *earliest_ms).min()
    }

    /// Has the block of a cancelled record examined again.
    pub(super) fn forget(&mut self, offset: Offset) {
        self.0.retain(|start, (end, _)| !(*start..*end).contains(&offset));
    }

    /// Forgets the blocks that begin before these offsets, and returns the first offsets that no block covers.
    fn next_gap(&mut self, mut offsets: Range<Offset>) -> Option<Range<Offset>> {
        self.0 = self.0.split_off(&offsets.start);
        for (start, (end, _)) in &self.0 {
            if *start > offsets.start {
                return Some(offsets.start..*start);
            }
            offsets.start = offsets.start.max(*end);
        }
        (!offsets.is_empty()).then_some(offsets)
    }

    fn add(&mut self, offsets: Range<Offset>, earliest_ms: i64) {
        match self.0.range_mut(..offsets.start).next_back() {
            Some((start, (end, known_ms))) if *end == offsets.start && end.since(*start) < BLOCK_OFFSETS => {
                *end = offsets.end;
                *known_ms = earliest_ms.min(*known_ms);
            }
            _ => drop(self.0.insert(offsets.start, (offsets.end, earliest_ms))),
        }
    }
}

impl Queue {
    /// How many offsets the limit on delayed records keeps unread.
    pub(super) fn held_back(&self, view: &PartitionView) -> u64 {
        if self.room_to_delay() > 0 {
            return 0;
        }
        self.unread(view.log_start..view.end(self.policy.isolation)).map(|offsets| count(&offsets)).sum()
    }
}

impl ShareRuntime {
    /// Reads the timestamps of some more records that are held back. It can be cancelled at any time.
    pub(super) async fn examine_held_back(&self, of: Subscription) {
        for _ in 0..READS_MAX {
            if self.examine_block(of.group).await.is_none() {
                break;
            }
        }
    }

    /// `None` if nothing is left to examine, or if the read has failed.
    async fn examine_block(&self, group: u64) -> Option<()> {
        let view = self.serving().ok()?;
        let gap = self.lock().change(group, |queue| {
            let gap = queue.examined.next_gap(queue.unseen.max(view.log_start)..view.last_stable);
            gap.filter(|_| queue.room_to_delay() == 0)
        })??;

        let read =
            self.partition.read_committed(gap.start, ReadLimit::AtLeastOneBatch(READ_BYTES)).await.ok()?;
        let wanted = gap.clone();
        let is_quick = batches_of(&read).all(|batch| is_quick(&batch));
        let offer = examine(&self.turns, is_quick, move || Offer::new(wanted, read, Some(TIMESTAMPS)));
        let offer = offer.await.ok()?.ok()?;

        let block = gap.start..gap.end.min(offer.offsets.end);
        let wall_ms = self.host.wall_ms();
        self.lock().change(group, |queue| {
            let runs = offer.batches.iter().flat_map(|(_, runs)| runs);
            let unread = runs.filter(|run| queue.unread(overlap(&run.offsets, &block)).next().is_some());
            let earliest_ms = unread.map(|run| run.not_before_ms.unwrap_or(wall_ms)).min();
            queue.examined.add(block, earliest_ms.unwrap_or(i64::MAX));
        })
    }
}
