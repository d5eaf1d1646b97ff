//! Tells a sender that a job could not run on time, because its group has reached a limit on delayed records.
//!
//! Beyond that limit, a group reads a record only when all unread records before it are due. So a job is admitted if it
//! is due after those records. That keeps jobs with equal delays unlimited. A scheduled job must also follow the newest
//! delayed records: in a queue with mixed times, it would otherwise stop the due jobs that are sent after it.

use std::sync::Arc;

use super::moment::later;
use super::offer::Schedule;
use super::queue::Queue;
use super::runtime::ShareRuntime;
use super::settle::Subscription;
use crate::service::PartitionView;

/// A job may be this much earlier than the jobs before it, because concurrent senders are not in perfect order.
const TOLERANCE_MS: i64 = 1_000;

/// Why a job is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LateJob {
    /// The group has reached `share.partition.max.delayed.records`, which has this value.
    #[error(
        "the job could not run on time, because the partition has reached or exceeded its limit of {0} delayed jobs. \
         Cancel delayed jobs, wait until some are due, or raise the group's share.partition.max.delayed.records"
    )]
    Limit(u32),
    /// The broker's memory for delayed records is full.
    #[error(
        "the job could not run on time, because delayed jobs have used up their share of the broker's memory. Cancel \
         delayed jobs, wait until some are due, raise the setting memory, or add brokers"
    )]
    Memory,
}

impl ShareRuntime {
    /// Whether [`admit`](Self::admit) might refuse so many records. It reads nothing.
    pub fn may_refuse(&self, records: u64) -> bool {
        let view = *self.view.borrow();
        self.lock().queues().any(|(_, queue)| queue.is_near_limit(&view, records))
    }

    /// Checks that every group of the partition could deliver records with these timestamps on time, if the records
    /// were appended now, in this order. Near a limit, it reads some unread records first. It is safe to cancel.
    ///
    /// `replaces_in` is the number of a group in which each record replaces a delayed record.
    ///
    /// # Errors
    /// [`LateJob`]
    pub async fn admit(
        self: &Arc<Self>,
        timestamps: &[i64],
        replaces_in: Option<u64>,
    ) -> Result<(), LateJob> {
        let Some(schedule) = self.schedule() else { return Ok(()) };
        let view = *self.view.borrow();
        let are_due = timestamps.iter().all(|timestamp_ms| is_due(*timestamp_ms, schedule));

        let is_in_question = |queue: &Queue| match are_due {
            true => queue.room_to_delay() == 0,
            false => queue.is_near_limit(&view, timestamps.len() as u64),
        };
        let groups: Vec<Subscription> =
            self.lock().queues().filter(|(_, queue)| is_in_question(queue)).map(|(of, _)| of).collect();

        for of in groups {
            self.look_ahead(of).await;
            self.examine_unread(of.group).await;

            let leader = self.lock();
            let Some(queue) = leader.queue(of) else { continue };
            if replaces_in != Some(of.group) || !queue.can_delay_all(schedule) {
                queue.admit(timestamps, schedule)?;
            }
        }
        Ok(())
    }
}

impl Queue {
    /// Whether the group would reach a limit if all unread records, and so many more, were scheduled.
    fn is_near_limit(&self, view: &PartitionView, records: u64) -> bool {
        let unread = view.high_watermark.since(self.unseen.min(view.high_watermark));
        self.is_short_of_memory()
            || self.delay_load() + unread + records > self.policy.max_delayed_records.into()
    }

    /// Whether the group has a place for each scheduled record, read or not. A record that replaces one of them then
    /// gets its place, and stops no other record.
    fn can_delay_all(&self, schedule: Schedule) -> bool {
        let (unread, _) = self.examined.scheduled(self.unseen, schedule);
        self.delay_load() + unread <= self.delay_capacity()
    }

    pub(super) fn admit(&self, timestamps: &[i64], schedule: Schedule) -> Result<(), LateJob> {
        let limit = self.policy.max_delayed_records;
        let refusal = if self.is_short_of_memory() { LateJob::Memory } else { LateJob::Limit(limit) };

        let (unread, latest_ms) = self.examined.scheduled(self.unseen, schedule);
        let mut load = self.delay_load() + unread;
        let mut latest_unread_ms = latest_ms.unwrap_or(i64::MIN);
        let mut latest_recent_ms = latest_unread_ms.max(self.delayed.latest_recent_ms().unwrap_or(i64::MIN));

        // Postponed records have stopped the group until some are due.
        let resumes_ms = self.delayed.next_due_ms().filter(|_| self.is_overfull()).unwrap_or(i64::MIN);

        for &timestamp_ms in timestamps {
            let is_due = is_due(timestamp_ms, schedule);
            let due_ms = if is_due { schedule.wall_ms } else { later(timestamp_ms, schedule.delay) };

            let mut earliest_ms = resumes_ms;
            if load > self.delay_capacity() {
                earliest_ms = earliest_ms.max(latest_unread_ms);
            }
            if !is_due && (load >= limit.into() || self.is_short_of_memory()) {
                earliest_ms = earliest_ms.max(latest_recent_ms);
            }
            if due_ms.saturating_add(TOLERANCE_MS) < earliest_ms {
                return Err(refusal);
            }

            if !is_due {
                load += 1;
                latest_unread_ms = latest_unread_ms.max(due_ms);
                latest_recent_ms = latest_recent_ms.max(due_ms);
            }
        }
        Ok(())
    }
}

fn is_due(timestamp_ms: i64, schedule: Schedule) -> bool {
    timestamp_ms < 0 || later(timestamp_ms, schedule.delay) <= schedule.wall_ms.saturating_add(TOLERANCE_MS)
}
