//! Buckets that are swapped, that refuse requests, or that list only a part.

use std::time::Duration;

use super::*;
use crate::restore::Retrying;
use crate::store::{Listed, Store, StoreError};

fn copy_of(store: &MemoryStore) -> Arc<MemoryStore> {
    let copy = Arc::new(MemoryStore::default());
    copy.objects().extend(store.objects().clone());
    copy
}

#[test]
fn nothing_counts_that_was_written_to_an_empty_or_an_older_bucket() {
    for is_empty in [true, false] {
        let mut leader = Leader::new();
        leader.policy.local_retention = EMPTY_DISKS;
        let other = if is_empty { Arc::default() } else { copy_of(&leader.store) };
        leader.back_up("a=1");

        leader.faulty.faults().store = other;
        (0..3).for_each(|_| leader.back_up("a=2"));
        assert_eq!((leader.table().as_str(), leader.state.local_start()), ("0..1", Offset::new(1)));
        assert!(leader.report().failure.is_some() && leader.report().complete_ms.is_none());

        leader.faulty.faults().store = leader.store.clone();
        (0..2).for_each(|_| leader.back_up(""));
        assert_eq!((leader.report().failure, leader.state.local_start()), (None, Offset::new(4)));
        assert_eq!(leader.text(), "0:a=1 1:a=2 2:a=2 3:a=2");
    }
}

#[test]
fn a_disk_drops_no_record_whose_object_has_gone_since_the_last_sweep() {
    let mut leader = Leader::new();
    leader.back_up("a=1");
    let lost = leader.row(0);
    leader.lose(0);

    leader.policy.local_retention = EMPTY_DISKS;
    (0..2).for_each(|_| leader.back_up(""));
    assert_ne!(leader.row(0), lost);
    assert_eq!((leader.text().as_str(), leader.state.local_start()), ("0:a=1", Offset::new(1)));
}

#[test]
fn a_copied_marker_does_not_prove_that_brokers_share_a_bucket() {
    let mut leader = Leader::new();
    leader.policy.local_retention = EMPTY_DISKS;
    let mut peer = leader.with_peer();
    let mut both_work = |leader: &mut Leader, records| {
        leader.write(records);
        for _ in 0..3 {
            peer.now = leader.now;
            peer.round();
            leader.back_up("");
        }
    };
    both_work(&mut leader, "a=1");
    assert_eq!((leader.state.local_start(), leader.report().complete_ms.is_some()), (Offset::new(1), true));

    leader.faulty.faults().store = copy_of(&leader.store);
    leader.start();
    both_work(&mut leader, "a=2");
    assert_eq!((leader.state.local_start(), leader.report().complete_ms), (Offset::new(1), None));

    leader.now += 20_000;
    assert_eq!(leader.report().missing_peer, Some(2));
    leader.round();
    assert!(
        leader.backup(TimelineId::FIRST, &Choice::default()).unwrap().warnings[0]
            .starts_with("broker 2 was running")
    );
}

#[test]
fn an_old_head_that_the_first_list_has_omitted_does_not_prove_that_brokers_share_a_bucket() {
    let mut leader = Leader::new();
    leader.policy.local_retention = EMPTY_DISKS;
    let mut peer = leader.with_peer();
    (0..20).for_each(|_| peer.round());
    peer.faulty.faults().store = copy_of(&leader.store);
    peer.start();

    leader.faulty.faults().unlisted = Some("heads/broker-2".to_owned());
    leader.start();
    leader.faulty.faults().unlisted = None;
    for _ in 0..3 {
        peer.round();
        leader.back_up("a=1");
    }
    assert_eq!((leader.state.local_start(), leader.report().complete_ms), (Offset::ZERO, None));
}

#[test]
fn an_old_head_that_returns_to_the_list_does_not_prove_that_brokers_share_a_bucket() {
    let mut leader = Leader::new();
    leader.policy.local_retention = EMPTY_DISKS;
    let mut peer = leader.with_peer();
    (0..20).for_each(|_| peer.round());
    peer.faulty.faults().store = copy_of(&leader.store);
    peer.start();
    leader.start();

    for unlisted in [None, Some("heads/broker-2"), None, None] {
        leader.faulty.faults().unlisted = unlisted.map(str::to_owned);
        peer.round();
        leader.back_up("a=1");
    }

    assert_eq!(leader.state.local_start(), Offset::ZERO);
    assert_eq!(leader.report().complete_ms, None);
}

#[test]
fn a_head_from_a_round_in_another_bucket_does_not_prove_that_brokers_share_a_bucket() {
    let mut leader = Leader::new();
    leader.policy.local_retention = EMPTY_DISKS;
    let mut peer = leader.with_peer();
    let other = copy_of(&leader.store);
    peer.faulty.faults().store = other.clone();
    leader.back_up("a=1");

    (0..20).for_each(|_| peer.round());
    let mut strays = other.objects().clone();
    strays.retain(|key, _| key.contains("heads/broker-2"));
    leader.store.objects().extend(strays);

    (0..2).for_each(|_| leader.back_up(""));
    assert_eq!((leader.state.local_start(), leader.report().complete_ms), (Offset::ZERO, None));
}

#[test]
fn a_disk_drops_no_record_once_a_broker_has_connected_since_the_last_round() {
    let mut leader = Leader::new();
    leader.back_up("a=1");
    leader.policy.local_retention = EMPTY_DISKS;
    leader.run_next();
    assert!(leader.drop_due().is_some());

    leader.peers = vec![2];
    assert_eq!(leader.drop_due(), None);
}

#[test]
fn an_object_that_a_list_omits_is_not_lost() {
    let mut leader = Leader::new();
    ["a=1", "a=2"].into_iter().for_each(|it| leader.back_up(it));
    leader.command(Command::LocalStartAt(Offset::new(1)));
    let rows = [leader.row(0), leader.row(1)];

    leader.faulty.faults().unlisted = Some("partitions/".to_owned());
    leader.sweep();
    assert_eq!((leader.status().lost, [leader.row(0), leader.row(1)]), (None, rows));
    assert!(matches!(leader.restore(&Choice::default()), Err(ReplayError::Gap(_))));
}

#[test]
fn a_coordinator_whose_list_omits_a_head_makes_no_group_skip_work() {
    let mut leader = Leader::new();
    let mut coordinator = leader.with_peer();
    (0..3).for_each(|_| leader.back_up(""));
    leader.write("a=1");

    coordinator.faulty.faults().unlisted = Some("heads/broker-1".to_owned());
    coordinator.committed = Some(1);
    coordinator.round();

    let backup = leader.backup(TimelineId::FIRST, &Choice::default()).unwrap();
    assert_eq!(leader.restore(&Choice::default()).unwrap(), "");
    assert_eq!(backup.positions.committed["billing"][0].offset, Offset::ZERO);
}

#[test]
fn the_garbage_stays_while_the_object_that_has_replaced_it_is_lost() {
    let mut leader = Leader::new();
    leader.policy.local_retention = EMPTY_DISKS;
    (0..5).for_each(|_| leader.upload("a=1"));
    leader.lose(0);
    (0..3).for_each(|_| leader.sweep());
    assert_eq!((leader.objects(), leader.status().lost.is_some()), (4, true));
}

#[test]
fn an_archived_object_is_reported_and_its_records_stay_on_the_disk() {
    let mut leader = Leader::new();
    ["a=1", "a=2"].into_iter().for_each(|it| leader.back_up(it));
    leader.faulty.faults().archived = Some(leader.row(1).to_string());
    leader.policy.local_retention = EMPTY_DISKS;

    leader.sweep();
    assert_eq!(leader.status().unreadable.map(|(name, _)| name), Some(leader.row(1)));
    assert!(leader.state.local_start() < Offset::new(2));
}

#[test]
fn a_refused_delete_is_reported_until_a_delete_succeeds() {
    let mut leader = Leader::new();
    leader.upload("a=1");
    leader.command(Command::StartAt(Offset::new(1)));
    leader.faulty.faults().refused_deletes = Some(String::new());
    (0..2).for_each(|_| leader.sweep());
    leader.back_up("a=2");
    assert!(leader.status().delete_failure.is_some());

    leader.start();
    assert!(leader.report().delete_failure.is_some(), "a restart hides nothing");

    leader.faulty.faults().refused_deletes = None;
    (0..2).for_each(|_| leader.sweep());
    assert_eq!(
        (leader.status().delete_failure, leader.report().delete_failure, leader.objects()),
        (None, None, 1)
    );
}

#[test]
fn a_locked_bucket_takes_backups_after_restarts_and_its_heads_stay_small() {
    let mut leader = Leader::new();
    leader.faulty.faults().refused_deletes = Some(String::new());
    leader.faulty.faults().refuses_replacements = true;
    for record in ["a=1", "a=2"] {
        leader.start();
        leader.back_up(record);
    }
    assert_eq!(leader.restore(&Choice::default()).unwrap(), "0:a=1 1:a=2");
    for head in &leader.timelines()[0].heads {
        assert_eq!(at_once(leader.folder.listed_by(head)).unwrap().len(), 1);
    }

    leader.faulty.faults().refused_deletes = None;
    leader.round();
    assert_eq!(leader.timelines()[0].heads.len(), 2);
}

#[test]
fn a_failed_put_enters_no_table_and_holds_the_recovery_point_back() {
    let mut leader = Leader::new();
    leader.back_up("a=1");
    let before = leader.now;
    leader.faulty.faults().refused_puts = Some("partitions/".to_owned());

    leader.back_up("a=2");
    assert_eq!((leader.table().as_str(), leader.status().failure.as_deref()), ("0..1", Some("refused")));
    assert_eq!(leader.status().published_ms, Some(before));

    leader.now += 200_000;
    leader.round();
    assert!(
        leader.backup(TimelineId::FIRST, &Choice::default()).unwrap().warnings[0]
            .contains("'orders' was behind")
    );
}

/// Throttles every request until this moment.
#[derive(Debug)]
struct Throttled(tokio::time::Instant);

#[async_trait::async_trait]
impl Store for Throttled {
    async fn list(&self, folder: &str) -> Result<Vec<Listed>, StoreError> {
        let is_throttled = !folder.is_empty() && tokio::time::Instant::now() < self.0;
        if is_throttled { Err(StoreError::Unavailable("SlowDown".to_owned())) } else { Ok(Vec::new()) }
    }

    async fn put(&self, _: &str, _: Vec<Bytes>) -> Result<(), StoreError> {
        unreachable!()
    }

    async fn get(&self, _: &str, _: std::ops::Range<u64>) -> Result<Bytes, StoreError> {
        unreachable!()
    }

    async fn delete(&self, _: &str) -> Result<(), StoreError> {
        unreachable!()
    }
}

#[tokio::test(start_paused = true)]
async fn a_command_outlasts_throttling_and_gives_up_early_only_on_a_store_that_has_never_answered() {
    for (has_answered, throttled_s, is_listed) in
        [(true, 100, true), (true, 200, false), (false, 5, true), (false, 30, false)]
    {
        let store = Retrying::new(Arc::new(Throttled(
            tokio::time::Instant::now() + Duration::from_secs(throttled_s),
        )));
        if has_answered {
            store.list("").await.unwrap();
        }
        assert_eq!(store.list("state/").await.is_ok(), is_listed);
    }
}
