//! Holds what the replicas and the clients have seen against a replay of the log on one machine.
//!
//! The log decides the order of all commands, so linearizability needs no search for an order.

use std::collections::BTreeMap;
use std::fmt::Debug;

use super::difference::differ;
use super::history::{Era, Recorded, Request};
use super::replay::Replay;
use super::violation::Violation;
use crate::machine::dedup::body_of;
use crate::node::Route;
use crate::outcome::Outcome;
use crate::versions::Stored;

impl<V: PartialEq + Debug> Era<V> {
    pub(super) fn check(&self, replay: &Replay<V>, calls: &[Recorded<V>]) -> Result<(), Violation> {
        for ((applied, host, _), state) in &self.states {
            let index = applied.as_u64();
            if let Some(difference) =
                state.as_ref().and_then(|state| differ(state, replay.states.get(index as usize)?))
            {
                return Err(Violation::Diverged { node: *host as u64 + 1, index, difference });
            }
        }
        self.check_clients(replay, calls)
    }

    fn check_clients(&self, replay: &Replay<V>, calls: &[Recorded<V>]) -> Result<(), Violation> {
        let mut places = BTreeMap::new();
        for (index, entry) in (1..).zip(&self.log) {
            if let Some((_, Some(request))) = body_of(entry) {
                places.entry((request.origin, request.sequence)).or_insert(index);
            }
        }
        // The last entry whose effect a client has seen, now and when each call began.
        let (mut seen, mut floors) = (0, vec![0; calls.len()]);
        for (number, committed) in self.events.iter().copied() {
            let Some(committed) = committed else {
                floors[number] = seen;
                continue;
            };
            let (call, floor) = (&calls[number], floors[number]);
            let wrong = |seen: String| Violation::NotLinearizable { node: call.host as u64 + 1, seen };
            let place =
                if let Request::Command(Some(id)) = call.request { places.get(&id).copied() } else { None };
            if let Some((Route::Leader(term), index)) = Some(call.route).zip(place)
                && self.log[index - 1].id.term != term
            {
                let what = format!(
                    "has submitted entry {index} as the leader of term {term}, but a later leader appended it"
                );
                return Err(Violation::BrokenPromise { node: call.host as u64 + 1, what });
            }

            let index = match (&call.outcome, &call.view, place) {
                (_, _, Some(index)) if call.is_query() => {
                    return Err(wrong(format!("sent a query, which has become entry {index}")));
                }
                _ if call.is_query() => 0,
                (Some(Outcome::Refused(_)), _, Some(index)) => {
                    return Err(wrong(format!("was refused, and its command is entry {index}")));
                }
                (Some(Outcome::Done(_)), Some(view), _) => {
                    let found = (floor..=committed).find(|index| replay.states[*index] == *view);
                    let known = &replay.states[floor];
                    found.ok_or_else(|| {
                        let difference = differ(view, known).unwrap_or_default();
                        wrong(format!("has read {difference}, which a client had seen before"))
                    })?
                }
                (Some(Outcome::Done(answer)), _, Some(index))
                    if contradicts(answer, &replay.answers[index - 1]) =>
                {
                    let right = &replay.answers[index - 1];
                    return Err(wrong(format!(
                        "got {answer:?} for entry {index}, whose answer is {right:?}"
                    )));
                }
                (Some(Outcome::Done(_)), _, Some(index)) if index > floor => index,
                (Some(Outcome::Done(_)), ..) if matches!(call.request, Request::Command(_)) => {
                    return Err(wrong(format!(
                        "got an answer to a command that is not in the log after entry {floor}"
                    )));
                }
                _ => 0,
            };
            seen = seen.max(index);
        }
        Ok(())
    }
}

/// Whether two answers differ. Those of different versions cannot be compared.
fn contradicts(found: &[u8], right: &[u8]) -> bool {
    found != right && Stored::open(found).version() == Stored::open(right).version()
}
