//! The workers of share groups. Until the faults end, they release, postpone, reject and renew records, freeze, repeat
//! themselves and crash. Afterwards, they accept each record, or postpone it by a week.

use std::ops::Range;

use broker_core::record::Offset;
use broker_core::service::share::{AcknowledgeType, Acknowledgements, AcquireLimit, LockOwner, Remarks};

use super::Cluster;
use super::share_delays::WEEK;
use super::share_steps::Lease;
use super::tasks::{Call, Place};
use crate::full::app::shares::each;
use crate::full::plan::Micros;
use crate::invariant::Checked;
use crate::rng::mix;

/// The longest pause of a worker that has got nothing, and the longest time for its jobs.
const IDLE: Micros = 80_000;
pub(super) const WORK: Micros = 20_000;
/// One in so many records is never accepted before the faults end.
const POISON: u64 = 25;

#[derive(Clone, Copy)]
struct Worker {
    group: u64,
    /// The owner of its locks. `None` for a client of the HTTP API, whose leases each have another one.
    session: Option<LockOwner>,
    /// Whether it behaves like a client of SQS. See `share_receipts`.
    uses_receipts: bool,
}

pub(super) fn is_poison(offset: Offset) -> bool {
    mix(offset.as_i64() as u64).is_multiple_of(POISON)
}

/// Joins neighbours of the same kind.
pub(super) fn ranges(
    kinds: impl Iterator<Item = (Offset, AcknowledgeType)>,
) -> Vec<(Range<Offset>, AcknowledgeType)> {
    let mut ranges = Vec::<(Range<Offset>, _)>::new();
    for (offset, kind) in kinds {
        match ranges.last_mut() {
            Some((last, same)) if (last.end, *same) == (offset, kind) => last.end = offset.plus(1),
            _ => ranges.push((offset..offset.plus(1), kind)),
        }
    }
    ranges
}

impl Cluster {
    pub(super) fn start_workers(&mut self, group: u64) {
        for number in 0..self.shares.rng.between(2, 5) {
            let uses_receipts = self.shares.receipts.is_on && matches!(number, 1 | 2);
            let session = (number % 2 == 0 && !uses_receipts).then(|| self.new_session());
            self.rest(Worker { group, session, uses_receipts });
        }
    }

    fn new_owner(&mut self) -> LockOwner {
        LockOwner(self.shares.rng.any().into())
    }

    fn new_session(&mut self) -> LockOwner {
        LockOwner::session(self.new_owner().0)
    }

    pub(super) fn has_mishap(&mut self) -> bool {
        self.healing.is_none() && self.shares.rng.chance(self.shares.mishaps)
    }

    fn rest(&mut self, worker: Worker) {
        let pause = self.shares.rng.below(IDLE);
        self.after(Place::Client, pause, move |it| it.ask_for_jobs(worker));
    }

    fn ask_for_jobs(&mut self, worker: Worker) -> Checked {
        let (host, owner) =
            (self.route(self.shares.group()), worker.session.unwrap_or_else(|| self.new_owner()));
        let most = if self.healing.is_some() { 100 } else { 12 };
        let asks_for_one = self.shares.holds.asks_for_one();
        let lock = worker.uses_receipts.then(|| self.shares.receipts.lock(self.healing.is_some()));

        let rng = &mut self.shares.rng;
        let limit = AcquireLimit {
            records: if asks_for_one { 1 } else { rng.between(1, most) },
            is_strict: rng.chance(500),
            bytes: rng.below(most * 100) as usize,
            is_first: rng.chance(900),
            lock,
            with_followers: worker.uses_receipts && self.shares.limits.has_followers,
        };
        self.remote(
            Call::Request,
            (Place::Client, host),
            self.transactions.habits.patience,
            move |it, respond| it.acquire((host, worker.group), owner, limit, respond),
            move |it, lease| {
                match lease.flatten() {
                    Some(lease) if worker.uses_receipts => {
                        it.take_messages(worker.group, owner, lease);
                        it.rest(worker);
                    }
                    Some(lease) => it.take_jobs(worker, (host, owner), lease),
                    None => it.rest(worker),
                }
                Ok(())
            },
        );
        Ok(())
    }

    fn take_jobs(&mut self, worker: Worker, (host, owner): (usize, LockOwner), (epoch, acquired): Lease) {
        if self.has_mishap() {
            // It crashes, and another one starts. Only a session ends with it.
            if worker.session.is_some() {
                self.soon(self.place(host), move |it| it.end_session(host, owner));
            }
            let session = worker.session.map(|_| self.new_session());
            return self.rest(Worker { session, ..worker });
        }
        let held = Acknowledgements {
            owner,
            leased_in: worker.session.is_none().then_some(epoch),
            ranges: Vec::new(),
            remarks: if worker.session.is_none() { self.shares.delays.remarks() } else { Remarks::default() },
        };
        self.work(worker, held, acquired.records.iter().flat_map(|it| each(&it.offsets)).collect());
    }

    /// Decides about some records. That may take longer than their locks last.
    fn work(&mut self, worker: Worker, held: Acknowledgements, jobs: Vec<Offset>) {
        let lock = self.shares.policy(worker.group).lock_duration.as_micros() as Micros;
        let longest = if self.has_mishap() { 3 * lock } else { WORK };
        let time = self.shares.rng.below(longest);
        self.after(Place::Client, time, move |it| {
            let postpones = worker.session.is_none() && it.shares.delays.postpones();
            // This continues after the faults have ended, so that some groups end at their bound of delayed records.
            let postpones_all = held.remarks.delay == Some(WEEK);
            let ranges = ranges(jobs.into_iter().map(|offset| match it.verdict_on(offset) {
                _ if postpones_all => (offset, AcknowledgeType::Postpone),
                AcknowledgeType::Release if postpones => (offset, AcknowledgeType::Postpone),
                verdict => (offset, verdict),
            }));
            it.report(worker, Acknowledgements { ranges, ..held }, 3);
            Ok(())
        });
    }

    fn verdict_on(&mut self, offset: Offset) -> AcknowledgeType {
        use AcknowledgeType::{Accept, Reject, Release, Renew};
        if self.has_mishap() {
            return [Release, Reject, Renew][self.shares.rng.below(3) as usize];
        }
        if self.healing.is_none() && self.shares.receipts.keeps_failing(offset) { Release } else { Accept }
    }

    /// Sends acknowledgements, and perhaps again whatever the answer is. Then goes on with the records that it has renewed.
    fn report(&mut self, worker: Worker, acks: Acknowledgements, attempts: u32) {
        let (host, sent) = (self.route(self.shares.group()), acks.clone());
        self.remote(
            Call::Request,
            (Place::Client, host),
            self.transactions.habits.patience,
            move |it, respond| it.acknowledge((host, worker.group), sent, respond),
            move |it, is_done| {
                let renewed = acks.ranges.iter().filter(|(_, kind)| *kind == AcknowledgeType::Renew);
                let renewed: Vec<_> = renewed.flat_map(|(offsets, _)| each(offsets)).collect();
                if attempts > 1 && (is_done != Some(true) || it.has_mishap()) {
                    let pause = it.shares.rng.below(IDLE);
                    it.after(Place::Client, pause, move |it| {
                        it.report(worker, acks, attempts - 1);
                        Ok(())
                    });
                } else if renewed.is_empty() {
                    it.ask_for_jobs(worker)?;
                } else {
                    it.work(worker, acks, renewed);
                }
                Ok(())
            },
        );
    }
}
