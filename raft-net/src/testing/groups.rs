//! How the nodes of a simulated cluster open their group, and how the cluster moves on to another one. It follows the steps of
//! [`crate::opening`], as a real node does.

use raft_core::{Configuration, GroupId, NodeId};

use super::history::Era;
use super::program::{Backup, Program, Replica};
use super::world::World;
use crate::node::{GroupSpec, OpenGroupError};
use crate::opening::{Beginning, Plan, Unopened};
use crate::simulation::Micros;

/// How often a step that waits looks at its node.
const POLL: Micros = 5_000;

impl<V> World<V> {
    /// Starts a node that is down, and opens its group as a correct program does.
    pub(super) fn boot(&mut self, host: usize) {
        if self.hosts[host].process.is_none() {
            self.start_process(host);
            self.open_as_usual(host);
        }
    }

    fn open_as_usual(&mut self, host: usize) {
        let era = self.history.era();
        let log = self.node(host).and_then(|node| node.recovered(era.group));
        let is_unfinished = log.is_none_or(|log| log.states.is_empty());
        let backup = era.backup.clone().filter(|_| !self.hosts[host].is_newcomer && is_unfinished);

        // A program in memory reads its backup again. A database has kept it.
        if let Some(backup) = backup.as_ref().filter(|_| !self.first.is_on_disk)
            && let Some(restored) = self.restored(self.program(host), backup)
        {
            self.hosts[host].replica = restored;
        }

        if let Err(error) = self.open(host, backup.is_some()) {
            self.broken_promise(host, format!("cannot open its group: {error}"));
        }
    }

    fn open(&mut self, host: usize, adopts: bool) -> Result<(), OpenGroupError> {
        let group = self.group();
        let plan = self.plan(host, adopts)?;
        if plan.founds_alone() {
            self.survey(host)?;
        }

        let now = self.clock();
        let host_state = &mut self.hosts[host];
        let Unopened { machine, stored, .. } = host_state.replica.boot(adopts);
        let checked = plan.check(&host_state.disk, &stored)?;
        let process = host_state.process.as_mut().ok_or(OpenGroupError::Stopping)?;
        process.is_adopting = checked.adopts;
        process.handed_over_in = None;
        process.node.set_priority(group, host_state.priority);
        process.node.expect_state(group, checked.given);
        process.node.open_group(
            now,
            GroupSpec { group, genesis: plan.genesis.clone(), note: plan.note(), machine },
        )?;

        self.input(host, |_, _| {});
        Ok(())
    }

    fn plan(&mut self, host: usize, adopts: bool) -> Result<Plan, OpenGroupError> {
        let group = self.group();
        let first_voters = self.history.era().first_voters.clone();
        let is_founder = !self.hosts[host].is_newcomer;
        let node = &mut self.hosts[host].process.as_mut().ok_or(OpenGroupError::Stopping)?.node;

        if group != GroupId::ROOT {
            let beginning = if adopts { Beginning::Adopted } else { Beginning::Hosted(first_voters) };
            return beginning.plan(node, group);
        }

        let mut plan = Plan::new(node, group, adopts, is_founder)?;
        plan.genesis = Some(if is_founder { first_voters } else { Configuration::none() });
        Ok(plan)
    }

    /// Lets time pass until a node knows whether it may found the group.
    fn survey(&mut self, host: usize) -> Result<(), OpenGroupError> {
        let group = self.group();
        let nodes: Vec<NodeId> = self.hosts.iter().map(|host| host.id.node).collect();
        let inquiry =
            self.ask(host, |node, now| node.begin_survey(now, group)).ok_or(OpenGroupError::Stopping)?;

        let verdict = loop {
            match self
                .ask(host, |node, now| node.survey(now, inquiry, &nodes))
                .ok_or(OpenGroupError::Stopping)?
            {
                Ok(false) => self.run(POLL),
                verdict => break verdict,
            }
        };

        self.ask(host, |node, _| node.end_inquiry(inquiry));
        verdict.map(drop)
    }

    /// A replica of a program with the state of a backup. `None` if the program cannot read that.
    pub(super) fn restored(&self, program: &Program<V>, backup: &Backup) -> Option<Box<dyn Replica<V>>> {
        // The formats of a machine on disk are its own, so only the program that wrote a backup reads it.
        let is_converted = program.is_on_disk && backup.version != program.version;
        if is_converted && backup.version > program.version {
            return None;
        }

        let reader = if is_converted { &self.first } else { program };
        let mut replica = (reader.new_replica)(None);
        replica.restore(&backup.bytes).ok()?;

        Some(if is_converted { (program.new_replica)(program.upgrade(replica.leave())) } else { replica })
    }

    /// Lets a node write a backup, if it has loaded its state. Returns whether it has.
    pub(super) fn back_up(&mut self, host: usize) -> bool {
        let group = self.group();
        if !self.health(host).is_some_and(|health| health.is_loaded && health.fenced.is_none()) {
            return false;
        }

        let may_write = match self.first.is_on_disk {
            true => Some(true),
            false => self.ask(host, |node, now| node.may_write_own_version(now, group)).flatten(),
        };
        let Some(bytes) = may_write.and_then(|may_write| self.hosts[host].replica.export(!may_write)) else {
            return false;
        };

        self.backup = Some(Backup { bytes: bytes.into(), version: self.program(host).version });
        true
    }

    /// Moves on to a new group, of which all nodes are founders.
    pub(super) fn found_group(&mut self) {
        let first_voters = Configuration::new(self.hosts.iter().map(|host| host.id));

        self.begin_era(first_voters.expect("these nodes were the first voters"), None);
    }

    /// Moves on to a new group, in which one node adopts the last backup. The others join it.
    pub(super) fn restore(&mut self, founder: usize) {
        let Some(backup) = self.backup.clone() else { return };
        let number = self.history.eras.iter().filter(|era| era.backup.is_some()).count() as u64 + 1;
        let backup = self.preparations.iter().find_map(|prepare| prepare(&backup, number)).unwrap_or(backup);

        let program =
            self.upgraded.as_ref().filter(|_| self.hosts[founder].is_upgraded).unwrap_or(&self.first);
        let Some(restored) = self.restored(program, &backup) else { return };

        self.is_upgrade_final |= !self.first.is_on_disk && self.restored(&self.first, &backup).is_none();
        self.begin_era(Configuration::none(), Some((founder, backup, restored)));
    }

    /// Stops all nodes, and starts those that were up with another group.
    fn begin_era(
        &mut self,
        first_voters: Configuration,
        adoption: Option<(usize, Backup, Box<dyn Replica<V>>)>,
    ) {
        let mut running: Vec<usize> =
            (0..self.hosts.len()).filter(|host| self.node(*host).is_some()).collect();
        running.iter().for_each(|host| self.kill(*host, false));

        let founder = adoption.as_ref().map(|(founder, ..)| *founder);
        for host in 0..self.hosts.len() {
            self.hosts[host].forget_group(founder.is_some_and(|founder| founder != host));
            self.hosts[host].replica = (self.program(host).new_replica)(None);
        }

        let group = GroupId::new(self.history.eras.len() as u32, 1);
        let mut era = Era::new(group, first_voters);
        if let Some((founder, backup, restored)) = adoption {
            self.hosts[founder].replica = restored;
            era.backup = Some(backup);
        }
        self.history.eras.push(era);

        // The founder comes last, so that the others can answer its survey.
        running.sort_by_key(|host| Some(*host) == founder);
        running.into_iter().for_each(|host| self.boot(host));
    }

    /// The mistake of adopting a backup on a node that has a log of the group.
    pub(super) fn restore_in_place(&mut self, host: usize) {
        let is_running = self.hosts[host].process.as_ref().is_some_and(|process| !process.is_adopting);
        let backup = self.backup.clone().filter(|_| is_running);
        let Some(restored) = backup.and_then(|backup| self.restored(self.program(host), &backup)) else {
            return;
        };

        self.kill(host, false);
        self.start_process(host);

        // An adoption that a crash has interrupted may be repeated with any state.
        let log = self.node(host).and_then(|node| node.recovered(self.group()));
        let may_adopt = self.history.era().backup.is_some() && !self.hosts[host].is_newcomer;
        if log.is_some_and(|log| !may_adopt || !log.states.is_empty()) {
            let own = std::mem::replace(&mut self.hosts[host].replica, restored);
            if self.open(host, true).is_ok() {
                return;
            }
            self.hosts[host].replica = own;
        }

        self.open_as_usual(host);
    }

    /// The mistake of founding the group again on a node that has lost its disk.
    pub(super) fn found_again(&mut self, host: usize) {
        if self.group() == GroupId::ROOT || !self.may_lose(host) {
            return;
        }

        self.heal();
        self.lose_disk(host);
        self.start_process(host);
        if self.survey(host).is_ok() {
            self.broken_promise(host, "founds a second group with the id of a live one".to_owned());
        }

        self.open_as_usual(host);
    }

    /// Removes the replica on a node that keeps running, and hosts the group there again.
    pub(super) fn remove_replica(&mut self, host: usize) {
        let group = self.group();
        let is_running = self.node(host).is_some() && self.hosts[host].has_applied;
        if group == GroupId::ROOT || !is_running || !self.may_lose(host) {
            return;
        }

        let ticket = self.untracked();
        self.input(host, |node, now| node.remove_group(now, group, ticket));
        while self.node(host).is_some_and(|node| node.is_closing(group) || !node.is_disk_idle()) {
            self.run(POLL);
        }

        self.hosts[host].is_newcomer = true;
        self.hosts[host].has_lost_state = true;
        self.hosts[host].replica = (self.program(host).new_replica)(None);
        self.open_as_usual(host);
    }
}
