//! Reads some dead letters and their originals, sends the jobs, and commits.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;
use std::time::Duration;

use broker_core::record::builder::NewRecord;
use broker_core::record::{Content, Isolation};
use broker_core::service::group::GroupType;
use tokio::time::Instant;

use super::letter::Letter;
use super::{RedriveCounts, RedriveError};
use crate::consumer::{Consumer, Fetched};
use crate::error::Error;
use crate::offsets::{by_number, partitions};
use crate::producer::{Outcome, Producer};
use crate::topic::Topic;

/// The most letters of one step, and how many jobs a redrive remembers to skip their repeats.
const STEP_LETTERS: u64 = 1_000;
const REMEMBERED_MAX: usize = 100_000;
/// The bytes of one read, as they are stored. It keeps records until they have `KEPT_BYTES`, and decompresses `PLAIN_BYTES` of a
/// batch.
const READ_BYTES: usize = 128 << 10;
const KEPT_BYTES: usize = 4 << 20;
const PLAIN_BYTES: u64 = 64 << 20;
const READ_WITHIN: Duration = Duration::from_secs(60);

/// A redrive that [was planned](crate::Client::plan_redrive).
pub struct Redrive {
    group: String,
    position_group: String,
    letters: Topic,
    jobs: Topic,
    /// By partition of the dead-letter topic. The ends stay, so that it stops although jobs fail again meanwhile.
    unread: BTreeMap<i32, Range<i64>>,
    has_begun: bool,
    outbox: Outbox,
    /// The [identities](Letter::identity) of the last letters.
    seen: HashSet<u64>,
    counts: RedriveCounts,
}

impl Redrive {
    pub(super) fn new(
        group: String,
        position_group: String,
        [letters, jobs]: [Topic; 2],
        unread: BTreeMap<i32, Range<i64>>,
        outbox: Outbox,
    ) -> Self {
        let (seen, counts) = Default::default();
        Self { group, position_group, letters, jobs, unread, has_begun: false, outbox, seen, counts }
    }

    /// The topic that it reads the letters from.
    pub fn dead_letter_topic(&self) -> &str {
        self.letters.name()
    }

    /// What the steps have done that have succeeded.
    pub fn counts(&self) -> RedriveCounts {
        let remaining = self.unread.values().map(|it| (it.end - it.start).max(0).unsigned_abs()).sum();
        RedriveCounts { remaining, ..self.counts }
    }

    /// Whether a job may have reached its topic.
    pub fn may_have_sent(&self) -> bool {
        self.outbox.may_have_sent
    }

    /// Sends the jobs of the next letters. Returns `false` once none is left, or it has read `most` letters in all.
    ///
    /// # Errors
    /// Take no further step then. The next redrive repeats the letters of this one.
    pub async fn step(&mut self, most: u64) -> Result<bool, RedriveError> {
        let mut counts = self.counts;
        let most = most.saturating_sub(counts.redriven + counts.missing + counts.skipped).min(STEP_LETTERS);
        let next = self.unread.iter().find(|(_, offsets)| most > 0 && !offsets.is_empty());
        let Some((partition, offsets)) = next.map(|(partition, offsets)| (*partition, offsets.clone()))
        else {
            return Ok(false);
        };
        // Without the right to commit, each attempt would send the same jobs.
        if !std::mem::replace(&mut self.has_begun, true) {
            self.commit(self.unread.iter().map(|(partition, offsets)| (*partition, offsets.start))).await?;
        }
        let wanted = offsets.start..offsets.end.min(offsets.start.saturating_add_unsigned(most));
        let (records, end) =
            read(&self.letters, partition, Isolation::ReadCommitted, wanted.collect()).await?;
        counts.skipped += records.len() as u64;
        let mut letters: Vec<_> =
            records.into_iter().filter_map(|it| Letter::of(it, &self.group, self.jobs.name())).collect();
        counts.skipped -= letters.len() as u64;
        letters.sort_by_key(|letter| (letter.partition, letter.offset));
        for of_partition in letters.chunk_by(|one, next| one.partition == next.partition) {
            self.send(of_partition, &mut counts).await?;
        }
        self.outbox.flush().await?;
        self.commit([(partition, end)].into_iter()).await?;
        self.unread.insert(partition, end..offsets.end);
        self.counts = counts;
        Ok(true)
    }

    /// Puts the jobs of sorted letters of one partition into the outbox.
    async fn send(&mut self, mut letters: &[Letter], counts: &mut RedriveCounts) -> Result<(), RedriveError> {
        let partition = letters[0].partition;
        let existing = partitions(self.jobs.name(), self.jobs.partitions().filter(|it| *it == partition));
        let bounds =
            by_number(self.jobs.client.bounds(&existing, Isolation::ReadUncommitted).await.complete()?);
        let kept = bounds.get(&partition).map_or(0..0, |bounds| bounds.start..bounds.end);
        while let Some(first) = letters.first() {
            let wanted =
                letters.iter().map(|it| it.offset).take_while(|offset| kept.contains(offset)).collect();
            let (originals, end) = match kept.contains(&first.offset) {
                true => read(&self.jobs, partition, Isolation::ReadUncommitted, wanted).await?,
                false => (Vec::new(), first.offset),
            };
            let passed = letters.partition_point(|letter| letter.offset < end).max(1);
            for letter in letters.split_off(..passed).unwrap_or_default() {
                let original =
                    originals.iter().find(|it| it.offset.as_i64() == letter.offset && letter.is_of(it));
                if self.seen.len() >= REMEMBERED_MAX {
                    self.seen.clear();
                }
                if !self.seen.insert(letter.identity(original.is_some())) {
                    counts.skipped += 1;
                } else if let Some(job) = letter.job(original) {
                    self.outbox.push(partition, job).await?;
                    counts.redriven += 1;
                } else {
                    counts.missing += 1;
                }
            }
        }
        Ok(())
    }

    async fn commit(&self, positions: impl Iterator<Item = (i32, i64)>) -> Result<(), Error> {
        let offsets = positions
            .map(|(partition, offset)| ((self.letters.name().to_owned(), partition), offset))
            .collect();
        self.letters.client.set_offsets(&self.position_group, GroupType::Consumer, &offsets).await
    }
}

/// Reads the records at the first of these offsets, which are sorted and not beyond the partition's end. Also returns the offset
/// before which it has found all that exist.
async fn read(
    topic: &Topic,
    partition: i32,
    isolation: Isolation,
    wanted: Vec<i64>,
) -> Result<(Vec<Content>, i64), Error> {
    let mut consumer =
        Consumer::new(topic.clone(), [(partition, wanted[0])].into()).with_isolation(isolation);
    consumer.partition_bytes = READ_BYTES;
    let deadline = Instant::now() + READ_WITHIN;
    while Instant::now() < deadline {
        let fetched = consumer.poll().await?;
        if !fetched.is_empty() {
            let picking = tokio::task::spawn_blocking(move || pick(fetched, &wanted));
            return picking.await.unwrap_or_else(|_| Err(topic.leaderless(partition)));
        }
    }
    Err(topic.leaderless(partition))
}

/// The part of [`read`] that decompresses.
fn pick(fetched: Vec<Fetched>, wanted: &[i64]) -> Result<(Vec<Content>, i64), Error> {
    let (mut records, mut bytes, mut end, last) = (Vec::new(), 0, wanted[0], wanted[wanted.len() - 1]);
    for fetched in fetched {
        let batch = match fetched {
            Fetched::Batch(batch) => batch,
            Fetched::Deleted { offsets, .. } => return Ok((records, offsets.end.min(last + 1))),
        };
        for record in batch.records_within(PLAIN_BYTES)? {
            let record = record?;
            let offset = record.offset.as_i64();
            if wanted.binary_search(&offset).is_ok() {
                bytes += record.size();
                records.push(record);
            }
            if offset >= last || bytes >= KEPT_BYTES {
                return Ok((records, offset.min(last) + 1));
            }
        }
        end = batch.end().min(last + 1);
    }
    Ok((records, end))
}

/// The jobs that wait to be sent.
pub(super) struct Outbox {
    producer: Producer,
    batches: BTreeMap<i32, Vec<NewRecord>>,
    bytes: usize,
    /// The most bytes of records in a batch.
    max_bytes: usize,
    may_have_sent: bool,
}

impl Outbox {
    pub(super) fn new(topic: Topic, max_bytes: usize) -> Self {
        Self {
            producer: Producer::new(topic),
            batches: BTreeMap::new(),
            bytes: 0,
            max_bytes,
            may_have_sent: false,
        }
    }

    /// Adds a job for the partition with this number, modulo the number of partitions.
    async fn push(&mut self, partition: i32, job: NewRecord) -> Result<(), RedriveError> {
        if self.bytes + job.size() > self.max_bytes {
            self.flush().await?;
        }
        let partitions = self.producer.topic().partitions().last().map_or(1, |last| last + 1);
        self.bytes += job.size();
        self.batches.entry(partition % partitions).or_default().push(job);
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), RedriveError> {
        if self.batches.is_empty() {
            return Ok(());
        }
        self.bytes = 0;
        let mut failure = None;
        for delivery in self.producer.send(std::mem::take(&mut self.batches)).await {
            self.may_have_sent |= !matches!(delivery.outcome, Outcome::Refused(_));
            match delivery.outcome {
                Outcome::Acknowledged { .. } => {}
                Outcome::Refused(error) => {
                    failure = Some(self.producer.refusal().map_or(error.to_string(), str::to_owned))
                }
                Outcome::Unknown => {
                    failure = Some(format!("partition {} does not answer", delivery.partition))
                }
            }
        }
        let topic = self.producer.topic().name().to_owned();
        failure.map_or(Ok(()), |why| Err(RedriveError::NotTaken { topic, why }))
    }
}
