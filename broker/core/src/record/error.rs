//! Errors in the bytes of a record batch.

use super::compression::Compression;
use super::timestamp::refusal;

/// Separates the position of a rejected record from the reason.
const BEFORE_REASON: &str = " of the batch is invalid: ";

/// The reason in the message of a [`BatchError::Rejected`], which Kafka's protocol carries as text.
pub fn rejection_reason(message: &str) -> Option<&str> {
    message.split_once(BEFORE_REASON).map(|(_, reason)| reason)
}

/// Why bytes are not a valid record batch.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// There are no bytes.
    #[error("the request has no record batch for this partition; send exactly one")]
    Missing,
    /// There are fewer bytes than the header needs, or than it declares.
    #[error("the record batch is truncated: expected {needed} bytes, found {found}")]
    CutOff {
        /// The number of bytes that the batch needs.
        needed: u64,
        /// The number of bytes that it has.
        found: usize,
    },
    /// The length field is smaller than a header.
    #[error(
        "the record batch declares {declared} bytes after its length field, but the header alone needs {least}"
    )]
    Length {
        /// The value of the length field.
        declared: i32,
        /// The smallest valid value.
        least: i32,
    },
    /// More bytes follow the batch.
    #[error("{extra} bytes follow the first record batch; send exactly one batch for each partition")]
    Trailing {
        /// The number of these bytes.
        extra: usize,
    },
    /// The batch does not have format version 2.
    #[error("unsupported record batch format {found}: use format 2 (Kafka 0.11 or later)")]
    Magic {
        /// The format version of the batch.
        found: i8,
    },
    /// The checksum is wrong.
    #[error(
        "the record batch was damaged in transit: its CRC-32C is {computed:#010x}, but its header has {stored:#010x}"
    )]
    Crc {
        /// The checksum in the header.
        stored: u32,
        /// The checksum of the bytes.
        computed: u32,
    },
    /// The record count and the last offset delta do not match, or the count is not positive.
    #[error(
        "the record batch declares {records} records and the last offset delta {last_offset_delta}: a batch needs at least \
         one record, and the delta must be the record count minus 1"
    )]
    Count {
        /// The record count in the header.
        records: i32,
        /// The last offset delta in the header. It must be the count less 1.
        last_offset_delta: i32,
    },
    /// The records do not match the header.
    #[error("record {position} of the batch does not match the batch's header")]
    Records {
        /// The position of the first wrong record in the batch, from 0.
        position: u32,
    },
    /// The records cannot be decompressed.
    #[error(
        "the batch declares records that are compressed with {compression}, but they cannot be decompressed: {why}"
    )]
    Decompress {
        /// The codec in the header.
        compression: Compression,
        /// The decompressor's reason.
        why: String,
    },
    /// The batch is a control batch, which only brokers write.
    #[error("clients must not send control batches")]
    Control,
    /// The batch is transactional, and has no producer.
    #[error("a transactional batch needs a producer id and an epoch")]
    Transactional,
    /// The attributes have a bit that only brokers set.
    #[error("the batch's attributes {attributes:#06x} include a bit that only brokers may set")]
    Attributes {
        /// The attributes.
        attributes: i16,
    },
    /// The batch claims to have a broker's timestamps.
    #[error("the batch has the timestamp type LogAppendTime, which only brokers may set")]
    LogAppendTime,
    /// A record's timestamp lies too far in the future.
    #[error(
        "a record has the timestamp {timestamp}, but the current time is {now}: use milliseconds since 1970, and check the clock"
    )]
    Future {
        /// The largest timestamp of the batch, in milliseconds since 1970.
        timestamp: i64,
        /// The broker's time.
        now: i64,
    },
    /// Records break the rules of their topic.
    #[error("record {position}{BEFORE_REASON}{why}", position = first.0, why = first.1)]
    Rejected {
        /// The record that decides the error code, with its position in the batch: the first one with an invalid
        /// timestamp, or else the first one.
        first: (u32, RecordError),
        /// The first invalid records, with their positions.
        records: Vec<(u32, RecordError)>,
    },
    /// A record of a compressed batch is too large.
    #[error("record {position} decompresses to {size} bytes, and max.decompressed.message.bytes is {limit}")]
    RecordTooLarge {
        /// Its position in the batch, from 0.
        position: u32,
        /// Its size in bytes, without its length field.
        size: u64,
        /// The largest size allowed, in bytes.
        limit: u64,
    },
    /// The compression codec is unknown.
    #[error("unknown compression codec {codec}: use 0 to 4 (none, gzip, snappy, lz4, zstd)")]
    Codec {
        /// The number of the codec.
        codec: u8,
    },
    /// The client uses a protocol version that does not know zstd (KIP-110).
    #[error("zstd requires Produce version 7 or later")]
    ZstdTooEarly,
    /// The batch has a producer id, but no valid epoch and sequence.
    #[error("producer {producer_id} sent epoch {epoch} and sequence {sequence}, but neither may be negative")]
    Sequence {
        /// The producer's id.
        producer_id: i64,
        /// The producer's epoch.
        epoch: i16,
        /// The base sequence.
        sequence: i32,
    },
    /// The batch is too large.
    #[error("the record batch has {size} bytes, and the limit is {limit}; send fewer records at once")]
    TooLarge {
        /// Its size in bytes.
        size: usize,
        /// The largest size allowed, in bytes.
        limit: usize,
    },
}

/// Why a topic refuses a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The topic is compacted, and the record has no key.
    #[error("a compacted topic does not accept records without a key")]
    NoKey,
    /// The timestamp is too far from the broker's clock.
    #[error("{}", refusal(*.timestamp, *.now, *.limit_ms))]
    Timestamp {
        /// The record's timestamp, in milliseconds since 1970.
        timestamp: i64,
        /// The broker's time.
        now: i64,
        /// The largest distance from `now` that the topic accepts in this direction.
        limit_ms: u64,
    },
    /// The topic is an ordered queue, and the record's key belongs to another partition.
    #[error(
        "the queue is ordered, and the key belongs to partition {expected}, not to partition {found}. In a client that \
         is based on librdkafka, set partitioner=murmur2_random. If the senders choose the partitions themselves, set \
         the group config share.key.partition.check=off"
    )]
    Partition {
        /// The partition of the key.
        expected: i32,
        /// The partition that the record was sent to.
        found: i32,
    },
}
