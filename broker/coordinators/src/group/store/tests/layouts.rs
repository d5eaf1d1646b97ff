//! Offsets follow added and recovered partitions.

use broker_core::link::LINK_EPOCH;
use broker_core::participant::{Begin, MarkerCount};
use broker_core::service::ProducerIdentity;
use broker_core::service::share::REDRIVE_INFIX;
use broker_core::service::transaction::{Marker, Txn};

use super::*;

const RECOVERED: i32 = 1_000_007;

/// The topic `a`, with the epoch of its partition 0.
fn layout(partitions: u32, epoch: i32, resumed_at: Option<i64>) -> TopicLayout {
    let seen = PartitionEpoch {
        partition: PartitionId::new(0),
        epoch: LeaderEpoch::from_wire(epoch).unwrap(),
        resumed_at: resumed_at.map(Offset::new),
    };
    TopicLayout { topic: topic("a").id, partitions, is_linked: false, epochs: vec![seen] }
}

fn follow(partitions: u32, epoch: i32, resumed_at: Option<i64>) -> Command {
    Command::FollowTopics(vec![layout(partitions, epoch, resumed_at)])
}

/// A store in which the group `g` is at offset 50 of the only partition of `a`.
fn reading() -> Log {
    let mut log = Log::new();
    log.apply(follow(1, 7, None));
    log.apply(commit("g", offsets("a", 50, "note")));
    log
}

fn positions(log: &Log, name: &str) -> Vec<(u32, i64)> {
    let partitions = log.store.offsets(&group(name)).into_iter().flat_map(|topic| topic.partitions);
    partitions.map(|(partition, committed)| (partition.as_u32(), committed.offset.as_i64())).collect()
}

#[test]
fn only_the_groups_that_have_read_a_topic_start_at_the_beginning_of_its_new_partitions() {
    let mut log = reading();
    log.apply(commit("other", offsets("b", 5, "")));

    log.apply(follow(3, 7, None));
    log.apply(commit("late", offsets("a", 60, "")));
    log.apply(follow(3, 7, None));

    assert_eq!(positions(&log, "g"), [(0, 50), (1, 0), (2, 0)]);
    assert_eq!(positions(&log, "other"), [(0, 5)]);
    assert_eq!(positions(&log, "late"), [(0, 60)]);
    assert_eq!(log.store.news(layout(2, 8, None)), None, "an outdated view changes nothing");
}

#[test]
fn the_first_layout_changes_no_offset() {
    let mut log = Log::new();
    log.apply(commit("g", offsets("a", 50, "")));

    log.apply(follow(3, RECOVERED, Some(10)));

    assert_eq!(positions(&log, "g"), [(0, 50)]);
}

#[test]
fn a_new_partition_does_not_keep_an_idle_group() {
    let mut log = reading();
    log.now = log.now.after(DAY);

    log.apply(follow(2, 7, None));

    assert_eq!(log.expire("g"), [""; 0]);
}

#[test]
fn copied_offsets_follow_the_source_until_the_promotion() {
    let mut log = reading();
    let mut copied = offsets("a", 5, "");
    copied[0].partitions[0].1.leader_epoch = LeaderEpoch::from_wire(LINK_EPOCH);
    log.apply(commit("copied", copied));

    log.apply(Command::FollowTopics(vec![TopicLayout { is_linked: true, ..layout(2, 7, None) }]));
    log.apply(follow(3, 7, None));

    assert_eq!(positions(&log, "copied"), [(0, 5), (2, 0)]);
    assert_eq!(positions(&log, "g"), [(0, 50), (1, 0), (2, 0)]);
}

#[test]
fn a_full_store_lowers_offsets_and_adds_offsets_later() {
    let mut log = reading();
    log.apply(Command::Resize(1_000));

    assert_eq!(log.apply(follow(100, RECOVERED, Some(40))), Applied::Full);
    assert_eq!(positions(&log, "g"), [(0, 40)]);

    log.apply(Command::Resize(STORE_BYTES_MAX));
    let news = log.store.news(layout(100, RECOVERED, None)).unwrap();
    log.apply(Command::FollowTopics(vec![news]));
    assert_eq!(positions(&log, "g").len(), 100);
}

#[test]
fn a_recovery_lowers_the_offsets_beyond_its_end_once() {
    let mut log = reading();
    log.apply(commit("behind", offsets("a", 30, "")));

    log.apply(follow(1, RECOVERED, None));
    assert!(log.store.news(layout(1, RECOVERED, None)).is_some(), "the end is still unknown");

    log.apply(follow(1, RECOVERED, Some(40)));
    assert_eq!(log.store.offsets(&group("g")), offsets("a", 40, "note"));
    assert_eq!(positions(&log, "behind"), [(0, 30)]);

    log.apply(commit("g", offsets("a", 70, "")));
    log.apply(follow(1, 7, None));
    log.apply(follow(1, RECOVERED + 1, Some(40)));
    assert_eq!(positions(&log, "g"), [(0, 70)]);
}

#[test]
fn elections_do_not_add_up_to_a_recovery() {
    let mut log = reading();

    for epoch in (0..RECOVERED).step_by(20_000) {
        let news = log.store.news(layout(1, epoch, Some(0)));
        log.apply(Command::FollowTopics(news.into_iter().collect()));
    }

    assert_eq!(positions(&log, "g"), [(0, 50)]);
}

#[test]
fn a_recovery_lowers_the_offsets_of_open_transactions() {
    let mut log = reading();
    let txn = Txn { producer: ProducerIdentity { id: 1, epoch: 0 }, number: 0 };
    let begin = Begin { txn, asked_at: MarkerCount(0) };
    log.apply(Command::CommitTxnOffsets { group: group("g"), begin, topics: offsets("a", 60, "") });

    log.apply(follow(1, RECOVERED, Some(55)));
    log.apply(Command::EndTxn(Marker { txn, commit: true, epoch: 0 }));

    assert_eq!(positions(&log, "g"), [(0, 55)]);
}

#[test]
fn a_redrive_forgets_finished_letters_whose_offsets_are_reused() {
    let mut log = reading();
    let [within, beyond] = ["within", "beyond"].map(|name| format!("{name}{REDRIVE_INFIX}letters"));
    log.apply(commit(&within, offsets("a", 30, "redriven=3+1,4+2")));
    log.apply(commit(&beyond, offsets("a", 30, "redriven=3+1,4+3")));

    log.apply(follow(1, RECOVERED, Some(40)));

    assert_eq!(log.store.offsets(&group(&within)), offsets("a", 30, "redriven=3+1,4+2"));
    assert_eq!(log.store.offsets(&group(&beyond)), offsets("a", 30, ""));
}

#[test]
fn a_deleted_topic_loses_its_layout() {
    let mut log = reading();
    log.apply(Command::DeleteGroup { group: group("g") });

    let topics = log.store.topics().collect();
    log.apply(Command::ForgetTopics { topics });

    assert_eq!(log.store.partition_count(topic("a").id), None);
}
