//! Compares logs that differ in chosen and in random ways.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::record::builder::{NewRecord, Sequence, encode};
use crate::record::{LeaderEpoch, Visibility, patch};

/// The key and the value at each offset.
type Log = BTreeMap<i64, (u8, Option<u8>)>;

/// Answers a Fetch with two batches, each with up to `batch` records at consecutive offsets.
fn fetch(log: &Log, end: i64, from: Offset, batch: usize) -> Fetched {
    let rest: Vec<_> = log.range(from.as_i64()..).collect();
    let runs = rest.chunk_by(|one, next| *one.0 + 1 == *next.0).flat_map(|run| run.chunks(batch));

    let mut bytes = Vec::new();
    for run in runs.take(2) {
        let record = |(_, (key, value)): &(_, &(u8, Option<u8>))| NewRecord {
            key: Some(vec![*key].into()),
            value: value.map(|value| vec![value].into()),
            timestamp_ms: Some(5),
            ..NewRecord::default()
        };
        let encoded = encode(
            Sequence { producer: -1, epoch: -1, first: -1 },
            &run.iter().map(record).collect::<Vec<_>>(),
        );
        bytes.extend(patch(encoded, Offset::new(*run[0].0), LeaderEpoch::default()).unwrap());
    }
    if bytes.is_empty() && from.as_i64() < end {
        bytes = Chunk::gap(Offset::new(end)).batches.concat();
    }

    let end = Offset::new(end);
    let batches = Bytes::from(bytes);
    Fetched {
        batches,
        visibility: Visibility::new([]),
        log_start: Offset::ZERO,
        last_stable: end,
        high_watermark: end,
        asked_ms: 0,
    }
}

/// Compares the offsets before `until`, in logs that end at 100.
fn compare(logs: [&Log; 2], until: i64, is_compacted: bool, max_keys: usize) -> (u64, Mismatches) {
    let mut comparison =
        Comparison { max_keys, ..Comparison::new(Offset::ZERO..Offset::new(until), is_compacted) };
    loop {
        let responses = [Side::Source, Side::Destination]
            .map(|side| Some(fetch(logs[side as usize], 100, comparison.wanted(side)?, 2 + side as usize)));
        if responses.iter().all(Option::is_none) {
            return comparison.finish();
        }
        assert!(comparison.take(responses).unwrap());
    }
}

fn last_values(log: &Log) -> BTreeMap<u8, (i64, u8)> {
    let last: BTreeMap<_, _> = log.iter().map(|(offset, (key, value))| (*key, (*offset, *value))).collect();
    last.into_iter().filter_map(|(key, (offset, value))| Some((key, (offset, value?)))).collect()
}

#[test]
fn an_altered_a_missing_and_an_extra_record_are_named() {
    let source: Log = (0..20).filter(|offset| *offset != 15).map(|offset| (offset, (1, Some(1)))).collect();
    let mut copy = source.clone();
    copy.insert(3, (1, Some(2)));
    copy.retain(|offset, _| !(7..=9).contains(offset));
    copy.insert(15, (1, Some(1)));

    let (equal, found) = compare([&source, &copy], 20, false, MAX_KEYS);

    let expected = [
        (MismatchKind::Altered, 3..=3),
        (MismatchKind::Only(Side::Source), 7..=9),
        (MismatchKind::Only(Side::Destination), 15..=15),
    ];
    assert_eq!((equal, found.count, &found.ranges[..]), (15, 5, &expected[..]));
    assert_eq!(compare([&source, &copy], 3, false, MAX_KEYS), (3, Mismatches::default()));
}

#[test]
fn a_key_that_the_source_has_replaced_after_the_compared_range_is_no_difference() {
    let copy = Log::from([(0, (1, Some(1))), (1, (2, Some(1)))]);
    let source = Log::from([(50, (1, Some(2)))]);

    let (_, found) = compare([&source, &copy], 2, true, MAX_KEYS);

    assert_eq!(found.ranges, [(MismatchKind::Only(Side::Destination), 1..=1)]);
}

proptest! {
    /// Each side keeps any subset of one history, which includes all that cleaners and lost records can leave.
    #[test]
    fn compacted_logs_differ_in_exactly_the_keys_whose_last_values_differ(
        history in prop::collection::vec((0..12u8, prop::option::weighted(0.7, 0..3u8), 0..8u8), 0..60),
        max_keys in prop::sample::select(vec![3, MAX_KEYS]),
    ) {
        let side = |lacking: u8| -> Log {
            let kept = (0..).zip(&history).filter(|(_, (.., fate))| *fate != lacking && *fate != 7);
            kept.map(|(offset, (key, value, _))| (offset, (*key, *value))).collect()
        };
        let logs = [side(0), side(1)];
        let [source, copy] = logs.each_ref().map(last_values);
        let expected = (0..12).filter(|key| source.get(key) != copy.get(key)).count();

        let (_, found) = compare(logs.each_ref(), 100, true, max_keys);

        prop_assert_eq!(found.count, expected as u64, "{:?}", found);
    }
}
