//! No bytes on a disk make the log panic or take much memory.

use std::path::{Path, PathBuf};

use proptest::collection::vec;
use proptest::prelude::*;
use raft_wal::Fs as _;

use crate::support::{DIR, edited};

/// Up to four edits: see `edited.rs`.
fn edits() -> impl Strategy<Value = Vec<u8>> {
    let edit = (any::<u16>(), vec(any::<u8>(), 0..8))
        .prop_map(|(at, bytes)| [&at.to_le_bytes()[..], &[bytes.len() as u8], &bytes].concat());
    vec(edit, 1..5).prop_map(|edits| edits.concat())
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_file_can_hold_anything(
        which in any::<prop::sample::Index>(),
        at in any::<prop::sample::Index>(),
        bytes in vec(any::<u8>(), 0..100),
        cut in any::<bool>(),
    ) {
        let fs = edited::used();
        let files: Vec<PathBuf> = fs.files(Path::new(DIR));
        fs.tamper(&files[which.index(files.len())], |file| {
            let at = at.index(file.len().max(1));
            let end = (at + bytes.len()).min(file.len());
            file.splice(at..end, bytes);
            if cut {
                file.truncate(at);
            }
        });
        edited::inspect(&fs);
        edited::use_it(&fs, &[]);
    }

    #[test]
    fn frames_with_right_crcs_can_hold_anything(edits in edits()) {
        edited::frame(&edits);
    }

    #[test]
    fn a_journal_with_right_crcs_can_hold_anything(edits in edits()) {
        edited::journal(&edits);
    }

    #[test]
    fn a_checkpoint_with_right_crcs_can_hold_anything(edits in edits()) {
        edited::checkpoint(&edits);
    }

    #[test]
    fn a_state_with_right_crcs_can_hold_anything(edits in edits()) {
        edited::state(&edits);
    }
}

/// Otherwise the tests above would only show that wrong CRCs are found.
#[test]
fn right_crcs_are_those_that_the_log_writes() {
    let fs = edited::used();
    for path in fs.files(Path::new(DIR)) {
        let bytes = fs.read_at(&path, 0, 1 << 20).unwrap();
        let mut sealed = bytes.clone();
        edited::seal(&path, &mut sealed);
        assert!(sealed == bytes, "{}", path.display());
    }
}

/// The row of group 1 had another id for its only state than for the start of its log. The first opening deleted the state
/// file, which it took for unused, and the second one found that the log had lost its start.
#[test]
fn a_log_that_starts_after_no_known_state_is_refused() {
    edited::checkpoint(&[84, 0, 2, 0x40, 4]);
}

/// The checkpoint had the highest possible number, and that of the next round overflowed.
#[test]
fn a_checkpoint_with_the_last_number_is_refused() {
    edited::checkpoint(&[
        255, 255, 255, 255, 255, 82, 254, 255, 255, 255, 255, 255, 255, 255, 255, 255, 133, 177,
    ]);
}

/// An old entry became a membership that did not decode. Reads returned it, and a follower could not take it.
#[test]
fn an_entry_that_only_claims_to_be_a_membership_is_damaged() {
    edited::frame(&[0, 201, 7, 4]);
}

/// A command became a no-op with a payload. Reads returned it, and a follower could not take it.
#[test]
fn a_no_op_with_a_payload_is_damaged() {
    edited::frame(&[64, 9, 140, 1]);
}

/// The first segment in a row began after the first entry of the log. Reads of that entry returned neither it nor an error.
#[test]
fn a_log_without_a_segment_for_its_first_entry_is_refused() {
    edited::checkpoint(&[101, 0, 2, 64, 65]);
}

#[test]
fn a_wrong_number_in_the_second_copy_of_a_round_is_refused_at_once_or_harmless() {
    edited::journal(&[8, 16, 1, 11]);
}
