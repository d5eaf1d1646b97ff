//! What the clients of one twin have seen, and the invariants on that (X54 and X55).

use std::collections::{BTreeMap, BTreeSet};

use broker_core::record::{LeaderEpoch, Offset};
use raft_core::GroupId;

use super::clients::{RETRY_BACKOFF, WRITE_PAUSE};
use crate::full::plan::Micros;
use crate::full::report::Seconds;
use crate::invariant::{Invariant, Violation};

/// What one handover may add to a commit: the election timeout, after which a leader gives a transfer up, and a retry.
const HANDOVER: Micros = 500_000 + RETRY_BACKOFF;

#[derive(Default)]
pub(super) struct Record {
    /// The time of the slowest write, and its partition.
    pub(super) slowest: (Micros, Option<GroupId>),
    pub(super) commits: u64,
    pub(super) repeated_jobs: u64,
    /// The first broken invariant.
    pub(super) violation: Option<Box<Violation>>,
    /// When the open write to each partition began.
    writes: BTreeMap<GroupId, Micros>,
    /// The epoch in which each job was last delivered.
    jobs: BTreeMap<(GroupId, Offset), LeaderEpoch>,
    /// The epochs that a broker has ended by its own choice.
    handed_over: BTreeSet<(GroupId, LeaderEpoch)>,
}

impl Record {
    pub(super) fn began_write(&mut self, group: GroupId, now: Micros) {
        self.writes.insert(group, now);
    }

    pub(super) fn committed(&mut self, group: GroupId, now: Micros) {
        self.commits += 1;
        self.end_write(group, now);
    }

    /// Counts the writes that are still open at the end.
    pub(super) fn end(&mut self, now: Micros) {
        while let Some(group) = self.writes.keys().next().copied() {
            self.end_write(group, now);
        }
    }

    fn end_write(&mut self, group: GroupId, now: Micros) {
        let took = self.writes.remove(&group).map_or(0, |began| now - began);
        self.slowest = self.slowest.max((took, Some(group)));
    }

    /// Compares with the twin that has no automatic actions.
    pub(super) fn compare(&mut self, baseline: &Self) {
        let (took, Some(group)) = self.slowest else { return };
        let usual = baseline.slowest.0;

        // A producer that pauses misses the beginning of a stall, so the baseline may be too short by a pause.
        if took > usual + WRITE_PAUSE + HANDOVER {
            let seen = format!(
                "a write took {} s, and the slowest write without automatic actions {} s",
                Seconds(took),
                Seconds(usual)
            );
            self.violated(Violation::new(Invariant::X54, seen).within(group));
        }
    }

    /// A broker whose disk works begins to transfer its leadership.
    pub(super) fn hands_over(&mut self, group: GroupId, epoch: LeaderEpoch) {
        self.handed_over.insert((group, epoch));
    }

    /// The transfer has failed, and the broker still leads.
    pub(super) fn stays(&mut self, group: GroupId, epoch: LeaderEpoch) {
        self.handed_over.remove(&(group, epoch));
    }

    pub(super) fn delivered(&mut self, group: GroupId, job: Offset, epoch: LeaderEpoch) {
        let Some(earlier) = self.jobs.insert((group, job), epoch) else { return };
        self.repeated_jobs += 1;

        if self.handed_over.contains(&(group, earlier)) {
            let seen = format!("job {job} runs again, because the leader of epoch {earlier} has handed over");
            self.violated(Violation::new(Invariant::X55, seen).within(group));
        }
    }

    pub(super) fn violated(&mut self, violation: Box<Violation>) {
        self.violation.get_or_insert(violation);
    }
}
