//! Checks the answers to remote queries.
//!
//! A query is linearizable if a state gives its answer that was the group's state at some moment during the call.

use std::collections::BTreeMap;

use super::history::{Era, Recorded};
use super::replay::Start;
use super::violation::Violation;
use crate::outcome::Outcome;
use crate::versions::Stored;

pub(super) fn check_queries<V>(
    era: &Era<V>,
    start: &Start<'_, V>,
    calls: &[Recorded<V>],
) -> Result<(), Violation> {
    // The answered queries that no state has explained yet, each with the first and the last entry whose state may.
    let mut unexplained = BTreeMap::new();
    for (number, last) in era.events.iter().filter_map(|(number, last)| Some((*number, (*last)?))) {
        let call = &calls[number];
        if let (true, Some(command), Some(Outcome::Done(answer))) =
            (call.is_query(), &call.command, &call.outcome)
        {
            let first = era.committed_before(call.began).as_u64() as usize;
            unexplained.insert(number, (first..=last, command, answer));
        }
    }
    if unexplained.is_empty() {
        return Ok(());
    }

    let mut machine = start.machine();
    for index in 0..=era.log.len() {
        // The replay runs the newest program, so it cannot judge the answers of an older version.
        unexplained.retain(|_, (entries, command, answer)| {
            let is_comparable = Stored::open(answer).version() == start.program.version;
            let is_explained = entries.contains(&index) && machine.query(command).as_ref() == Some(*answer);
            is_comparable && !is_explained
        });

        if let Some(entry) = era.log.get(index) {
            machine
                .apply(entry)
                .map_err(|why| Violation::ApplyFailed { index: index as u64 + 1, why: why.0 })?;
        }
    }

    let Some((number, (entries, _, answer))) = unexplained.pop_first() else { return Ok(()) };
    let (first, last) = entries.into_inner();
    let seen = format!(
        "got {answer:?} for a query, but no state from entry {first} to entry {last} gives that answer"
    );
    Err(Violation::NotLinearizable { node: calls[number].host as u64 + 1, seen })
}
