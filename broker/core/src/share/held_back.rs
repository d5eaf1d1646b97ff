//! Finds out whether a due record waits behind the limit on delayed records. Only reports use this, never deliveries.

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
/// By this schedule no record is due, so an offer lists the timestamp of each record.
const TIMESTAMPS: Schedule = Schedule { delay: Duration::ZERO, wall_ms: i64::MIN };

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

    /// Reads the first committed records among these offsets. `None` if there are none, or if the read has failed.
    pub(super) async fn offer_of(&self, offsets: Range<Offset>, schedule: Schedule) -> Option<Offer> {
        if offsets.is_empty() {
            return None;
        }
        let read = self
            .partition
            .read_committed(offsets.start, ReadLimit::AtLeastOneBatch(READ_BYTES))
            .await
            .ok()?;

        let is_quick = batches_of(&read).all(|batch| is_quick(&batch));
        examine(&self.turns, is_quick, move || Offer::new(offsets, read, Some(schedule))).await.ok()?.ok()
    }

    /// `None` if nothing is left to examine, or if the read has failed.
    async fn examine_block(&self, group: u64) -> Option<()> {
        let view = self.serving().ok()?;
        let gap = self.lock().change(group, |queue| {
            let gap = queue.examined.next_gap(queue.unseen.max(view.log_start)..view.last_stable);
            gap.filter(|_| queue.room_to_delay() == 0)
        })??;

        let offer = self.offer_of(gap.clone(), TIMESTAMPS).await?;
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
