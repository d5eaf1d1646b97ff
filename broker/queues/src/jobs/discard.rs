//! Discards failed jobs. Such a job is either held, and so still in its queue, or has a dead letter.

use broker_core::service::share::LockEnd;
use tokio::time::Instant;

use super::Jobs;
use super::change::{Changed, IfRunning};
use crate::error::QueueError;
use crate::id::JobId;
use crate::queue::attempts::Attempts;
use crate::redrive::{Awaiting, LetterDiscard, LetterId, RedriveError};

/// The failed jobs that [`Jobs::plan_discard`] has selected. Jobs that fail later are not among them.
pub struct Discard<'a> {
    jobs: &'a Jobs,
    held: Vec<JobId>,
    letters: Option<LetterDiscard>,
}

impl Jobs {
    /// Selects the failed jobs with these ids, or else the job of `letter`, or else all failed jobs. The search for
    /// ids ends at `deadline`. Nothing changes until [`Discard::commit`].
    ///
    /// # Errors
    /// Also unless each id belongs to a failed job.
    pub async fn plan_discard(
        &self,
        ids: &[JobId],
        letter: Option<LetterId>,
        deadline: Option<Instant>,
    ) -> Result<Discard<'_>, QueueError> {
        let is_all = ids.is_empty() && letter.is_none();
        let (held, others) =
            if is_all { (self.held().await?, Vec::new()) } else { self.split_held(ids).await? };
        if !ids.is_empty() && others.is_empty() {
            return Ok(Discard { jobs: self, held, letters: None });
        }

        let letters =
            match self.queues.plan_discard(&self.group, self.topic.name(), &others, letter, deadline).await {
                Err(RedriveError::NoDeadLetters { .. })
                    if is_all && (!held.is_empty() || self.never_fail().await) =>
                {
                    None
                }
                planned => Some(planned?),
            };
        Ok(Discard { jobs: self, held, letters })
    }

    /// Whether the queue has unlimited attempts, and so needs no dead-letter topic.
    pub async fn never_fail(&self) -> bool {
        self.queues
            .describe(&self.group)
            .await
            .is_ok_and(|queue| queue.settings.attempts == Attempts::Unlimited)
    }
}

impl Discard<'_> {
    /// The topic that was searched, unless only held jobs are selected.
    pub fn dead_letter_topic(&self) -> Option<&str> {
        self.letters.as_ref().map(LetterDiscard::dead_letter_topic)
    }

    /// How many jobs are selected.
    pub fn jobs(&self) -> Awaiting {
        let letters = self.letters.as_ref().map_or(Awaiting::NONE, LetterDiscard::jobs);
        Awaiting { letters: letters.letters + self.held.len() as u64, ..letters }
    }

    /// Discards the jobs. Returns their number, and what has become of each held job.
    ///
    /// # Errors
    /// If the dead letters cannot be marked as discarded.
    pub async fn commit(self) -> Result<(Awaiting, Changed), QueueError> {
        let selected = self.jobs();
        if let Some(letters) = self.letters {
            letters.commit().await?;
        }

        let (held, _) = self.jobs.change(&self.held, LockEnd::Cancel, IfRunning::Keep, None).await;
        Ok((Awaiting { letters: selected.letters - held.refused.len() as u64, ..selected }, held))
    }
}
