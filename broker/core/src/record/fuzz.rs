//! Batches that are almost good.

use std::sync::LazyLock;

use bytes::Bytes;

use super::builder::{NewRecord, Sequence, encode};
use super::compressed::CHECKED_BYTES;
use super::{
    Batch, Batches, CheckedBatch, DecodedBatch, HEADER_BYTES, LeaderEpoch, MAX_BATCH_BYTES, Offset,
    RecordRules, Rewriter, Validated, contents, first_at_or_after, newest, patch,
};
use crate::testing::edits::edited;
use crate::testing::sample;

static GOOD: LazyLock<Bytes> = LazyLock::new(good);

/// Builds a batch from the number of a codec and edits. With 128 added to the number, the edits change the compressed
/// bytes, otherwise the batch before it is compressed.
fn built(input: &[u8]) -> Option<Vec<u8>> {
    let (codec, edits) = input.split_first()?;
    let mut batch = GOOD.to_vec();
    batch[22] = codec & 0b111;
    let is_late = codec & 128 != 0;
    if !is_late {
        edited(&mut batch, edits);
    }
    if batch.len() >= HEADER_BYTES {
        let records = batch.split_off(HEADER_BYTES);
        batch.extend(sample::compressed((batch[22] & 0b111).into(), &records));
    }
    if is_late {
        edited(&mut batch, edits);
    }
    if batch.len() >= HEADER_BYTES {
        sample::seal(&mut batch);
    }
    Some(batch)
}

/// Checks a batch as if a producer had sent it, and reads it.
///
/// # Panics
/// If the batch is accepted, but a consumer cannot read it.
pub fn batch(input: &[u8]) {
    let Some(bytes) = built(input).map(Bytes::from) else { return };
    Batches::new(bytes.clone()).flatten().for_each(|batch| drop(read(&batch)));
    let Ok(checked) = CheckedBatch::parse(bytes, MAX_BATCH_BYTES) else { return };
    let validated = checked.validate(RecordRules::default(), false, i64::MAX, CHECKED_BYTES - 1);
    let Ok(Validated::Ready(checked)) = validated else { return };
    let count = checked.header().record_count;
    let stamped = checked.clone().stamped(7).into_bytes();
    let patched = patch(checked.into_bytes(), Offset::new(50), LeaderEpoch::from_wire(1).expect("positive"));
    for bytes in [stamped, patched.expect("a whole header")] {
        let mut all = Batches::new(bytes);
        let batch = all.next().expect("one").expect("whole");
        assert_eq!(all.next(), None);
        let offsets: Vec<i64> = read(&batch);
        let base = batch.base_offset().as_i64();
        assert!(offsets.iter().copied().eq(base..base + i64::from(count)), "{offsets:?}");
        assert_eq!(batch.check_crc(), Ok(()));
    }
}

/// Rewrites a batch between two good ones, as the cleaner does. The first byte chooses the survivors, the second one how much
/// is merged.
///
/// # Panics
/// If the cleaner can read the batch, and a consumer then reads other records than its survivors.
pub fn rewrite(input: &[u8]) {
    let [mask, merge_bytes, input @ ..] = input else { return };
    let Some(edited) = built(input).map(Bytes::from) else { return };
    let (mut rewriter, mut expected, mut next) =
        (Rewriter::new(usize::from(*merge_bytes)), Vec::new(), Offset::ZERO);
    let survives = |offset: Offset| mask >> (offset.as_i64() % 8) & 1 == 1;
    let records = |batch: &Batch| -> Vec<_> {
        contents(batch, CHECKED_BYTES).and_then(Iterator::collect).expect("the cleaner has read it")
    };
    for bytes in [GOOD.clone(), edited, GOOD.clone()] {
        let placed = patch(bytes, next, LeaderEpoch::default());
        let Some(Ok(batch)) = placed.and_then(|bytes| Batches::new(bytes).next()) else { return };
        let Ok(decoded) = DecodedBatch::new(&batch) else { return };
        if decoded.for_each(|_| ()).is_err() {
            return;
        }
        rewriter.add(&decoded, |record| survives(record.offset), |_| ()).expect("valid records");
        expected.extend(records(&batch).into_iter().filter(|record| survives(record.offset)));
        next = batch.end_offset();
    }
    let rewritten = Batches::new(rewriter.take().expect("valid records").into());
    assert_eq!(rewritten.flat_map(|batch| records(&batch.expect("whole"))).collect::<Vec<_>>(), expected);
}

/// Reads a batch in every way that the broker has. Returns the offsets of its records.
fn read(batch: &Batch) -> Vec<i64> {
    let _ = batch.check_crc();
    for found in [first_at_or_after(batch, batch.header().max_timestamp), Some(newest(batch))] {
        let range = batch.base_offset()..batch.end_offset();
        assert!(found.is_none_or(|found| range.contains(&found.offset) || range.is_empty()), "{found:?}");
    }
    let records = contents(batch, CHECKED_BYTES).into_iter().flatten();
    records.map_while(Result::ok).map(|record| record.offset.as_i64()).collect()
}

/// Two records with keys. Their time is fixed, so that an input means the same in every run.
fn good() -> Bytes {
    let record = NewRecord { key: Some("key".into()), ..NewRecord::of("value") };
    let mut batch = encode(Sequence { producer: 9, epoch: 0, first: 0 }, &[record.clone(), record]).to_vec();
    batch[27..43].copy_from_slice(&1_700_000_000_000_i64.to_be_bytes().repeat(2));
    sample::seal(&mut batch);
    batch.into()
}
