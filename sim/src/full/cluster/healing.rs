//! The end of a history: all faults stop, and the cluster must recover in time.

use raft_core::GroupId;

use super::{Cluster, Event, What, managers};
use crate::full::plan::{Death, Micros};
use crate::invariant::{Checked, Invariant, Violation};

/// The minimum length of a history: delivered frames, finished disk rounds, and timers with work to do.
pub const MIN_STEPS: u64 = 2_000;
/// How many election timeouts a healed cluster may take until it has leaders and commits. The core draws each timeout from
/// `[election_timeout, 2 * election_timeout)`; this counts the lower bound.
const HEALING_TIMEOUTS: u64 = 10;
/// The same in a world with a small send window. A group serves nothing before a majority has caught up, and that is slow
/// there.
const SMALL_WINDOW_TIMEOUTS: u64 = 100;
/// The entries that a follower must get in each election timeout, if a small window needs even more time. Each one can take
/// a read of the log, a round trip and a write.
const SMALL_WINDOW_ENTRIES: u64 = 2;
/// How many times longer it may take until all replicas agree. That depends on the length of the log.
const AGREEING_FACTOR: u64 = 100;
/// How long a transaction may stay open in a cluster that commits again: six times the longest timeout of a producer.
const TRANSACTIONS_END: Micros = 15_000_000;
/// How long the members of the consumer protocol may take then: several sessions, and a classic rebalance before.
const SUBSCRIBERS_SETTLE: Micros = 15_000_000;
/// How long share groups with unsettled records may write nothing there. They may have to wait for a transaction.
const SHARES_IDLE: Micros = TRANSACTIONS_END + 5_000_000;
/// The interval between two looks at a healed cluster.
const LOOK: Micros = 20_000;
/// Faults end at this time, even if too little has happened.
const LATEST: Micros = 120_000_000;

/// The demands on a healed cluster.
pub(super) struct Healing {
    /// By this time, each group has a leader, and has done its operation.
    until: Micros,
    /// How long that may take.
    timeout: Micros,
    /// When that was last so. A leader may have a reason to hand over later, which takes a moment.
    led_at: Micros,
    /// By this time, all replicas have the same log.
    agree_until: Micros,
    /// An operation in each group that must be done.
    wanted: Vec<(GroupId, u64)>,
}

impl Cluster {
    pub(super) fn is_time_to_heal(&self) -> bool {
        let summary = &self.summary;
        let is_enough = summary.steps() >= MIN_STEPS && summary.crashes >= 2 && summary.partitions >= 1;
        let have_faults_begun = self.slow_links.is_none() && self.copies.is_none();
        have_faults_begun && self.now >= self.plan.faults_until && (is_enough || self.now >= LATEST)
    }

    /// Whether leaders send only a few entries at a time, so that followers catch up slowly.
    pub(super) fn is_window_small(&self) -> bool {
        self.plan.raft.max_append_bytes < 1 << 20
    }

    /// How many election timeouts may pass until each group commits again.
    fn healing_timeouts(&self) -> u64 {
        if !self.is_window_small() {
            return HEALING_TIMEOUTS;
        }
        // A leader without a majority has gone on appending. All of that must be copied before the next commit.
        let groups = self.plan.groups.iter().map(|plan| plan.group);
        let cores = groups.flat_map(|group| (0..self.hosts.len()).filter_map(move |at| self.core(at, group)));
        let backlog = cores.map(|core| core.log().last_index().since(core.commit())).max().unwrap_or(0);
        SMALL_WINDOW_TIMEOUTS.max(backlog / SMALL_WINDOW_ENTRIES)
    }

    pub(super) fn heal(&mut self) -> Checked {
        let now = self.now;
        self.trace.event(now, 0, "heal", None, 0, String::new);
        let timeout = self.plan.raft.election_timeout.as_micros() as u64 * self.healing_timeouts();
        let agree_until = now + AGREEING_FACTOR * timeout;
        self.healing =
            Some(Healing { until: now + timeout, timeout, led_at: now, agree_until, wanted: Vec::new() });
        self.network.heal(now);
        for at in 0..self.hosts.len() {
            self.hosts[at].calm();
            if let Some(done) = self.hosts[at].restart_round(now) {
                self.plan_disk(at, done);
            }
            let life = self.hosts[at].life;
            for (number, done_at) in self.hosts[at].restart_reads(now) {
                self.schedule(done_at, Event::Read { host: at, life, number });
            }
            for (number, done_at) in self.hosts[at].restart_states(now) {
                self.schedule(done_at, Event::State { host: at, life, number });
            }
            if let Some(done_at) = self.hosts[at].restart_maintenance(now) {
                self.schedule(done_at, Event::Maintenance { host: at, life });
            }
            if self.hosts[at].process.is_some() {
                self.on_resume(at, life)?;
            } else {
                self.boot(at, None, Death::Kill)?;
            }
            self.has_room(at, u64::MAX)?;
        }
        for at in 0..self.plan.groups.len() {
            let plan = &self.plan.groups[at];
            if plan.app.is_coordinated() {
                continue;
            }
            let group = plan.group;
            let members = self.voting(at);
            let member = members[self.workload.below(members.len() as u64) as usize];
            let operation = self.ask(member, group, What::Submit, 20, timeout)?;
            if let Some(healing) = &mut self.healing {
                healing.wanted.push((group, operation));
            }
        }
        self.take_upcoming();
        self.schedule(now + LOOK, Event::Look);
        Ok(())
    }

    /// Checks whether the healed cluster has recovered.
    pub(super) fn look(&mut self) -> Checked {
        let (cleaners, transactions) =
            (self.check_cleaners().and(self.check_uploaders()), self.check_transactions());
        let subscribers = self.check_subscribers().and(self.check_idle_shares());
        let shares = self.check_shares();
        let Some(healing) = &self.healing else { return Ok(()) };
        let missing = healing.wanted.iter().find(|(group, op)| !self.oracle.clients.is_done(*group, *op));
        let unled = (0..self.plan.groups.len()).find(|at| self.leading(*at).is_none());
        let is_led = missing.is_none() && unled.is_none();
        let until = if is_led { healing.agree_until } else { healing.led_at + healing.timeout };
        let checked =
            match (missing, unled) {
                (Some((group, operation)), _) => {
                    let seen = format!("operation {operation}, asked for when all was healed, is not done");
                    Err(Violation::new(Invariant::V1, seen).within(*group))
                }
                (None, Some(at)) => Err(Violation::new(Invariant::V1, "has no leader that serves")
                    .within(self.plan.groups[at].group)),
                (None, None) => {
                    let copies = self.check_copies();
                    if self.now >= healing.until + managers::MOVED_AFTER {
                        copies.clone()?;
                    }
                    if self.now >= healing.until + TRANSACTIONS_END && self.oracle.agreement().is_ok() {
                        transactions.clone()?;
                    }
                    let idle_since = healing.until.max(self.shares.submitted_at);
                    if self.now >= idle_since + SHARES_IDLE && self.oracle.agreement().is_ok() {
                        shares.clone()?;
                    }
                    if self.now >= healing.until + SUBSCRIBERS_SETTLE && self.oracle.agreement().is_ok() {
                        subscribers.clone()?;
                    }
                    let members = copies.and_then(|()| self.check_members()).and(cleaners).and(transactions);
                    members
                        .and_then(|()| self.check_consumers())
                        .and(subscribers)
                        .and_then(|()| self.oracle.agreement())
                        .and(shares)
                }
            };
        match checked {
            Ok(()) => {
                self.mark_members();
                self.summary.is_healed = true;
                self.audit_transactions()
            }
            Err(violation) if self.now >= until => Err(violation),
            Err(_) => {
                if let Some(healing) = self.healing.as_mut().filter(|_| is_led) {
                    healing.led_at = self.now;
                }
                self.schedule(self.now + LOOK, Event::Look);
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests;
