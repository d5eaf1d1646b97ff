//! One pass of the cleaner, as a state machine. Its driver reads and proposes, one thing at a time.
//!
//! A pass keeps its progress in the partition's replicated state. So the driver can drop it at any point, and this or the next
//! leader goes on from there.

use std::collections::VecDeque;

use bytes::Bytes;

use super::copier::Copier;
use super::headroom::space_to_copy;
use super::planner::{DIRTY_MAX, Plan, Planner, Span};
use super::policy::Tuning;
use super::schedule::Job;
use crate::partition::command::Command;
use crate::partition::state::PartitionState;
use crate::partition::transactions::aborted::AbortedRanges;
use crate::record::{Batch, BatchError, Batches, DecodedBatch, Offset};

/// How many bytes one call decompresses before it returns, apart from its last batch.
const SLICE_BYTES: u64 = 4 << 20;
/// The log drops what a pass has read with a delay, of up to about one part in so many of the partition.
const LAG_PARTS: u64 = 32;

/// What the driver does next, before it calls [`Pass::advance`] again.
#[derive(Debug)]
pub enum Action {
    /// Read at least one batch from this offset on, and pass them to [`Pass::feed`]. If they were deleted, do nothing.
    Read(Offset),
    /// Submit this command, and wait until it is applied.
    Submit(Bytes),
    /// Propose this step, and wait until it is applied.
    Propose(Bytes),
    /// Nothing. It is a chance to pause or to stop.
    Yield,
    /// The pass is over.
    End(Ending),
}

/// How a pass has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// It has reached its limit.
    Finished,
    /// It has not begun, because it would save too little.
    Skipped {
        /// Whether it would have saved anything.
        could_remove: bool,
    },
    /// It has not begun, because the leader's disk has no room for its copy.
    NoRoom {
        /// The bytes that it must write before the log can drop any.
        needed: u64,
    },
    /// A step was refused, because the leader's disk has no room for it, or those of a majority.
    DiskFull,
    /// It has not begun, because the managers have not confirmed the topic's policy.
    Unconfirmed,
    /// An entry of it was not applied, or another leader has interfered.
    Interrupted,
}

/// Why the cleaner cannot go on in a partition. It has removed nothing on a guess.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CleanerError {
    /// A batch is invalid, or has more than 64 MiB once it is decompressed.
    #[error("cannot read the batch that ends at offset {offset}: {why}")]
    Unreadable {
        /// The last offset of the batch.
        offset: Offset,
        /// What is wrong with it.
        why: BatchError,
    },
    /// The survivors of a batch compress so much worse than before that no log entry holds them.
    #[error(
        "the records up to offset {offset} need {bytes} bytes after compaction, which is too large for one log entry"
    )]
    TooLarge {
        /// The last offset of the batch.
        offset: Offset,
        /// The size of the survivors.
        bytes: usize,
    },
    /// This replica cannot read records that the partition has.
    #[error("this replica's log is missing the records from offset {offset} onward")]
    Missing {
        /// The first of them.
        offset: Offset,
    },
}

impl CleanerError {
    /// The offset at which the cleaner has stopped.
    pub fn offset(&self) -> Offset {
        let (Self::Unreadable { offset, .. } | Self::TooLarge { offset, .. } | Self::Missing { offset }) =
            self;
        *offset
    }
}

/// What a pass has done, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Work {
    /// The records that it has read, after decompression.
    pub read: u64,
    /// The chunks that it has made.
    pub written: u64,
    /// How much smaller these are than the batches that they replace.
    pub saved: u64,
}

#[derive(Debug)]
enum Stage {
    Planning(Planner),
    /// Retention goes first.
    Expiring(Plan),
    Copying(Copier),
}

/// A pass over one partition.
#[derive(Debug)]
pub struct Pass {
    job: Job,
    span: Span,
    tuning: Tuning,
    free_bytes: u64,
    /// The estimated size of the whole copy, and of the part that the disk must hold beside all old records.
    copy_bytes: u64,
    needed_bytes: u64,
    /// The size of the batches before and behind its offsets when the pass was prepared.
    earlier_bytes: u64,
    later_bytes: u64,
    stage: Stage,
    /// All transactions with records before the limit have ended, so this does not change.
    aborted: AbortedRanges,
    /// The records before this offset came from a link.
    linked_until: Offset,
    /// Batches that were read and not used yet, and the offset that they were read for or have come to.
    batches: VecDeque<Batch>,
    at: Offset,
    work: Work,
}

impl Pass {
    /// Prepares a pass. It may use `free_bytes` of the leader's disk, and `secret` is random.
    pub fn new(job: Job, state: &PartitionState, tuning: Tuning, free_bytes: u64, secret: [u8; 16]) -> Self {
        let (from, dirty_from, aborted) = state.with(|inner| {
            let running = inner.sections.base.as_ref().and_then(|base| base.running);
            (
                running.map_or(inner.start, |running| running.next),
                inner.dirty_from(),
                inner.sections.transactions.as_ref().map(|it| it.aborted.clone()),
            )
        });
        let limit = job.pass.limit;
        // Dirty records that have arrived before the last step keep the chunks in the log, until those are all copied.
        let (stepped_at, clean_bytes) = state.with(|inner| {
            inner
                .sections
                .base
                .as_ref()
                .map_or((from, 0), |base| (base.stepped_at, base.bytes_from(Offset::ZERO)))
        });
        let pinned_until = if stepped_at > dirty_from { dirty_from } else { from };
        let lag = u32::try_from(limit.since(from.min(limit)) / LAG_PARTS).unwrap_or(u32::MAX);
        let (horizon, frees_from) = (job.pass.horizon, pinned_until.plus(lag));
        let span = Span { from, dirty_from: dirty_from.min(limit), limit, horizon, frees_from };
        let stage = Stage::Planning(Planner::new(span, job.expiry, tuning.map_keys, secret));
        Self {
            job,
            span,
            tuning,
            free_bytes,
            copy_bytes: 0,
            earlier_bytes: state.bytes_from(Offset::ZERO).saturating_sub(state.bytes_from(from)),
            later_bytes: state.bytes_from(limit),
            needed_bytes: if stepped_at > dirty_from { clean_bytes } else { 0 },
            stage,
            aborted: aborted.map(|list| list.ranges(limit)).unwrap_or_default(),
            linked_until: state.link().map_or(Offset::ZERO, |link| link.end),
            batches: VecDeque::new(),
            at: from,
            work: Work::default(),
        }
    }

    /// What it has done so far.
    pub fn work(&self) -> Work {
        self.work
    }

    /// The free disk space that producers must leave now, in bytes. If they took it, this pass or the next one could
    /// never free any. `free_now` is what the pass may use of the disk at present, and `headroom` is what was set
    /// aside before the pass.
    pub fn space_needed(&self, state: &PartitionState, free_now: u64, headroom: u64) -> u64 {
        match self.stage {
            Stage::Copying(_) => self.space_while_copying(state, free_now),
            // The log may still be dropping what the last pass has replaced, and producers must not get that space.
            Stage::Planning(_) | Stage::Expiring(_) => self.space_while_planning().max(headroom),
        }
    }

    fn space_while_planning(&self) -> u64 {
        let (free, needed) = (self.free_bytes, self.needed_bytes);
        if self.job.is_resumed {
            // The earlier leader has given producers all that the pass could spare.
            return free.min(self.job.bytes);
        }

        // The plan may find that fewer clean records survive.
        let of_clean = if needed <= free.saturating_add(free / 4) { needed } else { 0 };
        of_clean.max(free.min(self.job.bytes) / 2)
    }

    fn space_while_copying(&self, state: &PartitionState, free_now: u64) -> u64 {
        let (needed, copy) = (self.needed_bytes, self.copy_bytes);
        let left = |bytes: u64| bytes.saturating_sub(self.work.written);
        let for_this = left(needed).max(needed.min(self.job.bytes / LAG_PARTS)).min(left(copy));

        // An earlier leader may have copied a part of the table.
        let table = copy + self.earlier_bytes;
        let for_next = space_to_copy(table);

        // A resumed pass can free far more, because the log still has what the earlier leader has replaced.
        let free_after = self.free_bytes.saturating_add(self.job.bytes).saturating_sub(copy);
        if free_after < for_next / 2 && !self.job.is_resumed {
            return for_this;
        }

        // So many bytes may arrive during this pass, and still leave room for the next one.
        let spare = free_after.saturating_sub(for_next);
        let arrived = state.bytes_from(self.span.limit).saturating_sub(self.later_bytes);
        let kept = match spare.saturating_sub(arrived) {
            // This also covers the space that the log frees before the next call.
            0 => for_next,
            allowed => for_next.min(free_now.saturating_sub(allowed)),
        };
        for_this.max(kept)
    }

    /// Takes the result of [`Action::Read`].
    ///
    /// # Errors
    /// [`CleanerError::Missing`] unless there are whole batches.
    pub fn feed(&mut self, runs: Vec<Bytes>) -> Result<(), CleanerError> {
        let batches: Result<VecDeque<_>, _> = runs.into_iter().flat_map(Batches::new).collect();
        let batches = batches.ok().filter(|batches| !batches.is_empty());
        self.batches = batches.ok_or(CleanerError::Missing { offset: self.at })?;
        Ok(())
    }

    /// Works until it needs the driver. That can take some milliseconds. `now` is in milliseconds since 1970.
    ///
    /// # Errors
    /// See [`CleanerError`].
    pub fn advance(&mut self, state: &PartitionState, now: i64) -> Result<Action, CleanerError> {
        let (start, number, running) = state.with(|inner| {
            let base = inner.sections.base.as_ref();
            (inner.start, base.map_or(0, |base| base.number), base.and_then(|base| base.running))
        });
        let (pass, slice_end) = (self.job.pass, self.work.read + SLICE_BYTES);
        let is_undisturbed = match self.stage {
            Stage::Copying(_) => number == pass.number,
            _ if self.job.is_resumed => {
                number == pass.number && running.is_some_and(|it| it.next == self.span.from.max(start))
            }
            _ => number < pass.number,
        };
        if !is_undisturbed || self.span.limit.since(self.span.dirty_from) >= DIRTY_MAX {
            return Ok(Action::End(Ending::Interrupted));
        }
        if let Stage::Copying(copier) = &mut self.stage {
            match running.filter(|running| running.begun.limit == pass.limit) {
                None if copier.step_from() == pass.limit => return Ok(Action::End(Ending::Finished)),
                // Retention has overtaken the pass.
                Some(running) if running.next > copier.step_from() => copier.restart_at(running.next),
                Some(running) if running.next == copier.step_from() => {}
                _ => return Ok(Action::End(Ending::Interrupted)),
            }
        }
        while self.work.read < slice_end {
            let from = match &mut self.stage {
                Stage::Planning(planner) => match planner.unread(start) {
                    Some(unread) => unread.start,
                    None => {
                        let plan = planner.finish();
                        let expired_until = plan.expired_until;
                        self.stage = Stage::Expiring(plan);
                        if expired_until > start {
                            return Ok(Action::Submit(Command::StartAt(expired_until).to_bytes()));
                        }
                        continue;
                    }
                },
                Stage::Expiring(plan) => {
                    let plan = std::mem::take(plan);
                    return Ok(self.begin(plan));
                }
                Stage::Copying(copier) if copier.is_full(self.batches.front()) => {
                    let (step, written, source) = copier.step(now)?;
                    self.work.written += written;
                    self.work.saved += source.saturating_sub(written);
                    return Ok(Action::Propose(step));
                }
                Stage::Copying(copier) => copier.next(),
            };
            if from != self.at {
                self.batches.clear();
            }
            self.at = from;
            let Some(batch) = self.batches.pop_front() else { return Ok(Action::Read(from)) };
            self.take(&batch)?;
        }
        Ok(Action::Yield)
    }

    fn take(&mut self, batch: &Batch) -> Result<(), CleanerError> {
        // Dirty offsets have no gaps unless a link has copied them, and the clean part ends with a record.
        let Span { dirty_from, limit, .. } = self.span;
        let is_next = match self.at < dirty_from {
            true => batch.end_offset() <= dirty_from,
            false => {
                (batch.base_offset() <= self.at || batch.end_offset() <= self.linked_until)
                    && batch.end_offset() <= limit
            }
        };
        if !is_next || batch.end_offset() <= self.at {
            return Err(CleanerError::Missing { offset: self.at });
        }
        self.at = batch.end_offset();
        let header = batch.header();
        let is_void = header.is_control()
            || header.is_transactional() && self.aborted.contains(header.producer_id, batch.base_offset());
        let taken = DecodedBatch::new(batch).and_then(|batch| {
            self.work.read += batch.plain_bytes() as u64;
            match &mut self.stage {
                Stage::Planning(planner) if is_void => {
                    planner.skip(&batch);
                    Ok(())
                }
                Stage::Planning(planner) => planner.take(&batch),
                Stage::Copying(copier) if is_void => copier.skip(batch.batch()),
                Stage::Copying(copier) => copier.take(&batch),
                Stage::Expiring(_) => Ok(()),
            }
        });
        taken.map_err(|why| CleanerError::Unreadable { offset: Offset::new(self.at.as_i64() - 1), why })
    }

    /// Decides whether the copy is worth its cost.
    fn begin(&mut self, plan: Plan) -> Action {
        let job = self.job;
        let stored =
            |plain: u64| (u128::from(job.bytes) * u128::from(plain) / u128::from(plan.bytes.max(1))) as u64;
        let copy = stored(plan.bytes.saturating_sub(plan.removed_bytes));
        let early = stored(plan.early_bytes.saturating_sub(plan.early_removed_bytes));
        let needed = copy.min(early.saturating_add(self.tuning.cheap_bytes));
        (self.copy_bytes, self.needed_bytes) = (copy, needed);
        // New tombstones count as saved. Otherwise those of keys that never existed would never expire.
        let saved = plan.removed_bytes + plan.tombstone_bytes;
        let is_worth =
            copy <= self.tuning.cheap_bytes || saved >= plan.bytes / 10 || job.is_overdue && saved > 0;
        self.stage = Stage::Copying(Copier::new(job.pass.number, self.span, plan, self.tuning));
        match () {
            () if job.is_resumed => Action::Yield,
            () if !is_worth => Action::End(Ending::Skipped { could_remove: saved > 0 }),
            () if needed > self.free_bytes => Action::End(Ending::NoRoom { needed }),
            () => Action::Submit(job.pass.to_bytes()),
        }
    }
}
