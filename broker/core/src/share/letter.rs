//! The records for a dead-letter topic (KIP-1191).

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use manager_metadata::TopicId;
use tokio::sync::Semaphore;

use super::settle::{Cause, Subscription};
use crate::record::builder::{self, Header, NewRecord, Sequence};
use crate::record::named::identity;
use crate::record::{
    Batch, BatchHeader, Batches, Compression, Content, HEADER_BYTES, MAX_BATCH_BYTES, Offset, contents,
};
use crate::search::{examine, is_quick};
use crate::service::{PartitionError, PartitionRead, ReadLimit};

/// What the names of a letter's own headers begin with.
pub const LETTER_HEADERS: &str = "__dlq.errors.";

/// How much is read for one batch of letters.
const READ_BYTES: usize = 1 << 20;
/// How much of a batch is decompressed to find its records.
pub(super) const PLAIN_BYTES_MAX: u64 = 64 << 20;

/// The header of a letter whose job was itself a letter: the job's deliveries in all earlier queues.
const EARLIER_DELIVERIES: &str = "earlier.delivery.count";
/// The header with [`LetterOrigin::first_delivery_ms`].
const FIRST_DELIVERY: &str = "first.delivery.ms";

/// Whose job a dead letter stands for, and where that job was.
#[derive(Clone, Copy, Debug)]
pub struct Envelope<'a> {
    /// The share group.
    pub group: &'a str,
    /// The topic of the job.
    pub topic: &'a str,
    /// The job's partition.
    pub partition: i32,
    /// The job's offset.
    pub offset: i64,
}

impl<'a> Envelope<'a> {
    /// `None` if the record is no dead letter. The last header of a name counts, because a letter's own headers follow
    /// those of its job.
    pub fn of(record: &'a Content) -> Option<Self> {
        let [mut group, mut topic, mut partition, mut offset] = [None; 4];
        for (name, value) in record.headers() {
            match name.strip_prefix(LETTER_HEADERS.as_bytes()) {
                Some(b"group") => group = value,
                Some(b"topic") => topic = value,
                Some(b"partition") => partition = value,
                Some(b"offset") => offset = value,
                _ => {}
            }
        }

        let text = |value: Option<&'a [u8]>| str::from_utf8(value?).ok();
        Some(Self {
            group: text(group)?,
            topic: text(topic)?,
            partition: text(partition)?.parse().ok().filter(|number| *number >= 0)?,
            offset: text(offset)?.parse().ok()?,
        })
    }
}

/// Where a dead letter comes from, for a worker that gets the letter as a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LetterOrigin<'a> {
    /// The topic in which the job has failed last.
    pub topic: &'a str,
    /// How often the job was delivered in that topic, and in the topics that it had failed in before.
    pub deliveries: u64,
    /// When the first of these deliveries was, if its leader has recorded that.
    pub first_delivery_ms: Option<i64>,
}

impl<'a> LetterOrigin<'a> {
    /// Reads the headers of a record. `None` if the record is no dead letter.
    pub fn of(headers: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>) -> Option<Self> {
        let mut topic = None;
        let mut last = 0u64;
        let mut earlier = 0u64;
        let mut first_delivery_ms = None;

        for (name, value) in headers {
            let Some(name) = name.strip_prefix(LETTER_HEADERS.as_bytes()) else { continue };
            let text = value.and_then(|value| str::from_utf8(value).ok());
            let number = || text.and_then(|text| text.parse().ok()).unwrap_or(0);

            match str::from_utf8(name) {
                Ok("topic") => topic = text,
                Ok("delivery.count") => last = number(),
                Ok(EARLIER_DELIVERIES) => earlier = number(),
                Ok(FIRST_DELIVERY) => first_delivery_ms = text.and_then(|text| text.parse().ok()),
                _ => {}
            }
        }
        Some(Self { topic: topic?, deliveries: earlier.saturating_add(last), first_delivery_ms })
    }
}

/// Whether an entry of a log is a batch as [`DeadLetters::encode`] makes it.
pub(crate) fn has_dead_letters(entry: &[u8]) -> bool {
    let is_letter = || {
        let header = BatchHeader::parse(entry).ok()?;
        if header.producer_id >= 0 || header.compression().ok()? != Compression::None {
            return None;
        }

        let batch = Batches::new(Bytes::copy_from_slice(entry)).next()?.ok()?;
        let first = contents(&batch, 0).ok()?.next()?.ok()?;
        LetterOrigin::of(first.headers()).map(drop)
    };
    is_letter().is_some()
}

/// Records that wait for the dead-letter topic of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Archiving {
    /// The group.
    pub of: Subscription,
    /// Sorted, and not empty.
    pub records: Vec<(Offset, Cause)>,
    /// When they were first delivered, as far as the leader knows.
    pub first_deliveries: BTreeMap<Offset, i64>,
}

/// Writes the letters of one share-partition.
#[derive(Clone, Copy, Debug)]
pub struct DeadLetters<'a> {
    /// The name of the group.
    pub group: &'a str,
    /// The topic that the records are in.
    pub topic: &'a str,
    /// The id of that topic. A redrive uses it to tell the topic from a later one of the same name.
    pub topic_id: TopicId,
    /// Their partition.
    pub partition: u32,
    /// The largest batch that the dead-letter topic takes.
    pub max_bytes: usize,
    /// The largest batch with a single letter. It is at least `max_bytes`.
    pub max_single_bytes: usize,
}

impl DeadLetters<'_> {
    /// Reads the first of the records, and drops the others from `archiving`. One that retention or compaction has removed is not
    /// in the result.
    ///
    /// # Errors
    /// Those of [`PartitionRead::read`].
    pub async fn originals(
        partition: &dyn PartitionRead,
        turns: &Arc<Semaphore>,
        archiving: &mut Archiving,
    ) -> Result<BTreeMap<Offset, Content>, PartitionError> {
        let log_start = partition.watch().borrow().log_start;
        let mut wanted: Vec<_> =
            archiving.records.iter().map(|(at, _)| *at).filter(|at| *at >= log_start).collect();
        let Some(first) = wanted.first() else { return Ok(BTreeMap::new()) };

        let runs = partition.read(*first, ReadLimit::AtLeastOneBatch(READ_BYTES)).await?;
        let batches: Result<Vec<Batch>, _> = runs.into_iter().flat_map(Batches::new).collect();
        let mut batches = batches.map_err(|_| PartitionError::Storage)?;
        let mut end = batches.last().map_or(first.plus(1), Batch::end_offset);
        wanted.retain(|at| *at < end);
        batches
            .retain(|batch| wanted.iter().any(|at| (batch.base_offset()..batch.end_offset()).contains(at)));

        let (originals, end) = examine(turns, batches.iter().all(is_quick), move || {
            let mut originals = BTreeMap::new();
            let mut bytes = 0;
            let all = batches
                .iter()
                .flat_map(|batch| contents(batch, PLAIN_BYTES_MAX).into_iter().flatten().flatten());
            for record in all.filter(|record| wanted.binary_search(&record.offset).is_ok()) {
                if bytes >= MAX_BATCH_BYTES {
                    end = record.offset;
                    break;
                }
                bytes += record.size();
                originals.insert(record.offset, record);
            }
            (originals, end)
        })
        .await?;

        archiving.records.retain(|(at, _)| *at < end);
        Ok(originals)
    }

    /// One batch with the letters of the first records. Drops the others from `archiving`. With `originals`, a letter has the key,
    /// the value and the headers of its record, or a header that says why not.
    pub fn encode(
        &self,
        archiving: &mut Archiving,
        mut originals: Option<BTreeMap<Offset, Content>>,
    ) -> Bytes {
        let most = self.max_bytes.saturating_sub(HEADER_BYTES);
        let (mut letters, mut bytes) = (Vec::new(), 0);
        for (offset, cause) in &archiving.records {
            let mut letter = self.letter(*offset, cause);
            if let Some(originals) = &mut originals {
                let original = originals.remove(offset);
                // A redrive of the copy could not compute the identity, because a letter has its own timestamp.
                let identity = original.as_ref().map(|job| identity(self.topic, self.partition as i32, job));
                letter.headers.extend(identity.map(|identity| header("identity", identity)));

                let earlier = original.as_ref().and_then(|job| LetterOrigin::of(job.headers()));
                letter
                    .headers
                    .extend(earlier.map(|it| header(EARLIER_DELIVERIES, it.deliveries.to_string())));

                let first_ms = earlier.and_then(|it| it.first_delivery_ms);
                let first_ms = first_ms.or_else(|| archiving.first_deliveries.get(offset).copied());
                letter.headers.extend(first_ms.map(|time_ms| header(FIRST_DELIVERY, time_ms.to_string())));

                letter = with_copy(letter, original, self.max_single_bytes.saturating_sub(HEADER_BYTES));
            }
            bytes += letter.size();
            if bytes > most && !letters.is_empty() {
                break;
            }
            letters.push(letter);
        }
        archiving.records.truncate(letters.len());
        builder::encode(Sequence { producer: -1, epoch: -1, first: -1 }, &letters)
    }

    fn letter(&self, offset: Offset, cause: &Cause) -> NewRecord {
        let message = match cause.is_exhausted() {
            true => "Offset delivery count exceeded the threshold.",
            false => "Offset rejected by client.",
        };
        let headers = [
            ("topic", self.topic.to_owned()),
            ("partition", self.partition.to_string()),
            ("offset", offset.to_string()),
            ("group", self.group.to_owned()),
            ("delivery.count", cause.deliveries().to_string()),
            ("message", message.to_owned()),
            ("topic.id", self.topic_id.as_uuid().to_string()),
        ];
        let reason = cause.reason().map(|reason| ("reason", reason.to_owned()));
        let headers = headers.into_iter().chain(reason).map(|(name, value)| header(name, value));
        NewRecord { headers: headers.collect(), ..NewRecord::default() }
    }
}

fn header(name: &str, value: String) -> Header {
    (format!("{LETTER_HEADERS}{name}"), Some(value.into_bytes()))
}

/// Adds as much of the original as fits into a letter of `most` bytes, and says what is left out.
fn with_copy(letter: NewRecord, original: Option<Content>, most: usize) -> NewRecord {
    let omitting = |why: String| {
        let headers = letter.headers.iter().cloned().chain([header("copy.omitted", why)]);
        NewRecord { headers: headers.collect(), ..NewRecord::default() }
    };
    let Some(original) = original else {
        return omitting("The record is deleted, or its batch is too large to decompress.".to_owned());
    };
    if let Some(mut copy) = NewRecord::copy_of(&original, most) {
        // The job may itself be a letter.
        copy.headers.retain(|(name, _)| !name.starts_with(LETTER_HEADERS));
        copy.headers.extend(letter.headers.iter().cloned());
        if copy.size() <= most {
            return copy;
        }
    }
    let too_many =
        |what, bytes| format!("{what} have {bytes} bytes, too many for max.message.bytes of this topic.");
    let bytes = original.size() - original.headers.len();
    let without_headers = omitting(too_many("The headers", original.headers.len()));
    let copy = NewRecord { key: original.key, value: original.value, ..without_headers };
    if copy.size() <= most { copy } else { omitting(too_many("Key and value", bytes)) }
}
