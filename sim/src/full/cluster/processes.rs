//! The life of a process: its start, its timers, its steps and its death.

use broker_coordinators::group::GroupCoordinator;
use broker_coordinators::transaction::TransactionCoordinator;
use raft_core::RoleKind;
use raft_net::sans_io::{Limits, Node, NodeOptions, Output};
use raft_wal::Round;

use super::{Cluster, Event};
use crate::full::machine::{Observations, Shown};
use crate::full::mutant::Mutant;
use crate::full::plan::{Death, Micros};
use crate::invariant::{Checked, Invariant, Violation};

impl Cluster {
    pub(super) fn boot(&mut self, at: usize, fuse: Option<u64>, death: Death) -> Checked {
        let is_gone = self.managers.as_ref().is_some_and(|managers| managers.is_gone(at));
        if is_gone || self.hosts[at].process.is_some() {
            return Ok(());
        }
        let now = self.now;
        let id = self.hosts[at].id();
        let opened = self.hosts[at].open(&self.plan.wal, fuse);
        let life = self.hosts[at].life;
        let (wal, states) = match opened {
            Ok(opened) => opened,
            Err(_) if fuse.is_some() => {
                self.note(at, "boot", None, 0, || "died while it recovered".to_string());
                self.hosts[at].suffer(death);
                self.oracle.disk_changed(id, &self.hosts[at].disk)?;
                let again = now + self.process.between(1_000, 200_000);
                self.schedule(again, Event::Boot { host: at, fuse: None, death });
                return Ok(());
            }
            Err(error) => {
                let seen = format!("its log does not open: {error}");
                return Err(Violation::by(id, Invariant::L8, seen));
            }
        };
        self.note(at, "boot", None, life, || format!("life {life}"));
        self.oracle.disk_changed(id, &self.hosts[at].disk)?;
        self.oracle.recovered(id, &states)?;
        let options = NodeOptions {
            id,
            boot: self.process.any(),
            seed: self.process.any(),
            raft: self.plan.raft.clone(),
            limits: Limits { snapshot_interval: self.plan.snapshot_interval, ..Limits::default() },
        };
        let mut node = Node::new(options, wal, states);
        if self.plan.copies.is_some() {
            super::copies::set_copy_rate(&mut node, &self.plan.groups, self.mutant);
        }
        if self.mutant == Some(Mutant::ElectionIgnoresCongestion) {
            node.put_back(Some(raft_net::simulation::Mutant::ElectionIgnoresCongestion));
        }
        let offset = self.process.below(1 << 40);
        self.hosts[at].start(node, Observations::default(), offset);
        for group in 0..self.plan.groups.len() {
            if self.operators.holders(group).contains(&at) {
                self.open_group(at, group)?;
            }
        }
        self.network.booted(now, at, life);
        self.settle(at)
    }

    pub(super) fn kill(&mut self, at: usize, death: Death) -> Checked {
        let life = self.hosts[at].life;
        let id = self.hosts[at].id();
        let is_power_cut = matches!(death, Death::PowerCut(_));
        let name = if is_power_cut { "power" } else { "kill" };
        self.note(at, name, None, life, || format!("{death:?}"));
        self.hosts[at].die(death);
        self.deferred[at].clear();
        self.drop_futures(at);
        self.network.died(self.now, at, is_power_cut);
        self.oracle.died(id, life);
        self.oracle.disk_changed(id, &self.hosts[at].disk)?;
        self.summary.crashes += 1;
        Ok(())
    }

    pub(super) fn on_tick(&mut self, host: usize, life: u64, at: Micros) -> Checked {
        let now = self.now;
        if self.hosts[host].life != life || self.hosts[host].tick_at != Some(at) {
            return Ok(());
        }
        self.hosts[host].tick_at = None;
        let Some(process) = &mut self.hosts[host].process else { return Ok(()) };
        if process.deadline(now).is_none_or(|deadline| deadline > now) {
            self.plan_tick(host);
            return Ok(());
        }
        process.node.tick(process.clock(now));
        let outputs = self.step(host)?;
        if outputs > 0 {
            self.summary.timers += 1;
            self.note(host, "tick", None, outputs, || format!("{outputs} outputs"));
        }
        Ok(())
    }

    fn plan_tick(&mut self, host: usize) {
        let now = self.now;
        let Some(deadline) = self.hosts[host].process.as_ref().and_then(|process| process.deadline(now))
        else {
            return;
        };
        // If the deadline has always passed, time must still go on.
        let at = deadline.max(now + 1);
        if self.hosts[host].tick_at.is_none_or(|planned| planned > at) {
            self.hosts[host].tick_at = Some(at);
            let life = self.hosts[host].life;
            self.schedule(at, Event::Tick { host, life, at });
        }
    }

    pub(super) fn on_resume(&mut self, host: usize, life: u64) -> Checked {
        if self.hosts[host].life != life || self.hosts[host].paused_until > self.now {
            return Ok(());
        }
        self.note(host, "resume", None, 0, String::new);
        while let Some(event) = self.deferred[host].pop_front() {
            self.dispatch(event)?;
        }
        Ok(())
    }

    /// Lets a process turn its inputs into outputs, and reports them to the oracle.
    pub(super) fn settle(&mut self, at: usize) -> Checked {
        self.step(at).map(drop)
    }

    /// Like [`Cluster::settle`], and returns the number of outputs.
    fn step(&mut self, at: usize) -> Checked<u64> {
        let mut count = 0;
        loop {
            for room in self.network.rooms(at) {
                self.make_room(Some(room));
            }

            let Some(process) = &mut self.hosts[at].process else { return Ok(count) };
            process.node.pump(process.clock(self.now));
            self.observe(at)?;
            let mut lies = Vec::new();
            count += self.take_outputs(at, &mut lies)?;
            if lies.is_empty() {
                break;
            }
            let Some(process) = &mut self.hosts[at].process else { break };
            for round in lies {
                process.node.disk_done(process.clock(self.now), round);
            }
        }
        self.plan_tick(at);
        self.notice_elections(at);
        self.notice_leadership::<TransactionCoordinator>(at);
        self.notice_leadership::<GroupCoordinator>(at);
        Ok(count)
    }

    /// Reports to the oracle what the last step has changed in the replicas of a host.
    fn observe(&mut self, at: usize) -> Checked {
        let (now, id) = (self.now, self.hosts[at].id());
        let Some(process) = &mut self.hosts[at].process else { return Ok(()) };
        process.observations.drain_into(&mut self.shown);
        if let Err(error) = process.look_at_logs(&mut self.shown) {
            return Err(Violation::by(id, Invariant::S1, error.to_string()));
        }
        // Within a step, a replica first learns the leader, then its log changes, then it applies.
        self.shown.sort_by_key(|(_, shown)| match shown {
            Shown::Role(_) => 0,
            Shown::Appended { .. } | Shown::Truncated(_) | Shown::Restarted(_) => 1,
            Shown::Applied { .. } | Shown::Restored(_) => 2,
        });
        for (group, shown) in self.shown.drain(..) {
            if let Shown::Role(state) = &shown
                && state.role == RoleKind::Leader
            {
                let term = state.term;
                self.trace.event(now, id.as_u64(), "lead", Some(group), term.as_u64(), || format!("t{term}"));
            }
            let commit = process.node.core(group).map(raft_core::Raft::commit);
            self.oracle.shown(id, group, shown, commit)?;
        }
        self.oracle.stepped(id, &process.node)?;
        if process.node.publish(&mut process.node_status) {
            for (group, (term, leader)) in &process.node_status.leaders {
                self.oracle.heard(id, *group, *term, *leader)?;
            }
        }
        Ok(())
    }

    /// Turns the outputs of a process into events, and returns their number. Adds the rounds that a mutant reports too early to
    /// `lies`.
    fn take_outputs(&mut self, at: usize, lies: &mut Vec<Round>) -> Checked<u64> {
        let (now, replica, life) = (self.now, self.hosts[at].replica, self.hosts[at].life);
        let mut count = 0;
        let mut done_at = None;
        while let Some(output) = self.hosts[at].process.as_mut().and_then(|p| p.node.poll_output()) {
            count += 1;
            match output {
                Output::Send(frame) => self.send(at, replica, frame)?,
                Output::Disk { round, requests } => {
                    let (done, lie) = self.hosts[at].take(now, round, requests);
                    done_at = done_at.or(done);
                    lies.extend(lie);
                }
                Output::Read(read) => {
                    let (number, done_at) = self.hosts[at].begin_read(now, read);
                    self.schedule(done_at, Event::Read { host: at, life, number });
                }
                Output::State(work) => {
                    let (number, done_at) = self.hosts[at].begin_state(now, work);
                    self.schedule(done_at, Event::State { host: at, life, number });
                }
                Output::Maintenance(work) => {
                    let done_at = self.hosts[at].begin_maintenance(now, work);
                    self.schedule(done_at, Event::Maintenance { host: at, life });
                }
                Output::Answer { ticket, outcome } => self.answer(replica.node, ticket, &outcome)?,
            }
        }
        if let Some(done) = done_at {
            self.plan_disk(at, done);
        }
        Ok(count)
    }
}
