//! What is written, when answers leave, and what a new coordinator knows.

use super::*;
use crate::group::store::Command;

fn held_members(cluster: &Cluster) -> Vec<Vec<&str>> {
    let held = cluster.broker.held.iter().map(|(_, command)| match command {
        Command::ChangeMembers { members, .. } => members.keys().map(MemberId::as_str).collect(),
        other => panic!("{other:?}"),
    });
    held.collect()
}

#[test]
fn a_stable_group_writes_nothing_also_when_the_coordinator_or_other_metadata_changes() {
    let mut cluster = Cluster::new();
    let (mut ann, mut bob) = cluster.revoking();
    cluster.settle(&mut [&mut ann, &mut bob]);
    let before = cluster.described();
    cluster.take_over(Fate::Lost);
    cluster.broker.is_held = true;
    cluster.set_topic("other", 1);
    cluster.place(ann.full());
    cluster.settle(&mut [&mut ann, &mut bob]);
    assert_eq!((cluster.described(), cluster.broker.held.len()), (before, 0));
}

#[test]
fn a_new_coordinator_lists_the_state_of_a_group_before_the_first_heartbeat() {
    let listed = |cluster: &Cluster| cluster.broker.coordinator.list()[0].state;
    let mut cluster = Cluster::new();
    let (mut ann, mut bob) = cluster.revoking();

    cluster.take_over(Fate::Lost);
    assert_eq!(listed(&cluster), GroupState::Reconciling);

    cluster.settle(&mut [&mut ann, &mut bob]);
    cluster.take_over(Fate::Lost);
    assert_eq!(listed(&cluster), GroupState::Stable);
}

#[test]
fn an_answer_waits_for_the_log_and_changes_that_come_meanwhile_share_a_command() {
    let mut cluster = Cluster::new();
    let ann = cluster.alone();
    cluster.broker.is_held = true;
    let tickets = ["bob", "cid", "dan"].map(|id| cluster.start(joining(id)));
    let unchanged = cluster.start(ann.silent());
    assert!(tickets.iter().all(|ticket| cluster.broker.is_waiting(*ticket)));
    assert!(cluster.placed(unchanged).is_ok());
    assert_eq!(held_members(&cluster), [["bob"]]);

    let (proposal, command) = cluster.broker.held.remove(0);
    cluster.broker.commit(proposal, command);
    cluster.broker.run();
    assert_eq!(tickets.map(|ticket| cluster.broker.is_waiting(ticket)), [false, true, true]);
    assert_eq!(held_members(&cluster), [["cid", "dan"]]);
    cluster.broker.release();
    assert!(tickets.into_iter().all(|ticket| cluster.placed(ticket).is_ok()));
}

#[test]
fn a_change_whose_outcome_is_unknown_is_refused_and_written_again() {
    for (why, fate) in [
        (NotReplicated::TimedOut, Fate::Lost),
        (NotReplicated::TimedOut, Fate::Committed),
        (NotReplicated::DiskFull, Fate::Lost),
    ] {
        let mut cluster = Cluster::new();
        let (mut ann, mut bob) = cluster.revoking();
        cluster.broker.is_held = true;
        let tickets = [cluster.start(ann.reporting()), cluster.start(bob.reporting())];
        cluster.broker.fail(why, fate);
        assert_eq!(tickets.map(|ticket| cluster.placed(ticket)), [const { Err(GroupError::Unavailable) }; 2]);
        let newcomer = cluster.start(joining("cid"));
        assert_eq!(cluster.placed(newcomer), Err(GroupError::Unavailable));

        cluster.beat(&mut bob);
        assert_eq!(bob.owned, lines(2..4));
        cluster.take_over(Fate::Lost);
        cluster.settle(&mut [&mut ann, &mut bob]);
        assert_eq!((ann.owned, bob.owned), (lines(0..2), lines(2..4)));
    }
}

#[test]
fn a_new_coordinator_goes_on_from_the_middle_of_a_rebalance() {
    for fate in [Fate::Lost, Fate::Committed, Fate::Late] {
        let mut cluster = Cluster::new();
        let (mut ann, mut bob) = cluster.revoking();
        cluster.broker.is_held = true;
        let ticket = cluster.start(ann.reporting());
        cluster.take_over(fate);
        assert_eq!(cluster.placed(ticket), Err(GroupError::NotCoordinator));
        cluster.beat(&mut bob);
        assert_eq!(bob.owned, if fate == Fate::Committed { lines(2..4) } else { lines([]) });
        cluster.take_over(Fate::Lost);
        cluster.settle(&mut [&mut ann, &mut bob]);
        assert_eq!((ann.owned, bob.owned), (lines(0..2), lines(2..4)));
    }
}

#[test]
fn a_coordinator_that_cannot_write_tells_a_member_of_no_partition_that_it_does_not_use() {
    let mut cluster = Cluster::new();
    let mut ann = cluster.alone();
    // She has given two up to a successor, of which this coordinator does not know.
    ann.owned = lines(0..2);
    cluster.broker.is_held = true;
    let ticket = cluster.start(ann.full());
    cluster.broker.fail(NotReplicated::NotLeader, Fate::Lost);
    assert_eq!(cluster.placed(ticket), Err(GroupError::NotCoordinator));
}

#[test]
fn a_request_that_its_member_repeats_takes_the_place_of_the_first() {
    let mut cluster = Cluster::new();
    let (ann, _) = cluster.revoking();
    cluster.broker.is_held = true;
    let [first, second] = [(); 2].map(|()| cluster.start(ann.reporting()));
    assert_eq!(cluster.placed(first), Err(GroupError::Unavailable));
    cluster.broker.release();
    assert_eq!(cluster.placed(second).map(|place| place?.assignment), Ok(Some(lines(0..2))));
}

#[test]
fn a_snapshot_has_the_new_format_only_while_a_group_uses_the_consumer_protocol() {
    let mut cluster = Cluster::new();
    let is_new = |cluster: &Cluster| snapshot(&cluster.broker.store).starts_with(&[0x80; 10]);
    assert_eq!(
        cluster.ask(
            Consumer { id: "ann", epoch: Generation::ZERO.next(), owned: lines([]), interval: A_MOMENT }
                .silent()
        ),
        Err(GroupError::NotFound)
    );
    assert!(!is_new(&cluster));
    let ann = cluster.alone();
    assert!(is_new(&cluster));
    assert_eq!(cluster.ask(ann.leaving()), Ok(None));
    cluster.broker.stable(&["old"]);
    assert!(!is_new(&cluster));
}

/// If this fails, a format has changed that released programs have written.
#[test]
fn the_bytes_of_a_command_stay() {
    let mut cluster = Cluster::new();
    let ann = cluster.join("a");
    cluster.broker.pass(A_MOMENT);
    cluster.set_topic("lines", 1);
    cluster.assign();
    cluster.broker.is_held = true;
    cluster.start(ann.silent());
    let expected = [
        &b"\x09\x01g\x04\x01\x01a\x01"[..],
        b"\0\0\0\0\x2d\0\x3c\0",
        b"\x01\x05lines\0\0\0",
        b"\0\0\x04\x02",
        b"\x01\x10\0\0\0\0\0\0\0\0\0\0\0lines\0\x04",
        b"\0",
    ];
    assert_eq!(crate::coordinator::encode(&cluster.broker.held[0].1), expected.concat());
}

#[test]
fn a_member_is_not_removed_for_a_revocation_that_the_log_refuses() {
    let mut cluster = Cluster::new();
    let ann = cluster.alone();
    cluster.join("bob");
    for _ in 0..70 {
        cluster.broker.is_held = true;
        cluster.broker.pass(secs(1));
        cluster.assign();
        cluster.start(ann.full());
        cluster.broker.fail(NotReplicated::DiskFull, Fate::Lost);
    }
    assert_eq!(cluster.member_ids(), ["ann"]);
}
