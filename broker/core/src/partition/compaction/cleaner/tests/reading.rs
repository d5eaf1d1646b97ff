//! Reads of a compacted partition, and the entries that they need.

use super::*;
use crate::partition::{Keep, Retention};

#[test]
fn a_pass_frees_all_older_entries_and_keeps_those_that_it_has_not_copied_yet() {
    let mut replica = Replica::new();
    replica.write("a=1, b=1, c=1, a=2");
    replica.clean();
    assert!(replica.log.values().all(|entry| Keep::decode(&entry.payload).is_some()));
    replica.write("d=1");
    let pass = replica.clean_partly(1);
    assert_eq!(replica.text(), "1:b=1 2:c=1 3:a=2 4:d=1");
    replica.finish(pass).unwrap();
    assert_eq!(replica.log.len(), 4);
}

#[test]
fn the_half_of_a_chunk_that_was_copied_again_is_not_returned() {
    let mut replica = Replica::new();
    replica.write("a=1, b=1 x=1, c=1");
    replica.tuning.chunk_bytes = 1 << 20;
    replica.clean();
    replica.write("x=2");
    replica.tuning.chunk_bytes = 1;
    drop(replica.clean_partly(2));
    assert_eq!(replica.text(), "0:a=1 1:b=1 3:c=1 4:x=2");
}

#[test]
fn a_read_jumps_over_the_chunks_between_two_small_batches_and_they_do_not_pin_them() {
    let mut replica = Replica::new();
    (0..50).for_each(|key| replica.write(&format!("{key}={}", "x".repeat(40_000))));
    replica.tuning.cheap_bytes = u64::MAX;
    let pass = replica.begin().unwrap();
    replica.write("before=1");
    replica.finish(pass).unwrap();
    replica.write("after=1");
    let mut read =
        BatchRead::new(&replica.state, Offset::new(50), Offset::new(52), ReadLimit::AtMost(100_000));
    let mut scanned = 0;
    while let Some(wanted) = read.wanted() {
        let entries = replica.entries(wanted);
        scanned += entries.iter().map(|entry| entry.payload.len()).sum::<usize>();
        read.take(&entries).unwrap();
    }
    assert_eq!((read.finish().len(), scanned <= 101_000), (2, true), "{scanned} bytes");
    replica.start_at(51);
    assert_eq!(replica.log.len(), 2, "the last batch, and the command");
}

#[test]
fn a_read_whose_entry_a_pass_has_freed_looks_again_and_skips_nothing() {
    let mut replica = Replica::new();
    for batches in ["a=1, b=1, a=2", "c=1"] {
        replica.write(batches);
        let state = replica.state.clone();
        let mut read = BatchRead::new(
            &state,
            Offset::ZERO,
            replica.view().high_watermark,
            ReadLimit::AtLeastOneBatch(1),
        );
        replica.clean();
        assert!(read.take(&replica.entries(read.wanted().unwrap())).is_err() && read.relocate());
        read.take(&replica.entries(read.wanted().unwrap())).unwrap();
        assert_eq!(Some(read.finish()), replica.read(Offset::new(1), 1));
    }
}

#[test]
fn a_lost_entry_fails_reads_and_stops_the_pass_and_never_looks_like_a_gap() {
    for lost in 0..5 {
        let mut replica = Replica::new();
        replica.write("a=1, b=1, c=1");
        replica.clean();
        replica.write("d=1, e=1");
        // `log recover` gives up the end of a log, and later entries take these indexes.
        let entry = replica.log.values_mut().nth(lost).unwrap();
        (entry.kind, entry.payload) = (EntryKind::Noop, Bytes::new().into());
        let offset = Offset::new(lost as i64);
        assert_eq!(replica.read(offset, 1 << 20), None);
        assert!(!BatchRead::new(&replica.state, offset, offset.plus(1), ReadLimit::AtMost(1)).relocate());
        assert!(matches!(replica.try_clean(), Some(Err(CleanerError::Missing { .. }))));
        assert_eq!(replica.state.compaction().passes, 1);
    }
}

#[test]
fn retention_counts_chunks_by_their_size_and_their_newest_record() {
    let mut replica = Replica::new();
    for batch in ["a=1", "b=1", "c=1"] {
        replica.write(batch);
        replica.now += 1_000;
    }
    replica.clean();
    replica.write("d=1");
    let start = |bytes, ms| replica.state.start_for(Retention { bytes, ms }, replica.now).map(Offset::as_i64);
    assert_eq!([3_000, 2_999, 1_999, 999].map(|ms| start(None, Some(ms))), [None, Some(1), Some(2), Some(3)]);
    let batch = replica.state.compaction().dirty_bytes;
    assert_eq!([4, 3, 1].map(|batches| start(Some(batches * batch), None)), [None, Some(1), Some(3)]);
}
