//! Finds failed jobs by the ids that they had in their queue, and redrives or discards them.

use std::collections::{BTreeMap, BTreeSet};

use broker_core::record::Content;
use broker_core::share::WantedLetters;
use tokio::time::Instant;

use super::cursor::Cursor;
use super::letter::{JobSource, Letter};
use super::mailbox::Mailbox;
use super::{LetterId, Redrive, RedriveError, RedriveRequest};
use crate::id::JobId;
use crate::queues::Queues;

/// What the last dead letter of a job says.
pub(crate) struct Fate {
    pub(crate) attempts: Option<u64>,
    pub(crate) failed_ms: i64,
    pub(crate) awaits_redrive: bool,
    pub(crate) reason: Option<String>,
    pub(crate) identity: Option<String>,
    /// The job's record, or else the copy in the letter.
    pub(crate) content: Option<Content>,
}

/// The dead letters of some failed jobs, in the order of the ids. After a change of leader, a job can have several.
#[derive(Default)]
pub struct FailedById {
    /// The first letter of each job.
    letters: Vec<LetterId>,
    repeats: Vec<LetterId>,
}

/// Which letters a search reads.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Among {
    Awaiting,
    All,
}

impl Mailbox {
    /// Finds the letters of jobs that await a redrive. The search ends at `deadline`.
    ///
    /// # Errors
    /// [`RedriveError::NoSuchJob`] or [`RedriveError::JobHeld`] unless each id has such a letter.
    pub async fn find_failed(
        &self,
        jobs: &[JobId],
        deadline: Option<Instant>,
    ) -> Result<FailedById, RedriveError> {
        let wanted = BTreeSet::from_iter(jobs.iter().copied());
        let mut first = BTreeMap::new();
        let mut repeats = Vec::new();

        // A topic that was created again can have had a different job with the same id.
        let visit = |at, letter: Letter| {
            if *first.entry((letter.job_id(), letter.identity(false))).or_insert(at) != at {
                repeats.push(at);
            }
        };
        self.visit_letters(Among::Awaiting, &wanted, deadline, visit).await?;

        let found: BTreeSet<_> = first.keys().map(|(job, _)| *job).collect();
        match wanted.difference(&found).next() {
            Some(&job) => {
                match self.queues.jobs_in(&self.group, self.jobs.clone()).split_held(&[job]).await {
                    Ok((held, _)) if !held.is_empty() => Err(RedriveError::JobHeld { job }),
                    _ => Err(RedriveError::NoSuchJob { job }),
                }
            }
            None => Ok(FailedById { letters: first.into_values().collect(), repeats }),
        }
    }

    /// `None` if the job has no dead letter. `record` is the record that is now at the job's offset.
    pub(crate) async fn fate_of(
        &self,
        job: JobId,
        record: Option<&Content>,
        deadline: Option<Instant>,
    ) -> Result<Option<Fate>, RedriveError> {
        let mut best: Option<Fate> = None;
        let visit = |at: LetterId, letter: Letter| {
            let awaits_redrive =
                !self.slots[&at.partition].cursor.pending(&(at.offset..at.offset + 1)).is_empty();
            let content = match letter.source(record, &self.job_topic_ids) {
                JobSource::Original(record) => Some(record.clone()),
                // The letter belongs to an earlier topic of the same name.
                _ if record.is_some() && !awaits_redrive => return,
                JobSource::Copy => Some(letter.content.clone()),
                JobSource::Uncertain(_) | JobSource::Missing => None,
            };

            if best.as_ref().is_none_or(|best| awaits_redrive || !best.awaits_redrive) {
                best = Some(Fate {
                    attempts: letter.field("delivery.count"),
                    failed_ms: letter.content.timestamp_ms,
                    awaits_redrive,
                    reason: letter.field("reason").or_else(|| letter.field("message")),
                    identity: letter.field("identity"),
                    content,
                });
            }
        };

        self.visit_letters(Among::All, &[job].into(), deadline, visit).await?;
        Ok(best)
    }

    /// The letters that await a redrive, and that no worker of the dead-letter queue has.
    pub(super) async fn idle_letters(&self) -> Result<Vec<LetterId>, RedriveError> {
        let mut letters = Vec::new();
        for (&partition, slot) in &self.slots {
            let pending = slot.cursor.pending(&(slot.bounds.start..slot.bounds.end));
            let mut search = self.search(partition, pending, WantedLetters::Offsets);

            while let Some(found) = search.next().await? {
                let idle = found.offsets.into_iter().flatten().filter(|at| !slot.unfinished.is_running(*at));
                letters.extend(idle.map(|offset| LetterId { partition, offset }));
            }
        }
        Ok(letters)
    }

    /// Visits the letters of these jobs in their order.
    async fn visit_letters(
        &self,
        among: Among,
        jobs: &BTreeSet<JobId>,
        deadline: Option<Instant>,
        mut visit: impl FnMut(LetterId, Letter),
    ) -> Result<(), RedriveError> {
        let wanted = WantedLetters::Jobs(jobs.iter().map(|job| (job.partition, job.offset)).collect());

        for (&partition, slot) in &self.slots {
            let cursor = if among == Among::Awaiting { &slot.cursor } else { &Cursor::default() };
            let pending = cursor.pending(&(slot.bounds.start..slot.bounds.end));
            let mut search = self.search(partition, pending, wanted.clone());

            while let Some(found) = search.next().await? {
                if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                    return Err(RedriveError::SearchTimedOut { topic: self.letters.name().to_owned() });
                }

                let mut unread: Vec<_> = found.offsets.into_iter().flatten().collect();
                while !unread.is_empty() {
                    let read = self.read_letters(partition, unread.clone()).await?;
                    unread.retain(|offset| *offset >= read.end);

                    for letter in read.letters.into_iter().filter(|letter| jobs.contains(&letter.job_id())) {
                        visit(LetterId { partition, offset: letter.content.offset.as_i64() }, letter);
                    }
                }
            }
        }
        Ok(())
    }
}

impl FailedById {
    /// One dead letter for each job.
    pub fn letters(&self) -> &[LetterId] {
        &self.letters
    }

    pub(super) fn with_repeats(&self) -> Vec<LetterId> {
        [&self.letters[..], &self.repeats].concat()
    }
}

impl Queues {
    /// Like [`Queues::plan_redrive`] for the failed jobs with these ids. The search for them ends at `deadline`.
    ///
    /// # Errors
    /// Also those of [`Mailbox::find_failed`].
    pub async fn plan_redrive_of(
        &self,
        wanted: RedriveRequest<'_>,
        jobs: &[JobId],
        deadline: Option<Instant>,
    ) -> Result<Redrive, RedriveError> {
        let mut redrive = self.plan_redrive(RedriveRequest { letter: None, ..wanted }).await?;
        let failed = redrive.mailbox.find_failed(jobs, deadline).await?;

        redrive.choose(&failed.with_repeats())?;
        Ok(redrive)
    }
}
