//! Workers that behave like clients of SQS. They choose the durations of their locks, and their receipts name the
//! records. Until the faults end, they extend and shorten deadlines, and use their receipts late and repeatedly.

use std::cmp::Ordering;
use std::time::Duration;

use broker_core::record::Offset;
use broker_core::service::share::{AcknowledgeType, Acknowledgements, LockOwner, Purge, Remarks, ShareError};
use broker_core::share::{SharePolicy, Subscription};

use super::Cluster;
use super::share_locks::TURNS_AFTER;
use super::share_steps::{Lease, Running};
use super::share_workers::{WORK, is_poison, ranges};
use super::tasks::{Call, Place, Then};
use crate::full::app::shares::{UNLIMITED, each};
use crate::full::mutant::Mutant;
use crate::full::plan::Micros;
use crate::full::workload::Feature;
use crate::invariant::Checked;
use crate::rng::{Rng, Stream};

/// The longest durations of a short lock and of a long lock. A long lock can outlast an election.
const SHORT_LOCK_MS: u64 = 100;
const LONG_LOCK_MS: u64 = 2_000;
/// The longest pause between two requests with the same receipt, and the longest pause of a frozen worker.
const PAUSE: Micros = 150_000;
const FROZEN: Micros = 2_000_000;

pub(super) struct Receipts {
    pub(super) rng: Rng,
    /// Whether the history has such workers, an operator who ends locks, turns of failing jobs, and groups without a
    /// limit on deliveries.
    pub(super) is_on: bool,
    /// Whether every third job keeps failing, and returns soon and without a limit.
    has_outage: bool,
}

impl Receipts {
    pub(super) fn new(seed: u64, is_job_queue: bool, mutant: Option<Mutant>) -> Self {
        let mut rng = Rng::new(seed, Stream::Receipts);
        let is_drawn = is_job_queue && rng.chance(500);
        let is_on = mutant.map_or(is_drawn, |mutant| mutant.needs(Feature::Receipts));
        let has_outage = mutant.map_or(is_on && seed % 5 == 2, |mutant| mutant.needs(Feature::Outage));
        Self { rng, is_on, has_outage }
    }

    /// Whether a job is never accepted before the faults end.
    pub(super) fn keeps_failing(&self, offset: Offset) -> bool {
        is_poison(offset) || self.has_outage && offset.as_i64() % 3 == 0
    }

    /// Lets a group's failing jobs take turns, and sometimes removes its limit on deliveries.
    pub(super) fn configure(&mut self, policy: &mut SharePolicy) {
        policy.local.takes_turns_after = self.is_on.then_some(TURNS_AFTER);
        if self.has_outage || self.is_on && self.rng.chance(250) {
            policy.delivery_count_limit = UNLIMITED;
        }
        if self.has_outage {
            policy.retry_backoff = Duration::ZERO;
        }
    }

    pub(super) fn purge_scope(&mut self) -> Purge {
        if self.is_on && self.rng.chance(700) { Purge::WithRunning } else { Purge::Waiting }
    }

    /// The duration that a worker chooses in a lease or a renewal.
    pub(super) fn lock(&mut self, is_healed: bool) -> Duration {
        let millis = match self.rng.below(10) {
            _ if is_healed => LONG_LOCK_MS,
            0 => 0,
            1..=4 => self.rng.between(1, SHORT_LOCK_MS),
            _ if self.has_outage => self.rng.between(1, SHORT_LOCK_MS),
            _ => self.rng.between(1, LONG_LOCK_MS),
        };
        Duration::from_millis(millis)
    }
}

impl Cluster {
    /// Deletes the quick jobs of a lease in one request, and continues with each slow job on its own.
    pub(super) fn take_messages(&mut self, group: u64, owner: LockOwner, (epoch, acquired): Lease) {
        let receipt = Acknowledgements {
            owner,
            leased_in: Some(epoch),
            ranges: Vec::new(),
            remarks: Remarks { names_record: true, ..Remarks::default() },
        };
        let mut quick = Vec::new();

        // The locks of a key's jobs then end at different times, between which a leader may fail.
        let are_all_slow = self.shares.limits.has_followers && self.shares.receipts.rng.chance(400);

        for offset in acquired.records.iter().flat_map(|it| each(&it.offsets)) {
            let keeps_failing = self.shares.receipts.keeps_failing(offset);
            let rng = &mut self.shares.receipts.rng;
            if self.healing.is_none() && (keeps_failing || are_all_slow || rng.chance(self.shares.mishaps)) {
                let renewals = rng.below(4);
                self.run_slow_job(group, receipt.clone(), offset, renewals);
            } else {
                quick.push((offset, AcknowledgeType::Accept));
            }
        }

        if !quick.is_empty() {
            let time = self.shares.receipts.rng.below(WORK);
            let deletes = Acknowledgements { ranges: ranges(quick.into_iter()), ..receipt };
            self.use_receipt(group, deletes, time, 3);
        }
    }

    /// Changes the deadline of a job several times, and then deletes the job unless it is poison. The worker does not
    /// care whether it still has the lock.
    fn run_slow_job(&mut self, group: u64, receipt: Acknowledgements, offset: Offset, renewals: u64) {
        let offsets = offset..offset.plus(1);
        let mut time = 0;

        for _ in 0..renewals {
            time += self.receipt_pause();
            let mut renewal = receipt.clone();
            renewal.ranges.push((offsets.clone(), AcknowledgeType::Renew));
            renewal.remarks.lock = Some(self.shares.receipts.lock(false));
            self.use_receipt(group, renewal, time, 2);
        }

        if !self.shares.receipts.keeps_failing(offset) {
            time += self.receipt_pause();
            let delete = Acknowledgements { ranges: vec![(offsets, AcknowledgeType::Accept)], ..receipt };
            self.use_receipt(group, delete, time, 3);
        }
    }

    fn receipt_pause(&mut self) -> Micros {
        let rng = &mut self.shares.receipts.rng;
        let longest = if rng.chance(200) { FROZEN } else { PAUSE };
        rng.below(longest)
    }

    /// Sends a request after a pause, and perhaps again whatever the answer is. Renewals end with the faults.
    fn use_receipt(&mut self, group: u64, acks: Acknowledgements, pause: Micros, attempts: u32) {
        self.after(Place::Client, pause, move |it| {
            if it.healing.is_some() && acks.remarks.lock.is_some() {
                return Ok(());
            }
            let host = it.route(it.shares.group());
            let sent = acks.clone();

            it.remote(
                Call::Request,
                (Place::Client, host),
                it.transactions.habits.patience,
                move |it, respond| it.acknowledge_receipt((host, group), sent, respond),
                move |it, is_done| {
                    if attempts > 1 && (is_done != Some(true) || it.has_mishap()) {
                        let pause = it.receipt_pause();
                        it.use_receipt(group, acks, pause, attempts - 1);
                    }
                    Ok(())
                },
            );
            Ok(())
        });
    }

    /// A worker uses a receipt that names its records. This takes the steps of `SharePartition::acknowledge` one by
    /// one, because the book must know at which moment the leader decides.
    fn acknowledge_receipt(
        &mut self,
        (host, group): (usize, u64),
        acks: Acknowledgements,
        respond: Then<bool>,
    ) -> Checked {
        let Some(Running { runtime, .. }) = self.share_runtime(host)? else { return respond(self, false) };
        if acks.leased_in == Some(runtime.epoch()) {
            return self.decide_receipt((host, group), acks, respond);
        }

        let of = Subscription { group, reset: 0 };
        self.spawn(host, async move { runtime.look_ahead(of).await }, move |it, ()| {
            it.decide_receipt((host, group), acks, respond)
        })
    }

    fn decide_receipt(
        &mut self,
        (host, group): (usize, u64),
        acks: Acknowledgements,
        respond: Then<bool>,
    ) -> Checked {
        let Some(running) = self.share_runtime(host)? else { return respond(self, false) };
        let epoch = running.runtime.epoch();
        if acks.leased_in > Some(epoch) {
            return respond(self, false);
        }

        let (partition, reset) = self.open_shared(host, group, &running);
        let mut passed = acks.clone();
        let is_lenient = self.mutant == Some(Mutant::LateDeleteIgnored) && acks.remarks.lock.is_none();
        passed.remarks.names_record &= !is_lenient;

        let decided = running.runtime.with(|leader, now| {
            let before = leader.locked(group);
            leader.acknowledge(now, Subscription { group, reset }, &passed)?;
            Ok(leader.locked(group).cmp(&before))
        });
        self.note(host, "receipt", self.shares.partition, 0, || format!("{acks:?}: {decided:?}"));

        let names_records = self.shares.book.borrow().names_records(group, &acks);
        let locks = match decided {
            Err(ShareError::Partition(_)) => return respond(self, false),
            Err(_) if is_lenient && names_records => Some(Ordering::Equal),
            decided => decided.ok(),
        };
        let reset = running.reset_for(group, reset);
        let at = (epoch, Subscription { group, reset });
        let clocks = self.clocks(host);

        let checked = match names_records {
            true => self.shares.book.borrow_mut().receipt_used(clocks, at, &acks, locks),
            false => self.shares.book.borrow_mut().acknowledged(clocks, at, &acks, locks.is_some()),
        };
        checked.map_err(|breach| self.share_violation(host, breach))?;
        if locks.is_none() {
            return respond(self, false);
        }

        // A request without records only waits for the commit of all earlier changes.
        passed.ranges.clear();
        let skips_commit =
            self.mutant == Some(Mutant::RenewalAnsweredBeforeCommit) && acks.remarks.lock.is_some();
        let committing = async move { skips_commit || partition.acknowledge(&passed).await.is_ok() };

        self.spawn(host, committing, move |it, is_done| {
            if is_done {
                let checked = it.shares.book.borrow_mut().receipt_answered((it.now, clocks.1), at, &acks);
                checked.map_err(|breach| it.share_violation(host, breach))?;
            }
            respond(it, is_done)
        })
    }
}
