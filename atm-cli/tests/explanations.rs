//! What real ATMs say about a failure, and about their recovery from it.

use std::fs;
use std::io::Read;

use atm_cli::log_sync::{SYNCED, SYNCED_AS_LEADER};

use crate::support::{Atms, others, until};

/// The lines about syncs that an ATM has printed, without their common beginning.
fn syncs(atms: &Atms, id: usize) -> Vec<String> {
    let printed = fs::read_to_string(atms.log(id)).unwrap();
    let lines = printed.lines().filter_map(|line| line.strip_prefix(SYNCED)?.strip_prefix(": "));
    lines.filter(|line| line.ends_with('.')).map(str::to_owned).collect()
}

/// Lets an ATM return, and waits for its line about the sync.
fn sync_after(atms: &mut Atms, id: usize, returns: impl FnOnce(&mut Atms)) -> String {
    let earlier = syncs(atms, id).len();
    returns(atms);
    until("the ATM says how it synced", || syncs(atms, id).into_iter().nth(earlier))
}

/// A number in an ATM's status, such as the `first` or `last` entry of its log.
fn entry(atms: &Atms, id: usize, which: &str) -> u64 {
    until("the ATM has a log", || atms.status(id)?["replica"][which].as_u64())
}

/// Three ATMs that have all applied a deposit. Returns the leader too.
fn bank() -> (Atms, usize) {
    let atms = Atms::start();
    atms.settle(1, "deposit alice 50");
    for id in 1..=3 {
        atms.read(id, "balance alice");
    }

    let leader = atms.leader();
    (atms, leader)
}

#[test]
fn a_restarted_atm_says_which_entries_or_snapshot_it_received() {
    let (mut atms, leader) = bank();
    let [away, other] = others(leader);

    // The leader commits this deposit only once `away` has it on disk.
    atms.exec(other, "cut");
    atms.settle(leader, "deposit alice 1");
    let healed = sync_after(&mut atms, other, |atms| drop(atms.exec(other, "heal")));
    assert_eq!(healed, "1 entry was added.");
    assert_eq!(syncs(&atms, away), [""; 0], "the first start and ordinary replication print nothing");

    atms.kill(away);
    assert_eq!(sync_after(&mut atms, away, |atms| atms.spawn(away)), "no entry was missing.");

    atms.kill(away);
    atms.settle(leader, "deposit alice 1");
    atms.settle(leader, "deposit alice 1");
    assert_eq!(sync_after(&mut atms, away, |atms| atms.spawn(away)), "2 entries were added.");

    atms.kill(away);
    atms.settle(leader, "deposit alice 1");
    let first = entry(&atms, leader, "last");
    let expected = format!(
        "The snapshot contains the bank as of entry {first}. The log begins with entry 1. No entry was deleted, \
         because a snapshot deletes only the entries that the previous snapshot contains. Type a deposit, and then \
         snapshot again."
    );
    assert_eq!(atms.exec(leader, "snapshot").out, expected);
    atms.settle(leader, "deposit alice 1");
    let second = atms.exec(leader, "snapshot").out;
    let is_explained = second.contains("another ATM still lacks");
    assert_eq!(second.contains("The log begins with entry 1."), is_explained, "{second}");

    until("the leader deletes the entries", || (entry(&atms, leader, "first") > first).then_some(()));
    let expected = format!("it received a snapshot up to entry {first}, and 1 entry was added.");
    assert_eq!(sync_after(&mut atms, away, |atms| atms.spawn(away)), expected);
}

#[test]
fn an_atm_that_returns_as_the_leader_says_that_nothing_was_missing() {
    let (mut atms, leader) = bank();
    let [stale, current] = others(leader);
    atms.kill(stale);
    atms.settle(leader, "deposit alice 1");
    atms.kill(leader);
    atms.kill(current);

    // Only `current` has the last deposit, so only `current` can win.
    let printed = |atms: &Atms| fs::read_to_string(atms.log(current)).unwrap();
    let line = format!("{SYNCED_AS_LEADER}: no committed entry was missing.\n");
    assert!(!printed(&atms).contains(SYNCED_AS_LEADER));
    atms.spawn(current);
    atms.spawn(stale);

    until("the leader says how it synced", || printed(&atms).contains(&line).then_some(()));
    assert_eq!(atms.read(stale, "balance alice"), "alice has 51.00");
}

#[test]
fn a_follower_that_is_cut_off_from_the_leader_says_so() {
    let (atms, leader) = bank();
    let [follower, _] = others(leader);

    atms.exec(follower, &format!("cut {leader}"));
    let summary = format!("ATM {follower} (sees 2 of 3, cannot reach leader {leader})");
    until("the follower notices the cut", || {
        atms.exec(follower, "status").out.starts_with(&summary).then_some(())
    });

    for line in ["balance alice", "deposit alice 1"] {
        let ended = atms.exec_with(follower, line, &["--timeout", "300ms"]);
        assert_eq!(ended.out, format!("this ATM cannot reach the leader, ATM {leader}: nothing was done"));
        assert_eq!(ended.code, 1);
    }
}

#[test]
fn an_atm_that_crashes_or_stops_does_not_call_the_others_unreachable() {
    let mut atms = Atms::prepare();
    atms.spawn(2);
    atms.spawn(3);
    let mut replies = atms.spawn_typing(1, "deposit alice 1\ncrash; help\n");

    let mut printed = String::new();
    replies.read_to_string(&mut printed).unwrap();
    assert_eq!(printed, "done: alice has 1.00\nThis ATM crashes.\n", "nothing runs after a crash");
    assert_eq!(atms.exit_code(1), Some(137));
    assert!(!fs::read_to_string(atms.log(1)).unwrap().contains("is unreachable."));

    atms.read(2, "balance alice");
    assert_eq!(atms.terminate(2), Some(0));
    assert!(!fs::read_to_string(atms.log(2)).unwrap().contains("ATM 3 is unreachable."));
}
