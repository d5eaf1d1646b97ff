//! A share-partition as requests use it.

use std::future::pending;
use std::iter::successors;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use manager_metadata::groups::{AutoOffsetReset, ShareStart, StartAt};

use super::ledger::{ALL, overlap};
use super::moment::later;
use super::policy::SharePolicy;
use super::portable::QueueState;
use super::queue::{Installed, Queue};
use super::runtime::ShareRuntime;
use super::settle::{DelayedJobs, Subscription};
use crate::record::{Isolation, LeaderEpoch, Offset, now_ms};
use crate::search::Search;
use crate::service::PartitionError;
use crate::service::share::{
    Acknowledgements, AcquireLimit, Acquired, JobChange, JobQuery, JobState, LockEnd, LockOwner, Purge,
    ShareError, SharePartition, Unchanged, UnfinishedJobs,
};

/// The most ranges in one list of unfinished jobs.
const RANGES_MAX: usize = 1_000;

struct Handle {
    runtime: Arc<ShareRuntime>,
    of: Subscription,
    start: StartAt,
    auto_offset_reset: AutoOffsetReset,
    policy: SharePolicy,
    /// Whether the request was the one that an ordered group has woken for a record.
    was_woken: AtomicBool,
}

impl ShareRuntime {
    /// The partition for the group with this number, as this broker's metadata describes that.
    pub fn open(
        self: &Arc<Self>,
        group: u64,
        start: ShareStart,
        policy: SharePolicy,
        auto_offset_reset: AutoOffsetReset,
    ) -> Box<dyn SharePartition> {
        let of = Subscription { group, reset: start.reset };
        self.configure(group, policy);
        Box::new(Handle {
            runtime: self.clone(),
            of,
            start: start.at,
            auto_offset_reset,
            policy,
            was_woken: AtomicBool::new(false),
        })
    }
}

impl Handle {
    /// Up to `most` ranges that contain all unread records among these offsets that are not due. The index knows the
    /// newest timestamp of each block of the log, so no record is read.
    fn scheduled_blocks(&self, offsets: &Range<Offset>, most: usize) -> Vec<Range<Offset>> {
        let Some(schedule) = self.runtime.schedule() else { return Vec::new() };
        let timestamp_ms = schedule.wall_ms.saturating_sub(later(0, schedule.delay));
        let unseen = self.runtime.lock().queue(self.of).map_or(offsets.end, |queue| queue.unseen);

        let block_from = |from: Offset| {
            let block = self.runtime.partition.search_range(from, timestamp_ms)?;
            Some(overlap(&block, offsets)).filter(|block| !block.is_empty())
        };
        let blocks = successors(block_from(offsets.start.max(unseen)), |block| block_from(block.end));

        let mut blocks: Vec<_> = blocks.take(most).collect();
        if let Some(last) = blocks.get_mut(most - 1) {
            last.end = offsets.end;
        }
        blocks
    }

    /// Waits until the records of expired locks are available, so that the worker's next request finds them.
    async fn expire_locks(&self) {
        let number = self.runtime.with(|leader, now| {
            leader.change(self.of.group, |queue| queue.expire_locks(now));
            leader.issued()
        });
        let _ = self.runtime.commit_of(number).await;
    }

    async fn start_offset(&self) -> Result<Offset, PartitionError> {
        let view = self.runtime.serving()?;
        let end = view.end(self.policy.isolation);
        Ok(match (self.start, self.auto_offset_reset) {
            // Records that were deleted before the reset are no dropped jobs.
            (StartAt::Offset(offset), _) => Offset::new(offset).max(view.log_start),
            (StartAt::Earliest, _) | (_, AutoOffsetReset::Earliest) => view.log_start,
            (_, AutoOffsetReset::Latest) => end,
            (_, AutoOffsetReset::ByDuration(age)) => {
                let time = now_ms().saturating_sub(age.as_millis().try_into().unwrap_or(i64::MAX));
                let ShareRuntime { partition, turns, .. } = &*self.runtime;
                let search = Search { partition: &**partition, start: view.log_start, turns };
                search.first_at_or_after(time).await?.map_or(end, |found| found.offset.min(end))
            }
        })
    }
}

/// A request that was woken may end without taking the record, for example because it only waits for one.
impl Drop for Handle {
    fn drop(&mut self) {
        if *self.was_woken.get_mut() {
            self.runtime.wake_next(self.of.group);
        }
    }
}

#[async_trait]
impl SharePartition for Handle {
    fn is_ordered(&self) -> bool {
        self.policy.local.is_ordered
    }

    fn leader_epoch(&self) -> LeaderEpoch {
        self.runtime.epoch
    }

    async fn begin(&self) -> Result<(), ShareError> {
        let begun = self.runtime.lock().begun(self.of);
        let number = match begun {
            Some(number) if number <= self.runtime.lock().committed() => return Ok(()),
            Some(number) => number,
            None => {
                let start = match Box::pin(self.start_offset()).await {
                    // Retention has overtaken the search.
                    Err(PartitionError::OffsetOutOfRange { .. }) => Err(PartitionError::NotReady),
                    start => start,
                }?;
                self.runtime.with(|leader, _| leader.begin(self.of, start, self.policy))
            }
        };
        // Nothing is lost if the client tries again.
        Ok(self.runtime.commit_of(number).await.map_err(|_| PartitionError::NotReady)?)
    }

    fn is_ready(&self) -> bool {
        let Ok(view) = self.runtime.serving() else { return true };
        if self.policy.local.awaits_promotion {
            return false;
        }

        let mut leader = self.runtime.lock();
        if leader.begun_queue(self.of.group).is_some_and(Queue::should_note_request) {
            let now = self.runtime.host.clock().now();
            leader.change(self.of.group, |queue| queue.note_request(now));
        }

        leader.begun(self.of).is_none_or(|begun| begun > leader.committed())
            || leader.wanted(self.of.group, &view).is_some()
    }

    async fn ready(&self) {
        let mut view = self.runtime.view.clone();
        loop {
            let mut has_records = pin!(self.runtime.has_records.notified());
            has_records.as_mut().enable();
            view.mark_unchanged();
            if self.is_ready() {
                return;
            }

            let has_ready = async {
                match self.runtime.signals(self.of.group) {
                    Some(signals) => signals.has_ready.notified().await,
                    None => pending().await,
                }
            };
            tokio::select! {
                biased;
                () = has_records => {}
                () = has_ready => self.was_woken.store(true, Ordering::Relaxed),
                changed = view.changed() => if changed.is_err() { return self.runtime.ended().await },
            }
        }
    }

    async fn acquire(&self, owner: LockOwner, limit: AcquireLimit) -> Result<Acquired, ShareError> {
        // A worker must not choose where the group starts, because the restore or the link is about to do that.
        if self.policy.local.awaits_promotion {
            return Ok(Acquired::default());
        }
        self.begin().await?;
        let acquired = self.runtime.acquire(self.of.group, owner, limit).await?;

        if limit.lock == Some(Duration::ZERO) && !acquired.records.is_empty() {
            Box::pin(self.expire_locks()).await;
        }
        Ok(acquired)
    }

    async fn acknowledge(&self, acknowledgements: &Acknowledgements) -> Result<(), ShareError> {
        let view = self.runtime.serving()?;
        if acknowledgements.leased_in > Some(self.runtime.epoch) {
            return Err(PartitionError::NotLeader { leader: None }.into());
        }

        if acknowledgements.remarks.names_record
            && let Some((last, _)) = acknowledgements.ranges.last()
        {
            if last.end > view.high_watermark {
                return Err(ShareError::LockLost(last.start.max(view.high_watermark)));
            }

            // An earlier leader has delivered the record without storing its lock.
            if self.runtime.lock().queue(self.of).is_some_and(|queue| queue.unseen < last.end) {
                Box::pin(self.runtime.look_ahead(self.of)).await;
            }
        }

        let number = self.runtime.with(|leader, now| leader.acknowledge(now, self.of, acknowledgements))?;
        Ok(self.runtime.commit_of(number).await?)
    }

    fn unfinished(&self, from: Offset, query: &JobQuery) -> Result<UnfinishedJobs, ShareError> {
        let view = self.runtime.serving()?;
        let stable_end = view.end(self.policy.isolation);
        let end = if query.includes_unstable { view.high_watermark } else { stable_end };
        let offsets = from.max(view.log_start)..end;

        let most = query.most_ranges.unwrap_or(RANGES_MAX).clamp(1, RANGES_MAX);
        let skips_backlog = query.admits(JobState::Scheduled) && !query.admits(JobState::Waiting);
        let blocks = if skips_backlog { self.scheduled_blocks(&offsets, most + 1) } else { Vec::new() };

        let leader = self.runtime.lock();
        let now = self.runtime.now();
        let queue = leader.queue(self.of);
        let mut ranges = Vec::new();
        let mut reasons = Vec::new();
        if let Some(queue) = queue {
            ranges = queue.unfinished(now, &offsets, most + 1, query);
            ranges.extend(blocks.into_iter().flat_map(|block| queue.list_unread(block)).take(most + 1));
            ranges.sort_by_key(|range| range.offsets.start);

            let listed = ranges.iter().map(|it| Offset::new(it.offsets.start)..Offset::new(it.offsets.end));
            reasons.extend(listed.flat_map(|offsets| queue.reasons(&offsets, RANGES_MAX)).take(RANGES_MAX));
        }

        // Ranking the keys visits every backlog, which a page or a request for one job must not pay for.
        let lists_keys =
            from == ALL.end || from == ALL.start && query.key.is_none() && query.most_ranges.is_none();
        let keys = queue.filter(|_| lists_keys).map(|queue| queue.largest_backlogs(now)).unwrap_or_default();
        drop(leader);

        let has_more = ranges.len() > most;
        ranges.truncate(most);

        Ok(UnfinishedJobs {
            ranges,
            has_more,
            delay_ms: self.runtime.host.delivery_delay().map(|delay| later(0, delay)),
            wall_ms: now.wall_ms,
            reads_committed: self.policy.isolation == Isolation::ReadCommitted,
            keys,
            reasons,
            transaction_start: (stable_end < view.high_watermark).then_some(stable_end.as_i64()),
        })
    }

    async fn make_due(&self, jobs: &DelayedJobs) -> Result<u64, ShareError> {
        self.begin().await?;
        if jobs.includes_scheduled {
            self.runtime.look_ahead(self.of).await;
        }

        // Only a committed delay can end.
        let pending = self.runtime.lock().issued();
        self.runtime.commit_of(pending).await.map_err(|_| PartitionError::NotReady)?;

        let (records, number) = self.runtime.with(|leader, _| {
            let records = leader.change(self.of.group, |queue| queue.make_due(jobs));
            (records.unwrap_or(0), leader.issued())
        });
        self.runtime.commit_of(number).await?;
        Ok(records)
    }

    async fn end_locks(&self, offsets: Range<Offset>, end: LockEnd) -> Result<u64, ShareError> {
        self.begin().await?;
        self.runtime.serving()?;

        let (records, number) = self.runtime.with(|leader, _| {
            let records = leader.change(self.of.group, |queue| queue.end_locks(&offsets, end));
            (records.unwrap_or(0), leader.issued())
        });
        self.runtime.commit_of(number).await?;
        Ok(records)
    }

    async fn purge(&self, scope: Purge) -> Result<u64, ShareError> {
        self.begin().await?;
        let view = self.runtime.serving()?;
        let mut records = 0;

        // The second round finds the records whose delay or release was being committed during the first.
        for _ in 0..2 {
            let number = self.runtime.with(|leader, _| {
                leader.start_at(self.of.group, view.log_start);
                records += leader.purge(self.of.group, view.high_watermark, scope);
                leader.issued()
            });
            self.runtime.commit_of(number).await?;
        }
        Ok(records)
    }

    async fn install(&self, state: &QueueState) -> Result<bool, ShareError> {
        self.begin().await?;
        let end = self.runtime.serving()?.high_watermark;

        // As in a purge, the second round finds the records that were changing during the first.
        for _ in 0..2 {
            let mut progress = Installed::Until(Offset::ZERO);
            while let Installed::Until(from) = progress {
                let (step, number) = self.runtime.with(|leader, _| {
                    (leader.change(self.of.group, |queue| queue.install(state, from..end)), leader.issued())
                });
                progress = step.ok_or(ShareError::NotSubscribed)?;

                // Nothing is lost if the client tries again.
                self.runtime.commit_of(number).await.map_err(|_| PartitionError::NotReady)?;
                tokio::task::yield_now().await;
            }
            if progress == Installed::NoRoom {
                return Ok(false);
            }
        }

        let number = self.runtime.with(|leader, _| {
            leader.change(self.of.group, |queue| queue.install_endings(state, end));
            leader.issued()
        });
        self.runtime.commit_of(number).await.map_err(|_| PartitionError::NotReady)?;
        Ok(true)
    }

    async fn change(&self, change: &JobChange) -> Result<Unchanged, ShareError> {
        self.begin().await?;
        if change.action == LockEnd::Retry {
            self.runtime.look_ahead(self.of).await;
        }

        // A fetch or a scrape may just have found that a job is scheduled.
        let pending = self.runtime.with(|leader, _| {
            let queue = leader.queue(self.of)?;
            change.offsets.iter().any(|offsets| queue.is_changing(offsets)).then(|| leader.issued())
        });
        if let Some(pending) = pending {
            self.runtime.commit_of(pending).await.map_err(|_| PartitionError::NotReady)?;
        }

        let view = self.runtime.serving()?;
        let stored = view.log_start..view.high_watermark;
        let (unchanged, number) =
            self.runtime.with(|leader, _| leader.change_jobs(self.of, change, &stored))?;
        self.runtime.commit_of(number).await?;
        Ok(unchanged)
    }
}
