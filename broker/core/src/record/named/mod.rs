//! The ids that senders give to jobs, and the identities that workers see.
//!
//! A *named batch* is an ordinary, uncompressed batch in which every record has the header [`JOB_ID_HEADER`]. The batch
//! has no producer and the base sequence -2, by which every replica recognises it. A partition refuses a named batch
//! that repeats an id.
//!
//! A Produce request carries a named batch behind a prefix, so that a broker which would not check the ids refuses the
//! bytes.

mod claims;

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;

pub use self::claims::Claims;
pub(crate) use self::claims::{Claim, IdHash};
use super::builder::{self, NewRecord, Sequence};
use super::content::Content;
use super::header::HEADER_BYTES;

/// The header that contains a job's identity: the sender's id, or the identity that the job had before a redrive.
pub const JOB_ID_HEADER: &str = "__job.id";
/// The longest id, in bytes.
pub const JOB_ID_BYTES_MAX: usize = 255;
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
    "a job id must have 1 to {JOB_ID_BYTES_MAX} bytes of UTF-8, without control characters and without spaces at its \
     ends"
)]
pub struct InvalidJobId;

/// The name that a sender gives to a job.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct JobName(String);

impl JobName {
    /// Checks an id.
    ///
    /// # Errors
    /// [`InvalidJobId`]
    pub fn new(id: &[u8]) -> Result<Self, InvalidJobId> {
        as_id(id, JOB_ID_BYTES_MAX).map(|id| Self(id.to_owned())).ok_or(InvalidJobId)
    }

    /// The id.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Gives a record this id.
    pub fn add_to(&self, record: &mut NewRecord) {
        set_identity(record, self.0.clone());
    }
}

/// Gives a record an identity, in place of any other.
pub fn set_identity(record: &mut NewRecord, identity: String) {
    record.headers.retain(|(name, _)| name != JOB_ID_HEADER);
    record.headers.push((JOB_ID_HEADER.to_owned(), Some(identity.into_bytes())));
}

impl FromStr for JobName {
    type Err = InvalidJobId;

    fn from_str(id: &str) -> Result<Self, InvalidJobId> {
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
    let (_, id) = record.headers().filter(|(name, _)| *name == JOB_ID_HEADER.as_bytes()).last()?;
    as_id(id?, IDENTITY_BYTES_MAX)
}

/// What a worker can remember a job by: the id in its header, or else `TOPIC:PARTITION:OFFSET:TIMESTAMP:CRC`.
///
/// A restore or a recreated queue gives an offset to another job, which has another timestamp or, if both were
/// scheduled for the same time, another content. `CRC` is the CRC-32 of the key followed by the value. Workers store
/// the identity, so never change this function.
pub fn identity(topic: &str, partition: i32, record: &Content) -> String {
    if let Some(id) = id_of(record) {
        return id.to_owned();
    }

    let mut crc = flate2::Crc::new();
    crc.update(record.key.as_deref().unwrap_or_default());
    crc.update(record.value.as_deref().unwrap_or_default());
    format!("{topic}:{partition}:{}:{}:{:08x}", record.offset, record.timestamp_ms, crc.sum())
}

/// Encodes a named batch for a Produce request. The records must have different ids.
pub fn encode(records: &[NewRecord]) -> Bytes {
    [&PREFIX[..], &builder::encode(SEQUENCE, records)].concat().into()
}

/// Whether [`encode`] has made these bytes of a Produce request.
pub fn is_wrapped(bytes: &[u8]) -> bool {
    bytes.starts_with(PREFIX)
}

/// The batch behind the prefix, if there is one.
pub fn unwrap(bytes: &Bytes) -> Option<Bytes> {
    is_wrapped(bytes).then(|| bytes.slice(PREFIX.len()..))
}

/// Whether the header of a batch says that the batch is named.
fn is_named(batch: &[u8]) -> bool {
    // The producer's id, its epoch and the base sequence come before the number of records.
    const MARK: [u8; 14] = [255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 254];
    batch.get(HEADER_BYTES - 4 - MARK.len()..HEADER_BYTES - 4) == Some(&MARK[..])
}

/// A record of a named batch whose id the partition remembers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Repeat {
    /// The record's position in the batch, from 0.
    pub position: usize,
    /// The offset of the first record with this id.
    pub offset: i64,
    /// Whether both records have the same key and value. Otherwise the sender has used one id for two jobs.
    pub is_same: bool,
}

/// Why a named batch was refused. A Produce response has this text as its error message, with DUPLICATE_RESOURCE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repeats(pub Box<[Repeat]>);

impl fmt::Display for Repeats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("repeated job ids:")?;
        self.0
            .iter()
            .try_for_each(|Repeat { position, offset, is_same }| write!(f, " {position},{offset},{is_same}"))
    }
}

impl Repeats {
    /// Reads the error message of a Produce response.
    pub fn parse(message: &str) -> Option<Self> {
        let parse = |repeat: &str| {
            let (position, rest) = repeat.split_once(',')?;
            let (offset, is_same) = rest.split_once(',')?;
            Some(Repeat {
                position: position.parse().ok()?,
                offset: offset.parse().ok()?,
                is_same: is_same.parse().ok()?,
            })
        };
        message.strip_prefix("repeated job ids: ")?.split(' ').map(parse).collect::<Option<_>>().map(Self)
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
            assert_eq!(id.parse::<JobName>().map(|name| name.0), Ok(id.to_owned()));
        }
        for id in [&b""[..], b" a", b"a\r", b"a\0b", b"\xff", &[b'x'; 256]] {
            assert_eq!(JobName::new(id), Err(InvalidJobId), "{id:?}");
        }
    }

    #[test]
    fn only_a_broker_that_knows_the_prefix_accepts_a_named_batch() {
        let bytes = encode(&[NewRecord::of("job")]);
        assert!(CheckedBatch::parse(bytes.clone(), 1 << 20).is_err());

        let batch = CheckedBatch::parse(unwrap(&bytes).expect("the prefix"), 1 << 20).expect("a batch");
        assert!(is_named(batch.bytes()));
        assert!(!is_named(&builder::encode(Sequence { first: -1, ..SEQUENCE }, &[NewRecord::of("job")])));
    }

    #[test]
    fn repeats_survive_their_message() {
        let repeat = |position, is_same| Repeat { position, offset: 17, is_same };
        let repeats = Repeats([repeat(0, true), repeat(3, false)].into());

        assert_eq!(repeats.to_string(), "repeated job ids: 0,17,true 3,17,false");
        assert_eq!(Repeats::parse(&repeats.to_string()), Some(repeats));
        assert_eq!(Repeats::parse("repeated job ids:"), None);
    }
}
