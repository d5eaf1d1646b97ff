//! What thinning saves, and which marks it keeps.

use raft_core::LogIndex;

use super::*;
use crate::partition::Command;
use crate::partition::index::BatchIndex;
use crate::partition::summary::{BatchKind, BatchSummary, Placed};

const KIB: u64 = 1024;

/// A partition whose batches have one record each, and no content.
#[derive(Default)]
struct Partition {
    state: PartitionState,
    thinning: Thinning,
    entries: u64,
}

impl Partition {
    fn write(&mut self, batches: u64, bytes: u64, max_timestamp: i64) {
        for _ in 0..batches {
            let base_offset = self.state.with(|inner| inner.end);
            let summary = BatchSummary {
                base_offset,
                end: base_offset.plus(1),
                newest: base_offset,
                bytes,
                max_timestamp,
                numbered: None,
                kind: BatchKind::Plain,
            };

            self.entries += 1;
            self.state.note_batch(&Placed { index: LogIndex::new(self.entries), summary });
        }
    }

    /// Applies the commands that are due, and returns their number.
    fn thin(&mut self) -> usize {
        let mut commands = 0;
        while let Some(command) = self.thinning.due(&self.state) {
            self.state.thin_index(command);
            commands += 1;
        }
        commands
    }

    /// Applies a command for all offsets, and returns the offset after each block.
    fn thin_everything(&self) -> Vec<i64> {
        self.state.thin_index(ThinIndex { from: Offset::ZERO, until: Offset::new(i64::MAX) });
        self.block_ends()
    }

    fn block_ends(&self) -> Vec<i64> {
        self.state.with(|inner| inner.index.blocks(inner.end).map(|block| block.end.as_i64()).collect())
    }

    fn heap_bytes(&self) -> u64 {
        self.state.with(|inner| inner.index.heap_bytes()) as u64
    }

    fn stored_index(&self) -> Vec<u8> {
        postcard::to_allocvec(&self.state.with(|inner| inner.index.store())).unwrap()
    }
}

/// The index grows in proportion to the log, so a hundredth of a TB is enough.
#[test]
fn the_index_takes_about_51_mb_for_each_tb_of_log() {
    for (batch_bytes, megabytes) in [(16 * KIB, 50..=55), (64 * KIB, 50..=55), (512 * KIB, 38..=42)] {
        let mut partition = Partition::default();
        for _ in 0..100 {
            partition.write(100_000_000 / batch_bytes, batch_bytes, 5);
            partition.thin();
        }

        let for_a_terabyte = partition.heap_bytes() * 100 / 1_000_000;
        assert!(
            megabytes.contains(&for_a_terabyte),
            "{for_a_terabyte} MB with batches of {batch_bytes} bytes"
        );
    }
}

#[test]
fn a_long_dense_index_is_thinned_in_several_commands() {
    let mut partition = Partition::default();
    partition.write(60_000, 64 * KIB, 5);
    assert!(partition.heap_bytes() > 2_400_000);

    assert_eq!(partition.thin(), 4);
    assert!(partition.heap_bytes() < 240_000, "{}", partition.heap_bytes());

    let mut next_leader = Thinning::default();
    assert_eq!(next_leader.due(&partition.state), None);
}

#[test]
fn the_newest_blocks_stay_small_and_a_lost_command_is_proposed_again() {
    let mut partition = Partition::default();
    partition.write(192, 64 * KIB, 5);
    assert_eq!(partition.thin(), 0);

    partition.write(1, 64 * KIB, 5);
    let lost = partition.thinning.due(&partition.state);
    assert_eq!(lost, Some(ThinIndex { from: Offset::ZERO, until: Offset::new(128) }));
    assert_eq!(partition.thin(), 1);

    let expected: Vec<i64> = (12..=120).step_by(12).chain(128..=193).collect();
    assert_eq!(partition.block_ends(), expected);
}

#[test]
fn no_block_spans_a_seal_or_a_step() {
    let seal: fn(&PartitionState) = |state| state.seal(7);
    let step: fn(&PartitionState) = |state| {
        let inner = &mut *state.lock();
        inner.base.get_or_insert_default().stepped_at = inner.end;
    };

    for end_block in [seal, step] {
        let mut partition = Partition::default();
        for _ in 0..2 {
            partition.write(2, 64 * KIB, 5);
            end_block(&partition.state);
        }
        partition.write(20, 64 * KIB, 5);

        assert_eq!(partition.thin_everything(), [1, 2, 3, 4, 16, 24]);
    }
}

#[test]
fn blocks_without_timestamps_are_not_merged_with_others() {
    let mut partition = Partition::default();
    for timestamp in [5, -1, 6] {
        partition.write(3, 64 * KIB, timestamp);
    }

    assert_eq!(partition.thin_everything(), [3, 6, 9]);
}

#[test]
fn the_mark_after_many_acknowledgements_is_kept() {
    let mut partition = Partition::default();
    partition.state.lock().deliveries.get_or_insert_default();
    partition.write(3, 64 * KIB, 5);
    partition.entries += 1_000;
    partition.write(3, 64 * KIB, 5);

    assert_eq!(partition.thin_everything(), [3, 6]);
}

/// The pages of an index that comes from a snapshot end at other marks.
#[test]
fn a_replica_that_was_restored_has_the_same_index_as_the_leader() {
    let mut leader = Partition::default();
    let mut follower = Partition::default();

    for round in 0..12 {
        for replica in [&mut leader, &mut follower] {
            replica.write(1_500, (40 + 9 * round) * KIB, 100 - round as i64 % 5);
            replica.state.start_at(Offset::new(100 * round as i64));
        }
        let stored = follower.state.with(|inner| inner.index.store());
        assert!(stored.is_sound());
        follower.state.lock().index = BatchIndex::restore(stored);

        if round % 3 == 2 {
            let command = leader.thinning.due(&leader.state).unwrap();
            leader.state.thin_index(command);
            follower.state.thin_index(command);
        }
        assert!(leader.stored_index() == follower.stored_index(), "round {round}");
    }
}

/// Every later version must read these bytes.
#[test]
fn the_command_keeps_its_bytes() {
    let command = Command::ThinIndex(ThinIndex { from: Offset::new(3), until: Offset::new(9) });
    assert_eq!(command.to_bytes()[..], [10, 6, 18]);
}
