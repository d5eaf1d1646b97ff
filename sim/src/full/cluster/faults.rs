//! What goes wrong in a history, and how a partition ends.

use raft_core::{GroupId, RoleKind};

use super::{Cluster, Event};
use crate::full::plan::{Death, Fault, GroupPlan, Loss, Manner, Micros, Shape, Victim};
use crate::invariant::{Checked, Invariant, Violation};

impl Cluster {
    fn victim(&self, victim: Victim) -> Option<usize> {
        let is_alive = |at: &usize| self.hosts[*at].process.is_some();
        let leads = |at: &usize, group: GroupId| {
            let core = self.hosts[*at].process.as_ref().and_then(|process| process.node.core(group));
            core.is_some_and(|core| core.soft_state().role == RoleKind::Leader)
        };
        let hosts = self.hosts.len();
        let first = match victim {
            Victim::Host(number) => (number % hosts as u64) as usize,
            Victim::Leader(number) => {
                let plan = &self.plan.groups[(number % self.plan.groups.len() as u64) as usize];
                let leader = plan.members.iter().find(|at| leads(at, plan.group));
                leader.copied().unwrap_or(plan.members[0])
            }
        };
        (first..first + hosts).map(|at| at % hosts).find(is_alive)
    }

    /// A group of this host that can repair its log, chosen by a number: with three members, the others can elect a leader.
    fn group_with_others(&self, at: usize, number: u64) -> Option<GroupId> {
        let can_repair = |plan: &&GroupPlan| plan.members.len() >= 3 && plan.members.contains(&at);
        let groups: Vec<GroupId> =
            self.plan.groups.iter().filter(can_repair).map(|plan| plan.group).collect();
        groups.get((number % groups.len().max(1) as u64) as usize).copied()
    }

    /// A host that is down loses the log of a group.
    fn lose(&mut self, at: usize, group: GroupId, loss: Loss) -> Checked {
        let id = self.hosts[at].id();
        self.note(at, "lose", Some(group), 0, || format!("its log is gone: {loss:?}"));
        if let Loss::Removal { done } = loss
            && let Err(error) = self.hosts[at].remove_group(&self.plan.wal, group, done)
        {
            return Err(
                Violation::by(id, Invariant::L8, format!("does not remove a group: {error}")).within(group)
            );
        }
        self.oracle.disk_changed(id, &self.hosts[at].disk)?;
        // A process starts once more, and dies at once. So the journal has no part of the log any more.
        drop(self.hosts[at].open(&self.plan.wal, None));
        self.oracle.disk_changed(id, &self.hosts[at].disk)?;
        if loss == Loss::Files {
            self.hosts[at].disk.lose(&self.oracle.lost(id, group));
        }
        Ok(())
    }

    pub(super) fn strike(&mut self, fault: Fault) -> Checked {
        let now = self.now;
        match fault {
            Fault::Crash { victim, .. }
            | Fault::Lose { victim, .. }
            | Fault::Copy { victim, .. }
            | Fault::Rot { victim, .. } => match self.victim(victim) {
                Some(at) => self.strike_host(at, fault)?,
                None => self.schedule(now + 50_000, Event::Fault(fault)),
            },
            Fault::PrepareStop { victim } => {
                if let Some(at) = self.victim(victim).filter(|at| self.hosts[*at].paused_until <= now) {
                    self.note(at, "stop", None, 0, || "takes its last snapshots".to_owned());
                    self.hosts[at].process.iter_mut().for_each(|process| process.node.take_last_states());
                    self.settle(at)?;
                }
            }
            Fault::Restore { host, down } => {
                if self.hosts[host].process.is_some() {
                    self.kill(host, Death::Kill)?;
                    self.schedule(now + down, Event::Boot { host, fuse: None, death: Death::Kill });
                }
                let is_refused = self.hosts[host].restore_copy(&self.plan.wal);
                self.note(host, "restore", None, 0, || format!("an older copy, refused: {is_refused:?}"));
            }
            Fault::Blackout { survival, down } => {
                for at in 0..self.hosts.len() {
                    if self.hosts[at].process.is_some() {
                        self.kill(at, Death::PowerCut(survival))?;
                        let back = now + down + self.process.below(20_000);
                        let death = Death::PowerCut(survival);
                        self.schedule(back, Event::Boot { host: at, fuse: None, death });
                    }
                }
            }
            Fault::Partition { victim, shape, manner, lasts } => self.partition(victim, shape, manner, lasts),
            Fault::Break(number) => {
                if self.network.pairs() > 0 {
                    let pair = (number % self.network.pairs() as u64) as usize;
                    self.network.break_connection(now, pair);
                }
            }
            Fault::Stall { victim, lasts } => {
                if let Some(at) = self.victim(victim) {
                    self.note(at, "stall", None, lasts, || format!("{lasts} us"));
                    self.hosts[at].stalled_until = self.hosts[at].stalled_until.max(now + lasts);
                }
            }
            Fault::Pause { victim, lasts } => {
                if let Some(at) = self.victim(victim) {
                    self.note(at, "pause", None, lasts, || format!("{lasts} us"));
                    let until = self.hosts[at].paused_until.max(now + lasts);
                    self.hosts[at].paused_until = until;
                    let life = self.hosts[at].life;
                    self.schedule(until, Event::Resume { host: at, life });
                }
            }
            Fault::Fill { victim, free, lasts } => {
                if let Some(host) = self.victim(victim) {
                    self.schedule(now + lasts, Event::Fault(Fault::Clean { host }));
                    self.has_room(host, free)?;
                }
            }
            Fault::Clean { host } => self.has_room(host, u64::MAX)?,
            Fault::Quiet { lasts } => {
                self.trace.event(now, 0, "quiet", None, lasts, || format!("{lasts} us"));
                self.quiet_until = now + lasts;
            }
        }
        Ok(())
    }

    /// The faults that wait until a process runs. `at` is its host.
    fn strike_host(&mut self, at: usize, fault: Fault) -> Checked {
        let now = self.now;
        match fault {
            Fault::Crash { death, down, dies_again, .. } => {
                self.kill(at, death)?;
                self.schedule(now + down, Event::Boot { host: at, fuse: dies_again, death });
            }
            Fault::Lose { group, loss, down, again, .. } => {
                let group = self.group_with_others(at, group);
                self.kill(at, Death::Kill)?;
                if let Some(group) = group {
                    self.lose(at, group, loss)?;
                }
                self.schedule(now + down, Event::Boot { host: at, fuse: None, death: Death::Kill });
                if let Some(again) = again {
                    let (victim, death) = (Victim::Host(at as u64), Death::Kill);
                    let fault = Fault::Crash { victim, death, down, dies_again: None };
                    self.schedule(now + down + again, Event::Fault(fault));
                }
            }
            Fault::Copy { age, down, .. } => {
                self.note(at, "copy", None, 0, || format!("its disk, to restore it in {age} us"));
                self.hosts[at].copy_disk();
                self.schedule(now + age, Event::Fault(Fault::Restore { host: at, down }));
            }
            Fault::Rot { group, byte, down, .. } => {
                self.kill(at, Death::Kill)?;
                let group = self.group_with_others(at, group);
                let rotten = group.and_then(|group| self.oracle.old_file(self.hosts[at].id(), group, byte));
                if let Some(path) = rotten {
                    self.note(at, "rot", group, 0, || path.display().to_string());
                    self.hosts[at].rot(&path, byte);
                }
                self.schedule(now + down, Event::Boot { host: at, fuse: None, death: Death::Kill });
            }
            _ => unreachable!("{fault:?} does not wait for a process"),
        }
        Ok(())
    }

    fn partition(&mut self, victim: Victim, shape: Shape, manner: Manner, lasts: Micros) {
        let now = self.now;
        let at = self.victim(victim).unwrap_or(0);
        let cuts = self.cuts(at, shape);
        self.summary.partitions += u64::from(!cuts.is_empty());
        let node = self.hosts[at].id().as_u64();
        self.trace.event(now, 0, "cut", None, node, || format!("{shape:?} of n{node}, {manner:?}"));
        for (from, to) in &cuts {
            match manner {
                Manner::Silent => self.network.cut(now, *from, *to),
                Manner::Reset => self.network.refuse(now, *from, *to),
            }
        }
        self.schedule(now + lasts, Event::Mend(cuts, manner));
    }

    /// The disk of a host has this many free bytes from now on.
    pub(super) fn has_room(&mut self, at: usize, free: u64) -> Checked {
        self.note(at, "room", None, free, || format!("{free} bytes are free"));
        self.hosts[at].space.free = free;
        if self.hosts[at].paused_until > self.now {
            return Ok(());
        }
        self.hosts[at].report_space(self.now);
        self.settle(at)
    }

    /// The links that a partition cuts, as pairs of sender and receiver.
    fn cuts(&self, victim: usize, shape: Shape) -> Vec<(usize, usize)> {
        let hosts = self.hosts.len();
        let pairs = || (0..hosts).flat_map(move |a| (0..hosts).map(move |b| (a, b))).filter(|(a, b)| a != b);
        let chosen = |number: u64| {
            let pairs = self.network.pairs();
            (pairs > 0).then(|| self.network.hosts((number % pairs as u64) as usize))
        };
        let side = |set: u64, at: usize| set >> at & 1;
        match shape {
            Shape::Isolate => pairs().filter(|(a, b)| *a == victim || *b == victim).collect(),
            Shape::Split(set) => {
                let all = (1 << hosts) - 1;
                // Both sides need a host.
                let set = if set & all == 0 || set & all == all { 1 << victim } else { set };
                pairs().filter(|(a, b)| side(set, *a) != side(set, *b)).collect()
            }
            Shape::Bridge => pairs().filter(|(a, b)| *a != victim && *b != victim).collect(),
            Shape::Deaf => pairs().filter(|(_, b)| *b == victim).collect(),
            Shape::Mute => pairs().filter(|(a, _)| *a == victim).collect(),
            Shape::Pair(number) => chosen(number).map_or(Vec::new(), |[a, b]| vec![(a, b), (b, a)]),
            Shape::OneWay(number) => {
                let turn = |[a, b]: [usize; 2]| if number >> 32 & 1 == 0 { (a, b) } else { (b, a) };
                chosen(number).map(turn).into_iter().collect()
            }
        }
    }

    pub(super) fn mend(&mut self, cuts: &[(usize, usize)], manner: Manner) {
        if self.healing.is_some() {
            return;
        }
        self.trace.event(self.now, 0, "mend", None, cuts.len() as u64, || format!("{manner:?} {cuts:?}"));
        for (from, to) in cuts {
            match manner {
                Manner::Silent => self.network.mend(self.now, *from, *to),
                Manner::Reset => self.network.admit(*from, *to),
            }
        }
    }
}
