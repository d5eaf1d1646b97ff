//! Reads the records of a batch with their keys and values, for HTTP and for our client.

use bytes::Bytes;

use super::compressed::decompress;
use super::compression::Compression;
use super::error::BatchError;
use super::position::Offset;
use super::run::Batch;
use super::walk::{Records, WholeRecord, take_header};

/// A record as a consumer sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Content {
    /// Its offset in the partition.
    pub offset: Offset,
    /// Its timestamp, in milliseconds since 1970.
    pub timestamp_ms: i64,
    /// Its key, if it has one.
    pub key: Option<Bytes>,
    /// Its value, if it has one.
    pub value: Option<Bytes>,
    /// Still encoded: a list would take 64 bytes for a header of two.
    pub headers: Bytes,
}

impl Content {
    /// The bytes of its key, its value and its encoded headers.
    pub fn size(&self) -> usize {
        [&self.key, &self.value].into_iter().flatten().map(Bytes::len).sum::<usize>() + self.headers.len()
    }

    /// The name and the value of each header, in their order.
    pub fn headers(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        let mut rest = &self.headers[..];
        std::iter::from_fn(move || take_header(&mut rest))
    }
}

/// Reads the records of a batch in their order. Each holds its own bytes, so a small one does not keep a whole decompressed
/// batch in memory. Takes up to a few milliseconds for each decompressed megabyte.
///
/// # Errors
/// [`BatchError::Decompress`]. The iterator ends with an error at the first record that is invalid, or does not lie within the
/// first `most` decompressed bytes.
pub fn contents(
    batch: &Batch,
    most: u64,
) -> Result<impl Iterator<Item = Result<Content, BatchError>>, BatchError> {
    let compression = batch.header().compression()?;
    let mut plain = match compression {
        Compression::None => batch.bytes().slice_ref(batch.records()),
        compression => Bytes::from(decompress(compression, batch.records(), most)?),
    };
    let is_cut = compression != Compression::None && plain.len() as u64 == most;
    let mut positions = 0..u32::try_from(batch.header().record_count).unwrap_or(0);
    Ok(std::iter::from_fn(move || {
        let position = positions.next()?;
        let mut records = Records::new(&plain);
        let Some(found) = records.next_whole().map(|record| content(batch, &record)) else {
            positions = 0..0;
            return Some(Err(match is_cut {
                true => BatchError::Decompress { compression, why: format!("they exceed {most} bytes") },
                false => BatchError::Records { position },
            }));
        };
        plain = plain.slice_ref(records.rest());
        Some(Ok(found))
    }))
}

fn content(batch: &Batch, record: &WholeRecord<'_>) -> Content {
    Content {
        offset: batch.base_offset().plus(record.head.offset_delta.max(0).unsigned_abs()),
        timestamp_ms: batch.header().timestamp_at(record.head.timestamp_delta),
        key: record.key.map(Bytes::copy_from_slice),
        value: record.value.map(Bytes::copy_from_slice),
        headers: Bytes::copy_from_slice(record.headers),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{Batches, CheckedBatch};
    use crate::testing::sample::{self, Sample};

    fn read(bytes: Bytes, most: u64) -> Vec<Content> {
        let batch = Batches::new(bytes).next().expect("one").expect("whole");
        contents(&batch, most).expect("readable").map_while(Result::ok).collect()
    }

    #[test]
    fn records_are_read_in_every_codec() {
        for attributes in 0..=4 {
            let sample = Sample { base_offset: 50, attributes, timestamps: vec![7, 5], ..Sample::default() };
            let found = read(sample::batch(&sample), 1 << 20);
            let value = Some(Bytes::from_static(b"value"));
            let record = |offset, timestamp_ms| Content {
                offset: Offset::new(offset),
                timestamp_ms,
                key: None,
                value: value.clone(),
                headers: Bytes::new(),
            };
            assert_eq!(found, [record(50, 7), record(51, 5)], "codec {attributes}");
        }
    }

    #[test]
    fn keys_of_an_independent_encoder_are_read() {
        let found = read(sample::by_the_wire_crate(), 0);
        assert_eq!(found.len(), 2);
        assert_eq!(found[1].key.as_deref(), Some(&b"key"[..]));
        assert_eq!(found[1].value.as_deref(), Some(&b"value"[..]));
        assert_eq!(found[1].timestamp_ms, 1_700_000_000_001);
    }

    #[test]
    fn a_batch_that_decompresses_to_much_is_read_up_to_the_limit() {
        for attributes in [1, 3, 4] {
            let sample = Sample { attributes, value: vec![0; 100_000], ..Sample::default() };
            assert_eq!(read(sample::batch(&sample), 250_000).len(), 2, "codec {attributes}");
            assert_eq!(read(sample::batch(&sample), 50_000).len(), 0, "codec {attributes}");
        }
    }

    /// `flotilla consume` showed the producer's time in a topic with LogAppendTime.
    #[test]
    fn the_time_of_the_broker_replaces_that_of_the_producer() {
        let batch = CheckedBatch::parse(sample::batch(&Sample::default()), 1000).expect("valid");
        let found = read(batch.stamped(7).into_bytes(), 0);
        assert_eq!(found.iter().map(|record| record.timestamp_ms).collect::<Vec<_>>(), [7; 3]);
    }

    /// The broker took such a record, and `flotilla consume` never got past it.
    #[test]
    fn a_timestamp_that_overflows_does_not_stop_a_reader() {
        let mut batch =
            sample::batch(&Sample { timestamps: vec![0, i64::MAX], ..Sample::default() }).to_vec();
        batch[34] = 1; // The last byte of the base timestamp.
        let found = read(batch.into(), 0);
        assert_eq!((found[0].timestamp_ms, found[1].timestamp_ms), (1, i64::MAX));
    }

    /// Each message of an HTTP answer held the 16 MiB that its batch had decompressed to. One GET took gigabytes.
    #[test]
    fn a_record_does_not_keep_its_batch_in_memory() {
        let found = read(sample::batch(&Sample { attributes: 4, ..Sample::default() }), 1000);
        assert!(found[0].value.as_ref().is_some_and(Bytes::is_unique));
    }

    #[test]
    fn a_reader_hears_once_that_records_are_missing() {
        let bytes = sample::batch(&Sample { attributes: 4, ..Sample::default() });
        let batch = Batches::new(bytes).next().expect("one").expect("whole");
        let found: Vec<_> = contents(&batch, 15).expect("readable").collect();
        assert!(matches!(found[..], [Ok(_), Err(BatchError::Decompress { .. })]), "{found:?}");
    }
}
