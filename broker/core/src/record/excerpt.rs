//! Single records of a stored batch, for share groups.

use std::ops::Range;

use bytes::Bytes;

use super::compressed::decompress_all;
use super::compression::Compression;
use super::decoded::DecodedBatch;
use super::header::{BatchHeader, CODEC_MASK};
use super::position::Offset;
use super::run::Batch;
use super::walk::Records;

/// The offsets of the records in a batch. Reads them only if compaction has left gaps. If they cannot be read, all offsets of the
/// batch count.
pub fn record_offsets(batch: &Batch) -> Vec<Range<Offset>> {
    let (header, mut runs) = (batch.header(), Vec::<Range<Offset>>::new());
    let note = |offset: Offset, runs: &mut Vec<Range<Offset>>| match runs.last_mut() {
        Some(last) if last.end == offset => last.end = offset.plus(1),
        _ => runs.push(offset..offset.plus(1)),
    };
    let is_read = header.record_count <= header.last_offset_delta
        && DecodedBatch::new(batch)
            .and_then(|it| it.for_each(|record| note(record.offset, &mut runs)))
            .is_ok();
    if is_read { runs } else { std::iter::once(batch.base_offset()..batch.end_offset()).collect() }
}

/// An uncompressed batch with only the records at the `wanted` offsets, which are sorted. It keeps the base offset, to which they
/// are relative. It is the whole batch if that is smaller, or cannot be read.
pub fn excerpt(batch: &Batch, wanted: &[Range<Offset>]) -> Bytes {
    let smaller = encode(batch, wanted).filter(|part| part.len() < batch.bytes().len());
    smaller.map_or_else(|| batch.bytes().clone(), Bytes::from)
}

fn encode(batch: &Batch, mut wanted: &[Range<Offset>]) -> Option<Vec<u8>> {
    // A new CRC must not hide damage.
    batch.check_crc().ok()?;
    let plain = match batch.header().compression().ok()? {
        Compression::None => batch.bytes().slice_ref(batch.records()),
        compression => decompress_all(compression, batch.records()).ok()?.into(),
    };
    let (mut records, mut kept, mut record_count) = (Records::new(&plain), Vec::new(), 0);
    let mut last = batch.base_offset();
    while !wanted.is_empty() && !records.rest().is_empty() {
        let before = records.rest();
        let delta = records.next_head()?.offset_delta;
        let offset = batch.base_offset().plus(delta.try_into().ok()?);
        wanted = &wanted[wanted.partition_point(|range| range.end <= offset)..];
        if wanted.first().is_some_and(|range| range.contains(&offset)) {
            kept.extend_from_slice(&before[..before.len() - records.rest().len()]);
            record_count += 1;
            last = offset;
        }
    }
    encode_excerpt(batch.header(), &kept, record_count, last)
}

/// An uncompressed batch with `count` encoded records of the batch that has this header. The last record has the offset
/// `last`.
pub(crate) fn encode_excerpt(
    header: &BatchHeader,
    records: &[u8],
    count: usize,
    last: Offset,
) -> Option<Vec<u8>> {
    let attributes = header.attributes & !CODEC_MASK;
    let record_count = count.try_into().ok()?;
    let last_offset_delta = last.since(Offset::new(header.base_offset)).try_into().ok()?;

    BatchHeader { attributes, record_count, last_offset_delta, ..*header }.encode(records).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{Batches, contents};
    use crate::testing::sample::{self, Sample};

    fn parsed(bytes: Bytes) -> Batch {
        Batches::new(bytes).next().expect("one").expect("whole")
    }

    #[test]
    fn an_excerpt_has_the_wanted_records_unchanged_in_every_codec() {
        for attributes in 0..=4 {
            let timestamps = (0..200).map(|n| n * n * 7).collect();
            let whole = parsed(sample::batch(&Sample {
                base_offset: 50,
                attributes,
                timestamps,
                ..Sample::default()
            }));
            let wanted = [40..51, 60..62, 249..300].map(|it| Offset::new(it.start)..Offset::new(it.end));
            let part = parsed(excerpt(&whole, &wanted));
            let read = |batch| contents(batch, 1 << 20).expect("readable").map(|it| it.expect("a record"));
            let expected: Vec<_> =
                read(&whole).filter(|it| [50, 60, 61, 249].contains(&it.offset.as_i64())).collect();
            assert_eq!(read(&part).collect::<Vec<_>>(), expected, "codec {attributes}");
            let runs = record_offsets(&part).into_iter().map(|it| it.start.as_i64()..it.end.as_i64());
            assert_eq!(runs.collect::<Vec<_>>(), [50..51, 60..62, 249..250]);
        }
    }

    #[test]
    fn a_damaged_batch_keeps_its_crc() {
        let mut bytes = sample::batch(&Sample::default()).to_vec();
        *bytes.last_mut().expect("bytes") ^= 1;
        let damaged = parsed(bytes.into());
        assert_eq!(excerpt(&damaged, &[Offset::ZERO..Offset::new(1)]), damaged.bytes());
    }
}
