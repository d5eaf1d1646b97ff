//! What the leader of a queue adds to deduplication ids: it knows which jobs run, and lets a replacement cancel a job.
//!
//! A replacement is one entry, which stores the new jobs and cancels the earlier jobs on every replica. No replica
//! knows whether a worker has an earlier job, so this leader checks that, and delivers those jobs to no one until the
//! outcome of the entry is certain.

use std::sync::Arc;

use super::runtime::ShareRuntime;
use crate::job_state::JobState;
use crate::partition::{PartitionState, ReplacementPermit};
use crate::record::Offset;
use crate::record::named::{BatchIds, Repeats};
use crate::service::PartitionError;

/// While this exists, the partition appends the replacement when it is proposed. Drop it at any time after that, even
/// if the outcome is unknown.
#[must_use]
pub struct Replacement {
    runtime: Arc<ShareRuntime>,
    group: u64,
    permit: Arc<ReplacementPermit>,
    /// The jobs that had the ids.
    pub earlier: Option<Repeats>,
}

impl ShareRuntime {
    /// The records of a named batch whose ids are committed already. `group` is the number of the queue's group.
    pub fn repeats(&self, state: &PartitionState, group: u64, ids: &BatchIds) -> Option<Repeats> {
        let mut repeats = state.repeats(ids, self.schedule())?;
        let leader = self.lock();

        for repeat in &mut repeats.0 {
            if leader.begun_queue(group).is_some_and(|queue| queue.is_running(Offset::new(repeat.offset))) {
                repeat.state = Some(JobState::Running);
                repeat.due_ms = None;
            }
        }
        Some(repeats)
    }

    /// The jobs that have the ids of a replacement.
    ///
    /// # Errors
    /// [`PartitionError::RepeatedIds`] with the records that are [stored already](PartitionState::stored_replacements).
    pub fn replaced_by(
        &self,
        state: &PartitionState,
        group: u64,
        ids: &BatchIds,
    ) -> Result<Option<Repeats>, PartitionError> {
        let Some(earlier) = self.repeats(state, group, ids) else { return Ok(None) };
        let stored = state.stored_replacements(ids, self.schedule());
        let repeated: Box<[_]> =
            earlier.0.iter().filter(|job| stored.contains(&job.position)).copied().collect();

        if repeated.is_empty() {
            Ok(Some(earlier))
        } else {
            Err(PartitionError::RepeatedIds(Repeats(repeated)))
        }
    }

    /// Prepares the partition for a replacement. The queue's group must have begun, and the ids must follow its jobs.
    ///
    /// # Errors
    /// Those of [`replaced_by`](Self::replaced_by), [`PartitionError::NotReplaced`], [`PartitionError::IdInFlight`], or
    /// an error that ends the leadership.
    pub fn begin_replacement(
        self: &Arc<Self>,
        state: &PartitionState,
        group: u64,
        ids: &BatchIds,
    ) -> Result<Replacement, PartitionError> {
        self.serving()?;
        let earlier = self.replaced_by(state, group, ids)?;

        // An earlier attempt of the same request may have been committed since that check.
        let checked = earlier.iter().flat_map(|jobs| &jobs.0).map(|job| Offset::new(job.offset));
        let permit =
            state.permit_replacement(ids, group, self.epoch).filter(|permit| permit.earlier().eq(checked));
        let permit = permit.ok_or(PartitionError::IdInFlight)?;

        let reserved = self.with(|leader, _| {
            leader.begun_queue(group)?;
            leader.change(group, |queue| queue.reserve(&permit))
        });
        reserved.ok_or(PartitionError::NotReady)??;

        permit.open();
        Ok(Replacement { runtime: self.clone(), group, permit, earlier })
    }
}

impl Drop for Replacement {
    fn drop(&mut self) {
        self.permit.revoke();
        self.runtime.with(|leader, _| {
            let issued = leader.issued();
            let committed = leader.committed();
            leader.change(self.group, |queue| queue.end_replacement(&self.permit, issued, committed));
        });
    }
}
