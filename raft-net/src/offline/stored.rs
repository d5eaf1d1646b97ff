//! A typed group as a data directory holds it, for programs that check it.

use std::io;
use std::path::Path;
use std::sync::Arc;

use raft_core::{GroupId, LogId};
use raft_wal::{CrcState, Entry, Fs, InspectError, RealFs, dump, dump_states};

use crate::logged::{Logged, content};
use crate::node::read_state;
use crate::state_machine::{StateMachine, states};

/// What a data directory holds of a group.
#[non_exhaustive]
pub struct StoredGroup<M: StateMachine> {
    /// The newest snapshot, with the last entry that it includes. `None` if there is none yet.
    pub snapshot: Option<(LogId, M)>,
    /// The entries of the log, some of which the snapshot can include. The last ones may not be committed.
    pub entries: Vec<(LogId, Logged<M::Command>)>,
}

/// Why a group cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoredError {
    /// The directory cannot be read.
    #[error(transparent)]
    Inspect(#[from] InspectError),
    /// The snapshot cannot be read.
    #[error("cannot read the snapshot at entry {last}: {why}")]
    Snapshot {
        /// The last entry that it includes.
        last: LogId,
        /// The cause.
        why: io::Error,
    },
    /// An entry is damaged.
    #[error("entry {0} is damaged")]
    Damaged(LogId),
}

/// Reads a group from a data directory. It changes nothing. Stop the owner first: it deletes files that it no longer needs.
///
/// # Errors
/// See [`StoredError`].
pub fn read_stored<M: StateMachine>(dir: &Path, group: GroupId) -> Result<StoredGroup<M>, StoredError> {
    let snapshot = read_snapshot(dir, group, |bytes| states::<M>().decode(bytes).ok())?;
    let mut entries = Vec::new();
    for entry in dump(&RealFs::new(), dir, group)? {
        let entry = entry?;
        let id = LogId::new(entry.term, entry.index);
        if entry.crc == CrcState::Bad {
            return Err(StoredError::Damaged(id));
        }
        entries.push((id, content::<M>(&Entry { id, kind: entry.kind, payload: entry.payload.into() })));
    }
    Ok(StoredGroup { snapshot, entries })
}

/// Reads the newest snapshot of a group from a data directory, with the last entry that it includes. `None` if there is
/// none yet. `decode` gets the bytes that the state machine wrote.
///
/// # Errors
/// See [`StoredError`]. Also if `decode` returns `None`.
pub fn read_snapshot<T>(
    dir: &Path,
    group: GroupId,
    decode: impl FnOnce(&[u8]) -> Option<T>,
) -> Result<Option<(LogId, T)>, StoredError> {
    let fs: Arc<dyn Fs> = Arc::new(RealFs::new());
    let Some(state) = dump_states(&fs, dir, group)?.pop() else { return Ok(None) };
    let last = state.last();
    let other_version = || io::Error::other("it was written by another version");
    let decoded = read_state(&state).and_then(|bytes| decode(&bytes).ok_or_else(other_version));
    Ok(Some((last, decoded.map_err(|why| StoredError::Snapshot { last, why })?)))
}
