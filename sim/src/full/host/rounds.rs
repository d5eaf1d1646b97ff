//! The rounds of writes that a host does, one after the other.
//!
//! A host reports a round when all of its requests are done. Their [`Lanes`] end in any order. With a mutant it reports
//! some rounds too early, or does their requests in the wrong order.

use raft_net::simulation::interrupt_round;
use raft_wal::{DiskRequest, Fs, Lanes, Round};

use super::Host;
use crate::full::plan::{Death, DiskPlan, Micros};
use crate::rng::{Rng, Stream};

/// A round of disk requests that is in flight.
#[derive(Debug)]
pub(super) struct Work {
    round: Round,
    requests: Vec<DiskRequest>,
    /// The host has reported it before it was done.
    is_reported: bool,
}

impl Host {
    /// Accepts a round of the node for the disk. Returns when the disk will be done with it, if it was idle before.
    pub(crate) fn take(
        &mut self,
        now: Micros,
        round: Round,
        requests: Vec<DiskRequest>,
    ) -> (Option<Micros>, Option<Round>) {
        self.work.push_back(Work { round, requests, is_reported: false });
        if self.work.len() == 1 { self.begin_round(now) } else { (None, None) }
    }

    /// Begins the oldest round. Returns when it will be done, and its number if the host lies about it.
    pub(crate) fn begin_round(&mut self, now: Micros) -> (Option<Micros>, Option<Round>) {
        let Some(work) = self.work.front_mut() else { return (None, None) };
        let mut order = Rng::new(now ^ work.round.as_u64(), Stream::Lanes);
        work.requests = Lanes::of(std::mem::take(&mut work.requests)).interleave(|bound| order.below(bound));
        let mut lie = None;
        if let Some(mutant) = self.mutant {
            mutant.arrange(&mut work.requests);
        }
        if self.mutant.is_some_and(|mutant| mutant.lies_about(self.replica.disk, &work.requests)) {
            // The node can read its write back at once. Only the fsync is missing.
            let is_sync =
                |r: &DiskRequest| matches!(r, DiskRequest::SyncData { .. } | DiskRequest::SyncDir { .. });
            let (syncs, others): (Vec<_>, Vec<_>) = work.requests.drain(..).partition(is_sync);
            let done = others.iter().all(|request| self.disk.execute(request).is_ok());
            debug_assert!(done, "a lying host still does what it is asked");
            work.requests = syncs;
            work.is_reported = true;
            lie = Some(work.round);
        }

        let bytes = |request: &DiskRequest| match request {
            DiskRequest::Write { data, .. } => data.iter().map(|part| part.len() as u64).sum(),
            _ => 0,
        };
        let writing =
            self.disk_rate.map_or(0, |rate| work.requests.iter().map(bytes).sum::<u64>() * 1_000_000 / rate);
        (Some(now.max(self.stalled_until) + writing + self.latency()), lie)
    }

    fn latency(&mut self) -> Micros {
        let DiskPlan { latency, spread, has_tail } = self.plan;
        if has_tail { self.rng.tailed(latency, spread) } else { self.rng.between(latency, latency + spread) }
    }

    /// Draws a new end for the oldest round, if there is one.
    pub(crate) fn restart_round(&mut self, now: Micros) -> Option<Micros> {
        (!self.work.is_empty()).then(|| now + self.latency())
    }

    /// Schedules the end of the oldest round anew, and invalidates the events before.
    pub(crate) fn take_turn(&mut self) -> u64 {
        self.turn += 1;
        self.turn
    }

    /// The number of the valid event.
    pub(crate) fn turn(&self) -> u64 {
        self.turn
    }

    /// Finishes the oldest round. Returns its number, unless the host has reported it already, and how many requests it had.
    ///
    /// # Errors
    /// If the disk could not do a request.
    pub(crate) fn finish(&mut self) -> Result<(Option<Round>, usize), String> {
        let Some(work) = self.work.pop_front() else { return Ok((None, 0)) };
        for request in &work.requests {
            if let Err(error) = self.disk.execute(request) {
                return Err(format!("{} {}: {error}", request.name(), request.path().display()));
            }
        }
        Ok(((!work.is_reported).then_some(work.round), work.requests.len()))
    }

    /// The process dies. The round in flight may be done in part.
    pub(super) fn interrupt_rounds(&mut self, death: Death) {
        if let Some(work) = self.work.pop_front() {
            interrupt_round(&self.disk, &work.requests, death == Death::FailedSync, &mut self.rng);
        }
        self.work.clear();
    }
}
