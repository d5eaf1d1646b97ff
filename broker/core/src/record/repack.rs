//! Packs stored records into batches that a producer can send to another cluster.
//!
//! Every record keeps its timestamp, key, value and headers, and the codec of its batch. The other cluster assigns new offsets.

use bytes::Bytes;

use super::builder::Sequence;
use super::compressed::compress;
use super::decoded::{DecodedBatch, StoredRecord};
use super::error::BatchError;
use super::header::{BatchHeader, CODEC_MASK};
use super::rewrite::{ORDINARY_TIMES, put_record};

/// A batch that lacks only its producer and its sequence.
#[derive(Debug)]
pub struct Repacked {
    header: BatchHeader,
    records: Vec<u8>,
}

impl Repacked {
    /// The number of its records.
    pub fn records(&self) -> usize {
        self.header.record_count as usize
    }

    /// The bytes to send.
    pub fn encode(&self, sequence: Sequence) -> Bytes {
        let header = BatchHeader {
            producer_id: sequence.producer,
            producer_epoch: sequence.epoch,
            base_sequence: sequence.first,
            ..self.header
        };
        header.encode(&self.records).expect("the records come from a batch of at most 64 MiB").into()
    }
}

/// Merges small batches, and splits large ones.
#[derive(Debug)]
pub struct Repacker {
    max_bytes: usize,
    /// Their records are not compressed yet.
    batches: Vec<Repacked>,
}

impl Repacker {
    /// Each batch gets at most `max_bytes` before compression, unless it has a single record.
    pub fn new(max_bytes: usize) -> Self {
        Self { max_bytes, batches: Vec::new() }
    }

    /// Adds the records of a batch.
    ///
    /// # Errors
    /// If the records are invalid.
    pub fn add(&mut self, source: &DecodedBatch<'_>) -> Result<(), BatchError> {
        let header = source.batch().header();
        source.for_each(|record| self.push(header, record))
    }

    /// Compresses and returns all batches since the last call.
    ///
    /// # Errors
    /// If a codec fails.
    pub fn take(&mut self) -> Result<Vec<Repacked>, BatchError> {
        let compressed = self.batches.drain(..).map(|Repacked { header, records }| {
            Ok(Repacked { records: compress(header.compression()?, None, records)?, header })
        });
        compressed.collect()
    }

    fn push(&mut self, source: &BatchHeader, record: &StoredRecord<'_>) {
        let attributes = source.attributes & CODEC_MASK;
        let time = record.timestamp_ms;
        let fits = self.batches.last().is_some_and(|Repacked { header, records }| {
            let is_near = [header.base_timestamp, time].iter().all(|it| ORDINARY_TIMES.contains(it));
            header.attributes == attributes
                && (is_near || header.base_timestamp == time)
                && records.len() + record.size <= self.max_bytes
        });

        if !fits {
            let header = BatchHeader {
                base_offset: 0,
                leader_epoch: -1,
                attributes,
                base_timestamp: time,
                max_timestamp: time,
                record_count: 0,
                ..*source
            };
            self.batches.push(Repacked { header, records: Vec::new() });
        }

        let Repacked { header, records } = self.batches.last_mut().expect("a batch is open");
        put_record(records, record, time - header.base_timestamp, header.record_count.into());
        header.last_offset_delta = header.record_count;
        header.record_count += 1;
        header.max_timestamp = header.max_timestamp.max(time);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::builder::{NewRecord, encode};
    use crate::record::{Batches, Content, Offset, contents};

    fn read(bytes: Bytes) -> Vec<Content> {
        let batch = Batches::new(bytes).next().unwrap().unwrap();
        DecodedBatch::new(&batch).unwrap().for_each(|_| ()).unwrap();
        contents(&batch, u64::MAX)
            .unwrap()
            .map(|it| Content { offset: Offset::ZERO, ..it.unwrap() })
            .collect()
    }

    #[test]
    fn records_keep_all_their_fields_in_batches_of_a_limited_size() {
        let sequence = Sequence { producer: 7, epoch: 0, first: 0 };
        let record = |time: i64, value: Option<Vec<u8>>| NewRecord {
            key: Some("k".into()),
            value: value.map(Bytes::from),
            headers: vec![("name".to_owned(), None)],
            timestamp_ms: Some(time),
        };
        let originals = [
            encode(sequence, &[record(9, Some(b"a\nb\r".to_vec())), record(3, None)]),
            encode(sequence, &[record(5, Some(Vec::new())), record(6, Some(vec![0; 500]))]),
            encode(sequence, &[record(i64::MAX, None)]),
        ];

        let mut repacker = Repacker::new(200);
        for batch in originals.iter().cloned().flat_map(Batches::new) {
            repacker.add(&DecodedBatch::new(&batch.unwrap()).unwrap()).unwrap();
        }
        let repacked = repacker.take().unwrap();

        assert_eq!(repacked.iter().map(Repacked::records).collect::<Vec<_>>(), [3, 1, 1]);
        let sent: Vec<_> = repacked.iter().flat_map(|batch| read(batch.encode(sequence))).collect();
        assert_eq!(sent, originals.into_iter().flat_map(read).collect::<Vec<_>>());
    }
}
