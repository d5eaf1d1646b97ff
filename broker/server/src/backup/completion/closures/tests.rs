//! Three brokers store one partition, and stop in different orders.

use super::*;
use crate::testing::{cluster, lines};

const ME: NodeId = NodeId::new(3);

fn brokers(ids: &[u64]) -> BTreeSet<NodeId> {
    ids.iter().copied().map(NodeId::new).collect()
}

fn stop(live: &[u64], staying: &[u64]) -> BackupScope {
    BackupScope::Stop { live: brokers(live), staying: brokers(staying), changed_at: LogIndex::new(5) }
}

/// Broker 3, after broker 1 has exited and broker 2 has announced its stop.
fn during_second_stop(now: Instant) -> Closures {
    let mut closures = Closures::default();
    closures.note_live(&brokers(&[1, 2, 3]), now);
    closures.note_stop(NodeId::new(2), now);

    assert_eq!(closures.note_live(&brokers(&[2, 3]), now), brokers(&[3]));
    closures
}

#[test]
fn only_the_stop_that_ends_a_majority_has_work() {
    let metadata = cluster();
    let has_work = |scope| !Closures::default().has_finished(&scope, &metadata);

    assert!(!has_work(stop(&[1, 2, 3, 4], &[2, 3, 4])), "a rolling restart");
    assert!(!has_work(stop(&[2, 3, 4], &[2, 3])), "broker 4 has no replica");
    assert!(has_work(stop(&[2, 3, 4], &[3, 4])));
    assert!(has_work(stop(&[1, 2, 3, 4], &[])), "all at once");
    assert!(!has_work(stop(&[3, 4], &[4])), "the majority is gone");
}

#[test]
fn a_broker_that_has_restarted_stays() {
    let now = Instant::now();
    let mut closures = during_second_stop(now);

    closures.note_live(&brokers(&[3]), now);
    assert_eq!(closures.note_live(&brokers(&[2, 3]), now), brokers(&[2, 3]));
    assert!(!closures.expects_restart());
}

#[test]
fn a_partition_is_closed_until_its_majority_returns_or_the_closure_lapses() {
    let metadata = cluster();
    let group = lines(&metadata).partitions[0].group;
    let now = Instant::now();

    for (live, later, is_closed) in [
        (&[2, 3][..], LAPSES_AFTER / 2, true),
        (&[2, 3, 4], Duration::ZERO, true),
        (&[1, 2, 3], Duration::ZERO, false),
        (&[2, 3], LAPSES_AFTER, false),
    ] {
        let mut closures = during_second_stop(now);
        closures.close(NodeId::new(2), &stop(&[2, 3], &[3]), now);

        closures.note_live(&brokers(live), now + later);
        assert_eq!(closures.is_closed(&metadata, group), is_closed, "{live:?} after {later:?}");
    }
}

#[test]
fn a_topic_stays_closed_until_each_caller_has_reopened_it() {
    let metadata = cluster();
    let group = lines(&metadata).partitions[0].group;
    let scope = BackupScope::Topic(lines(&metadata).id);

    let mut closures = Closures::default();
    for caller in [1, 2, 2] {
        closures.close(NodeId::new(caller), &scope, Instant::now());
    }
    assert!(!closures.is_closed_for_stop());

    closures.reopen(NodeId::new(2), &scope);
    assert!(closures.is_closed(&metadata, group));
    closures.reopen(NodeId::new(1), &scope);
    assert!(closures.is_empty());
}

#[test]
fn the_last_broker_knows_whether_the_backup_was_completed_before_the_majority_ended() {
    let metadata = cluster();
    let group = lines(&metadata).partitions[0].group;
    let alone = brokers(&[3]);
    let now = Instant::now();

    let mut closures = during_second_stop(now);
    assert_eq!(closures.stranded(&metadata, ME, &alone), Some(group), "broker 2 has crashed");

    closures.finish(stop(&[2, 3], &[3]));
    closures.note_live(&alone, now + LAPSES_AFTER * 100);
    assert_eq!(closures.stranded(&metadata, ME, &alone), None);
    assert!(closures.has_finished_catalog(LogIndex::new(5)));
    assert!(!closures.has_finished_catalog(LogIndex::new(6)));

    // Broker 1 returns for a while, and clients write again.
    closures.note_live(&brokers(&[1, 3]), now);
    closures.note_live(&alone, now);
    assert_eq!(closures.stranded(&metadata, ME, &alone), Some(group));

    let mut restarted = Closures::default();
    restarted.note_live(&alone, now);
    assert_eq!(restarted.stranded(&metadata, ME, &alone), None, "this process has acknowledged nothing");
}
