//! Encodes records as one batch.

use bytes::{BufMut, Bytes, BytesMut};

use super::walk::{put_varint, varint_bytes};
use crate::record::{Content, DEFAULT_MAX_BATCH_BYTES, HEADER_BYTES, MAGIC, now_ms};

/// The largest sum of [`NewRecord::size`] that fits into a batch. A batch takes at most 1,048,588 bytes with its
/// header.
pub const MAX_BATCH_SIZE: usize = DEFAULT_MAX_BATCH_BYTES - HEADER_BYTES;
/// The most bytes that the length, the attributes, the deltas and the number of headers of one record take.
const OVERHEAD: usize = 26;

/// A record to send.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewRecord {
    /// Its key.
    pub key: Option<Bytes>,
    /// Its value. `None` makes it a tombstone.
    pub value: Option<Bytes>,
    /// Its headers.
    pub headers: Vec<Header>,
    /// Its timestamp, from 0. `None` means now.
    pub timestamp_ms: Option<i64>,
}

/// The key and the value of a record header.
pub type Header = (String, Option<Vec<u8>>);

impl NewRecord {
    /// A record with only a value.
    pub fn of(value: impl Into<Bytes>) -> Self {
        Self { value: Some(value.into()), ..Self::default() }
    }

    /// The key, the value and the headers of a record that was read. `None` if they take more than about `most` bytes.
    pub fn copy_of(record: &Content, most: usize) -> Option<Self> {
        // In a list, a header of two bytes takes many times that.
        if record.size() + 8 * record.headers().count() > most {
            return None;
        }
        let header = |(name, value): (&[u8], Option<&[u8]>)| {
            (String::from_utf8_lossy(name).into(), value.map(<[u8]>::to_vec))
        };
        let (key, value) = (record.key.clone(), record.value.clone());
        Some(Self { key, value, headers: record.headers().map(header).collect(), timestamp_ms: None })
    }

    /// An upper bound of the bytes that the record takes in a batch.
    pub fn size(&self) -> usize {
        let size = |field: Option<&[u8]>| field.map_or(0, <[u8]>::len) + 5;
        let headers =
            self.headers.iter().map(|(key, value)| size(Some(key.as_bytes())) + size(value.as_deref()));
        OVERHEAD + size(self.key.as_deref()) + size(self.value.as_deref()) + headers.sum::<usize>()
    }

    /// The key and the value, and then those of each header.
    fn fields(&self) -> impl Iterator<Item = Option<&[u8]>> {
        let headers = self.headers.iter().flat_map(|(key, value)| [Some(key.as_bytes()), value.as_deref()]);
        [self.key.as_deref(), self.value.as_deref()].into_iter().chain(headers)
    }
}

/// The idempotent producer and the place of a batch among its batches for a partition (KIP-98).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sequence {
    /// The producer's id.
    pub producer: i64,
    /// The producer's epoch.
    pub epoch: i16,
    /// Sequence of the first record.
    pub first: i32,
}

/// Encodes records as one uncompressed batch.
pub fn encode(sequence: Sequence, records: &[NewRecord]) -> Bytes {
    let count = i32::try_from(records.len()).unwrap_or(i32::MAX);
    let size = HEADER_BYTES + records.iter().map(NewRecord::size).sum::<usize>();
    let now = now_ms();
    let time = |record: &NewRecord| record.timestamp_ms.unwrap_or(now);
    let (first, newest) = (records.first().map_or(now, time), records.iter().map(time).max().unwrap_or(now));
    let mut bytes = BytesMut::with_capacity(size);
    bytes.put_i64(0); // The broker sets the offset.
    bytes.put_i32(0);
    bytes.put_i32(-1);
    bytes.put_i8(MAGIC);
    bytes.put_u32(0);
    bytes.put_i16(0);
    bytes.put_i32(count - 1);
    bytes.put_i64(first);
    bytes.put_i64(newest);
    bytes.put_i64(sequence.producer);
    bytes.put_i16(sequence.epoch);
    bytes.put_i32(sequence.first);
    bytes.put_i32(count);
    for (delta, record) in records.iter().enumerate() {
        put_record(&mut bytes, time(record).wrapping_sub(first), delta as i64, record);
    }
    let length = i32::try_from(bytes.len() - 12).unwrap_or(i32::MAX);
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    let crc = crc32c::crc32c(&bytes[21..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    bytes.freeze()
}

fn put_record(bytes: &mut BytesMut, time_delta: i64, offset_delta: i64, record: &NewRecord) {
    let length = |field: Option<&[u8]>| field.map_or(-1, |field| field.len() as i64);
    let (width, headers) = (|number| varint_bytes(number) as i64, record.headers.len() as i64);
    let fields: i64 = record.fields().map(length).map(|length| width(length) + length.max(0)).sum();
    put_varint(bytes, 1 + width(time_delta) + width(offset_delta) + width(headers) + fields);
    bytes.put_u8(0);
    put_varint(bytes, time_delta);
    put_varint(bytes, offset_delta);
    for (position, field) in record.fields().enumerate() {
        put_varint(bytes, length(field));
        bytes.put_slice(field.unwrap_or_default());
        if position == 1 {
            put_varint(bytes, headers);
        }
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::records::RecordBatchDecoder;
    use proptest::prelude::*;

    use super::*;
    use crate::record::{Batches, CheckedBatch, Content, contents};

    const SEQUENCE: Sequence = Sequence { producer: 7, epoch: 1, first: 40 };

    fn decoded(bytes: Bytes) -> Vec<Content> {
        let batch = Batches::new(bytes).next().expect("one").expect("whole");
        contents(&batch, 0).and_then(Iterator::collect).expect("records")
    }

    fn record(key: Option<&'static str>, value: Vec<u8>) -> NewRecord {
        NewRecord { key: key.map(|key| Bytes::from_static(key.as_bytes())), ..NewRecord::of(value) }
    }

    #[test]
    fn an_independent_decoder_reads_what_the_client_encodes() {
        let records: Vec<_> =
            [0, 1, 63, 64, 8191, 8192, 100_000].map(|length| record(Some("key"), vec![7; length])).to_vec();
        let bytes = encode(SEQUENCE, &records);
        let read = RecordBatchDecoder::decode(&mut bytes.clone()).expect("the crate decodes it").records;
        CheckedBatch::parse(bytes.clone(), DEFAULT_MAX_BATCH_BYTES).expect("the broker accepts it");
        let pairs = |key: &Option<Bytes>, value: &Option<Bytes>| (key.clone(), value.clone());
        let sent: Vec<_> = records.iter().map(|record| pairs(&record.key, &record.value)).collect();
        let found: Vec<_> = read.iter().map(|record| pairs(&record.key, &record.value)).collect();
        assert_eq!(found, sent);
        assert_eq!((read[2].producer_id, read[2].producer_epoch, read[2].sequence), (7, 1, 42));
        assert!(bytes.len() <= HEADER_BYTES + records.iter().map(NewRecord::size).sum::<usize>());
    }

    #[test]
    fn each_record_has_its_own_headers_and_time() {
        let headers = vec![("a".to_owned(), Some(b"1".to_vec())), ("b".to_owned(), None)];
        let tombstone = NewRecord { headers, timestamp_ms: Some(5), ..NewRecord::default() };
        let bytes =
            encode(SEQUENCE, &[NewRecord { timestamp_ms: Some(1 << 40), ..NewRecord::of("x") }, tombstone]);
        CheckedBatch::parse(bytes.clone(), DEFAULT_MAX_BATCH_BYTES).expect("the broker accepts it");
        let read = RecordBatchDecoder::decode(&mut bytes.clone()).expect("the crate decodes it").records;
        let seen: Vec<_> =
            read.iter().map(|it| (it.timestamp, it.value.is_some(), it.headers.len())).collect();
        assert_eq!(seen, [(1 << 40, true, 0), (5, false, 2)]);
    }

    proptest! {
        #[test]
        fn the_client_reads_its_own_records(lengths in proptest::collection::vec(0usize..300, 1..100)) {
            let records: Vec<_> = lengths.iter().map(|length| record(None, vec![1; *length])).collect();
            let read = decoded(encode(SEQUENCE, &records));
            prop_assert_eq!(read.len(), records.len());
            for (at, (read, sent)) in read.iter().zip(&records).enumerate() {
                prop_assert_eq!((read.offset.as_i64(), read.value.as_ref()), (at as i64, sent.value.as_ref()));
            }
        }
    }
}
