//! What the entries of the log do to the deduplication ids of a partition.

use super::commands::{DateIds, FollowJobs, FollowedQueue};
use super::jobs::Jobs;
use super::table::{DeduplicationIds, Entry};
use crate::partition::state::{Inner, PartitionState};
use crate::record::named::{BatchIds, IdHash};
use crate::share::{Change, Ending, Outcome, RecordState, Settle, Subscription, Transition};

/// A command comes alone, so it may do as much work as an entry of this size.
const COMMAND_SIZE: usize = 4_096;

/// Who has written a named batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Sender,
    /// A link or a restore has copied the batch from another cluster.
    Link,
}

impl PartitionState {
    /// Applies a [`DateIds`], with the [`FollowJobs`] that has come with it.
    pub(crate) fn date_ids(&self, date: DateIds, follow: Option<FollowJobs>) {
        let mut inner = self.lock();
        let ids = inner.sections.deduplication.get_or_insert_with(|| DeduplicationIds::new(date));
        follow.into_iter().for_each(|follow| ids.follow(follow));
        ids.date(date);

        inner.tidy_ids(COMMAND_SIZE);
    }

    /// Adds the ids of a committed batch.
    pub(super) fn note_ids(&self, batch: &BatchIds, origin: Origin) {
        let inner = &mut *self.lock();
        let Some(ids) = &inner.sections.deduplication else { return };
        let is_replacement = batch.is_replacement();
        // To a replica with feature level 13, these are batches without ids.
        if ids.follow.is_none() && (is_replacement || origin == Origin::Link) {
            return;
        }

        // A link brings the cancellation with the state of the queue, so that the group's leader learns of it.
        if is_replacement && origin == Origin::Sender {
            batch.iter().for_each(|new| _ = inner.cancel_job_of(new.id));
        }

        let Some(ids) = &mut inner.sections.deduplication else { return };
        for hashed in batch.iter() {
            if let Some(failed) = hashed.copy_of.filter(|_| ids.has_only_windows()) {
                ids.pass_on(failed, hashed);
                continue;
            }

            let sent_ms = match origin {
                Origin::Sender => ids.last.time_ms,
                // A restore copies old jobs, whose windows must not begin again.
                Origin::Link => ids.last.time_ms.min(hashed.timestamp_ms),
            };
            ids.add(Entry::new(hashed, sent_ms));
        }
        inner.tidy_ids(batch.iter().len());
    }
}

impl Inner {
    /// Takes note of the jobs that an applied [`Settle`] has ended.
    pub(in crate::partition) fn note_endings(&mut self, settle: &Settle) {
        let followed = self.followed_subscription();
        let Some(ids) = self.sections.deduplication.as_mut().filter(|ids| ids.len() > 0) else { return };
        // A link or a restore brings the endings before the table has learnt the number of the group.
        let is_awaited = ids.queue() == FollowedQueue::Awaited;
        let mut has_ended = false;

        for Change { of, transition } in &settle.changes {
            let is_followed = followed == Some(*of);
            let ended = match transition {
                Transition::Records(offsets, outcome) if is_followed => {
                    Ending::of(outcome).map(|it| (offsets, it))
                }
                Transition::Ended(offsets, ending) if is_followed || is_awaited => Some((offsets, *ending)),
                _ => None,
            };
            if let Some((offsets, ending)) = ended {
                ids.end(offsets, ending);
                has_ended = true;
            }
        }

        if followed.is_some() || has_ended {
            self.tidy_ids(settle.changes.len());
        }
    }

    /// The table, and the jobs that it follows.
    pub(super) fn ids(&self) -> Option<(&DeduplicationIds, Jobs<'_>)> {
        let ids = self.sections.deduplication.as_ref()?;
        Some((ids, Jobs::new(ids.queue(), self.sections.deliveries.as_ref(), self.start)))
    }

    fn tidy_ids(&mut self, size: usize) {
        if let Some(ids) = &mut self.sections.deduplication {
            let jobs = Jobs::new(ids.queue(), self.sections.deliveries.as_ref(), self.start);
            ids.tidy(&jobs, size);
        }
    }

    /// `None` unless the table follows a group that has begun.
    fn followed_subscription(&self) -> Option<Subscription> {
        let (ids, jobs) = self.ids()?;
        let FollowedQueue::Group(group) = ids.queue() else { return None };
        Some(Subscription { group, reset: jobs.ledger?.reset() })
    }

    /// Cancels the job that has an id, unless the job has ended or waits for its dead letter.
    fn cancel_job_of(&mut self, id: IdHash) -> Option<()> {
        let of = self.followed_subscription()?;
        let (ids, jobs) = self.ids()?;
        let offset = ids.get(id, &jobs)?.offset;
        if !jobs.is_unfinished(offset) || matches!(jobs.state(offset), RecordState::Archiving(_)) {
            return None;
        }

        let transition = Transition::Records(offset..offset.plus(1), Outcome::Cancelled);
        self.sections.deliveries.as_mut()?.ledger.apply(&Change { of, transition });
        Some(())
    }
}
