//! Lists the failed jobs whose dead letters await a redrive.

use std::ops::Range;

use async_trait::async_trait;
use broker_client::Error;
use broker_core::record::Content;
use broker_core::share::WantedLetters;
use bytes::Bytes;
use serde::Serialize;

use super::LetterId;
use super::letter::{JobSource, Letter};
use super::mailbox::Mailbox;
use crate::error::QueueError;
use crate::id::JobId;
use crate::paging::{Cursor, Order, Paging, Source, last_of, merge};
use crate::values::start_of;

/// How many bytes of a key, a value or a reason are listed.
const TEXT_BYTES: usize = 512;

/// A page of the failed jobs. The field names are those in JSON.
#[derive(Clone, Debug, Default, Serialize)]
pub struct FailedJobs {
    /// [`Order::Id`] sorts them by the partitions and the offsets of their letters.
    pub dead_letters: Vec<FailedJob>,
    /// Selects the next page, if the list continues.
    pub next_cursor: Option<String>,
    /// The same as a place, only for [`Order::Id`].
    pub next: Option<LetterId>,
}

/// A dead letter that awaits a redrive. The field names are those in JSON.
#[derive(Clone, Debug, Serialize)]
pub struct FailedJob {
    /// The id that the job had in its queue.
    pub id: JobId,
    /// Where the letter is.
    #[serde(flatten)]
    pub letter: LetterId,
    /// When the letter was written.
    pub timestamp_ms: i64,
    /// The partition that the job was in.
    pub job_partition: i32,
    /// The offset that the job had.
    pub job_offset: i64,
    /// How often the job was delivered.
    pub attempts: Option<u64>,
    /// The reason that the worker has given.
    pub reason: Option<String>,
    /// Whether the job was rejected or ran out of deliveries, in Kafka's words.
    pub message: Option<String>,
    /// Whether a redrive can send the job.
    pub status: RedriveStatus,
    /// The start of the job's key, as text.
    pub key: Option<String>,
    /// The start of the job's value, as text.
    pub value: Option<String>,
    /// Whether the key or the value is shortened, and so ends with an ellipsis.
    pub truncated: bool,
}

/// Whether a redrive can send a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum RedriveStatus {
    /// The job is in its topic or in its letter.
    Ready,
    /// See [`RedriveCounts::uncertain`](super::RedriveCounts::uncertain).
    Uncertain,
    /// The job is deleted, and its letter has no copy.
    Missing,
}

impl FailedJob {
    fn new(partition: i32, letter: &Letter, source: JobSource<'_>) -> Self {
        let (status, job) = match source {
            JobSource::Original(record) => (RedriveStatus::Ready, record),
            JobSource::Copy => (RedriveStatus::Ready, &letter.content),
            JobSource::Uncertain(record) => (RedriveStatus::Uncertain, record),
            JobSource::Missing => (RedriveStatus::Missing, &letter.content),
        };
        let Content { key, value, .. } = job;
        let text = |bytes: &Option<Bytes>| bytes.as_deref().map(|bytes| start_of(bytes, TEXT_BYTES));
        let field = |name| letter.field::<String>(name).map(|text| start_of(text.as_bytes(), TEXT_BYTES));

        Self {
            id: letter.job_id(),
            letter: LetterId { partition, offset: letter.content.offset.as_i64() },
            timestamp_ms: letter.content.timestamp_ms,
            job_partition: letter.partition,
            job_offset: letter.offset,
            attempts: letter.field("delivery.count"),
            reason: field("reason"),
            message: field("message"),
            status,
            key: text(key),
            value: text(value),
            truncated: key.iter().chain(value).any(|bytes| bytes.len() > TEXT_BYTES),
        }
    }
}

impl Mailbox {
    /// Lists the failed jobs, or only those with a key. With `first`, the page begins at that letter instead of at the
    /// cursor.
    ///
    /// # Errors
    /// If the cursor is invalid, or a topic cannot be read.
    pub async fn page(
        &self,
        key: Option<&[u8]>,
        first: Option<LetterId>,
        paging: &Paging<'_>,
    ) -> Result<FailedJobs, QueueError> {
        let list = format!("{} {} {key:?}", self.letters.id(), self.position_group);
        let from = first.map_or_else(|| paging.start(&list), |first| Ok(cursor_at(first)))?;
        let (dead_letters, next) = self.merged(key, &from, paging).await?;

        let place =
            next.as_ref().filter(|_| paging.order == Order::Id).and_then(|it| it.offsets.first_key_value());
        Ok(FailedJobs {
            dead_letters,
            next: place.map(|(&partition, &offset)| LetterId { partition, offset }),
            next_cursor: next.map(|next| paging.encode(&list, &next)),
        })
    }

    /// Up to `most` failed jobs from the letter `first` on, and whether further jobs follow.
    ///
    /// # Errors
    /// If a topic cannot be read.
    pub async fn list(&self, first: LetterId, most: usize) -> Result<(Vec<FailedJob>, bool), Error> {
        let (jobs, next) = self.merged(None, &cursor_at(first), &Paging::first(most)).await?;
        Ok((jobs, next.is_some()))
    }

    /// A page of the failed jobs, or of those with a key, and where the list continues.
    pub(crate) async fn merged(
        &self,
        key: Option<&[u8]>,
        from: &Cursor,
        paging: &Paging<'_>,
    ) -> Result<(Vec<FailedJob>, Option<Cursor>), Error> {
        let source = Pending { mailbox: self, key: key.map(|key| start_of(key, TEXT_BYTES)) };
        let partitions = self.slots.keys().copied().collect();
        merge(&source, partitions, from, paging).await
    }

    /// Reads the originals only of those letters that have no copy.
    async fn describe(&self, partition: i32, letters: Vec<Letter>) -> Result<Vec<FailedJob>, Error> {
        let (copies, mut bare): (Vec<_>, Vec<_>) = letters.into_iter().partition(Letter::has_copy);
        let mut jobs: Vec<_> =
            copies.iter().map(|it| FailedJob::new(partition, it, JobSource::Copy)).collect();

        bare.sort_by_key(|letter| (letter.partition, letter.offset));
        let mut rest = &bare[..];
        while let Some((letters, originals)) = self.read_originals(&mut rest).await? {
            jobs.extend(letters.iter().map(|it| FailedJob::new(partition, it, originals.source_of(it))));
        }

        jobs.sort_by_key(|job| job.letter.offset);
        Ok(jobs)
    }
}

fn cursor_at(LetterId { partition, offset }: LetterId) -> Cursor {
    Cursor { offsets: [(partition, offset)].into(), ..Cursor::default() }
}

/// The letters of a mailbox that await a redrive.
struct Pending<'a> {
    mailbox: &'a Mailbox,
    /// Only the jobs with this [`FailedJob::key`].
    key: Option<String>,
}

impl Pending<'_> {
    fn among(&self, partition: i32, offsets: &Range<i64>) -> Vec<Range<i64>> {
        let slot = &self.mailbox.slots[&partition];
        slot.cursor.pending(&(offsets.start..offsets.end.min(slot.bounds.end)))
    }
}

#[async_trait]
impl Source<FailedJob, Error> for Pending<'_> {
    fn place(&self, job: &FailedJob) -> (i64, i64) {
        (job.letter.offset, job.timestamp_ms)
    }

    async fn read(
        &self,
        partition: i32,
        offsets: Range<i64>,
        most: usize,
    ) -> Result<(Vec<FailedJob>, i64), Error> {
        let mailbox = self.mailbox;
        let mut search = mailbox.search(partition, self.among(partition, &offsets), WantedLetters::Offsets);
        let Some(own) = search.next().await? else { return Ok((Vec::new(), offsets.end)) };
        let wanted: Vec<_> = own.offsets.into_iter().flatten().take(most).collect();
        if wanted.is_empty() {
            return Ok((Vec::new(), own.end));
        }

        let found = mailbox.read_letters(partition, wanted).await?;
        let mut jobs = mailbox.describe(partition, found.letters).await?;
        jobs.retain(|job| self.key.is_none() || job.key == self.key);
        Ok((jobs, found.end))
    }

    async fn last(&self, partition: i32, end: i64, most: usize) -> Result<Range<i64>, Error> {
        Ok(last_of(&self.among(partition, &(0..end)), most).unwrap_or(0..0))
    }
}
