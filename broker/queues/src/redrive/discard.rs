//! Discards failed jobs: moves the redrive position past their dead letters, or finishes those in their
//! dead-letter queue. It sends nothing.

use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

use super::count::{READ_WITHIN, count, timed_out};
use super::mailbox::Mailbox;
use super::plan::{check_awaits, check_exists};
use super::{Awaiting, LetterId, RedriveError, position_group, queued};
use crate::id::JobId;
use crate::queues::Queues;

/// The failed jobs that [`Queues::plan_discard`] has selected. Jobs that fail later are not among them.
pub(crate) struct LetterDiscard {
    mailbox: Mailbox,
    jobs: Awaiting,
    /// The letters to finish, if the dead-letter topic is a queue.
    queued: Vec<LetterId>,
    _turn: OwnedMutexGuard<()>,
}

impl Queues {
    /// Selects the dead letters of these jobs, or else one letter, or else all that await a redrive, except those that
    /// a worker of the dead-letter queue has. Nothing changes until [`LetterDiscard::commit`].
    pub(crate) async fn plan_discard(
        &self,
        group: &str,
        topic: &str,
        ids: &[JobId],
        letter: Option<LetterId>,
        deadline: Option<Instant>,
    ) -> Result<LetterDiscard, RedriveError> {
        let turn = self.redrives.lock_position(&position_group(group, topic)).await;
        let mut mailbox = self.mailbox(group, topic).await?;
        let exactly = |jobs: usize| Awaiting { letters: jobs as u64, is_complete: true };

        let (jobs, chosen) = if !ids.is_empty() {
            let failed = mailbox.find_failed(ids, deadline).await?;
            (exactly(failed.letters().len()), failed.with_repeats())
        } else if let Some(letter) = letter {
            check_exists(&mailbox, letter).await?;
            (exactly(1), vec![letter])
        } else if mailbox.is_queue {
            let idle = mailbox.idle_letters().await?;
            return Ok(LetterDiscard { mailbox, jobs: exactly(idle.len()), queued: idle, _turn: turn });
        } else {
            let bounds = mailbox.slots.iter().map(|(partition, slot)| (*partition, slot.bounds)).collect();
            let stored = (mailbox.letters.clone(), bounds);
            let jobs = count(self, mailbox.owner(), &stored, Instant::now() + READ_WITHIN).await?;
            jobs.known().ok_or_else(timed_out)?;

            mailbox.slots.values_mut().for_each(|slot| slot.cursor.finish(0..slot.bounds.end));
            (jobs, Vec::new())
        };

        check_awaits(&mailbox, &chosen)?;
        for &LetterId { partition, offset } in &chosen {
            mailbox.slots.entry(partition).and_modify(|slot| slot.cursor.finish(offset..offset + 1));
        }
        Ok(LetterDiscard { mailbox, jobs, queued: chosen, _turn: turn })
    }
}

impl LetterDiscard {
    pub(crate) fn dead_letter_topic(&self) -> &str {
        self.mailbox.dead_letter_topic()
    }

    /// How many jobs are selected.
    pub(crate) fn jobs(&self) -> Awaiting {
        self.jobs
    }

    /// Discards the jobs. The dead letters remain in their topic until they expire.
    pub(crate) async fn commit(mut self) -> Result<(), RedriveError> {
        if self.mailbox.is_queue {
            queued::finish(&self.mailbox.letter_queue(), &self.queued).await?;
        } else if self.jobs != Awaiting::NONE {
            self.mailbox.commit_until_kept().await?;
        }
        Ok(())
    }
}
