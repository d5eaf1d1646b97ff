//! The guarantees of the bank while real ATM processes die, freeze and restart.

use std::fs;
use std::io::{BufRead, BufReader};
use std::time::Instant;

use atm_cli::log_sync::SYNCED;
use serde_json::Value;

use crate::support::{Atms, Ended, is_leaderless, others, until};

/// Checks the reply of an ATM that cannot reach a majority: it confirms nothing and shows no balance.
fn assert_confirms_nothing(ended: &Ended) {
    let refused = ended.code == 1 && is_leaderless(&ended.out);
    let unknown = ended.code == 3 && ended.out.starts_with("unknown outcome: ");
    assert!(refused || unknown, "{ended:?}");
    assert!(
        refused || ended.err.starts_with("Hint: "),
        "after an unknown outcome, the ATM must say what to do next: {ended:?}"
    );
}

#[test]
fn the_bank_survives_its_leading_atm_which_catches_up_after_a_restart() {
    let mut atms = Atms::start();
    assert_eq!(atms.settle(1, "deposit alice 50.00"), ("done: alice has 50.00".to_owned(), 0));
    assert_eq!(atms.read(2, "balance alice"), "alice has 50.00");
    assert_eq!(atms.settle(2, "deposit bob 5"), ("done: bob has 5.00".to_owned(), 0));

    let dead = atms.leader();
    let [second, third] = others(dead);
    atms.kill(dead);
    let killed = Instant::now();
    let transferred = atms.settle(third, "transfer alice bob 20.00");
    println!("the next operation was done {:?} after the leading ATM was killed", killed.elapsed());
    assert_eq!(transferred, ("done: alice has 30.00, bob has 25.00".to_owned(), 0));

    let refused = atms.settle(second, "withdraw alice 80.00");
    assert_eq!(refused, ("refused: alice has 30.00, less than 80.00".to_owned(), 1));

    atms.spawn(dead);
    let history = atms.history(dead);
    assert_eq!(history, atms.history(second));
    assert_eq!(history, atms.history(third));
    let sentences: Vec<_> =
        history["operations"].as_array().unwrap().iter().map(|o| &o["sentence"]).collect();
    let expected = [
        "alice has 50.00",
        "bob has 5.00",
        "alice has 30.00, bob has 25.00",
        "alice has 30.00, less than 80.00",
    ];
    assert_eq!(sentences, expected);
    assert_eq!(atms.read(dead, "balance bob"), "bob has 25.00");
}

#[test]
fn each_atm_shows_how_far_all_are() {
    let mut atms = Atms::start();
    atms.settle(1, "deposit alice 50.00");
    for id in 1..=3 {
        // The last commit index reaches the followers a moment after the deposit.
        until("all are equally far", || {
            let members = atms.status(id)?["members"].as_array()?.clone();
            let leaders = members.iter().filter(|member| member["role"] == "leader").count();
            let is_level = |member: &Value| member["behind"] == 0 && member["commit"] == members[0]["last"];
            (members.len() == 3 && leaders == 1 && members.iter().all(is_level)).then_some(())
        });
    }
    atms.kill(3);
    until("ATM 1 shows what ATM 3 said last", || {
        let gone = atms.status(1)?["members"][2].take();
        (gone["role"] == "gone" && gone["last"].is_u64() && gone["silent_ms"].is_u64()).then_some(())
    });
}

#[test]
fn an_atm_without_a_majority_never_shows_a_balance() {
    let atms = Atms::start();
    atms.settle(1, "deposit alice 50.00");
    let leader = atms.leader();
    for cut in [leader, others(leader)[0]] {
        let balance = atms.read(cut, "balance alice");
        others(cut).iter().for_each(|&other| atms.freeze(other));
        for line in ["balance alice", "history", "accounts"] {
            assert_confirms_nothing(&atms.exec_with(cut, line, &["--timeout", "1s"]));
        }
        others(cut).iter().for_each(|&other| atms.thaw(other));
        for id in 1..=3 {
            assert_eq!(atms.read(id, "balance alice"), balance);
        }
    }
}

#[test]
fn an_operation_at_an_atm_without_a_majority_is_done_once_or_never() {
    let atms = Atms::start();
    atms.settle(1, "deposit alice 50.00");
    let cut = atms.leader();
    others(cut).iter().for_each(|&other| atms.freeze(other));
    let ended = atms.exec_with(cut, "deposit alice 1.00", &["--timeout", "1s"]);
    assert_confirms_nothing(&ended);
    if ended.code == 3 {
        // A failed retry does not make the outcome known.
        assert_eq!(atms.exec_with(cut, "retry", &["--timeout", "1s"]).code, 3);
    }
    others(cut).iter().for_each(|&other| atms.thaw(other));
    let expected = if ended.code == 3 {
        atms.settle(cut, "retry");
        "alice has 51.00"
    } else {
        "alice has 50.00"
    };
    for id in 1..=3 {
        assert_eq!(atms.read(id, "balance alice"), expected);
    }
}

#[test]
fn a_former_leader_that_wakes_up_alone_does_not_show_an_old_balance() {
    let atms = Atms::start();
    atms.settle(1, "deposit alice 50.00");
    let old = atms.leader();
    let [second, third] = others(old);
    atms.freeze(old);
    assert_eq!(atms.settle(second, "withdraw alice 30.00"), ("done: alice has 20.00".to_owned(), 0));
    atms.freeze(second);
    atms.freeze(third);
    atms.thaw(old);
    let ended = atms.exec_with(old, "balance alice", &["--timeout", "1s"]);
    assert_confirms_nothing(&ended);
    assert!(!ended.out.contains("50.00"));
    atms.thaw(second);
    atms.thaw(third);
    assert_eq!(atms.read(old, "balance alice"), "alice has 20.00");
}

#[test]
fn a_deposit_survives_when_all_atms_are_killed_at_once() {
    let mut atms = Atms::start();
    atms.settle(2, "deposit alice 50.00");
    for id in 1..=3 {
        atms.kill(id);
    }
    for id in 1..=3 {
        atms.spawn(id);
    }
    for id in 1..=3 {
        assert_eq!(atms.read(id, "balance alice"), "alice has 50.00");
    }
}

#[test]
fn an_operation_in_flight_when_its_atm_is_killed_is_done_once() {
    let mut atms = Atms::start();
    assert_eq!(atms.settle(1, "deposit alice 50.00").1, 0);
    let cut = atms.leader();
    assert_eq!(atms.exec(cut, "cut").code, 0);
    let ended = atms.exec_with(cut, "deposit alice 1.00", &["--timeout", "1s"]);
    assert_confirms_nothing(&ended);
    atms.kill(cut);
    atms.spawn(cut);
    assert_eq!(atms.read(cut, "balance alice"), "alice has 50.00", "no other ATM has got the deposit");
    let retried = atms.settle(cut, "retry");
    if ended.code == 3 {
        assert_eq!(retried, ("done: alice has 51.00".to_owned(), 0));
        assert_eq!(atms.exec(cut, "retry").code, 1, "it is settled");
    } else {
        assert_eq!(retried.1, 1, "there is nothing to retry");
    }
}

#[test]
fn the_audit_finds_the_balances_in_the_files() {
    let mut atms = Atms::start();
    for line in ["deposit alice 50.00", "withdraw alice 5.00", "deposit bob 1.00"] {
        assert_eq!(atms.settle(1, line).1, 0);
    }
    assert_eq!(atms.exec(2, "snapshot").code, 0);
    assert_eq!(atms.settle(1, "transfer alice bob 20.00").1, 0);
    assert_eq!(atms.read(2, "balance bob"), "bob has 21.00");
    for id in 1..=3 {
        atms.kill(id);
    }
    let audit = atms.audit();
    assert_eq!(audit.code, 0);
    assert_eq!(audit.out.lines().count(), 6, "three ATMs, and each pair of them");
    let second = audit.out.lines().nth(1).unwrap();
    let sums = "4 operations, 2 accounts with 46.00 in all; 51.00 deposited, 5.00 withdrawn";
    assert!(second.ends_with(sums), "{second}");
}

#[test]
fn an_atm_executes_the_lines_of_a_pipe_and_keeps_running_until_a_signal() {
    let mut atms = Atms::prepare();
    let lines = "deposit alice 50.00\n\nsteal alice 50.00\nwithdraw alice 80.00\nbalance alice\n";
    let replies = atms.spawn_typing(1, lines);
    atms.spawn(2);
    atms.spawn(3);
    let replies: Vec<String> = BufReader::new(replies).lines().take(3).map(Result::unwrap).collect();
    let expected = ["done: alice has 50.00", "refused: alice has 50.00, less than 80.00", "alice has 50.00"];
    assert_eq!(replies, expected);

    assert_eq!(atms.settle(1, "withdraw alice 1").1, 0);
    atms.kill(2);
    assert_eq!(
        atms.read(3, "balance alice"),
        "alice has 49.00",
        "ATM 1 must still run: ATM 3 has no majority without it"
    );
    assert_eq!(atms.terminate(1), Some(0));
    let alone = atms.exec_with(3, "balance alice", &["--timeout", "1s"]);
    assert_confirms_nothing(&alone);
}

#[test]
fn exec_reports_that_no_atm_runs() {
    let mut atms = Atms::prepare();
    let ended = atms.exec(1, "deposit alice 50.00");
    assert_eq!(ended.code, 1);
    assert!(ended.out.starts_with("no ATM is running at 127.0.0.1:"), "{ended:?}");

    atms.spawn(1);
    until("the ATM takes commands", || atms.status(1));
    atms.kill(1);
    assert_eq!(atms.exec(1, "status").code, 1, "only the socket of the killed ATM is left");
}

/// It used to remove the file without a word. A person could then repeat a deposit that the bank had already made.
#[test]
fn an_atm_warns_of_an_unsettled_operation_that_it_cannot_read() {
    let mut atms = Atms::prepare();
    atms.spawn(1);
    until("the ATM takes commands", || atms.status(1));
    atms.kill(1);
    fs::write(atms.data(1).join("unsettled/7"), "damaged").unwrap();

    atms.spawn(1);
    until("the ATM takes commands", || atms.status(1));
    let log = fs::read_to_string(atms.log(1)).unwrap();
    let warning = log.lines().find(|line| line.contains("unsettled/7"));
    assert!(warning.is_some_and(|line| line.contains("Check the balance")), "{log}");
}

#[test]
fn wrong_usage_is_reported_on_standard_error_with_exit_code_2() {
    let atms = Atms::prepare();
    for line in ["", "deposit alice", "deposit alice -5", "deposit alice 1.234", "deposit al/ice 5", "steal"]
    {
        let ended = atms.exec(1, line);
        assert_eq!((ended.code, ended.out.as_str()), (2, ""), "{line:?}");
        assert!(!ended.err.is_empty());
    }
}

/// It used to wait forever, and the bank had no spare ATM.
#[test]
fn an_atm_that_has_lost_its_data_gets_it_back_from_the_others() {
    let mut atms = Atms::start();
    atms.settle(1, "deposit alice 50.00");
    let lost = others(atms.leader())[0];
    let [second, third] = others(lost);
    atms.kill(lost);
    atms.wipe(lost);
    atms.settle(second, "withdraw alice 20.00");
    atms.spawn(lost);
    until("it sees the others", || {
        let refused = atms.exec(lost, "balance alice");
        refused.out.contains(&format!("type replace {lost} at another ATM")).then_some(())
    });
    let replace = format!("replace {lost}");
    assert_eq!(atms.exec(lost, &replace).code, 2, "it cannot decide that itself");
    until("another ATM sees it", || (atms.exec(second, &replace).code == 0).then_some(()));
    assert_eq!(atms.read(lost, "balance alice"), "alice has 30.00");
    until("it says how it got its log", || {
        let printed = fs::read_to_string(atms.log(lost)).unwrap();
        printed
            .lines()
            .any(|line| line.starts_with(SYNCED) && line.ends_with(" entries were added."))
            .then_some(())
    });
    // Two of three are a majority only if it votes.
    atms.kill(third);
    assert_eq!(atms.settle(lost, "deposit alice 1").0, "done: alice has 31.00");
}
