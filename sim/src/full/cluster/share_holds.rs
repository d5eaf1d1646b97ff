//! The features of job queues in a history with share groups: a limit on backoff, jobs for next week, held jobs,
//! purges, replacements, redrives, and an order that begins while jobs run.

use std::time::Duration;

use broker_core::record::Offset;
use broker_core::record::named::BatchIds;
use broker_core::share::{DelayedJobs, SharePolicy};
use bytes::Bytes;

use super::share_delays::WEEK;
use super::tasks::Place;
use super::{Cluster, What};
use crate::full::app::shares::{redriven, replacement};
use crate::full::mutant::Mutant;
use crate::full::plan::Micros;
use crate::full::workload::Feature;
use crate::invariant::Checked;
use crate::rng::{Rng, Stream};

/// The longest time until the operator looks at the held jobs, purges a group, and turns the order on.
const LOOK: Micros = 200_000;
const PURGE: Micros = 3_000_000;
const ORDER: Micros = 4_000_000;
/// The longest time between two replacements, and the longest time that an impatient sender waits for its commit.
const REPLACE: Micros = 100_000;
const PATIENCE: Micros = 5_000;

pub(super) struct Holds {
    rng: Rng,
    pub(super) is_on: bool,
    /// Whether the topic delays the records that have a timestamp until next week.
    has_schedules: bool,
    holds_failed: bool,
    has_purges: bool,
    /// Whether the first group gets its order only after it has begun.
    orders_late: bool,
    /// Whether the jobs have deduplication ids.
    pub(super) has_ids: bool,
    /// Whether workers mostly ask for one job, so that keys wait for their turns.
    has_backlog: bool,
}

impl Holds {
    /// Only a plain partition, which has neither compaction nor transactions, gets jobs with ids.
    pub(super) fn new(seed: u64, is_plain: bool, mutant: Option<Mutant>) -> Self {
        let mut rng = Rng::new(seed, Stream::Holds);
        let features = [Feature::Schedules, Feature::Holds, Feature::Ids, Feature::Receipts];
        let is_on = mutant.map_or(rng.chance(650), |it| features.iter().any(|feature| it.needs(*feature)));

        let mut draw = |chance, feature: Option<Feature>| {
            let is_drawn = is_on && rng.chance(chance);
            mutant.map_or(is_drawn, |mutant| feature.is_some_and(|feature| mutant.needs(feature)))
        };
        Self {
            is_on,
            has_schedules: draw(400, Some(Feature::Schedules)),
            holds_failed: draw(600, Some(Feature::Holds)),
            has_purges: draw(300, Some(Feature::Purges)),
            orders_late: draw(400, None),
            has_ids: draw(500, Some(Feature::Ids)) && is_plain,
            has_backlog: draw(250, Some(Feature::Backlog)),
            rng,
        }
    }

    /// Whether a worker asks for only one job.
    pub(super) fn asks_for_one(&mut self) -> bool {
        self.has_backlog && self.rng.chance(950)
    }

    /// Adds the configs of job queues to the groups, and changes the topic's delay.
    pub(super) fn configure(&mut self, policies: &mut [SharePolicy], topic_delay: &mut Option<Duration>) {
        if !self.is_on {
            return;
        }
        // Every job with an id has a timestamp, so none would be due.
        self.has_schedules &= policies[0].max_delayed_records > 1 && !self.has_ids;
        self.orders_late &= policies[0].local.is_ordered;
        policies[0].local.is_ordered &= !self.orders_late;

        for policy in policies {
            policy.local.holds_failed = self.holds_failed;
            policy.local.max_backoff_records = Some(self.rng.between(2, 40) as u32);

            if self.has_schedules && self.rng.chance(700) {
                policy.max_delayed_records = self.rng.between(20, 600) as u32;
            }
        }
        if self.has_schedules {
            *topic_delay = Some(WEEK);
        }
    }
}

impl Cluster {
    pub(super) fn start_holds(&mut self) {
        let Holds { holds_failed, has_purges, orders_late, has_ids, .. } = self.shares.holds;
        if holds_failed {
            self.plan_held_job();
        }
        if has_purges {
            self.plan_purge();
        }
        if orders_late {
            self.plan_order();
        }
        if has_ids {
            self.plan_replacement();
        }
    }

    /// The operator retries or discards a held job. The jobs that are held when the faults end stay held.
    fn plan_held_job(&mut self) {
        let pause = self.shares.holds.rng.below(LOOK);
        self.after(Place::Client, pause, |it| {
            if it.healing.is_some() {
                return Ok(());
            }
            it.plan_held_job();

            let held = it.shares.book.borrow().held(0);
            let host = it.route(it.shares.group());
            let rng = &mut it.shares.holds.rng;
            let Some(&offset) = rng.pick(&held) else { return Ok(()) };

            if rng.chance(700) {
                let offsets = offset..offset.plus(rng.tailed(1, 100) as u32);
                let jobs = DelayedJobs { offsets, includes_scheduled: rng.chance(200) };
                it.soon(it.place(host), move |it| it.retry((host, 0), jobs));
            } else {
                it.soon(it.place(host), move |it| it.cancel((host, 0), offset));
            }
            Ok(())
        });
    }

    fn plan_purge(&mut self) {
        let pause = self.shares.holds.rng.below(PURGE);
        self.after(Place::Client, pause, |it| {
            if it.healing.is_none() {
                let group = it.shares.holds.rng.below(it.shares.starts.len() as u64);
                let host = it.route(it.shares.group());
                it.soon(it.place(host), move |it| it.purge((host, group)));
                it.plan_purge();
            }
            Ok(())
        });
    }

    fn plan_order(&mut self) {
        let pause = self.shares.holds.rng.below(ORDER);
        self.after(Place::Client, pause, |it| {
            it.shares.order_first_group();
            Ok(())
        });
    }

    /// A sender replaces one of the last jobs, in whatever state that job is, or an operator redrives one that has
    /// ended.
    fn plan_replacement(&mut self) {
        let pause = self.shares.holds.rng.below(REPLACE);
        self.after(Place::Client, pause, |it| {
            if it.healing.is_some() {
                return Ok(());
            }
            it.plan_replacement();

            let end = it.shared_offsets().end.as_i64();
            let near = Offset::new(end - it.shares.holds.rng.tailed(1, 200) as i64);
            let has_redrives = it.mutant.is_none_or(|mutant| mutant.needs(Feature::Redrives));
            if has_redrives && it.shares.holds.rng.chance(500) {
                it.redrive_from(near);
                return Ok(());
            }
            let Some(id) = it.shares.book.borrow().id_from(near) else { return Ok(()) };

            let number: u64 = it.shares.holds.rng.any();
            let second = it.shares.book.borrow().id_from(near.plus((number % 3) as u32));
            let mut ids: Vec<_> = second.into_iter().chain([id]).collect();
            ids.dedup();

            let batch = replacement(&ids, number);
            let host = it.route(it.shares.group());
            it.soon(it.place(host), move |it| it.replace_job(host, batch));
            Ok(())
        });
    }

    fn redrive_from(&mut self, near: Offset) {
        let Some((original, id)) = self.shares.book.borrow().ended_from(near) else { return };
        let batch = redriven(&id, original, self.mutant);

        let host = self.route(self.shares.group());
        self.soon(self.place(host), move |it| it.propose_with(host, batch, ()));
    }

    /// Takes the steps of a broker that gets a replacement. Some senders give up before the batch is committed, or even
    /// before it reaches the node.
    fn replace_job(&mut self, host: usize, batch: Bytes) -> Checked {
        let Some(running) = self.share_runtime(host)? else { return Ok(()) };
        let group = self.shares.group();
        let state = self.replica(host, group).expect("the host leads the partition").shared.state.clone();
        let ids = BatchIds::of(&batch).expect("a replacement is a named batch");

        if self.mutant == Some(Mutant::ReplacedJobNotWithheld) {
            let permit = state.permit_replacement(&ids, 0, running.runtime.epoch());
            permit.iter().for_each(|permit| permit.open());
            return self.propose_with(host, batch, permit);
        }

        let Ok(guard) = running.runtime.begin_replacement(&state, 0, &ids) else { return Ok(()) };
        let rng = &mut self.shares.holds.rng;
        let delay = rng.below(PATIENCE);
        let patience = rng.chance(300).then(|| rng.below(2 * PATIENCE));

        let Some(patience) = patience else {
            self.after(self.place(host), delay, move |it| it.propose_with(host, batch, guard));
            return Ok(());
        };
        self.after(self.place(host), delay, move |it| it.propose_with(host, batch, ()));
        self.after(self.place(host), patience, move |_| {
            drop(guard);
            Ok(())
        });
        Ok(())
    }

    /// Proposes a batch, and keeps `guard` until the node has answered.
    fn propose_with(&mut self, host: usize, batch: Bytes, guard: impl Sized + 'static) -> Checked {
        self.ask_node((host, self.shares.group()), What::Propose, &batch, move |_, _| {
            drop(guard);
            Ok(())
        })
    }
}
