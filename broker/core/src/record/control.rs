//! Control batches: the markers that end a transaction in a partition. Each has one record, and takes one offset.
//!
//! The record's key is a version and the type, 0 for abort and 1 for commit. Its value is a version and the coordinator's
//! epoch. That is always 0 here, because the name of the transaction fences old coordinators. Source: apache/kafka,
//! `EndTransactionMarker`.

use bytes::Bytes;

use super::header::{BatchHeader, CONTROL, HEADER_BYTES, TRANSACTIONAL};
use super::position::{LeaderEpoch, Offset};
use super::walk::{Records, put_varint};

/// Length, attributes, two deltas, the key and the value with their lengths, and no headers.
const ABORT_RECORD: [u8; 17] = [32, 0, 0, 0, 8, 0, 0, 0, 0, 12, 0, 0, 0, 0, 0, 0, 0];
const OFFSET_DELTA_AT: usize = 3;
const TYPE_AT: usize = 8;

/// The content of a control batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ControlBatch {
    /// The producer's id.
    pub producer_id: i64,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// Whether it commits. Otherwise it aborts.
    pub commit: bool,
    /// In milliseconds since 1970.
    pub timestamp_ms: i64,
}

impl ControlBatch {
    /// The abort marker that stands for a batch whose records are left out.
    pub(crate) fn in_place_of(header: &BatchHeader) -> Self {
        Self {
            producer_id: header.producer_id.max(0),
            producer_epoch: header.producer_epoch.max(0),
            commit: false,
            timestamp_ms: header.max_timestamp,
        }
    }

    /// Encodes it for this place in a partition.
    pub fn encode(self, offset: Offset, leader_epoch: Option<LeaderEpoch>) -> Bytes {
        self.encode_after(offset, 0, leader_epoch)
    }

    /// Encodes a batch that begins at `offset` and has its marker `delta` offsets later, like a batch after compaction.
    pub(crate) fn encode_after(self, offset: Offset, delta: i32, leader_epoch: Option<LeaderEpoch>) -> Bytes {
        let mut fields = ABORT_RECORD;
        fields[TYPE_AT] = self.commit.into();

        let mut record = fields[..OFFSET_DELTA_AT].to_vec();
        put_varint(&mut record, delta.into());
        record.extend_from_slice(&fields[OFFSET_DELTA_AT + 1..]);
        // The length is a zigzag varint of one byte.
        record[0] = 2 * (record.len() as u8 - 1);

        let header = BatchHeader {
            base_offset: offset.as_i64(),
            batch_length: 0,
            leader_epoch: leader_epoch.map_or(-1, LeaderEpoch::as_i32),
            crc: 0,
            attributes: TRANSACTIONAL | CONTROL,
            last_offset_delta: delta,
            base_timestamp: self.timestamp_ms,
            max_timestamp: self.timestamp_ms,
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            base_sequence: -1,
            record_count: 1,
        };
        // Only gigabytes of records fail.
        header.encode(&record).map(Bytes::from).unwrap_or_default()
    }

    /// Decodes a whole batch. `None` if it is no marker of a transaction.
    pub fn decode(batch: &[u8]) -> Option<Self> {
        let header = BatchHeader::parse(batch).ok().filter(BatchHeader::is_control)?;
        // The key has no fixed place: a delete horizon, which Kafka's cleaner sets, lengthens the timestamp delta.
        let key = Records::new(batch.get(HEADER_BYTES..)?).next_whole()?.key?;
        let [_, _, 0, kind @ (0 | 1), ..] = *key else { return None };
        let BatchHeader { producer_id, producer_epoch, max_timestamp: timestamp_ms, .. } = header;
        Some(Self { producer_id, producer_epoch, commit: kind == 1, timestamp_ms })
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::records::RecordBatchDecoder;

    use super::*;

    #[test]
    fn an_independent_decoder_reads_both_markers() {
        for commit in [false, true] {
            let marker = ControlBatch { producer_id: 7, producer_epoch: 3, commit, timestamp_ms: 99 };
            let bytes = marker.encode(Offset::new(41), LeaderEpoch::from_wire(2));
            assert_eq!(ControlBatch::decode(&bytes), Some(marker));
            let records = RecordBatchDecoder::decode(&mut bytes.clone()).expect("a batch").records;
            let [record] = &records[..] else { panic!("one record") };
            assert!(record.control && record.transactional);
            assert_eq!(
                (record.offset, record.producer_id, record.producer_epoch, record.timestamp),
                (41, 7, 3, 99)
            );
            assert_eq!(record.key.as_deref(), Some(&[0, 0, 0, commit.into()][..]));
            assert_eq!(record.value.as_deref(), Some(&[0; 6][..]));
        }
    }
}
