//! Finds the snapshot from which a replica would start. Opening a log does not read the content of its snapshots.

use raft_core::LogId;
use raft_wal::{GroupState, StateError, StoredState, Wal};

/// The entry after which the replica would replay its log: that of its newest intact snapshot, or [`LogId::ZERO`] if the log
/// has all entries. `None` if the replica cannot start. Reads the snapshots.
pub(super) fn replay_start(wal: &Wal, group: &GroupState) -> Option<LogId> {
    // A snapshot that the log does not keep yet lies after its end, and was checked when it was found.
    let is_intact = |last: &LogId| wal.state(group.group, *last).is_none_or(|state| check(&state).is_ok());
    let newest = group.states.iter().rev().map(|state| state.last).find(is_intact);
    newest.or(Some(group.runs.before()).filter(|start| *start == LogId::ZERO))
}

/// The newest intact one of these snapshots, which are sorted oldest first. `None` if there are none.
///
/// # Errors
/// The damage of the newest one, if all are damaged.
pub(super) fn newest_intact(states: Vec<StoredState>) -> Result<Option<StoredState>, StateError> {
    let mut damage = None;
    for state in states.into_iter().rev() {
        match check(&state) {
            Ok(()) => return Ok(Some(state)),
            Err(error) => damage = damage.or(Some(error)),
        }
    }
    damage.map_or(Ok(None), Err)
}

fn check(state: &StoredState) -> Result<(), StateError> {
    let mut reader = state.open()?;
    while reader.next_chunk()?.is_some() {}
    Ok(())
}
