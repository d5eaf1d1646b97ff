//! Checks that commands and states keep their meaning between programs. Whether a cluster converts a certain command or state
//! depends on its faults, so these checks convert all of them.

use std::collections::BTreeMap;
use std::fmt::Debug;

use bytes::Bytes;
use raft_wal::Entry;

use super::difference::differ;
use super::replay::{Machine, Start};
use super::violation::Violation;
use crate::machine::dedup::{body_of, version_of};
use crate::machine::{Body, CannotApply};
use crate::request::{Origin, seal_command};

/// For each command of a client with other types, the command that the test has meant.
pub(super) type Meant = BTreeMap<(Origin, u64), Bytes>;

/// Each command has the effect that its client has meant, and keeps that effect when it is downgraded.
pub(super) fn check_commands<V: PartialEq + Debug>(
    log: &[Entry],
    start: &Start<'_, V>,
    meant: &Meant,
) -> Result<(), Violation> {
    let mut main = start.machine();
    let mut other = start.machine();

    for (index, entry) in (1..).zip(log) {
        let failed = |why: CannotApply| Violation::ApplyFailed { index, why: why.0 };
        let Some((Body::Command(command), Some(request))) = body_of(entry) else { continue };
        if main.has_applied(request) {
            continue;
        }

        let meant = meant.get(&(request.origin, request.sequence));
        let downgraded = || (start.program.translate)(&command)?.downgraded;
        let Some(equivalent) = meant.cloned().or_else(downgraded) else {
            main.apply(entry).map_err(failed)?;
            continue;
        };

        main.snapshot().and_then(|write| other.restore(write)).map_err(failed)?;
        main.apply(entry).map_err(failed)?;
        let difference = match other
            .apply(&Entry { payload: seal_command(request, &equivalent).into(), ..entry.clone() })
        {
            Err(why) => Some(why.0),
            Ok(_) if meant.is_some() => difference(&main, &other),
            Ok(_) => difference(&other, &main),
        };

        match difference {
            Some(difference) if meant.is_some() => return Err(Violation::Misread { index, difference }),
            Some(difference) => return Err(Violation::WrongDowngrade { index, difference }),
            None => {}
        }
    }
    Ok(())
}

/// Upgrading a state in memory at any entry leads to the state that the new program reaches by applying the log.
pub(super) fn check_states<V: PartialEq + Debug>(
    log: &[Entry],
    old: &Start<'_, V>,
    new: &Start<'_, V>,
) -> Result<(), Violation> {
    let mut before_upgrade = old.machine();
    let mut replayed = new.machine();
    let mut upgraded = new.machine();
    let mut old_entries = log.iter().take_while(|entry| version_of(entry) <= old.program.version);

    for index in 0.. {
        // A program without `upgrade_state` is fenced when it meets an old snapshot.
        if before_upgrade.snapshot().and_then(|write| upgraded.restore(write)).is_ok()
            && let Some(difference) = difference(&upgraded, &replayed)
        {
            return Err(Violation::WrongUpgrade { index, difference });
        }

        let Some(entry) = old_entries.next() else { break };
        let failed = |why: CannotApply| Violation::ApplyFailed { index: index + 1, why: why.0 };
        before_upgrade.apply(entry).map_err(failed)?;
        replayed.apply(entry).map_err(failed)?;
    }
    Ok(())
}

/// Compares the views, and for states in memory also what the views leave out.
fn difference<V: PartialEq + Debug>(found: &Machine<V>, expected: &Machine<V>) -> Option<String> {
    differ(&found.view().ok()?, &expected.view().ok()?).or_else(|| {
        let is_equal = found.replica.digest() == expected.replica.digest();
        (!is_equal).then(|| format!("{} in place of {}", found.replica.show(), expected.replica.show()))
    })
}
