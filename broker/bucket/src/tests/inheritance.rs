//! Who deletes the objects that a timeline has inherited, and for whom they count.

use super::*;
use crate::inventory::{Prune, Sizes};

fn copy_of(original: &Leader) -> Leader {
    let mut copy = original.copy();
    copy.checkpoint.is_copy = true;
    copy.start();
    copy.back_up("");
    copy
}

fn original() -> Leader {
    let mut original = Leader::new();
    original.policy.local_retention = EMPTY_DISKS;
    original.back_up("a=secret b=public");
    original
}

/// Returns the records of which the timeline had the only copy.
fn prune(leader: &Leader) -> Vec<String> {
    let prune = at_once(Prune::plan(&leader.folder, Some(leader.cluster.timeline))).unwrap();
    at_once(prune.run()).unwrap();
    prune.only_copies().map(|it| format!("{} {}..{} {}", it.topic, it.start, it.end, it.is_deleted)).collect()
}

/// Deletes the first record, and returns whether it has left the bucket.
fn erases(leader: &mut Leader) -> bool {
    leader.command(Command::StartAt(Offset::new(1)));
    (0..6).for_each(|_| leader.sweep());
    !leader.bucket_has("secret")
}

fn shared_with(leader: &Leader) -> Vec<TimelineId> {
    let session = leader.uploader.as_ref().unwrap().session();
    at_once(session.inheritance(leader.moment())).unwrap().shared_with.iter().copied().collect()
}

#[test]
fn after_one_prune_inherited_records_are_erased_when_their_undo_window_ends() {
    let original = original();
    let mut moved = copy_of(&original);
    assert_eq!(shared_with(&moved), [TimelineId::FIRST]);
    assert!(prune(&original).is_empty());

    moved.policy.keep.undo_ms *= 7;
    assert!(!erases(&mut moved));
    assert!(erases(&mut moved));
    assert!(shared_with(&moved).is_empty());
    assert_eq!(moved.restore(&Choice::default()).unwrap(), "1:b=public");
}

#[test]
fn an_inherited_topic_that_is_deleted_is_erased_only_after_the_prune() {
    let original = original();
    let mut moved = copy_of(&original);
    let session = moved.uploader.as_ref().unwrap().session().clone();
    let mut expires = || {
        for _ in 0..4 {
            moved.sweep();
            at_once(session.expire(&|_| true, Keep { undo_ms: 1, erasure_ms: 1 }, moved.moment())).unwrap();
        }
        !moved.bucket_has("secret")
    };

    assert!(!expires());
    prune(&original);
    assert!(expires());
}

/// The two timelines are siblings, or a parent and its child. The younger one begins before or after the prune.
#[test]
fn no_timeline_deletes_inherited_objects_until_its_relatives_are_pruned() {
    for case in 0..16 {
        let [is_child, is_late, younger_deletes, is_unlisted] = [1, 2, 4, 8].map(|bit| case & bit != 0);
        // Only a list shows an original that it has a new clone.
        if is_late && is_unlisted && !younger_deletes {
            continue;
        }
        let original = original();
        let older = copy_of(&original);
        if is_late {
            prune(&original);
        }
        let younger = copy_of(if is_child { &older } else { &original });
        if !is_late {
            prune(&original);
        }

        let (mut deleter, other) = if younger_deletes { (younger, older) } else { (older, younger) };
        deleter.faulty.faults().unlisted = is_unlisted.then(|| other.cluster.timeline.to_string());
        assert!(!erases(&mut deleter), "case {case}");
        assert_eq!(shared_with(&deleter), [other.cluster.timeline]);
        assert_eq!(other.restore(&Choice::default()).unwrap(), "0:a=secret 1:b=public");

        assert_eq!(prune(&other), ["orders 0..1 true"], "case {case}");
        assert!(erases(&mut deleter), "case {case}");
        assert_eq!(deleter.restore(&Choice::default()).unwrap(), "1:b=public");
    }
}

#[test]
fn a_pruned_parent_hands_over_its_own_objects_but_not_those_of_the_grandparent() {
    let original = original();
    let mut parent = copy_of(&original);
    parent.back_up("c=middle");
    let mut child = copy_of(&parent);
    prune(&parent);

    child.command(Command::StartAt(Offset::new(3)));
    (0..4).for_each(|_| child.sweep());
    assert!(!child.bucket_has("middle"));
    assert_eq!(original.restore(&Choice::default()).unwrap(), "0:a=secret 1:b=public");
}

#[test]
fn a_prune_names_the_records_of_a_lost_history_and_the_spared_objects_count_for_the_heir() {
    let mut original = original();
    let copy = copy_of(&original);
    original.back_up("c=lost d=lost");
    assert_eq!(prune(&original), ["orders 2..4 false"]);

    let bytes = copy.store.objects()[&copy.folder.object(GROUP, copy.row(0))].len() as u64;
    let sizes = at_once(Sizes::of(&copy.timelines())).unwrap();
    assert_eq!((sizes[0].total, sizes[1].partitions[&GROUP]), (0, bytes));
}

/// The deadline is three sweeps, and the undo window is one.
const KEEP: Keep = Keep { undo_ms: TUNING.sweep_ms, erasure_ms: 3 * TUNING.sweep_ms };

/// Runs the tasks of the broker that writes the catalog for so many sweeps. Returns the timelines that a move has left.
fn expire(leader: &mut Leader, sweeps: usize, is_deleted: bool) -> Vec<TimelineId> {
    let mut moved = Vec::new();
    for _ in 0..sweeps {
        leader.sweep();
        let session = leader.uploader.as_ref().unwrap().session().clone();
        moved = at_once(session.prune_moved(KEEP)).unwrap();
        at_once(session.expire(&|_| is_deleted, KEEP, leader.moment())).unwrap();
    }
    moved
}

#[test]
fn after_a_move_deleted_records_are_erased_without_a_prune() {
    let original = original();
    let mut moved = copy_of(&original);
    moved.command(Command::StartAt(Offset::new(1)));

    assert_eq!(expire(&mut moved, 2, false), [TimelineId::FIRST]);
    assert_eq!(original.restore(&Choice::default()).unwrap(), "0:a=secret 1:b=public", "before the deadline");

    assert!(expire(&mut moved, 5, false).is_empty());
    assert!(!moved.bucket_has("secret"));
    assert!(moved.backup(TimelineId::FIRST, &Choice::default()).is_none());
    assert_eq!(moved.restore(&Choice::default()).unwrap(), "1:b=public");
}

#[test]
fn a_topic_that_is_deleted_after_several_moves_keeps_its_deadline() {
    let mut moved = copy_of(&copy_of(&copy_of(&original())));

    assert_eq!(expire(&mut moved, 4, true).len(), 3);
    assert!(moved.bucket_has("secret"));
    expire(&mut moved, 3, true);
    assert!(!moved.bucket_has("secret"));
}

#[test]
fn no_broker_prunes_a_timeline_that_has_a_history_of_its_own() {
    for case in ["rollback", "clone", "lost broker", "recovered managers"] {
        let mut original = original();
        if case == "lost broker" {
            original.with_peer();
            original.peers.clear();
            original.round();
        }

        let mut copy = original.copy();
        copy.checkpoint.is_copy = true;
        copy.cluster.is_recovered = case == "recovered managers";
        if case == "rollback" {
            original.round();
        }
        copy.start();
        copy.back_up("");
        if case == "clone" {
            assert_eq!(expire(&mut copy, 1, false), [TimelineId::FIRST]);
            original.start();
        }

        copy.command(Command::StartAt(Offset::new(1)));
        assert!(expire(&mut copy, 8, false).is_empty(), "{case}");
        assert_eq!(original.restore(&Choice::default()).unwrap(), "0:a=secret 1:b=public", "{case}");
    }
}

#[test]
fn a_move_spares_the_objects_that_a_clone_of_the_same_disks_has_inherited() {
    let original = original();
    let mut moved = copy_of(&original);
    let clone = copy_of(&original);

    moved.command(Command::StartAt(Offset::new(1)));
    expire(&mut moved, 8, false);
    assert_eq!(clone.restore(&Choice::default()).unwrap(), "0:a=secret 1:b=public");
}
