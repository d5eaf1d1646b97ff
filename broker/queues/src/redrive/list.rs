//! Lists the failed jobs whose dead letters await a redrive.

use broker_client::Error;
use broker_core::record::Content;
use broker_core::share::WantedLetters;
use bytes::Bytes;
use serde::Serialize;
use tokio::time::Instant;

use super::LetterId;
use super::letter::{JobSource, Letter};
use super::mailbox::Mailbox;
use crate::id::JobId;
use crate::values::start_of;

/// The most offsets of one read.
pub(super) const READ_OFFSETS: usize = 1_000;
/// How many bytes of a key, a value or a reason are listed.
const TEXT_BYTES: usize = 512;

/// A part of the failed jobs. The field names are those in JSON.
#[derive(Clone, Debug, Default, Serialize)]
pub struct FailedJobs {
    /// By the partitions and the offsets of their letters.
    pub dead_letters: Vec<FailedJob>,
    /// Where the list continues. `None` at its end.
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
    /// Whether the job has this key, as far as [`FailedJob::key`] shows it.
    pub fn has_key(&self, key: &[u8]) -> bool {
        self.key.as_ref().is_some_and(|shown| *shown == start_of(key, TEXT_BYTES))
    }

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
    /// Up to `most` failed jobs, beginning with the letter at `from`. After `deadline` it begins no further read, so the list can be
    /// short although it continues.
    ///
    /// # Errors
    /// If a topic cannot be read.
    pub async fn list(&self, from: LetterId, most: usize, deadline: Instant) -> Result<FailedJobs, Error> {
        let mut dead_letters = Vec::new();
        let mut has_read = false;

        for (&partition, slot) in self.slots.range(from.partition..) {
            let mut offset = if partition == from.partition { from.offset } else { 0 };
            loop {
                let pending = slot.cursor.pending(&(offset..slot.bounds.end));
                let Some(own) = self.search(partition, pending, WantedLetters::Offsets).next().await? else {
                    break;
                };
                let wanted: Vec<_> = own.offsets.into_iter().flatten().take(READ_OFFSETS).collect();
                let Some(&first) = wanted.first() else {
                    offset = own.end;
                    continue;
                };
                if dead_letters.len() >= most || has_read && Instant::now() >= deadline {
                    return Ok(FailedJobs {
                        dead_letters,
                        next: Some(LetterId { partition, offset: first }),
                    });
                }

                let mut found = self.read_letters(partition, wanted).await?;
                let room = most - dead_letters.len();
                offset = found.letters.get(room).map_or(found.end, |next| next.content.offset.as_i64());
                found.letters.truncate(room);

                dead_letters.extend(self.describe(partition, found.letters).await?);
                has_read = true;
            }
        }
        Ok(FailedJobs { dead_letters, next: None })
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
