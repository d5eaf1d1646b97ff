//! What a restore takes from the objects and the state files.

use super::*;
use crate::restore::{Backup, Choice};
use crate::state::{BrokerState, Catalog, CatalogTopic, Committed};

const DAY_MS: i64 = 24 * 60 * 60 * 1000;
const COORDINATOR: GroupId = GroupId::new(1, 1);

#[test]
fn it_takes_later_objects_and_no_record_below_the_log_start() {
    let mut leader = Leader::new();
    leader.upload("a=1 a=2 a=3");
    let old = leader.entry();
    leader.command(Command::StartAt(Offset::new(1)));
    assert_eq!(leader.restored(leader.entry()).unwrap(), "1:a=2 2:a=3");
    leader.command(Command::StartAt(Offset::new(2)));
    leader.upload("a=4");
    assert_eq!(leader.restored(old).unwrap(), "2:a=3 3:a=4");
}

#[test]
fn a_missing_or_damaged_object_is_named_and_never_skipped() {
    let mut leader = Leader::new();
    ["a=1", "a=2 a=3", "a=4"].into_iter().for_each(|it| leader.upload(it));
    let key = leader.folder.object(GROUP, leader.row(1));
    let whole = leader.store.objects()[&key].clone();
    for at in 0..whole.len() {
        let mut flipped = whole.to_vec();
        flipped[at] ^= 1;
        for damaged in [flipped.into(), whole.slice(..at)] {
            leader.store.objects().insert(key.clone(), damaged);
            assert!(leader.restored(leader.entry()).unwrap_err().to_string().contains(&key));
        }
    }
    leader.lose(1);
    for entry in [leader.entry(), PartitionEntry::default()] {
        assert!(leader.restored(entry).unwrap_err().to_string().ends_with("7.1/ has the offsets 1 to 2"));
    }
    leader.lose(2);
    assert!(leader.restored(leader.entry()).unwrap_err().to_string().ends_with("the offsets 1 to 3"));
}

#[test]
fn it_goes_on_after_a_sweep_has_removed_merged_objects() {
    let mut leader = Leader::new();
    (0..4).for_each(|_| leader.upload("a=1"));
    let (mut copy, mut replay) = (
        Restoring::default(),
        Replay::new(leader.folder.clone(), GROUP, leader.entry(), LinkState::default()),
    );
    assert_eq!(copy.take(&mut replay, 2).unwrap(), "0:a=1");
    leader.upload("a=2");
    (0..2).for_each(|_| leader.sweep());
    assert_eq!(copy.take(&mut replay, 100).unwrap(), "0:a=1 1:a=1 2:a=1 3:a=1 4:a=2");
}

#[test]
fn a_copy_that_a_rewrite_has_overtaken_must_begin_again() {
    let (mut leader, mut copy) =
        (Leader::with(Tuning { object_bytes: 1_000, ..TUNING }), Restoring::default());
    ["a=1", "b=1 b=2 b=3 b=4 a b=5"].into_iter().for_each(|it| leader.upload(it));
    assert_eq!(copy.go_on(&leader.folder, leader.entry(), 2).unwrap(), "0:a=1");
    assert!(leader.clean(false) && leader.clean(false));
    leader.work();
    assert_eq!(copy.go_on(&leader.folder, leader.entry(), 100), Err(ReplayError::Overtaken));
    assert_eq!(leader.restored(leader.entry()).unwrap(), "6:b=5");
}

#[test]
fn a_backup_that_was_switched_off_has_no_recovery_point_until_it_has_followed_the_cleaner() {
    let mut leader = Leader::with(Tuning { object_bytes: 1, ..TUNING });
    leader.upload("a=1 b=1");
    let old = leader.entry();
    leader.write("c=1 a=2");
    assert!(leader.clean(false));
    let first = leader.put();
    leader.commit(Body::Command(first));
    assert_eq!(leader.schedule.complete_ms(), None);
    assert_eq!(
        leader.restored(old.clone()),
        Err(ReplayError::Incomplete { from: Offset::new(2), to: Offset::new(4) })
    );
    leader.work();
    assert_eq!(leader.restored(old).unwrap(), "1:b=1 2:c=1 3:a=2");
}

#[test]
fn the_objects_of_a_history_that_log_recover_has_given_up_stay_and_do_not_count() {
    let mut leader = Leader::new();
    leader.upload("a=1");
    let (snapshot, log) = (leader.snapshot(), leader.log.clone());
    (0..4).for_each(|_| leader.upload("a=lost"));
    leader.log = log;
    leader.fail_over(&snapshot, raft_net::Recovery::TERMS);
    assert_eq!(leader.restored(leader.entry()).unwrap(), "0:a=1");
    leader.upload(&"a=2 ".repeat(5));
    (0..3).for_each(|_| leader.sweep());
    assert_eq!((leader.restored(leader.entry()).unwrap(), leader.store.objects().len()), (leader.text(), 6));
}

fn catalog(topics: &[(&str, GroupId)]) -> Catalog {
    let topic = |(name, group): &(&str, GroupId)| CatalogTopic {
        name: (*name).into(),
        partitions: vec![*group],
        ..CatalogTopic::default()
    };
    Catalog {
        topics: topics.iter().map(topic).collect(),
        coordinators: vec![COORDINATOR],
        ..Catalog::default()
    }
}

/// The group has read up to the time of the file.
fn write_state(folder: &ClusterFolder, time_ms: i64, epoch: i32, complete_ms: Option<i64>) {
    let entry = PartitionEntry {
        epoch: LeaderEpoch::from_wire(epoch).unwrap(),
        complete_ms,
        ..PartitionEntry::default()
    };
    let committed = Committed {
        topic: uuid::Uuid::nil(),
        partition: 0,
        offset: Offset::new(time_ms),
        metadata: String::new(),
    };
    let coordinators = [(COORDINATOR, [("billing".to_owned(), vec![committed])].into())].into();
    at_once(folder.write_state(
        1,
        &BrokerState { partitions: [(GROUP, entry)].into(), coordinators },
        time_ms,
    ))
    .unwrap();
}

/// The recovery point, and the offset of the group.
fn point(folder: &ClusterFolder, topic: Option<&str>, at_ms: Option<i64>) -> Option<(i64, i64)> {
    let backup =
        at_once(Backup::open(folder.clone(), &Choice { topic: topic.map(Into::into), at_ms })).unwrap()?;
    assert!(backup.incomplete.is_empty());
    Some((backup.point_ms, backup.positions.committed["billing"][0].offset.as_i64()))
}

#[test]
fn the_highest_epoch_says_the_recovery_point_and_offsets_are_older_than_that() {
    let folder = Arc::new(MemoryStore::default()).folder();
    for (time_ms, epoch, complete_ms) in
        [(10, 1, Some(5)), (20, 1, Some(15)), (30, 2, Some(25)), (40, 1, Some(29)), (50, 3, None)]
    {
        write_state(&folder, time_ms, epoch, complete_ms);
        at_once(folder.write_catalog(&catalog(&[("orders", GROUP)]), time_ms)).unwrap();
    }
    assert_eq!(point(&folder, None, None), Some((25, 20)));
    at_once(folder.write_catalog(&catalog(&[("orders", GROUP), ("new", GroupId::new(8, 1))]), 60)).unwrap();
    assert_eq!(point(&folder, None, None), Some((25, 20)));
    at_once(folder.write_catalog(&catalog(&[]), 70)).unwrap();
    assert_eq!(
        [None, Some(19), Some(9)].map(|at| point(&folder, Some("orders"), at)),
        [Some((25, 20)), Some((10, 10)), None]
    );
}

#[test]
fn state_files_are_thinned_after_a_day_and_a_deleted_topic_outlives_the_last_that_names_it() {
    let mut leader = Leader::new();
    leader.upload("a=1");
    [10, 20, 3_600_010].into_iter().for_each(|time_ms| write_state(&leader.folder, time_ms, 1, None));
    let left_at = |now_ms: i64, is_deleted: bool| {
        at_once(leader.folder.expire(&|_| is_deleted, now_ms)).unwrap();
        (
            at_once(leader.folder.state_files()).unwrap().len(),
            at_once(leader.folder.objects(GROUP)).unwrap().len(),
        )
    };
    assert_eq!([DAY_MS, 2 * DAY_MS, 8 * DAY_MS].map(|now| left_at(now, true)), [(3, 1), (2, 1), (0, 1)]);
    assert_eq!([false, true].map(|is_deleted| left_at(9 * DAY_MS, is_deleted)), [(0, 1), (0, 0)]);
    assert!(leader.store.objects().is_empty());
}
