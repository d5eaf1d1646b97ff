//! The search finds stale reads and lost deposits, and agrees with a slow and obvious twin.

use atm_cli::command::Command;
use proptest::prelude::*;

use super::history::{Answer, Request};
use super::ledger::Ledger;
use super::search::check;

/// A command that was sent and answered before the next one of its history was sent.
fn answered(sent_at: u64, command: &str, text: &str) -> Request {
    let answer = Some(Answer { at: sent_at, text: text.to_owned() });
    Request { command: command.parse().unwrap(), sent_at, answer }
}

fn unanswered(sent_at: u64, command: &str) -> Request {
    Request { command: command.parse().unwrap(), sent_at, answer: None }
}

#[test]
fn a_stale_read_is_found() {
    let mut history = vec![
        answered(1, "deposit alice 50", "done: alice has 50.00"),
        answered(2, "withdraw alice 20", "done: alice has 30.00"),
    ];
    history.push(answered(3, "balance alice", "alice has 30.00"));
    assert!(check(&history).is_ok());
    history.push(answered(4, "balance alice", "alice has 50.00"));
    let error = check(&history).unwrap_err().to_string();
    let expected = "no order of the commands explains that \"balance alice\" (sent at 4) got \"alice has 50.00\" \
                    (at 4); possible balances before: [alice 30.00]";
    assert_eq!(error, expected);
}

#[test]
fn a_lost_deposit_is_found() {
    let history = [
        answered(1, "deposit alice 50", "done: alice has 50.00"),
        answered(2, "deposit alice 10", "done: alice has 60.00"),
        answered(3, "deposit alice 1", "done: alice has 51.00"),
    ];
    assert!(check(&history[..2]).is_ok());
    assert!(check(&history).is_err());
}

#[test]
fn a_deposit_with_an_unknown_outcome_happens_once_or_never() {
    let balances = |seen: &[&str]| {
        let mut history =
            vec![answered(1, "deposit alice 50", "done: alice has 50.00"), unanswered(2, "deposit alice 10")];
        for (at, balance) in (3..).zip(seen) {
            history.push(answered(at, "balance alice", &format!("alice has {balance}")));
        }
        check(&history).is_ok()
    };
    assert!(balances(&["50.00", "50.00"]), "it never happens");
    assert!(balances(&["50.00", "60.00"]), "it happens late");
    assert!(!balances(&["60.00", "50.00"]), "it is lost");
    assert!(!balances(&["60.00", "70.00"]), "it happens twice");
}

/// Tries every order of the commands in `left`: one must explain the answers of all that have one.
fn some_order_explains(history: &[Request], ledger: &Ledger, left: &[usize]) -> bool {
    let answered_at = |place: usize| history[place].answer.as_ref().map(|answer| answer.at);
    let explains = |next: usize| {
        let Request { command, sent_at, answer } = &history[next];
        if left.iter().any(|&other| answered_at(other).is_some_and(|at| at < *sent_at)) {
            return false; // The other one was executed before this one was sent.
        }
        let mut ledger = ledger.clone();
        let text = ledger.execute(command);
        let rest: Vec<usize> = left.iter().copied().filter(|&other| other != next).collect();
        answer.as_ref().is_none_or(|answer| answer.text == text)
            && some_order_explains(history, &ledger, &rest)
    };
    left.iter().all(|&place| answered_at(place).is_none()) || left.iter().any(|&next| explains(next))
}

/// How a client's command ends.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Ending {
    Answered,
    /// The answer comes from a replica that has missed the last command.
    Stale,
    ExecutedWithoutAnswer,
    Lost,
}

/// A command, how long before its execution it was sent, how long after it the answer came, and how it ended.
fn event() -> impl Strategy<Value = (Command, u64, u64, Ending)> {
    let commands = ["deposit a 1", "deposit b 1", "withdraw a 1", "transfer a b 1", "balance a", "balance b"];
    let command = prop::sample::select(commands.to_vec()).prop_map(|line| line.parse().unwrap());
    let ending = prop_oneof![
        6 => Just(Ending::Answered),
        1 => Just(Ending::Stale),
        1 => Just(Ending::ExecutedWithoutAnswer),
        1 => Just(Ending::Lost),
    ];
    (command, 0..30u64, 0..30u64, ending)
}

proptest! {
    #[test]
    fn the_search_agrees_with_trying_every_order(events in prop::collection::vec(event(), 0..7)) {
        let is_linearizable = events.iter().all(|(.., ending)| *ending != Ending::Stale);
        let (mut ledger, mut older) = (Ledger::default(), Ledger::default());
        let mut history = Vec::new();
        // The commands are executed at 100, 110, 120 and so on.
        for (now, (command, before, after, ending)) in (100..).step_by(10).zip(events) {
            let stale_text = older.clone().execute(&command);
            let text = match ending {
                Ending::Lost => None,
                _ => {
                    older = ledger.clone();
                    Some(ledger.execute(&command))
                }
            };
            let text = match ending {
                Ending::Answered => text,
                Ending::Stale => Some(stale_text),
                Ending::ExecutedWithoutAnswer | Ending::Lost => None,
            };
            let answer = text.map(|text| Answer { at: now + after, text });
            history.push(Request { command, sent_at: now - before, answer });
        }
        let found = check(&history).is_ok();
        prop_assert!(found || !is_linearizable);
        let all: Vec<usize> = (0..history.len()).collect();
        prop_assert_eq!(found, some_order_explains(&history, &Ledger::default(), &all));
    }
}
