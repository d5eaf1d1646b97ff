//! Checks that failing jobs let the other jobs pass (X60), and lets an operator end the locks of running jobs (X63).

use broker_core::record::Offset;
use broker_core::service::share::{Acquired, JobQuery, JobState, LockEnd, SharePartition};
use broker_core::share::Subscription;

use super::Cluster;
use super::share_steps::Running;
use super::tasks::Place;
use crate::full::mutant::Mutant;
use crate::full::plan::Micros;
use crate::invariant::{Checked, Invariant};

/// A record takes turns after so many failures, which the poison of a short history reaches.
pub(super) const TURNS_AFTER: u16 = 2;
/// The lanes alternate, but a request gets failing jobs out of turn if the other lane has nothing for it.
const PASSES_MAX: u32 = 8;
/// The longest pause between two requests of the operator.
const LOOK: Micros = 400_000;

/// The first job that has not failed often, and waits only for a worker.
#[derive(Clone, Copy)]
pub(super) struct PassedJob {
    offset: Offset,
    since: Micros,
    /// How many requests that began later have got only failing jobs.
    passes: u32,
}

impl Cluster {
    /// A leader has answered a request from the time `requested_at` with records.
    pub(super) fn check_passed_jobs(
        &mut self,
        (host, of): (usize, Subscription),
        (running, partition): (&Running, &dyn SharePartition),
        requested_at: Micros,
        acquired: &Acquired,
    ) -> Checked {
        let earlier = running.passed.borrow_mut().remove(&of);
        if acquired.records.iter().any(|records| records.delivery_count <= TURNS_AFTER) {
            return Ok(());
        }
        let Some(offset) = self.first_waiting_job(of, running, partition) else { return Ok(()) };

        let first = PassedJob { offset, since: self.now, passes: 0 };
        let mut job = earlier.filter(|job| job.offset == offset).unwrap_or(first);
        job.passes += u32::from(requested_at > job.since);
        running.passed.borrow_mut().insert(of, job);

        if job.passes <= PASSES_MAX {
            return Ok(());
        }
        let seen = format!(
            "delivers only failing jobs {} times, while offset {offset} of {of:?} is due",
            job.passes
        );
        Err(self.share_violation(host, (Invariant::X60, seen)))
    }

    /// `None` also if an order, a limit, a replacement or a config check may keep the job waiting.
    fn first_waiting_job(
        &mut self,
        of: Subscription,
        running: &Running,
        partition: &dyn SharePartition,
    ) -> Option<Offset> {
        let local = self.shares.book.borrow().policies[of.group as usize].local;
        let is_limited = running
            .runtime
            .with(|leader, _| leader.is_unconfirmed() || leader.at_delay_bound().contains(&of));
        if local.takes_turns_after.is_none() || local.is_ordered || is_limited || self.shares.holds.has_ids {
            return None;
        }

        let query = JobQuery { state: Some(JobState::Waiting), ..JobQuery::default() };
        let listed = partition.unfinished(Offset::ZERO, &query).ok()?;
        let offset =
            Offset::new(listed.ranges.iter().find(|range| range.attempts < TURNS_AFTER)?.offsets.start);

        let records = self.oracle.model(self.shares.group()).records().expect("share groups keep them");
        let timestamp_ms = records.original(offset, true)?.timestamp_ms;
        let is_due = timestamp_ms < 0
            || listed.delay_ms.is_none_or(|delay| timestamp_ms + delay + 1_000 < listed.wall_ms);
        is_due.then_some(offset)
    }

    /// The operator retries or cancels a job that a worker is running.
    pub(super) fn plan_lock_end(&mut self) {
        let pause = self.shares.receipts.rng.below(LOOK);
        self.after(Place::Client, pause, |it| {
            if it.healing.is_some() {
                return Ok(());
            }
            it.plan_lock_end();

            let end = if it.shares.receipts.rng.chance(700) { LockEnd::Retry } else { LockEnd::Cancel };
            let host = it.route(it.shares.group());
            it.soon(it.place(host), move |it| it.end_lock(host, end));
            Ok(())
        });
    }

    fn end_lock(&mut self, host: usize, end: LockEnd) -> Checked {
        let Some(running) = self.share_runtime(host)? else { return Ok(()) };
        let (partition, reset) = self.open_shared(host, 0, &running);
        let of = Subscription { group: 0, reset: running.note_reset(0, reset) };

        self.spawn(host, async move { partition.begin().await.map(|()| partition) }, move |it, begun| {
            let at = (running.runtime.epoch(), of);
            let jobs = it.shares.book.borrow().running_jobs(it.now, at);
            let job =
                it.shares.receipts.rng.pick(&jobs).copied().filter(|_| running.reset_for(0, 0) == of.reset);
            let (Ok(partition), Some((offset, delivery))) = (begun, job) else { return Ok(()) };

            it.shares.book.borrow_mut().ending_lock(at, offset, end);
            let is_ignored = it.mutant == Some(Mutant::RetryKeepsLock) && end == LockEnd::Retry;
            let offsets = offset..offset.plus(u32::from(!is_ignored));

            it.spawn(host, async move { partition.end_locks(offsets, end).await }, move |it, outcome| {
                it.note(host, "unlock", it.shares.partition, 0, || format!("{end:?} {offset}: {outcome:?}"));
                let Some(records) = outcome.ok().filter(|_| running.reset_for(0, 0) == of.reset) else {
                    return Ok(());
                };

                let checked =
                    it.shares.book.borrow_mut().lock_ended(it.now, at, (offset, delivery), (end, records));
                checked.map_err(|breach| it.share_violation(host, breach))
            })
        })
    }
}
