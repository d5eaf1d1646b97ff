//! What a restore takes from the objects and the state files.

use super::*;
use crate::state::{BrokerState, Catalog, CatalogTopic, Committed, Stamp, Writer};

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
fn records_that_were_deleted_after_the_positions_come_back_as_far_as_they_were_uploaded() {
    let mut leader = Leader::new();
    leader.upload("a=1 a=2 a=3");
    leader.command(Command::StartAt(Offset::new(1)));
    let resumed = Some(leader.entry());
    leader.write("a=4 a=5");
    leader.command(Command::StartAt(Offset::new(4)));
    leader.upload("a=6");

    let extent = Extent { resumed, ..leader.entry().into() };
    let mut replay = Replay::new(leader.folder.clone(), GROUP, extent, LinkState::default());
    assert_eq!(Restoring::default().take(&mut replay, 100).unwrap(), "1:a=2 2:a=3 4:a=5 5:a=6");
    assert_eq!(replay.findings().lost_end, Some(Offset::new(4)));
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
        assert!(
            leader.restored(entry).unwrap_err().to_string().ends_with("7.1/ contains the offsets 1 to 2")
        );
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
        Replay::new(leader.folder.clone(), GROUP, leader.entry().into(), LinkState::default()),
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
    assert_eq!(leader.entry().complete_ms, None);
    assert!(
        leader
            .restored(old.clone())
            .unwrap_err()
            .to_string()
            .ends_with("not complete: it lacks the offsets 2 to 3")
    );
    leader.work();
    assert_eq!(leader.restored(old).unwrap(), "1:b=1 2:c=1 3:a=2");
}

#[test]
fn a_restore_that_allows_gaps_names_them_and_has_everything_else() {
    let mut leader = Leader::with(Tuning { chunk_bytes: 1, merge_rows: 99, ..TUNING });
    ["a=1", "b=1", "c=1", "d=1 e=1 f=1", "g=1"].into_iter().for_each(|it| leader.back_up(it));
    let key = leader.folder.object(GROUP, leader.row(3));
    let mut damaged = leader.store.objects()[&key].to_vec();
    let inside_second_chunk = damaged.len() - 100;
    damaged[inside_second_chunk] ^= 1;
    leader.store.objects().insert(key, damaged.into());
    [0, 2, 4].into_iter().for_each(|row| leader.lose(row));

    let (records, gaps) = leader.restore_past_gaps(&Choice::default());
    assert_eq!(records, "1:b=1 3:d=1 5:f=1");
    let expected = ["offsets 0 to 0", "offsets 2 to 2", "offsets 4 to 4 are lost", "offsets 6 to 6"];
    assert!(gaps.len() == 4 && gaps.iter().zip(expected).all(|(gap, end)| gap.ends_with(end)), "{gaps:?}");
    assert!(matches!(leader.restore(&Choice::default()), Err(ReplayError::Gap(_))));
}

#[test]
fn no_value_of_a_table_outlives_a_gap_that_may_have_its_tombstone() {
    let mut leader = Leader::new();
    leader.is_compacted = true;
    ["a=1", "a", "b=1"].into_iter().for_each(|it| leader.back_up(it));
    leader.lose(1);

    let (records, gaps) = leader.restore_past_gaps(&Choice::default());
    assert_eq!(records, "2:b=1");
    assert!(gaps[0].contains("All earlier records are left out"), "{gaps:?}");
}

#[test]
fn a_damaged_or_unlisted_state_file_is_a_gap_and_hides_no_other_file() {
    let mut leader = Leader::new();
    leader.back_up("a=1");
    let newest = leader.timelines()[0].files[..2].to_vec();
    let keys: Vec<_> = newest.iter().map(|file| leader.folder.state_key(file)).collect();

    keys.iter().for_each(|key| drop(leader.store.objects().insert(key.clone(), Bytes::new())));
    let gaps = leader.backup(TimelineId::FIRST, &Choice::default()).unwrap().gaps;
    assert!(gaps.len() == 2 && keys.iter().all(|key| gaps.iter().any(|gap| gap.contains(key))), "{gaps:?}");
    assert_eq!(leader.restore(&Choice::default()).unwrap(), "0:a=1");

    keys.iter().for_each(|key| drop(leader.store.objects().remove(key)));
    let gaps = leader.backup(TimelineId::FIRST, &Choice::default()).unwrap().gaps;
    assert!(gaps[0].contains("lacks the newest state files"), "{gaps:?}");
}

#[test]
fn a_topic_that_an_older_catalog_lacks_was_empty_only_if_it_did_not_exist() {
    let mut leader = Leader::new();
    leader.policy.is_backed_up = false;
    leader.back_up("a=1");
    leader.policy.is_backed_up = true;
    leader.fail_over(&leader.snapshot(), 1);
    leader.more_topics.push(("new", GroupId::new(8, 1)));
    leader.round();

    let backup = leader.backup(TimelineId::FIRST, &Choice::default()).unwrap();
    assert_eq!(Vec::from_iter(backup.incomplete), [GROUP]);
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
        last_group: topics.iter().map(|(_, group)| group.number()).max(),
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
    let state = BrokerState { partitions: [(GROUP, entry)].into(), coordinators, ..BrokerState::default() };
    at_once(folder.write_state(Writer::Broker(1), Stamp { tick: None, time_ms }, 0, &state)).unwrap();
}

/// Like `write_state`, it writes the names of feature level 10.
fn write_catalog(folder: &ClusterFolder, topics: &[(&str, GroupId)], time_ms: i64) {
    at_once(folder.write_state(Writer::Catalog, Stamp { tick: None, time_ms }, 0, &catalog(topics))).unwrap();
}

fn open(folder: &ClusterFolder, choice: &Choice) -> Option<Backup> {
    at_once(Backup::open(&at_once(Timeline::read(folder.clone())).unwrap(), choice)).unwrap()
}

/// The recovery point, and the offset of the group.
fn point(folder: &ClusterFolder, topic: Option<&str>, at_ms: Option<i64>) -> Option<(i64, i64)> {
    let backup = open(folder, &Choice { topic: topic.map(Into::into), at_ms, ..Choice::default() })?;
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
        write_catalog(&folder, &[("orders", GROUP)], time_ms);
    }
    assert_eq!(point(&folder, None, None), Some((25, 20)));
    write_catalog(&folder, &[("orders", GROUP), ("new", GroupId::new(8, 1))], 60);
    assert_eq!(point(&folder, None, None), Some((25, 20)));
    write_catalog(&folder, &[], 70);
    assert_eq!(
        [None, Some(19), Some(9)].map(|at| point(&folder, Some("orders"), at)),
        [Some((25, 20)), Some((10, 10)), None]
    );
}

#[test]
fn a_file_of_level_10_from_the_future_is_a_gap_and_hides_no_topic() {
    let folder = Arc::new(MemoryStore::default()).folder();
    write_catalog(&folder, &[], DAY_MS);
    write_catalog(&folder, &[("orders", GROUP)], 20);

    let backup = open(&folder, &Choice { now_ms: Some(30), ..Choice::default() }).unwrap();
    assert_eq!((backup.catalog.topics.len(), backup.gaps.len()), (1, 1));
}

#[test]
fn state_files_are_thinned_after_a_day_and_a_deleted_topic_goes_at_its_erasure_deadline() {
    let mut leader = Leader::new();
    leader.upload("a=1");
    let mut pass_hours = |hours: i64| {
        for _ in 0..2 * hours {
            // The round takes a millisecond.
            leader.now += DAY_MS / 48 - 1;
            leader.round();
        }
        let session = leader.uploader.as_ref().unwrap().session();
        at_once(session.expire(&|_| true, leader.policy.keep, leader.moment())).unwrap();
        (leader.timelines()[0].files.iter().filter(|file| file.is_catalog()).count(), leader.objects())
    };

    assert_eq!(pass_hours(0), (3, 1));
    assert_eq!(pass_hours(48), (49 + 24, 1));
    assert_eq!(pass_hours(5 * 24), (49 + 6 * 24, 1));
    assert_eq!(pass_hours(24), (49 + 6 * 24 + 4, 0));
}
