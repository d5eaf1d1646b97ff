//! Discards failed jobs: moves the redrive position past their dead letters, and sends nothing.

use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

use super::count::{READ_WITHIN, count, timed_out};
use super::mailbox::Mailbox;
use super::plan::check_awaits;
use super::{Awaiting, LetterId, LetterOwner, RedriveError, position_group};
use crate::client::Client;

/// The failed jobs that [`Client::plan_discard`] has selected. Jobs that fail later are not among them.
pub struct Discard {
    mailbox: Mailbox,
    jobs: Awaiting,
    _turn: OwnedMutexGuard<()>,
}

impl Client {
    /// Selects one dead letter, or all that await a redrive. Nothing changes until [`Discard::commit`].
    ///
    /// # Errors
    /// If the letters cannot be read, or `letter` does not await a redrive.
    pub async fn plan_discard(
        &self,
        group: &str,
        topic: &str,
        letter: Option<LetterId>,
    ) -> Result<Discard, RedriveError> {
        let turn = self.redrives.lock_position(&position_group(group, topic)).await;
        let mut mailbox = self.mailbox(group, topic).await?;

        let jobs = if let Some(letter) = letter {
            check_awaits(&mailbox, letter).await?;
            mailbox.slots.retain(|partition, _| *partition == letter.partition);
            Awaiting { letters: 1, is_complete: true }
        } else {
            let owner = LetterOwner { group, topic, dead_letter_topic: mailbox.dead_letter_topic() };
            let bounds = mailbox.slots.iter().map(|(partition, slot)| (*partition, slot.bounds)).collect();
            count(owner, &(mailbox.letters.clone(), bounds), Instant::now() + READ_WITHIN).await?
        };
        jobs.known().ok_or_else(timed_out)?;

        for slot in mailbox.slots.values_mut() {
            slot.cursor.finish(letter.map_or(0..slot.bounds.end, |it| it.offset..it.offset + 1));
        }
        Ok(Discard { mailbox, jobs, _turn: turn })
    }
}

impl Discard {
    /// How many jobs are selected.
    pub fn jobs(&self) -> Awaiting {
        self.jobs
    }

    /// Discards the jobs, and returns their number. The dead letters remain in their topic until they expire.
    ///
    /// # Errors
    /// If the position cannot be committed.
    pub async fn commit(mut self) -> Result<Awaiting, RedriveError> {
        if self.jobs != Awaiting::NONE {
            self.mailbox.commit_until_kept().await?;
        }
        Ok(self.jobs)
    }
}
