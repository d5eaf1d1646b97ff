//! What only the leader can tell an operator about a group: its locks, its delays, and how long its first record has waited.

use std::ops::Range;
use std::sync::Arc;

use super::leader::ShareLeader;
use super::ledger::count;
use super::moment::later;
use super::queue::{Oldest, Queue};
use super::runtime::ShareRuntime;
use super::settle::Subscription;
use crate::record::{Offset, first_from};
use crate::search::{examine, first_batch, is_quick};
use crate::service::share::{AcquireLimit, LockOwner, ShareProgress};

/// Locks nothing.
const NO_RECORDS: AcquireLimit = AcquireLimit {
    records: 0,
    is_strict: true,
    bytes: 1 << 20,
    is_first: true,
    lock: None,
    with_followers: false,
};

impl ShareRuntime {
    /// Delays the next records of a group that are not due, so that they count as delayed even while the group has no
    /// members. An ordered group reads keys too, so that its blocked records are known. Then examines the records
    /// behind the limit. It is safe to cancel.
    pub async fn look_ahead(self: &Arc<Self>, of: Subscription) {
        let position = || self.lock().queue(of).map(Queue::read_position);
        while (self.host.delivery_delay().is_some() || self.signals(of.group).is_some())
            && let Some(before) = position()
            && self.acquire(of.group, LockOwner(0), NO_RECORDS).await.is_ok()
            && (position() > Some(before)
                || self.preview(of.group).await.is_some() && position() > Some(before))
        {}

        let now = self.host.clock().now();
        if self.lock().queue(of).is_some_and(|queue| queue.is_stopped() || queue.is_locked_out(now)) {
            self.examine_unread(of.group).await;
        }
    }

    /// The numbers of the groups whose workers have found no free lock for a long time.
    pub fn locked_out(&self) -> Vec<u64> {
        let now = self.host.clock().now();
        self.lock().queues().filter(|(_, queue)| queue.is_locked_out(now)).map(|(of, _)| of.group).collect()
    }

    /// Reads the records that follow waiting records. `None` if the group may not read further, or the read has failed.
    async fn preview(&self, group: u64) -> Option<()> {
        let view = self.serving().ok()?;
        let has_room = |queue: &&Queue| queue.room_to_preview() > 0;
        let unseen = self.lock().begun_queue(group).filter(has_room)?.unseen;

        let offer = self.offer_of(unseen..view.last_stable, self.schedule()?).await?;
        let preview = |leader: &mut ShareLeader| leader.change(group, |queue| queue.preview(&offer));
        self.with(|leader, _| self.within_memory(leader, group, preview))
    }

    /// Passes the markers and the aborted records that come next for a group, so that they do not count as waiting jobs. It can be
    /// cancelled at any time.
    pub async fn skip_hidden(self: &Arc<Self>, of: Subscription) {
        let _ = self.acquire(of.group, LockOwner(0), NO_RECORDS).await;
    }

    /// Adds the locks and the delays to the counts of the ledger.
    pub fn count(&self, of: Subscription, committed: ShareProgress) -> ShareProgress {
        let view = *self.view.borrow();
        let delay = self.host.delivery_delay();
        let wall_ms = self.host.wall_ms();
        let now = self.host.clock().now();
        let leader = self.lock();
        let Some(queue) = leader.queue(of) else { return committed };

        let held_back = queue.held_back(&view);
        let earliest_ms = queue.examined.earliest_ms(queue.unseen).filter(|_| held_back > 0);
        let due_ms = earliest_ms.map(|earliest_ms| later(earliest_ms, delay.unwrap_or_default()));
        let overdue_ms = due_ms.and_then(|due_ms| u64::try_from(wall_ms.saturating_sub(due_ms)).ok());

        let unstable = queue.unread(view.end(queue.policy.isolation)..view.high_watermark);

        let mut progress = ShareProgress {
            locked: queue.locked(),
            delayed: queue.delayed_count(),
            next_due_ms: queue.delayed.next_due_ms(),
            in_backoff: queue.backoff_count(),
            held: queue.held_count(),
            is_at_delay_bound: queue.is_at_delay_bound(),
            is_at_backoff_limit: queue.is_at_backoff_limit(),
            is_at_memory_limit: queue.is_short_of_memory(),
            behind_transaction: unstable.map(|offsets| count(&offsets)).sum(),
            held_back,
            is_stalled: overdue_ms.is_some(),
            oldest_waiting_ms: overdue_ms.unwrap_or(0),
            ..committed
        };
        queue.count_blocked(&mut progress, view.end(queue.policy.isolation));
        queue.report_limits(now, &mut progress);

        if queue.is_locked_out(now) {
            let unread = queue.unread(view.log_start..view.end(queue.policy.isolation));
            let unread: u64 = unread.map(|offsets| count(&offsets)).sum();
            let earliest_ms = queue.examined.earliest_ms(queue.unseen).filter(|_| unread > 0);
            let is_unread_due = earliest_ms.is_some_and(|ms| delay.is_none_or(|it| later(ms, it) <= wall_ms));

            let waiting = queue.deliverable() + if is_unread_due { unread } else { 0 };
            if waiting > 0 {
                progress.held_back = waiting;
                progress.is_stalled = true;
                progress.is_at_lock_limit = true;
            }
        }
        progress
    }

    /// Reads the oldest records that wait for a member or are blocked, and adds their ages to the
    /// [counts](Self::count). If a limit holds records back and no record is due, the unread records count as delayed,
    /// except for one if the group is stalled.
    pub async fn with_age(&self, of: Subscription, mut progress: ShareProgress) -> ShareProgress {
        let Ok(view) = self.serving() else { return progress };
        let oldest = self.lock().queue(of).map(|queue| (queue.oldest_waiting(), queue.oldest_blocked()));
        let (waiting, blocked) = oldest.unwrap_or_else(|| {
            let offsets = progress.start_offset.map(Offset::new).into_iter().collect();
            (Oldest { offsets, due_ms: None }, Oldest::default())
        });

        let blocked_ms = self.age_ms(blocked, view.log_start..view.high_watermark).await;
        progress.oldest_blocked_ms = blocked_ms.unwrap_or(0).max(0).unsigned_abs();
        if progress.waiting() == 0 {
            return progress;
        }

        match self.age_ms(waiting, view.log_start..view.high_watermark).await.map(u64::try_from) {
            Some(Ok(age_ms)) => progress.oldest_waiting_ms = age_ms.max(progress.oldest_waiting_ms),
            Some(Err(_)) if progress.is_at_delay_bound && progress.held_back > 0 => {
                progress.delayed += progress.waiting() - u64::from(progress.is_stalled)
            }
            _ => {}
        }
        progress
    }

    /// How long the oldest of these records has been due. Negative if none is due, and `None` if none can be read.
    async fn age_ms(&self, oldest: Oldest, log: Range<Offset>) -> Option<i64> {
        let delay = self.host.delivery_delay().unwrap_or_default();
        let mut earliest_ms = oldest.due_ms;

        for offset in oldest.offsets.into_iter().filter(|offset| *offset < log.end) {
            let due_ms = self.timestamp_at(offset.max(log.start)).await.map(|time_ms| later(time_ms, delay));
            earliest_ms = earliest_ms.into_iter().chain(due_ms).min();
        }
        Some(self.host.wall_ms().saturating_sub(earliest_ms?))
    }

    /// The timestamp of the first record from an offset on, if it has one and can be read.
    async fn timestamp_at(&self, offset: Offset) -> Option<i64> {
        let batch = first_batch(&*self.partition, offset).await.ok()??;
        let found = examine(&self.turns, is_quick(&batch), move || first_from(&batch, offset, i64::MIN));
        Some(found.await.ok()??.timestamp_ms).filter(|timestamp_ms| *timestamp_ms >= 0)
    }
}
