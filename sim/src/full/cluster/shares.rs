//! The state of a history with share groups, its operator and its end.
//!
//! | module | what it does |
//! |---|---|
//! | `share_workers` | the clients |
//! | `share_delays` | which records wait for their time |
//! | `share_holds` | the configs and the operations of job queues |
//! | `share_receipts` | the clients that behave like those of SQS |
//! | `share_limits` | the rate, the limit on running jobs, and followers |
//! | `share_locks` | the turns of failing jobs, and the operator who ends locks |
//! | `share_steps`, `share_host` | run the real [`ShareRuntime`](broker_core::share::ShareRuntime), and do its I/O |

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use broker_core::record::{Isolation, Offset};
use broker_core::share::{LocalPolicy, Settle, SharePolicy, Subscription};
use raft_core::{GroupId, LogIndex};

use super::Cluster;
use super::share_delays::Delays;
use super::share_holds::Holds;
use super::share_limits::Limits;
use super::share_receipts::Receipts;
use super::share_steps::Running;
use super::tasks::Place;
use crate::full::app::Model;
use crate::full::app::shares::{
    Book, BrokenInvariant, QueueRetention, QueueSenders, SharedPartition, UNLIMITED,
};
use crate::full::mutant::Mutant;
use crate::full::options::RunOptions;
use crate::full::plan::{Micros, PARTITIONS, Plan};
use crate::full::workload::{Feature, Workload};
use crate::invariant::{Checked, Violation};
use crate::rng::{Rng, Stream, mix};

/// The longest time between two resets, or two changes of configs.
const RESETS: Micros = 3_000_000;
/// How long a pause lasts. Every fourth period of this length is a pause.
const PAUSE: Micros = 300_000;

pub(super) struct Shares {
    pub(super) rng: Rng,
    pub(super) delays: Delays,
    pub(super) holds: Holds,
    pub(super) receipts: Receipts,
    pub(super) limits: Limits,
    /// Decides how sessions end.
    pub(super) order_rng: Rng,
    /// The one partition that the share groups read. `None` if the history has none.
    pub(super) partition: Option<GroupId>,
    pub(super) book: Rc<RefCell<Book>>,
    /// The cluster metadata: where each group starts, by the number of its reset.
    pub(super) starts: Vec<Vec<Offset>>,
    /// The host that is cut off from the managers for good, and the configs that it has last heard of.
    pub(super) cut_off: (usize, Vec<SharePolicy>),
    pub(super) leaders: BTreeMap<usize, Running>,
    /// For each host, when the last stall of its reads ends.
    pub(super) read_stalls: BTreeMap<usize, Micros>,
    /// The commands of all leaders.
    pub(super) settles: Vec<Settle>,
    /// When the last one was submitted.
    pub(super) submitted_at: Micros,
    /// The chances in a thousand that a worker does something wrong, and that the dead-letter topic refuses letters.
    pub(super) mishaps: u64,
    pub(super) refusals: u64,
    /// Whether the last read has met a damaged log. The groups cannot go on then.
    pub(super) is_unreadable: bool,
    /// Whether the operator pauses the groups.
    has_pauses: bool,
    /// Set by mutants.
    caps_deliveries: bool,
    skips_turns: bool,
}

impl Shares {
    pub(super) fn new(options: &RunOptions, plan: &Plan) -> Self {
        let RunOptions { seed, mutant, .. } = *options;
        let mut rng = Rng::new(seed, Stream::Shares);
        let mut delays = Delays::new(seed, plan.nodes, mutant);
        let partition =
            if plan.has_transactions() { PARTITIONS[rng.below(2) as usize] } else { GroupId::ROOT };
        let mut policies: Vec<_> = (0..rng.between(1, 2))
            .map(|_| SharePolicy {
                lock_duration: Duration::from_millis(rng.between(40, 500)),
                delivery_count_limit: rng.between(2, 5) as u16,
                max_record_locks: rng.between(8, 80) as u32,
                max_delayed_records: 1,
                retry_backoff: Duration::ZERO,
                retry_backoff_max: Duration::ZERO,
                is_renew_enabled: rng.chance(850),
                isolation: if rng.chance(600) {
                    Isolation::ReadCommitted
                } else {
                    Isolation::ReadUncommitted
                },
                has_dead_letters: rng.chance(600),
                as_of: LogIndex::ZERO,
                local: LocalPolicy::default(),
            })
            .map(|policy| delays.of_group(policy))
            .collect();

        let mut order_rng = Rng::new(seed, Stream::Order);
        if mutant.map_or(order_rng.chance(600), |mutant| mutant.needs(Feature::Order)) {
            let most = if order_rng.chance(500) { 8 } else { 99 };
            policies[0].local.is_ordered = mutant.is_some() || order_rng.chance(700);
            policies[0].local.max_blocked_ranges = order_rng.between(1, most) as u32;
        }

        let mut holds = Holds::new(seed, !plan.has_transactions() && !options.has_cleaners(), mutant);
        let mut topic_delay = delays.of_topic();
        holds.configure(&mut policies, &mut topic_delay);

        let mut receipts = Receipts::new(seed, holds.is_on, mutant);
        policies.iter_mut().for_each(|policy| receipts.configure(policy));

        let limits = Limits::new(seed, mutant);
        policies.iter_mut().for_each(|policy| policy.local.limits = limits.chosen);

        let mut old_policies = policies.clone();
        old_policies[0].local.is_ordered &= mutant != Some(Mutant::OldConfigsIgnoreOrder);

        let groups = policies.len();
        let mut book = Book::new(policies, topic_delay);
        if mutant.map_or(mix(seed).is_multiple_of(4), |mutant| mutant.needs(Feature::QueueRetention)) {
            book.retention = Some(QueueRetention::new(groups, mutant));
        }

        Self {
            partition: (options.chosen_workload() == Workload::Shares).then_some(partition),
            starts: vec![vec![Offset::ZERO]; groups],
            cut_off: (rng.below(plan.nodes as u64) as usize, old_policies),
            book: Rc::new(RefCell::new(book)),
            leaders: BTreeMap::new(),
            read_stalls: BTreeMap::new(),
            settles: Vec::new(),
            submitted_at: 0,
            mishaps: rng.between(10, 120),
            refusals: rng.below(900),
            is_unreadable: false,
            has_pauses: mutant.map_or(seed % 4 == 3, |mutant| mutant == Mutant::OldMetadataEndsPause),
            caps_deliveries: mutant == Some(Mutant::UnlimitedTakenForDefault),
            skips_turns: mutant == Some(Mutant::FailingJobsGoFirst),
            rng,
            delays,
            holds,
            receipts,
            limits,
            order_rng,
        }
    }

    /// The model of a group, with that of the share groups if they read it.
    pub(super) fn around(
        &mut self,
        group: GroupId,
        model: Box<dyn Model>,
        mutant: Option<Mutant>,
    ) -> Box<dyn Model> {
        if self.partition != Some(group) {
            return model;
        }

        let model: Box<dyn Model> =
            if self.holds.has_ids { Box::new(QueueSenders::new(mutant)) } else { model };
        let kept = *self.rng.pick(&[0, 30, 100, 300]).expect("there are four");
        Box::new(SharedPartition::new(model, self.book.clone(), kept))
    }

    pub(super) fn group(&self) -> GroupId {
        self.partition.expect("the history has share groups")
    }

    /// The configs of a group in the metadata of a host.
    pub(super) fn known_policy(&self, host: usize, group: u64) -> SharePolicy {
        if host == self.cut_off.0 { self.cut_off.1[group as usize] } else { self.policy(group) }
    }

    /// The configs of a group, as the managers have them.
    pub(super) fn policy(&self, group: u64) -> SharePolicy {
        let mut policy = self.book.borrow().policies[group as usize];
        if self.caps_deliveries && policy.delivery_count_limit == UNLIMITED {
            policy.delivery_count_limit = 5;
        }
        if self.skips_turns {
            policy.local.takes_turns_after = None;
        }
        policy
    }

    /// The operator's command returns only when every leader knows of the order, so all hosts learn of it at once.
    pub(super) fn order_first_group(&mut self) {
        self.book.borrow_mut().policies[0].local.is_ordered = true;
        self.cut_off.1[0].local.is_ordered = true;

        for Running { runtime, .. } in self.leaders.values() {
            if let Some(mut policy) = runtime.with(|leader, _| leader.policy(0)) {
                policy.local.is_ordered = true;
                runtime.configure(0, policy);
            }
        }
    }

    /// A group after its last reset.
    pub(super) fn current(&self, group: u64) -> Subscription {
        Subscription { group, reset: self.starts[group as usize].len() as u64 - 1 }
    }
}

impl Cluster {
    pub(super) fn start_shares(&mut self) {
        if self.shares.partition.is_some() {
            (0..self.shares.starts.len()).for_each(|group| self.start_workers(group as u64));
            self.plan_reset();
            self.plan_config_change();
            self.plan_cancellation();
            self.start_holds();
            if self.shares.receipts.is_on {
                self.plan_lock_end();
            }
        }
    }

    /// The operator cancels one of the last records, or makes some of them due, in whatever state they are.
    fn plan_cancellation(&mut self) {
        let Some(pause) = self.shares.delays.until_cancellation() else { return };
        self.after(Place::Client, pause, |it| {
            if it.healing.is_some() {
                return Ok(());
            }
            let end = it.shared_offsets().end;
            let (group, offset) = it.shares.delays.job_to_cancel(it.shares.starts.len() as u64, end);
            let host = it.route(it.shares.group());

            match it.shares.delays.jobs_to_retry(offset) {
                Some(jobs) => it.soon(it.place(host), move |it| it.retry((host, group), jobs)),
                None => it.soon(it.place(host), move |it| it.cancel((host, group), offset)),
            }
            it.plan_cancellation();
            Ok(())
        });
    }

    /// The operator gives a group a dead-letter topic, another delivery, or any number of deliveries.
    fn plan_config_change(&mut self) {
        let pause = self.shares.rng.below(RESETS);
        self.after(Place::Client, pause, |it| {
            if it.healing.is_none() {
                let (rng, mut book) = (&mut it.shares.rng, it.shares.book.borrow_mut());
                let group = rng.below(book.policies.len() as u64) as usize;
                let policy = &mut book.policies[group];
                policy.as_of = policy.as_of.next();
                policy.has_dead_letters |= rng.chance(300);
                policy.delivery_count_limit =
                    policy.delivery_count_limit.saturating_add(rng.chance(300).into());
                it.shares.receipts.configure(policy);
                drop(book);
                it.plan_config_change();
            }
            Ok(())
        });
    }

    /// The operator lets a group start anew, although it has workers. The offset may be deleted.
    fn plan_reset(&mut self) {
        let pause = self.shares.rng.below(RESETS);
        self.after(Place::Client, pause, |it| {
            if it.healing.is_none() {
                let (end, Shares { rng, starts, .. }) = (it.shared_offsets().end, &mut it.shares);
                let group = rng.below(starts.len() as u64) as usize;
                let most = if rng.chance(700) { 1_000 } else { 40 };
                let start = Offset::new(end.as_i64() - rng.below(most) as i64).max(Offset::ZERO);
                starts[group].push(start);

                if let Some(retention) = &mut it.shares.book.borrow_mut().retention {
                    retention.reset(it.shares.current(group as u64), start);
                }
                it.plan_reset();
            }
            Ok(())
        });
    }

    /// The version of the metadata that has last paused or resumed the groups, and whether they are paused.
    pub(super) fn share_pause(&self) -> (u64, bool) {
        if self.healing.is_some() || !self.shares.has_pauses {
            return (u64::MAX, false);
        }
        let period = self.now / PAUSE;
        (period, period % 4 == 3)
    }

    pub(super) fn shared_offsets(&mut self) -> Range<Offset> {
        self.oracle.model(self.shares.group()).records().expect("share groups keep them").offsets()
    }

    /// The present time, and the wall clock of a host in milliseconds.
    pub(super) fn clocks(&self, host: usize) -> (Micros, i64) {
        (self.now, (self.now / 1_000) as i64 + self.shares.delays.skew_ms(host))
    }

    pub(super) fn share_violation(&self, host: usize, (invariant, seen): BrokenInvariant) -> Box<Violation> {
        Violation::by(self.hosts[host].id(), invariant, seen).within(self.shares.group())
    }

    /// In a healed cluster, each group settles all records that come due (X19 and X47).
    pub(super) fn check_shares(&mut self) -> Checked {
        let Some(partition) = self.shares.partition else { return Ok(()) };
        let records = self.oracle.model(partition).records().expect("share groups keep them");
        let mut book = self.shares.book.borrow_mut();
        let mut groups = (0..self.shares.starts.len()).map(|group| self.shares.current(group as u64));
        let checked = groups.try_for_each(|of| book.check_done(of, records));
        book.marks.drain(..).for_each(|mark| self.summary.marks.hit(mark));
        match checked {
            Err((invariant, seen)) if !self.shares.is_unreadable => {
                Err(Violation::new(invariant, seen).within(partition))
            }
            _ => Ok(()),
        }
    }
}
