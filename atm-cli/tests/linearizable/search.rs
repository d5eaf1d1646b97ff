//! Decides whether a history is linearizable: whether the bank could have executed the commands one after the other,
//! each at a moment between its request and its answer, and given these very answers.
//!
//! The search goes through the requests and answers in the order of time. It keeps every state that the bank could be
//! in. An answer rules out the states in which its command cannot have been executed with that result. When no state is
//! left, the history is not linearizable. (Lowe, "Testing for linearizability", 2017: just-in-time linearization.)

use std::collections::{BTreeSet, HashSet};
use std::fmt;

use super::history::Request;
use super::ledger::Ledger;

/// A state that the bank could be in.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    ledger: Ledger,
    /// The commands that were executed and not answered yet, by their place in the history.
    executed: BTreeSet<usize>,
}

/// An answer that no order of the commands explains.
#[derive(Debug)]
pub(crate) struct Unexplained {
    request: Request,
    /// The balances that were possible just before the answer.
    possible: Vec<Ledger>,
}

/// Looks for an order of the commands that explains every answer. The requests may be listed in any order.
pub(crate) fn check(history: &[Request]) -> Result<(), Unexplained> {
    let mut states = HashSet::from([State::default()]);
    let mut in_flight = BTreeSet::new();
    for (_, is_answer, place) in events(history) {
        if !is_answer {
            in_flight.insert(place);
            continue;
        }
        let after = execute(history, &in_flight, &states, place);
        if after.is_empty() {
            let possible = states.into_iter().map(|state| state.ledger).collect();
            return Err(Unexplained { request: history[place].clone(), possible });
        }
        in_flight.remove(&place);
        states = after;
    }
    Ok(())
}

/// All requests and answers by time: the time, whether it is an answer, and the place in the history. A request comes
/// before an answer of the same time, so the two commands may be executed in either order.
fn events(history: &[Request]) -> BTreeSet<(u64, bool, usize)> {
    let requests = history.iter().enumerate().map(|(place, request)| (request.sent_at, false, place));
    let answers = history.iter().enumerate().filter_map(|(place, request)| {
        let answer = request.answer.as_ref()?;
        Some((answer.at, true, place))
    });
    requests.chain(answers).collect()
}

/// Executes commands in flight, in every possible order, until the command at `answered` is executed.
fn execute(
    history: &[Request],
    in_flight: &BTreeSet<usize>,
    states: &HashSet<State>,
    answered: usize,
) -> HashSet<State> {
    let mut finished = HashSet::new();
    let mut seen = states.clone();
    let mut unfinished: Vec<State> = states.iter().cloned().collect();
    while let Some(mut state) = unfinished.pop() {
        if state.executed.remove(&answered) {
            finished.insert(state);
            continue;
        }
        for &next in in_flight.difference(&state.executed) {
            if let Some(after) = state.after(next, &history[next])
                && seen.insert(after.clone())
            {
                unfinished.push(after);
            }
        }
    }
    finished
}

impl State {
    /// The state after the command, unless it leads to another answer than the client got.
    fn after(&self, place: usize, request: &Request) -> Option<State> {
        let mut after = self.clone();
        let text = after.ledger.execute(&request.command);
        after.executed.insert(place);
        request.answer.as_ref().is_none_or(|answer| answer.text == text).then_some(after)
    }
}

impl fmt::Display for Unexplained {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "no order of the commands explains that {}; possible balances before:", self.request)?;
        self.possible.iter().try_for_each(|ledger| write!(f, " {ledger}"))
    }
}
