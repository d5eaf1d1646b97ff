//! The delayed jobs that an operator has made due, and the held jobs that an operator has retried (X42).

use std::collections::BTreeSet;

use broker_core::record::Offset;
use broker_core::share::{Delay, DelayedJobs, Subscription};

use super::violation::{BrokenInvariant, demand};
use crate::invariant::Invariant::X42;

#[derive(Debug, Default)]
pub(crate) struct Retries {
    /// Each request: its group, its jobs, and whether a committed change matches it.
    requests: Vec<(u64, DelayedJobs, bool)>,
    /// The records that a committed change has made due.
    due: BTreeSet<(Subscription, Offset)>,
    /// Each postponement that has moved a record.
    postponed: BTreeSet<(Subscription, Offset, i64)>,
    /// The postponements that a repeated command has brought back after their records were made due.
    stale: BTreeSet<(Subscription, Offset, i64)>,
}

impl Retries {
    /// Returns the number of the request.
    pub(crate) fn requested(&mut self, group: u64, jobs: &DelayedJobs) -> usize {
        self.requests.push((group, jobs.clone(), false));
        self.requests.len() - 1
    }

    /// A leader says that a request has made jobs due.
    pub(crate) fn answered(&self, request: usize) -> Result<(), BrokenInvariant> {
        match &self.requests[request] {
            (_, _, true) => Ok(()),
            (group, jobs, false) => {
                Err((X42, format!("confirms {jobs:?} of group {group}, which the log lacks")))
            }
        }
    }

    /// A committed change has made these records due.
    pub(super) fn committed(
        &mut self,
        of: Subscription,
        jobs: &DelayedJobs,
        records: Vec<Offset>,
    ) -> Result<(), BrokenInvariant> {
        let mut is_requested = false;
        for (_, _, is_committed) in self.requests.iter_mut().filter(|it| it.0 == of.group && it.1 == *jobs) {
            *is_committed = true;
            is_requested = true;
        }

        self.due.extend(records.into_iter().map(|offset| (of, offset)));
        if is_requested {
            Ok(())
        } else {
            Err((X42, format!("makes {jobs:?} of {of:?} due without a request")))
        }
    }

    /// A committed change has granted a held record another delivery.
    pub(super) fn held_retried(&mut self, of: Subscription, offset: Offset) -> Result<(), BrokenInvariant> {
        let mut is_requested = false;
        for (group, jobs, is_committed) in &mut self.requests {
            if *group == of.group && jobs.offsets.contains(&offset) {
                *is_committed = true;
                is_requested = true;
            }
        }

        demand!(is_requested, X42, "retries the held offset {offset} of {of:?} without a request");
        Ok(())
    }

    pub(super) fn was_requested(&self, group: u64, offset: Offset) -> bool {
        self.requests.iter().any(|(of, jobs, _)| *of == group && jobs.offsets.contains(&offset))
    }

    pub(super) fn was_made_due(&self, of: Subscription, offset: Offset) -> bool {
        self.due.contains(&(of, offset))
    }

    /// Notes a postponement that has moved a record. Returns whether it is only a repetition, which the leader ignores.
    pub(super) fn note_postponement(&mut self, of: Subscription, offset: Offset, delay: Delay) -> bool {
        let postponement = (of, offset, delay.due_ms);
        let is_stale = !self.postponed.insert(postponement) && self.was_made_due(of, offset);
        self.stale.extend(is_stale.then_some(postponement));
        is_stale
    }

    pub(super) fn is_stale(&self, of: Subscription, offset: Offset, due_ms: i64) -> bool {
        self.stale.contains(&(of, offset, due_ms))
    }
}
