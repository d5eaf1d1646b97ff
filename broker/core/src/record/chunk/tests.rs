//! Responses as Kafka sends them, also after its cleaner has been at work.

use super::*;
use crate::record::header::{CONTROL, TRANSACTIONAL};
use crate::record::walk::put_varint;
use crate::record::{Content, contents};
use crate::testing::sample::{self, Sample};

fn batch(base_offset: i64, attributes: i16) -> Bytes {
    let producer = if attributes & TRANSACTIONAL == 0 { (-1, -1, -1) } else { (7, 0, 0) };
    sample::batch(&Sample { base_offset, epoch: 4, attributes, producer, ..Sample::default() })
}

fn marker(offset: i64, commit: bool) -> Bytes {
    let marker = ControlBatch { producer_id: 7, producer_epoch: 0, commit, timestamp_ms: 5 };
    marker.encode(Offset::new(offset), LeaderEpoch::from_wire(4))
}

/// A batch of the offsets 0 to 9, as Kafka's cleaner leaves it: with these records, and with a delete horizon.
fn cleaned(deltas: &[i64], attributes: i16, key: &[u8]) -> Bytes {
    const HORIZON: i64 = 86_400_000;
    let mut records = Vec::new();
    for delta in deltas {
        let mut record = vec![0];
        [1_000 + delta - HORIZON, *delta, key.len() as i64]
            .iter()
            .for_each(|it| put_varint(&mut record, *it));
        record.extend([key, &[1, 0]].concat());
        put_varint(&mut records, record.len() as i64);
        records.extend(record);
    }
    let header = BatchHeader {
        attributes: attributes | DELETE_HORIZON,
        last_offset_delta: 9,
        base_timestamp: HORIZON,
        max_timestamp: 1_000 + deltas.last().unwrap_or(&0),
        record_count: deltas.len() as i32,
        ..BatchHeader::parse(&batch(0, 0)).unwrap()
    };
    header.encode(&records).unwrap().into()
}

fn chunk(response: &[Bytes], from: i64, aborted: &[i64]) -> Result<Chunk, BatchError> {
    let visibility = Visibility::new(aborted.iter().map(|first| (Offset::new(*first), 7)));
    Chunk::of(response.concat().into(), Offset::new(from), visibility)
}

/// The records that a consumer sees. The cleaner must be able to read each batch, and the last one must end the chunk.
fn records(chunk: &Chunk) -> Vec<Content> {
    let batches: Vec<Batch> = Batches::new(chunk.batches.concat().into()).map(Result::unwrap).collect();
    assert_eq!(batches.last().map(Batch::end_offset), Some(chunk.end));
    batches.iter().for_each(|batch| DecodedBatch::new(batch).unwrap().for_each(|_| ()).unwrap());
    let visible = batches.iter().filter(|batch| !batch.header().is_control());
    visible.flat_map(|batch| contents(batch, u64::MAX).unwrap().map(Result::unwrap)).collect()
}

fn offsets(chunk: &Chunk) -> Vec<i64> {
    records(chunk).iter().map(|record| record.offset.as_i64()).collect()
}

#[test]
fn whole_batches_keep_their_bytes_in_every_codec_and_one_that_is_cut_off_waits() {
    for codec in 0..=4 {
        let response = [batch(0, codec), batch(3, codec), batch(6, codec).slice(..70)];
        let chunk = chunk(&response, 0, &[]).unwrap();
        assert_eq!(chunk.batches, response[..2]);
        assert_eq!(
            (chunk.end, chunk.epoch, chunk.has_gaps),
            (Offset::new(6), LeaderEpoch::from_wire(4), false)
        );
    }
}

#[test]
fn aborted_batches_go_even_if_their_marker_is_not_in_the_response() {
    let of_txn = |offset| batch(offset, TRANSACTIONAL);
    let response = [of_txn(0), marker(3, false), of_txn(4), marker(7, true), of_txn(8)];
    let chunk = chunk(&response, 0, &[0, 8]).unwrap();
    assert_eq!((offsets(&chunk), chunk.end, chunk.has_gaps), (vec![4, 5, 6], Offset::new(11), false));
}

#[test]
fn a_batch_that_begins_before_the_copy_ends_is_cut() {
    for codec in 0..=4 {
        let chunk = chunk(&[batch(5_000_000_000, codec)], 5_000_000_001, &[]).unwrap();
        assert_eq!((offsets(&chunk), chunk.has_gaps), (vec![5_000_000_001, 5_000_000_002], false));
    }
}

#[test]
fn what_kafkas_cleaner_leaves_keeps_its_offsets_and_timestamps() {
    for deltas in [&[2, 5][..], &[0, 9], &[]] {
        let chunk = chunk(&[cleaned(deltas, 0, b"key")], 0, &[]).unwrap();
        let found: Vec<_> = records(&chunk).iter().map(|it| (it.offset.as_i64(), it.timestamp_ms)).collect();
        assert_eq!(found, deltas.iter().map(|delta| (*delta, 1_000 + delta)).collect::<Vec<_>>());
        assert_eq!((chunk.end, chunk.has_gaps), (Offset::new(10), true));
    }
}

#[test]
fn a_marker_with_a_delete_horizon_keeps_its_meaning() {
    for commit in [false, true] {
        let marker = cleaned(&[0], CONTROL | TRANSACTIONAL, &[0, 0, 0, commit.into()]);
        assert_eq!(ControlBatch::decode(&marker).map(|marker| marker.commit), Some(commit));
    }
}

#[test]
fn a_batch_that_cannot_be_stored_ends_the_chunk_and_fails_the_next_one() {
    let mut old = batch(3, 0).to_vec();
    old[16] = 1;
    let value = vec![0; MAX_BATCH_BYTES / 3];
    let large = sample::batch(&Sample { base_offset: 3, value, ..Sample::default() });
    for unfit in [old.into(), large] {
        assert_eq!(offsets(&chunk(&[batch(0, 0), unfit.clone()], 0, &[]).unwrap()), [0, 1, 2]);
        let error = chunk(&[unfit], 3, &[]).unwrap_err();
        assert!(matches!(error, BatchError::Magic { found: 1 } | BatchError::TooLarge { .. }), "{error}");
    }
}
