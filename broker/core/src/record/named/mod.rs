//! The deduplication ids that senders give to jobs, and the identities that workers see.
//!
//! A *named batch* is an ordinary, uncompressed batch in which every record has a deduplication id in the header
//! [`IDENTITY_HEADER`]. The batch has no producer and the base sequence -2, by which every replica recognises it. A
//! partition refuses a named batch that repeats an id.
//!
//! A record with the header [`ORIGINAL_HEADER`] is the copy that a redrive sends. It takes the id over from the failed
//! job, and is a repeat if a later job has the id.
//!
//! A *replacement* is a named batch with the base sequence -3. Each record takes over its id, and cancels the job that
//! had the id. More than one record needs feature level 15.
//!
//! A Produce request carries a named batch behind a prefix, so that a broker which would not check the ids refuses the
//! bytes.

mod ids;
mod repeats;
pub mod revision;

use std::str::FromStr;

use bytes::Bytes;
use data_encoding::HEXLOWER;

pub use self::ids::{BatchIds, IdHash};
pub(crate) use self::ids::{HashedId, HeadersHash};
pub use self::repeats::{FoundJob, Repeat, Repeats};
use super::builder::{self, NewRecord, Sequence};
use super::content::Content;
use super::header::HEADER_BYTES;

/// The header that contains a job's identity: its deduplication id, or the identity that it had before a redrive.
pub const IDENTITY_HEADER: &str = "__job.id";
/// The header that contains the offset of the failed job which a redrive has copied, or -1 for another partition.
pub const ORIGINAL_HEADER: &str = "__dlq.original.offset";
/// The longest id, in bytes.
pub const ID_BYTES_MAX: usize = 255;
/// The most records in a named batch. Every replica reads them on its Raft thread.
pub const NAMED_RECORDS_MAX: usize = 500;

/// An identity may contain the longest topic name.
const IDENTITY_BYTES_MAX: usize = 512;
const SEQUENCE: Sequence = Sequence { producer: -1, epoch: -1, first: -2 };
/// The last byte is where a batch has its magic.
const PREFIX: &[u8; 17] = b"flotilla job ids\x81";

/// An id that no job can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a deduplication id must have 1 to {ID_BYTES_MAX} bytes of UTF-8, without control characters and without spaces \
     at its ends"
)]
pub struct InvalidDeduplicationId;

/// The value that a sender gives to a job, so that the job is stored only once.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DeduplicationId(String);

impl DeduplicationId {
    /// Checks an id.
    ///
    /// # Errors
    /// [`InvalidDeduplicationId`]
    pub fn new(id: &[u8]) -> Result<Self, InvalidDeduplicationId> {
        as_id(id, ID_BYTES_MAX).map(|id| Self(id.to_owned())).ok_or(InvalidDeduplicationId)
    }

    /// The id.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// What a partition knows the id by.
    pub fn hashed(&self) -> IdHash {
        IdHash::of(&self.0)
    }

    /// Gives a record this id.
    pub fn add_to(&self, record: &mut NewRecord) {
        set_identity(record, self.0.clone());
    }
}

/// Gives a record an identity, in place of any other.
pub fn set_identity(record: &mut NewRecord, identity: String) {
    record.headers.retain(|(name, _)| name != IDENTITY_HEADER && name != revision::HEADER);
    record.headers.push((IDENTITY_HEADER.to_owned(), Some(identity.into_bytes())));
}

impl FromStr for DeduplicationId {
    type Err = InvalidDeduplicationId;

    fn from_str(id: &str) -> Result<Self, InvalidDeduplicationId> {
        Self::new(id.as_bytes())
    }
}

fn as_id(bytes: &[u8], most: usize) -> Option<&str> {
    let id = std::str::from_utf8(bytes).ok()?;
    let is_valid = (1..=most).contains(&id.len()) && id.trim() == id && !id.contains(char::is_control);
    is_valid.then_some(id)
}

/// The valid id in a record's header.
pub fn id_of(record: &Content) -> Option<&str> {
    as_id(last_header(record, IDENTITY_HEADER)?, IDENTITY_BYTES_MAX)
}

/// The number in a record's [`ORIGINAL_HEADER`].
pub fn original_offset(record: &Content) -> Option<i64> {
    number_in(record, ORIGINAL_HEADER)
}

fn last_header<'a>(record: &'a Content, wanted: &str) -> Option<&'a [u8]> {
    record.headers().filter(|(name, _)| *name == wanted.as_bytes()).last()?.1
}

fn number_in(record: &Content, header: &str) -> Option<i64> {
    std::str::from_utf8(last_header(record, header)?).ok()?.parse().ok()
}

/// What a worker can remember a job by: the id in its header, followed by `#` and its [`revision`] if it has one, or
/// else `TOPIC:PARTITION:OFFSET:TIMESTAMP:CRC`.
///
/// A restore or a recreated queue gives an offset to another job, which has another timestamp or, if both were
/// scheduled for the same time, another content. `CRC` is the CRC-32 of the key followed by the value. Workers store
/// the identity, so never change this function.
pub fn identity(topic: &str, partition: i32, record: &Content) -> String {
    let mut text = String::with_capacity(topic.len() + 64);
    write_identity(&mut text, topic, partition, record);
    text
}

/// Appends the [`identity`] of a job.
pub fn write_identity(text: &mut String, topic: &str, partition: i32, record: &Content) {
    let mut digits = itoa::Buffer::new();
    if let Some(id) = id_of(record) {
        text.push_str(id);
        if let Some(revision) = revision::of(record) {
            text.extend(["#", digits.format(revision)]);
        }
        return;
    }

    let mut crc = flate2::Crc::new();
    crc.update(record.key.as_deref().unwrap_or_default());
    crc.update(record.value.as_deref().unwrap_or_default());

    text.push_str(topic);
    for number in [partition.into(), record.offset.as_i64(), record.timestamp_ms] {
        text.extend([":", digits.format(number)]);
    }
    text.push(':');
    HEXLOWER.encode_append(&crc.sum().to_be_bytes(), text);
}

/// Encodes a named batch for a Produce request. The records must have different ids.
pub fn encode(records: &[NewRecord]) -> Bytes {
    [&PREFIX[..], &builder::encode(SEQUENCE, records)].concat().into()
}

/// The same for a replacement.
pub fn encode_replacement(records: &[NewRecord]) -> Bytes {
    let batch = builder::encode(Sequence { first: -3, ..SEQUENCE }, records);
    [&PREFIX[..], &batch].concat().into()
}

/// Whether [`encode`] or [`encode_replacement`] has made these bytes of a Produce request.
pub fn is_wrapped(bytes: &[u8]) -> bool {
    bytes.starts_with(PREFIX)
}

/// The batch behind the prefix, if there is one.
pub fn unwrap(bytes: &Bytes) -> Option<Bytes> {
    is_wrapped(bytes).then(|| bytes.slice(PREFIX.len()..))
}

/// What a named batch does about an id that the partition remembers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// The batch is refused.
    Once,
    Replacement,
}

impl Kind {
    /// `None` unless the header of the batch says that the batch is named.
    fn of(batch: &[u8]) -> Option<Self> {
        // The producer's id, its epoch and the base sequence come before the number of records.
        match batch.get(HEADER_BYTES - 18..HEADER_BYTES - 4)?.strip_prefix(&[255; 13])? {
            [254] => Some(Self::Once),
            [253] => Some(Self::Replacement),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{CheckedBatch, Offset};

    fn job(offset: i64, timestamp_ms: i64, value: &'static str) -> Content {
        let key = Some(Bytes::from_static(b"1234"));
        Content {
            offset: Offset::new(offset),
            timestamp_ms,
            key,
            value: Some(value.into()),
            headers: Bytes::new(),
        }
    }

    /// Workers store identities, and compute them in other languages.
    #[test]
    fn a_job_without_an_id_is_identified_by_its_position_time_and_content() {
        assert_eq!(identity("mail", 2, &job(7, 1_000, "56789")), "mail:2:7:1000:cbf43926");
        assert_ne!(identity("mail", 2, &job(7, 1_000, "other")), "mail:2:7:1000:cbf43926");
    }

    #[test]
    fn an_id_is_short_visible_text() {
        for id in ["invoice-17", "größe 2", &"x".repeat(255)] {
            assert_eq!(id.parse::<DeduplicationId>().map(|name| name.0), Ok(id.to_owned()));
        }
        for id in [&b""[..], b" a", b"a\r", b"a\0b", b"\xff", &[b'x'; 256]] {
            assert_eq!(DeduplicationId::new(id), Err(InvalidDeduplicationId), "{id:?}");
        }
    }

    #[test]
    fn only_a_broker_that_knows_the_prefix_accepts_a_named_batch() {
        let bytes = encode(&[NewRecord::of("job")]);
        assert!(CheckedBatch::parse(bytes.clone(), 1 << 20).is_err());

        let batch = CheckedBatch::parse(unwrap(&bytes).expect("the prefix"), 1 << 20).expect("a batch");
        assert_eq!(Kind::of(batch.bytes()), Some(Kind::Once));
        assert_eq!(
            Kind::of(&builder::encode(Sequence { first: -1, ..SEQUENCE }, &[NewRecord::of("job")])),
            None
        );
    }
}
