//! Tells a process that its disk has finished a round, a read, a maintenance or work on a state.

use super::{Cluster, Event};
use crate::full::host::StateStep;
use crate::full::plan::Micros;
use crate::invariant::{Checked, Invariant, Violation};

impl Cluster {
    /// Schedules the end of the oldest disk round.
    pub(super) fn plan_disk(&mut self, host: usize, at: Micros) {
        let (life, turn) = (self.hosts[host].life, self.hosts[host].take_turn());
        self.schedule(at, Event::Disk { host, life, turn });
    }

    pub(super) fn on_disk(&mut self, host: usize, life: u64, turn: u64) -> Checked {
        let now = self.now;
        let is_stale = (self.hosts[host].life, self.hosts[host].turn()) != (life, turn);
        if is_stale || self.hosts[host].process.is_none() {
            return Ok(());
        }
        if self.hosts[host].stalled_until > now {
            self.plan_disk(host, self.hosts[host].stalled_until);
            return Ok(());
        }
        let node = self.hosts[host].id();
        let (round, requests) = match self.hosts[host].finish() {
            Ok(done) => done,
            Err(seen) => return Err(Violation::by(node, Invariant::S2, seen)),
        };
        self.summary.rounds += 1;
        self.oracle.disk_changed(node, &self.hosts[host].disk)?;
        let (done_at, lie) = self.hosts[host].begin_round(now);
        if let Some(at) = done_at {
            self.plan_disk(host, at);
        }
        self.hosts[host].report_space(now);
        for round in round.into_iter().chain(lie) {
            self.note(host, "disk", None, round.as_u64(), || format!("round {round}, {requests} requests"));
            if let Some(process) = &mut self.hosts[host].process {
                process.node.disk_done(process.clock(now), round);
            }
        }
        self.settle(host)
    }

    pub(super) fn on_maintenance(&mut self, host: usize, life: u64) -> Checked {
        if self.hosts[host].life != life {
            return Ok(());
        }
        let node = self.hosts[host].id();
        let done = self.hosts[host].end_maintenance();
        let Some(work) = done.map_err(|error| Violation::by(node, Invariant::S2, error.to_string()))? else {
            return Ok(());
        };
        self.note(host, "maintenance", None, 0, || format!("{work:?}"));
        self.oracle.disk_changed(node, &self.hosts[host].disk)?;
        if let Some(process) = &mut self.hosts[host].process {
            process.node.maintained(work);
        }
        self.settle(host)
    }

    pub(super) fn on_read(&mut self, host: usize, life: u64, number: u64) -> Checked {
        if self.hosts[host].life != life {
            return Ok(());
        }
        let Some(read) = self.hosts[host].end_read(number) else { return Ok(()) };
        self.note(host, "read", Some(read.group()), 0, String::new);
        if let Some(process) = &mut self.hosts[host].process {
            process.node.read_done(process.clock(self.now), read.run());
        }
        self.settle(host)
    }

    pub(super) fn on_state(&mut self, host: usize, life: u64, number: u64) -> Checked {
        if self.hosts[host].life != life {
            return Ok(());
        }
        let node = self.hosts[host].id();
        let step = self.hosts[host].go_on_with_state(self.now, number);
        let step = step.map_err(|error| Violation::by(node, Invariant::S2, error.to_string()))?;
        self.oracle.disk_changed(node, &self.hosts[host].disk)?;
        let done = match step {
            None => return Ok(()),
            Some(StateStep::GoesOn(at)) => {
                self.schedule(at, Event::State { host, life, number });
                return Ok(());
            }
            Some(StateStep::Done(done)) => done,
        };
        self.note(host, "state", None, number, || format!("{done:?}"));
        if let Some(process) = &mut self.hosts[host].process {
            process.node.state_done(process.clock(self.now), *done);
        }
        self.settle(host)
    }
}
