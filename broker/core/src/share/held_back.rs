//! Finds out whether a due record waits behind the limit on delayed records. Only reports and the admission of
//! jobs use this, never deliveries.

use std::ops::Range;
use std::time::Duration;

use super::acquiring::batches_of;
use super::examined::Times;
use super::ledger::{count, overlap};
use super::offer::{Offer, Schedule};
use super::queue::Queue;
use super::runtime::ShareRuntime;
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
        if !self.is_stopped() {
            return 0;
        }
        self.unread(view.log_start..view.end(self.policy.isolation)).map(|offsets| count(&offsets)).sum()
    }
}

impl ShareRuntime {
    /// Reads the timestamps of some more unread records. It can be cancelled at any time.
    pub(super) async fn examine_unread(&self, group: u64) {
        for _ in 0..READS_MAX {
            if self.examine_block(group).await.is_none() {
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
            queue.examined.next_gap(queue.unseen.max(view.log_start)..view.last_stable)
        })??;

        let offer = self.offer_of(gap.clone(), TIMESTAMPS).await?;
        let block = gap.start..gap.end.min(offer.offsets.end);
        let schedule =
            self.schedule().unwrap_or(Schedule { delay: Duration::ZERO, wall_ms: self.host.wall_ms() });

        self.lock().change(group, |queue| {
            let mut times = Times::NONE;
            for run in offer.batches.iter().flat_map(|(_, runs)| runs) {
                let records: u64 =
                    queue.unread(overlap(&run.offsets, &block)).map(|offsets| count(&offsets)).sum();
                let timestamp_ms = run.not_before_ms.unwrap_or(schedule.wall_ms);
                let scheduled = if schedule.not_before_ms(timestamp_ms).is_some() { records } else { 0 };
                if records > 0 {
                    times =
                        times.and(Times { earliest_ms: timestamp_ms, latest_ms: timestamp_ms, scheduled });
                }
            }
            queue.examined.add(block, times);
        })
    }
}
