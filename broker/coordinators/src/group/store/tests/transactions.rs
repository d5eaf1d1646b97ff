//! Offsets that are pending in transactions.

use broker_core::participant::{Begin, MarkerCount};
use broker_core::service::ProducerIdentity;
use broker_core::service::transaction::{Marker, Txn};

use super::*;

fn txn(id: i64) -> Txn {
    Txn { producer: ProducerIdentity { id, epoch: 0 }, number: 0 }
}

fn write(id: i64, topics: Vec<TopicOffsets>) -> Command {
    Command::CommitTxnOffsets {
        group: group("g"),
        begin: Begin { txn: txn(id), asked_at: MarkerCount(0) },
        topics,
    }
}

fn end(id: i64, commit: bool) -> Command {
    Command::EndTxn(Marker { txn: txn(id), commit, epoch: 0 })
}

/// The committed offset after these commands, and whether it is stable.
fn after(commands: &[Command]) -> (Option<i64>, bool) {
    let mut log = Log::new();
    commands.iter().for_each(|command| assert_eq!(log.apply(command.clone()), Applied::Done));
    let offset = log.store.offset(&group("g"), topic("a").id, PartitionId::new(0));
    (offset.map(|it| it.offset.as_i64()), log.store.unstable(&group("g")).is_empty())
}

#[test]
fn an_offset_counts_from_its_commit_marker_on_unless_a_later_one_counts_already() {
    let at = |offset| offsets("a", offset, "");
    assert_eq!(after(&[commit("g", at(1)), write(1, at(2))]), (Some(1), false));
    assert_eq!(after(&[commit("g", at(1)), write(1, at(2)), end(1, false)]), (Some(1), true));
    assert_eq!(after(&[write(1, at(2)), write(1, at(3)), end(1, true)]), (Some(3), true));
    assert_eq!(after(&[write(1, at(2)), commit("g", at(3)), end(1, true)]), (Some(3), true));
    assert_eq!(after(&[write(1, at(2)), write(2, at(3)), end(2, true), end(1, true)]), (Some(3), true));
    assert_eq!(after(&[write(1, at(2)), write(2, at(3)), end(1, true)]), (Some(2), false));
    assert_eq!(after(&[write(1, at(2)), write(2, at(3)), end(2, false), end(1, true)]), (Some(2), true));
    assert_eq!(
        after(&[write(1, at(2)), Command::DeleteGroup { group: group("g") }, end(1, true)]),
        (None, true)
    );
    assert_eq!(
        after(&[write(1, at(2)), Command::ForgetTopics { topics: vec![topic("a").id] }, end(1, true)]),
        (None, true)
    );
}

#[test]
fn offsets_that_arrive_after_their_marker_are_refused() {
    let mut log = Log::new();
    log.apply(end(1, false));
    assert_eq!(log.apply(write(1, offsets("a", 2, ""))), Applied::NotOpen);
    assert_eq!(log.store.producers(), []);
}

#[test]
fn pending_offsets_take_room_and_do_not_expire_and_a_full_store_takes_their_marker() {
    let mut log = Log { store: GroupStore::new(4_000), ..Log::new() };
    let text = "x".repeat(2_000);
    assert_eq!(log.apply(write(1, offsets("a", 2, &text))), Applied::Done);
    assert_eq!(log.apply(write(2, offsets("b", 2, &text))), Applied::Full);
    assert_eq!(log.apply(commit("h", offsets("b", 2, &text))), Applied::Full);
    log.now = log.now.after(9 * DAY);
    assert_eq!(
        log.apply(Command::Expire { groups: vec![group("g")], retention: DAY }),
        Applied::Expired { deleted: vec![] }
    );
    assert_eq!(log.apply(end(1, true)), Applied::Done);
    assert_eq!(log.store.offsets(&group("g")), offsets("a", 2, &text));
}

#[test]
fn an_older_program_reads_a_snapshot_only_if_the_store_has_known_no_transaction() {
    let mut log = Log::new();
    for (command, is_readable) in
        [(commit("g", offsets("a", 1, "")), true), (write(1, offsets("a", 2, "")), false)]
    {
        log.apply(command);
        let mut bytes = Vec::new();
        log.store.write(&mut bytes).unwrap();
        assert_eq!(postcard::from_bytes::<GroupStore>(&bytes).is_ok(), is_readable);
    }
}
