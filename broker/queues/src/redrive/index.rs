//! Finds dead letters with the [index of their partition's leader](broker_core::share::LetterIndexes).

use std::ops::Range;

use broker_client::Error;
use broker_client::topic::Topic;
use broker_core::record::Isolation;
use broker_core::share::{Envelope, FoundLetters, LETTER_RANGES_MAX, LetterQuery, WantedLetters};

use super::LetterOwner;
use super::mailbox::Mailbox;
use super::read::read;
use crate::queues::Queues;

/// The most offsets of one read.
const READ_OFFSETS: usize = 1_000;

/// A search for the letters of one owner, in one partition of their topic.
pub(super) struct LetterSearch<'a> {
    queues: &'a Queues,
    letters: &'a Topic,
    partition: i32,
    /// Its offsets are set for each request.
    query: LetterQuery,
    /// The ascending offsets that no answer has covered.
    rest: Vec<Range<i64>>,
}

impl Mailbox {
    pub(super) fn search(
        &self,
        partition: i32,
        offsets: Vec<Range<i64>>,
        wanted: WantedLetters,
    ) -> LetterSearch<'_> {
        LetterSearch::new(&self.queues, self.owner(), (&self.letters, partition), offsets, wanted)
    }
}

impl<'a> LetterSearch<'a> {
    pub(super) fn new(
        queues: &'a Queues,
        owner: LetterOwner<'_>,
        (letters, partition): (&'a Topic, i32),
        offsets: Vec<Range<i64>>,
        wanted: WantedLetters,
    ) -> Self {
        let query = LetterQuery {
            group: owner.group.to_owned(),
            topic: owner.topic.to_owned(),
            offsets: Vec::new(),
            wanted,
        };
        Self { queues, letters, partition, query, rest: offsets }
    }

    /// The letters among the next offsets. `None` at the end of the search.
    pub(super) async fn next(&mut self) -> Result<Option<FoundLetters>, Error> {
        let Some(start) = self.rest.first().map(|first| first.start) else { return Ok(None) };
        self.query.offsets = self.rest.iter().take(LETTER_RANGES_MAX).cloned().collect();

        let found = match self.letters.find_letters(self.partition, &self.query).await? {
            Some(found) if found.end > start => found,
            // The leader's index is full, or the leader is of an earlier release.
            _ => self.read().await?,
        };

        self.rest.retain_mut(|offsets| {
            offsets.start = offsets.start.max(found.end);
            !offsets.is_empty()
        });
        Ok(Some(found))
    }

    async fn read(&self) -> Result<FoundLetters, Error> {
        let _turn = self.queues.redrives.decompressing.lock().await;
        let LetterQuery { group, topic, offsets, wanted } = &self.query;
        let unread = offsets.iter().cloned().flatten().take(READ_OFFSETS).collect();
        let (records, end) = read(self.letters, self.partition, Isolation::ReadCommitted, unread).await?;

        let is_wanted = |letter: Envelope<'_>| match wanted {
            WantedLetters::Jobs(jobs) if !jobs.contains(&(letter.partition, letter.offset)) => false,
            _ => letter.group == group && letter.topic == topic,
        };
        let letters = records.iter().filter(|record| Envelope::of(record).is_some_and(is_wanted));
        let offsets: Vec<_> = letters.map(|it| it.offset.as_i64()..it.offset.as_i64() + 1).collect();
        Ok(FoundLetters { count: offsets.len() as u64, offsets, end })
    }
}
