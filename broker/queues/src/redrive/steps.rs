//! Reads some dead letters and their originals, sends the jobs, and commits.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;

use rangemap::RangeSet;
use tokio::sync::OwnedMutexGuard;

use super::letter::{JobSource, Letter};
use super::mailbox::Mailbox;
use super::outbox::Outbox;
use super::plan::check_awaits;
use super::queued::{self, Unfinished};
use super::{LetterId, RedriveCounts, RedriveError, RedriveRequest};

/// The most letters of one step, and how many jobs a redrive remembers to skip their repeats.
const STEP_LETTERS: u64 = 1_000;
const REMEMBERED_MAX: usize = 100_000;

/// A redrive that [was planned](crate::Queues::plan_redrive).
pub struct Redrive {
    pub(super) mailbox: Mailbox,
    /// Whether it sends only [chosen](Self::choose) letters, and why one of their jobs could not be sent.
    is_chosen: bool,
    refusal: Option<RedriveError>,
    includes_uncertain: bool,
    /// By partition of the dead-letter topic. The ends stay, so that it stops although jobs fail again meanwhile.
    unread: BTreeMap<i32, RangeSet<i64>>,
    has_begun: bool,
    outbox: Outbox,
    delay_ms: u64,
    /// The [identities](Letter::identity) of the last letters.
    seen: HashSet<u64>,
    counts: RedriveCounts,
    /// The skipped records that stay in a dead-letter queue, because they belong to others.
    passed: u64,
    _turn: OwnedMutexGuard<()>,
}

impl Redrive {
    pub(super) fn new(
        wanted: RedriveRequest<'_>,
        mailbox: Mailbox,
        outbox: Outbox,
        delay_ms: u64,
        turn: OwnedMutexGuard<()>,
    ) -> Self {
        let filled = mailbox.slots.iter().filter(|(_, slot)| slot.bounds.end > 0);
        let unread = filled
            .map(|(partition, slot)| (*partition, std::iter::once(0..slot.bounds.end).collect()))
            .collect();

        Self {
            mailbox,
            is_chosen: false,
            refusal: None,
            includes_uncertain: wanted.includes_uncertain,
            unread,
            has_begun: false,
            outbox,
            delay_ms,
            seen: HashSet::new(),
            counts: RedriveCounts::default(),
            passed: 0,
            _turn: turn,
        }
    }

    /// Limits a redrive that has not begun to these letters of its mailbox.
    pub(super) fn choose(&mut self, letters: &[LetterId]) -> Result<(), RedriveError> {
        check_awaits(&self.mailbox, letters)?;

        self.is_chosen = true;
        self.unread.clear();
        for &LetterId { partition, offset } in letters {
            self.unread.entry(partition).or_default().insert(offset..offset + 1);
        }
        Ok(())
    }

    /// The topic that it reads the letters from.
    pub fn dead_letter_topic(&self) -> &str {
        self.mailbox.dead_letter_topic()
    }

    /// What the steps have done that have succeeded.
    pub fn counts(&self) -> RedriveCounts {
        let pending = self.pending().flat_map(|(_, ranges)| ranges);
        let remaining = pending.map(|range| range.end.abs_diff(range.start)).sum();
        let delay_ms = if self.counts.redriven > 0 { self.delay_ms } else { 0 };
        RedriveCounts { remaining, delay_ms, ..self.counts }
    }

    /// Whether a job may have reached its topic.
    pub fn may_have_sent(&self) -> bool {
        self.outbox.may_have_sent
    }

    /// Sends the jobs of the next letters. Returns `false` once none is left, or it is done with `most` letters in all.
    ///
    /// # Errors
    /// Take no further step then. The next redrive repeats the letters of this one.
    pub async fn step(&mut self, most: u64) -> Result<bool, RedriveError> {
        // Uncertain, running and passed letters do not count, because every redrive reads them again.
        let mut counts = self.counts;
        let done = counts.redriven + counts.missing + counts.skipped - self.passed;
        let most = most.saturating_sub(done).min(STEP_LETTERS);
        let Some((partition, pending)) = self.pending().find(|(_, pending)| most > 0 && !pending.is_empty())
        else {
            return Ok(false);
        };

        // Without the right to commit, each attempt would send the same jobs.
        if !std::mem::replace(&mut self.has_begun, true) && !self.mailbox.is_queue {
            self.mailbox.commit(true).await?;
        }

        let first = pending[0].start;
        let wanted: Vec<_> = pending.iter().cloned().flatten().take(most as usize).collect();
        // Chosen letters may lie far apart, and should still share a commit.
        let mut found = match self.is_chosen {
            true => self.mailbox.read_many(partition, &wanted).await?,
            false => self.mailbox.read_letters(partition, wanted).await?,
        };
        counts.skipped += found.others;

        // The workers of a dead-letter queue may have taken letters since the redrive was planned.
        if self.mailbox.is_queue {
            let unfinished =
                Unfinished::of(&self.mailbox.letter_queue(), partition, first..found.end).await?;
            found.letters.retain(|letter| {
                let offset = letter.content.offset.as_i64();
                counts.running += u64::from(unfinished.is_running(offset));
                unfinished.contains(offset) && !unfinished.is_running(offset)
            });
        }

        let offsets: Vec<_> = found.letters.iter().map(|letter| letter.content.offset.as_i64()).collect();
        let has_unique_ids = self.outbox.follows_ids && !self.outbox.reuses_ids;
        let outdated = if has_unique_ids { drop_outdated(&mut found.letters) } else { 0 };
        let mut kept = Vec::new();
        for letters in runs(found.letters, self.outbox.is_ordered) {
            kept.extend(self.send(partition, letters, &mut counts).await?);
        }
        self.outbox.flush().await?;

        let refused = std::mem::take(&mut self.outbox.superseded);
        counts.redriven -= refused;
        counts.skipped += refused + outdated;
        counts.superseded += refused + outdated;

        if let Some(slot) = self.mailbox.slots.get_mut(&partition) {
            pending
                .into_iter()
                .for_each(|offsets| slot.cursor.finish(offsets.start..offsets.end.min(found.end)));
            kept.iter().for_each(|&offset| slot.cursor.reopen(offset..offset + 1));
        }
        if self.mailbox.is_queue {
            let done = offsets.into_iter().filter(|offset| !kept.contains(offset));
            let done: Vec<_> = done.map(|offset| LetterId { partition, offset }).collect();
            queued::finish(&self.mailbox.letter_queue(), &done).await?;
        } else if self.is_chosen {
            self.mailbox.commit_until_kept().await?;
        } else {
            self.mailbox.commit(false).await?;
        }

        self.unread.entry(partition).and_modify(|unread| unread.remove(i64::MIN..found.end));
        self.counts = counts;
        self.passed += if self.mailbox.is_queue { found.others } else { 0 };
        self.refusal.take().map_or(Ok(true), Err)
    }

    /// The offsets of each partition that this redrive has yet to read.
    fn pending(&self) -> impl Iterator<Item = (i32, Vec<Range<i64>>)> {
        self.unread.iter().filter_map(|(partition, unread)| {
            let cursor = &self.mailbox.slots.get(partition)?.cursor;
            Some((*partition, unread.iter().flat_map(|offsets| cursor.pending(offsets)).collect()))
        })
    }

    /// Puts the jobs of these letters into the outbox. Returns the offsets of the letters that still await a redrive.
    async fn send(
        &mut self,
        partition: i32,
        mut letters: Vec<Letter>,
        counts: &mut RedriveCounts,
    ) -> Result<Vec<i64>, RedriveError> {
        letters.sort_by_key(|letter| (letter.partition, letter.offset));
        let mut rest = &letters[..];
        let mut kept = Vec::new();

        while let Some((letters, originals)) = self.mailbox.read_originals(&mut rest).await? {
            for letter in letters {
                let source = originals.source_of(letter);
                let at = LetterId { partition, offset: letter.content.offset.as_i64() };
                let original = match source {
                    JobSource::Original(record) => Some(record),
                    JobSource::Uncertain(record) if self.includes_uncertain => Some(record),
                    JobSource::Uncertain(_) => {
                        self.refusal = self.is_chosen.then_some(RedriveError::JobUncertain { letter: at });
                        counts.uncertain += 1;
                        kept.push(at.offset);
                        continue;
                    }
                    JobSource::Missing if self.is_chosen => {
                        self.refusal = Some(RedriveError::JobMissing { letter: at });
                        kept.push(at.offset);
                        continue;
                    }
                    JobSource::Copy | JobSource::Missing => None,
                };

                if self.seen.len() >= REMEMBERED_MAX {
                    self.seen.clear();
                }
                if !self.seen.insert(letter.identity(original.is_some())) {
                    counts.skipped += 1;
                } else if matches!(source, JobSource::Missing) {
                    counts.missing += 1;
                } else {
                    let job = letter.job(original).ok_or_else(|| too_large(self.outbox.topic(), letter))?;
                    self.outbox.push(letter.job_id(), letter.deduplication_id(original), job).await?;
                    counts.redriven += 1;
                }
            }
        }
        Ok(kept)
    }
}

/// Keeps only the last job of each deduplication id, because the queue may have forgotten which job has the id. Returns
/// how many letters it has dropped.
fn drop_outdated(letters: &mut Vec<Letter>) -> u64 {
    let id_of = |letter: &Letter| Some((letter.partition, letter.deduplication_id(None)?));
    let mut last_offsets = HashMap::new();
    for (id, offset) in letters.iter().filter_map(|letter| Some((id_of(letter)?, letter.offset))) {
        last_offsets.entry(id).and_modify(|last| *last = offset.max(*last)).or_insert(offset);
    }

    let all = letters.len();
    letters.retain(|letter| id_of(letter).is_none_or(|id| last_offsets[&id] == letter.offset));
    (all - letters.len()) as u64
}

/// Splits letters where a key has changed its partition, if the order matters. Each run is sent sorted by partition,
/// which could otherwise reverse two jobs of a key.
fn runs(letters: Vec<Letter>, is_ordered: bool) -> Vec<Vec<Letter>> {
    let mut runs = Vec::new();
    let mut run = Vec::new();
    let mut partitions = HashMap::new();

    for letter in letters {
        if let Some(key) = letter.content.key.clone().filter(|_| is_ordered)
            && partitions.insert(key, letter.partition).is_some_and(|before| before != letter.partition)
        {
            runs.push(std::mem::take(&mut run));
        }
        run.push(letter);
    }
    runs.push(run);
    runs
}

fn too_large(topic: &str, letter: &Letter) -> RedriveError {
    let Letter { partition, offset, .. } = letter;
    let why = format!("the job at partition {partition}, offset {offset} exceeds the maximum batch size");
    RedriveError::NotTaken { topic: topic.to_owned(), why }
}
