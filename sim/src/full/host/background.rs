//! What a host does beside its rounds, in any order: reads, work on states, and the maintenance of the log.

use std::io;

use raft_net::sans_io::{LogRead, StateWork, StateWorkDone};
use raft_wal::{Maintenance, OpenError};

use super::Host;
use super::state_work::Stepped;
use crate::full::plan::{DiskPlan, Micros};

/// Work on a state that is in flight.
pub(super) enum Working {
    /// It is done in one go at its end.
    Whole(Box<StateWork>),
    /// Other work on the disk is done between its requests.
    Stepped(Stepped),
}

/// How far work on a state has come.
pub(crate) enum StateStep {
    /// It goes on at this time.
    GoesOn(Micros),
    Done(Box<StateWorkDone>),
}

impl Host {
    /// Begins a read. Returns its number, and when it will be done.
    pub(crate) fn begin_read(&mut self, now: Micros, read: LogRead) -> (u64, Micros) {
        self.last_read += 1;
        self.reading.insert(self.last_read, read);
        (self.last_read, self.read_done_at(now))
    }

    /// Reads wait for a stalled disk, and can overtake each other.
    fn read_done_at(&mut self, now: Micros) -> Micros {
        let DiskPlan { latency, spread, .. } = self.plan;
        now.max(self.stalled_until) + self.reads.between(0, latency + spread)
    }

    /// Begins work on a state. Returns its number, and when it will be done.
    pub(crate) fn begin_state(&mut self, now: Micros, work: StateWork) -> (u64, Micros) {
        self.last_state += 1;
        let is_stepped = self.reads.chance(100);
        let work =
            if is_stepped { Working::Stepped(Stepped::begin(work)) } else { Working::Whole(Box::new(work)) };
        self.states.insert(self.last_state, work);
        (self.last_state, self.read_done_at(now))
    }

    /// Does the work on a state, or the next step of it. Returns `None` if it was done before.
    ///
    /// # Errors
    /// If the disk could not do it.
    pub(crate) fn go_on_with_state(&mut self, now: Micros, number: u64) -> io::Result<Option<StateStep>> {
        let done = match self.states.remove(&number) {
            None => return Ok(None),
            Some(Working::Whole(work)) => work.run()?,
            Some(Working::Stepped(work)) => match work.step() {
                Some(done) => done?,
                None => {
                    self.states.insert(number, Working::Stepped(work));
                    return Ok(Some(StateStep::GoesOn(self.read_done_at(now))));
                }
            },
        };
        Ok(Some(StateStep::Done(Box::new(done))))
    }

    /// Begins a maintenance. Returns when it will be done.
    pub(crate) fn begin_maintenance(&mut self, now: Micros, work: Maintenance) -> Micros {
        self.maintenance = Some(work);
        self.read_done_at(now)
    }

    /// Does the maintenance.
    ///
    /// # Errors
    /// If the disk could not do it.
    pub(crate) fn end_maintenance(&mut self) -> Result<Option<Maintenance>, OpenError> {
        let Some(work) = self.maintenance.take() else { return Ok(None) };
        work.run(&self.files()).map(|()| Some(work))
    }

    /// Removes a read that is done; `None` if it was already removed.
    pub(crate) fn end_read(&mut self, number: u64) -> Option<LogRead> {
        self.reading.remove(&number)
    }

    /// Draws a new end for each read, after the disk was stalled.
    pub(crate) fn restart_reads(&mut self, now: Micros) -> Vec<(u64, Micros)> {
        let numbers: Vec<u64> = self.reading.keys().copied().collect();
        numbers.into_iter().map(|number| (number, self.read_done_at(now))).collect()
    }

    /// Draws a new end for each work on a state, after the disk was stalled.
    pub(crate) fn restart_states(&mut self, now: Micros) -> Vec<(u64, Micros)> {
        let numbers: Vec<u64> = self.states.keys().copied().collect();
        numbers.into_iter().map(|number| (number, self.read_done_at(now))).collect()
    }

    /// Draws a new end for the maintenance, after the disk was stalled. The log may wait for it.
    pub(crate) fn restart_maintenance(&mut self, now: Micros) -> Option<Micros> {
        self.maintenance.is_some().then(|| self.read_done_at(now))
    }

    /// The process dies. Its work may be done in part.
    pub(super) fn interrupt_background(&mut self) {
        self.reading.clear();
        if let Some(work) = self.maintenance.take() {
            self.disk.set_fuse(Some(self.reads.below(9)));
            let _ = work.run(&self.files());
            self.disk.set_fuse(None);
        }
        for work in std::mem::take(&mut self.states).into_values() {
            // One that was done in steps stays as it is.
            if let Working::Whole(work) = work {
                self.disk.set_fuse(Some(self.reads.below(12)));
                let _ = work.run();
                self.disk.set_fuse(None);
            }
        }
    }
}
